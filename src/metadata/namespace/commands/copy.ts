/**
 * The `copy` command, which creates new entries that share the content of existing ones. No file
 * data is copied. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { CopyItem, EntryChange } from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import { copiedAttributes, keptAttributes, unsetAttributes } from '../inheritance.js'
import type { NamespaceTree } from '../records.js'
import { type Author, ROOT_DIRECTORY } from '../types.js'
import {
  checkExpected,
  checkNames,
  isDirectoryError,
  isWithin,
  notFile,
  notFound,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf, withIdentity, withoutExpiry } from './past.js'
import type { NamespaceTransaction } from './transaction.js'

export const copy = namespaceCommand({
  type: 'copy',
  tag: 62,
  request: wire.Copy,
  result: wire.PutResult,
  version: 2,
  leastVersion: () => 1,
  audit: null,
  apply: (tx, { items, by }) => {
    checkAuthor(by)
    // For `undo`, the entries of a copied folder belong to the change that created the folder.
    const id = items[0]?.to.directoryId ?? ROOT_DIRECTORY
    const folder = id === ROOT_DIRECTORY ? undefined : tx.directory(id)
    tx.author = { by: by ?? '', change: folder?.version ?? tx.version }
    return applyItems(tx, items, (item) => copyItem(tx, item, by))
  },
})

/**
 * Returns a view of the transaction for resolving the copy's source, where the caller needs only read
 * permission.
 */
function sourceTreeOf(tx: NamespaceTransaction): NamespaceTree {
  const { scope } = tx
  return {
    directory: (id) => tx.directory(id),
    entry: (directory, name) => tx.entry(directory, name),
    scope: scope && { checkPlace: (place) => scope.checkSource(place) },
  }
}

function copyItem(
  tx: NamespaceTransaction,
  { from, to, expected, expectedFrom, details, parents }: CopyItem,
  by: Author,
): EntryChange {
  const source = sourceTreeOf(tx)
  checkNames(source, from)
  const { entry } = spotAt(source, from)
  checkExpected(tx, from, entry, expectedFrom)
  if (entry === undefined) throw notFound(tx, from)
  if (details !== undefined && entry.kind !== 'file') throw notFile(tx, from)
  checkNames(tx, to)
  if (parents) {
    const above = { ...to, names: to.names.slice(0, -1) }
    makeDirectories(tx, above, unsetAttributes('directory', tx.nowNs), true)
  }
  const target = spotAt(tx, to)
  checkExpected(tx, to, target.entry, expected)
  const replaced = target.entry !== undefined
  const { version, nowNs: ctimeNs } = tx
  const folder = tx.directory(target.directoryId)!.attributes
  if (entry.kind === 'directory') {
    if (replaced) throw stateError('exists', pathOf(tx, to))
    if (isWithin(tx, target.directoryId, entry.directoryId)) {
      throw stateError('copyIntoItself', pathOf(tx, from), pathOf(tx, to))
    }
    const attributes = copiedAttributes(
      entry.kind,
      tx.directory(entry.directoryId)!.attributes,
      folder,
    )
    const directoryId = makeDirectory(tx, target.directoryId, target.name, attributes)
    return { version, directoryId, replaced }
  }
  if (target.entry?.kind === 'directory') throw isDirectoryError(tx, to)
  // Add the new reference before removing the old one, because both may refer to the same content.
  const shared = entry.kind === 'file' ? tx.referCopy(entry) : entry
  const copied = withIdentity(shared, tx.identityFor(entry.kind, target.entry))
  const origin = copied.kind === 'file' && by !== undefined ? { origin: originOf(tx, by) } : {}
  const added = {
    ...withoutExpiry(copied),
    ...origin,
    attributes:
      copied.kind === 'file' && target.entry?.kind === 'file'
        ? keptAttributes(copied.attributes.mtimeNs, target.entry.attributes)
        : copiedAttributes(copied.kind, copied.attributes, folder),
    ...(details && { details }),
    ctimeNs,
    version,
  }
  const admitted = tx.commandVersion >= 2 ? tx.policies.keptPrivate(added, target) : added
  tx.setEntry(target.directoryId, target.name, admitted)
  disposeEntry(tx, target, { by, isReplaced: true })
  return { version, replaced }
}
