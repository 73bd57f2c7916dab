/** `setUserAttribute` sets or removes a `user.*` attribute of an entry. Pure. */
import { DpsError } from '../../../base/index.js'
import { packedBriefly, readMessage } from '../../machine/index.js'
import { S3_LOCK_ATTRIBUTE, S3_VERSIONS_ATTRIBUTE } from '../bucket-names.js'
import {
  ENTRY_CHANGE,
  flags,
  flagsOf,
  readExpected,
  readPlace,
  writeExpected,
  writePlace,
} from '../fields.js'
import { ATTRIBUTE_NAME_BYTES_MAX, USER_ATTRIBUTES_BYTES_MAX } from '../limits.js'
import { lockedObject } from '../object-lock.js'
import type { Attributes, EntryChange, Expected, Place, UserAttributes } from '../types.js'
import { checkAttached, checkExpected, checkNames, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'

export interface SetUserAttributeCommand {
  type: 'setUserAttribute'
  place: Place
  name: string
  /** Undefined: removes the attribute. */
  value?: Uint8Array
  /** True: the attribute must exist. False: it must not. Undefined: both are allowed. */
  exists?: boolean
  expected?: Expected
}

export const setUserAttribute = namespaceCommand<SetUserAttributeCommand, EntryChange>({
  type: 'setUserAttribute',
  encode: ({ place, name, value, exists, expected }) =>
    packedBriefly((into) => {
      into.u8(flags(value !== undefined, exists !== undefined, exists === true))
      writePlace(into, place)
      writeExpected(into, expected)
      into.text(name)
      if (value === undefined) return
      into.length(value.byteLength)
      into.bytes(value)
    }),
  decode: (bytes) =>
    readMessage('set user attribute', bytes, (from) => {
      const bits = flagsOf(from, 3)
      const place = readPlace(from)
      const expected = readExpected(from)
      const name = from.text()
      const value = bits & 1 ? { value: from.bytes(from.length(USER_ATTRIBUTES_BYTES_MAX)) } : {}
      const exists = bits & 2 ? { exists: (bits & 4) !== 0 } : {}
      return { type: 'setUserAttribute', place, name, ...value, ...exists, ...expected }
    }),
  ...ENTRY_CHANGE,
  apply: (draft, command) => {
    const { place } = command
    checkNames(draft, place)
    checkAttached(draft, place.directoryId)
    const spot = place.names.length === 0 ? undefined : spotAt(draft, place)
    if (spot !== undefined && spot.entry === undefined) throw notFound(draft, place)
    const self = { kind: 'directory' as const, directoryId: place.directoryId }
    checkExpected(draft, place, spot?.entry ?? self, command.expected)
    const change = { ctimeNs: draft.nowNs, version: draft.version }
    const changed = (before: Attributes) => withUserAttribute(before, command, pathOf(draft, place))
    if (spot?.entry !== undefined && spot.entry.kind !== 'directory') {
      const { directoryId, name, entry } = spot
      const attributes = changed(spot.entry.attributes)
      draft.changeEntry(directoryId, name, { ...entry, ...change, attributes } as typeof spot.entry)
    } else {
      const id = spot?.entry?.directoryId ?? place.directoryId
      const record = draft.directory(id)!
      draft.setDirectory(id, { ...record, ...change, attributes: changed(record.attributes) })
    }
    return { version: draft.version, replaced: true }
  },
})

/** @throws what `setUserAttribute` is refused with */
export function withUserAttribute(
  { user: before, ...attributes }: Attributes,
  { name, value, exists }: Pick<SetUserAttributeCommand, 'name' | 'value' | 'exists'>,
  path: string,
): Attributes {
  const isValid = /^user\../.test(name) && Buffer.byteLength(name) <= ATTRIBUTE_NAME_BYTES_MAX
  if (!isValid) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${JSON.stringify(name)} is no name of a user attribute`,
      {
        hint: 'the name must begin with "user."',
      },
    )
  }
  const isThere = before?.has(name) === true
  if (name === S3_LOCK_ATTRIBUTE && isThere && value === undefined) throw lockedObject()
  // S3 finds the versions, and their ids, by this attribute.
  if (name === S3_VERSIONS_ATTRIBUTE && before?.has(S3_LOCK_ATTRIBUTE)) throw lockedObject()
  if (exists === false && isThere) throw new DpsError('ALREADY_EXISTS', `${path} has ${name}`)
  if (!isThere && (exists || value === undefined)) {
    throw new DpsError('FAILED_PRECONDITION', `${path} has no attribute ${name}`)
  }
  const user = new Map(before)
  if (value === undefined) user.delete(name)
  else user.set(name, value)
  if (sizeOf(user) > USER_ATTRIBUTES_BYTES_MAX) {
    const message = `the attributes of ${path} would take more than ${USER_ATTRIBUTES_BYTES_MAX} bytes`
    throw new DpsError('RESOURCE_EXHAUSTED', message)
  }
  return user.size === 0 ? attributes : { ...attributes, user }
}

function sizeOf(user: UserAttributes): number {
  return [...user].reduce(
    (sum, [name, { byteLength }]) => sum + Buffer.byteLength(name) + byteLength,
    0,
  )
}
