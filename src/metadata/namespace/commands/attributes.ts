/** The `setAttributes` command, which combines chmod, chown and utimes. Pure. */

import { assert } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type {
  Attributes,
  EntryChange,
  NamespaceEntry,
  SetAttributes,
} from '../../../wire/state/types.js'
import { ROOT_DIRECTORY } from '../types.js'
import { checkAttached, checkExpected, checkNames, notFound, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

export const setAttributes = namespaceCommand({
  type: 'setAttributes',
  tag: 58,
  request: wire.SetAttributes,
  result: wire.EntryChange,
  audit: null,
  apply: applySetAttributes,
})

function applySetAttributes(draft: NamespaceDraft, command: SetAttributes): EntryChange {
  const { place, expected } = command
  checkNames(draft, place)
  checkAttached(draft, place.directoryId)
  if (place.names.length === 0) {
    const self: NamespaceEntry = { kind: 'directory', directoryId: place.directoryId }
    // The root has version 0 until it first changes. Everywhere else, version 0 means that the
    // entry does not exist.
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

function changeDirectory(draft: NamespaceDraft, id: number, command: SetAttributes): number {
  const record = draft.directory(id)
  assert(record !== undefined, `directory ${id} has no record`)
  const { version } = draft
  const attributes = changed(record.attributes, command)
  draft.setDirectory(id, { ...record, attributes, ctimeNs: draft.nowNs, version })
  return version
}

function changed(before: Attributes, command: SetAttributes): Attributes {
  const { mode = before.mode, uid = before.uid, gid = before.gid } = command
  return { ...before, mode: mode & 0o7777, uid, gid, mtimeNs: command.mtimeNs ?? before.mtimeNs }
}
