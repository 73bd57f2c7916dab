/**
 * The `setUserAttribute` command, which sets or removes a `user.*` extended attribute of an entry.
 * Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Attributes, SetUserAttribute } from '../../../wire/state/types.js'
import { S3_ATTRIBUTE_PREFIX, S3_LOCK_ATTRIBUTE, S3_VERSIONS_ATTRIBUTE } from '../bucket-names.js'
import {
  ATTRIBUTE_NAME_BYTES_MAX,
  USER_ATTRIBUTES_BYTES_MAX,
  USER_ATTRIBUTES_MAX,
} from '../limits.js'
import { lockedObject } from '../object-lock.js'
import type { UserAttributes } from '../types.js'
import { checkAttached, checkExpected, checkNames, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'

export const setUserAttribute = namespaceCommand({
  type: 'setUserAttribute',
  tag: 72,
  request: wire.SetUserAttribute,
  result: wire.EntryChange,
  audit: null,
  apply: (tx, command) => {
    const { place } = command
    checkNames(tx, place)
    checkAttached(tx, place.directoryId)
    const spot = place.names.length === 0 ? undefined : spotAt(tx, place)
    if (spot !== undefined && spot.entry === undefined) throw notFound(tx, place)
    const self = { kind: 'directory' as const, directoryId: place.directoryId }
    checkExpected(tx, place, spot?.entry ?? self, command.expected)
    const change = { ctimeNs: tx.nowNs, version: tx.version }
    const changed = (before: Attributes) => withUserAttribute(before, command, pathOf(tx, place))
    if (spot?.entry !== undefined && spot.entry.kind !== 'directory') {
      const { directoryId, name, entry } = spot
      const attributes = changed(spot.entry.attributes)
      tx.changeEntry(directoryId, name, { ...entry, ...change, attributes } as typeof spot.entry)
    } else {
      const id = spot?.entry?.directoryId ?? place.directoryId
      // A bucket's settings, such as its lifecycle rules, apply to all of its objects.
      if (command.name.startsWith(S3_ATTRIBUTE_PREFIX))
        tx.scope?.checkTree({ directoryId: id, names: [] })
      const record = tx.directory(id)!
      tx.setDirectory(id, { ...record, ...change, attributes: changed(record.attributes) })
    }
    return { version: tx.version, replaced: true }
  },
})

/**
 * Returns a copy of the attributes with one `user.*` attribute set, or removed if `value` is
 * undefined.
 *
 * @param path used only in error messages
 * @throws INVALID_ARGUMENT if the name is too long or doesn't begin with `user.`
 * @throws ALREADY_EXISTS if the attribute exists and `exists` is false
 * @throws FAILED_PRECONDITION if the attribute is missing, and either `exists` is true or it is
 *   being removed
 * @throws PERMISSION_DENIED if Object Lock forbids the change
 * @throws RESOURCE_EXHAUSTED if the attributes would exceed the limit on their number or total size
 */
export function withUserAttribute(
  { user: before, ...attributes }: Attributes,
  { name, value, exists }: Pick<SetUserAttribute, 'name' | 'value' | 'exists'>,
  path: string,
): Attributes {
  const isValid = /^user\../.test(name) && Buffer.byteLength(name) <= ATTRIBUTE_NAME_BYTES_MAX
  if (!isValid) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${JSON.stringify(name)} is not a valid user attribute name`,
      {
        hint: 'the name must begin with "user."',
      },
    )
  }
  const isThere = before?.has(name) === true
  if (name === S3_LOCK_ATTRIBUTE && isThere && value === undefined) throw lockedObject()
  // S3 relies on this attribute to find object versions and their ids.
  if (name === S3_VERSIONS_ATTRIBUTE && before?.has(S3_LOCK_ATTRIBUTE)) throw lockedObject()
  if (exists === false && isThere)
    throw new DpsError('ALREADY_EXISTS', `${path} already has the attribute ${name}`)
  if (!isThere && (exists || value === undefined)) {
    throw new DpsError('FAILED_PRECONDITION', `${path} has no attribute ${name}`)
  }
  const user = new Map(before)
  if (value === undefined) user.delete(name)
  else user.set(name, value)
  if (sizeOf(user) > USER_ATTRIBUTES_BYTES_MAX) {
    const message = `the attributes of ${path} would exceed ${USER_ATTRIBUTES_BYTES_MAX} bytes`
    throw new DpsError('RESOURCE_EXHAUSTED', message)
  }
  if (user.size > USER_ATTRIBUTES_MAX) {
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `${path} would have more than ${USER_ATTRIBUTES_MAX} attributes`,
    )
  }
  return user.size === 0 ? attributes : { ...attributes, user }
}

function sizeOf(user: UserAttributes): number {
  return [...user].reduce(
    (sum, [name, { byteLength }]) => sum + Buffer.byteLength(name) + byteLength,
    0,
  )
}
