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
import type { NamespaceTransaction } from './transaction.js'

export const setAttributes = namespaceCommand({
  type: 'setAttributes',
  tag: 58,
  request: wire.SetAttributes,
  result: wire.EntryChange,
  audit: null,
  apply: applySetAttributes,
})

function applySetAttributes(tx: NamespaceTransaction, command: SetAttributes): EntryChange {
  const { place, expected } = command
  checkNames(tx, place)
  checkAttached(tx, place.directoryId)
  if (place.names.length === 0) {
    const self: NamespaceEntry = { kind: 'directory', directoryId: place.directoryId }
    // The root has version 0 until it first changes. Everywhere else, version 0 means that the
    // entry does not exist.
    if (place.directoryId !== ROOT_DIRECTORY || expected !== 0) {
      checkExpected(tx, place, self, expected)
    }
    const version = changeDirectory(tx, place.directoryId, command)
    const { directoryId } = place
    return { version, directoryId, replaced: true }
  }
  const { directoryId, name, entry } = spotAt(tx, place)
  if (entry === undefined) throw notFound(tx, place)
  checkExpected(tx, place, entry, expected)
  if (entry.kind === 'directory') {
    changeDirectory(tx, entry.directoryId, command)
  } else {
    const { attributes } = entry
    tx.changeEntry(directoryId, name, {
      ...entry,
      attributes: changed(attributes, command),
      ctimeNs: tx.nowNs,
      version: tx.version,
    })
  }
  return { version: tx.version, replaced: true }
}

function changeDirectory(tx: NamespaceTransaction, id: number, command: SetAttributes): number {
  const record = tx.directory(id)
  assert(record !== undefined, `directory ${id} has no record`)
  const { version } = tx
  const attributes = changed(record.attributes, command)
  tx.setDirectory(id, { ...record, attributes, ctimeNs: tx.nowNs, version })
  return version
}

function changed(before: Attributes, command: SetAttributes): Attributes {
  const { mode = before.mode, uid = before.uid, gid = before.gid } = command
  return { ...before, mode: mode & 0o7777, uid, gid, mtimeNs: command.mtimeNs ?? before.mtimeNs }
}
