/** `setAttributes` combines chmod, chown and utimes. Pure. */
import { assert } from '../../../base/index.js'
import {
  type PackedReader,
  type PackedWriter,
  packedBriefly,
  readMessage,
} from '../../machine/index.js'
import { ENTRY_CHANGE, flags, flagsOf, readPlace, writePlace } from '../fields.js'
import {
  type Attributes,
  type EntryChange,
  type Expected,
  type NamespaceEntry,
  type Place,
  ROOT_DIRECTORY,
} from '../types.js'
import { checkAttached, checkExpected, checkNames, notFound, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

/** Changes only the given attributes. */
export interface SetAttributesCommand {
  type: 'setAttributes'
  place: Place
  mode?: number
  uid?: number
  gid?: number
  mtimeNs?: bigint
  expected?: Expected
}

export const setAttributes = namespaceCommand<SetAttributesCommand, EntryChange>({
  type: 'setAttributes',
  encode: (command) => packedBriefly((into) => writeSetAttributes(into, command)),
  decode: (bytes) => readMessage('set attributes', bytes, readSetAttributes),
  ...ENTRY_CHANGE,
  apply: applySetAttributes,
})

function writeSetAttributes(into: PackedWriter, command: SetAttributesCommand): void {
  const { place, mode, uid, gid, mtimeNs, expected } = command
  const given = [mode, uid, gid, mtimeNs, expected].map((value) => value !== undefined)
  into.u8(flags(...given))
  writePlace(into, place)
  if (mode !== undefined) into.u32(mode)
  if (uid !== undefined) into.u32(uid)
  if (gid !== undefined) into.u32(gid)
  if (mtimeNs !== undefined) into.i64(mtimeNs)
  if (expected !== undefined) into.u64(expected)
}

function readSetAttributes(from: PackedReader): SetAttributesCommand {
  const bits = flagsOf(from, 5)
  const command: SetAttributesCommand = { type: 'setAttributes', place: readPlace(from) }
  if (bits & 1) command.mode = from.u32()
  if (bits & 2) command.uid = from.u32()
  if (bits & 4) command.gid = from.u32()
  if (bits & 8) command.mtimeNs = from.i64()
  if (bits & 16) command.expected = from.u64()
  return command
}

function applySetAttributes(draft: NamespaceDraft, command: SetAttributesCommand): EntryChange {
  const { place, expected } = command
  checkNames(draft, place)
  checkAttached(draft, place.directoryId)
  if (place.names.length === 0) {
    const self: NamespaceEntry = { kind: 'directory', directoryId: place.directoryId }
    // The root has version 0 until its first change. For every other place, 0 means that there is no entry.
    if (place.directoryId !== ROOT_DIRECTORY || expected !== 0) {
      checkExpected(draft, place, self, expected)
    }
    const version = changeDirectory(draft, place.directoryId, command)
    const { directoryId } = place
    return { version, directoryId, replaced: true }
  }
  const { directoryId, name, entry } = spotAt(draft, place)
  if (entry === undefined) throw notFound(draft, place)
  checkExpected(draft, place, entry, expected)
  if (entry.kind === 'directory') {
    changeDirectory(draft, entry.directoryId, command)
  } else {
    const { attributes } = entry
    draft.changeEntry(directoryId, name, {
      ...entry,
      attributes: changed(attributes, command),
      ctimeNs: draft.nowNs,
      version: draft.version,
    })
  }
  return { version: draft.version, replaced: true }
}

function changeDirectory(draft: NamespaceDraft, id: number, command: SetAttributesCommand): number {
  const record = draft.directory(id)
  assert(record !== undefined, `directory ${id} has no record`)
  const { version } = draft
  const attributes = changed(record.attributes, command)
  draft.setDirectory(id, { ...record, attributes, ctimeNs: draft.nowNs, version })
  return version
}

function changed(before: Attributes, command: SetAttributesCommand): Attributes {
  const { mode = before.mode, uid = before.uid, gid = before.gid } = command
  return { ...before, mode: mode & 0o7777, uid, gid, mtimeNs: command.mtimeNs ?? before.mtimeNs }
}
