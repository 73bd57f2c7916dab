/**
 * The `bringBack` command, which restores paths to the content they had in a history block. No file
 * data is copied. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { BringBack, EntryChange, PutItem } from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import {
  checkExpected,
  checkNames,
  checkTarget,
  isDirectoryError,
  notDirectory,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import { makeDirectories, makeDirectory } from './implicit-directories.js'
import { applyItems } from './items.js'
import { checkAuthor, disposeEntry, originOf } from './past.js'
import { withoutPublicAccess } from './restore.js'
import type { NamespaceTransaction } from './transaction.js'

export const bringBack = namespaceCommand({
  type: 'bringBack',
  tag: 122,
  request: wire.BringBack,
  result: wire.PutResult,
  version: 2,
  leastVersion: () => 1,
  audit: null,
  apply: (tx, { items, by }) => {
    checkAuthor(by)
    tx.isRestoring = true
    return applyItems(tx, items, (item) => bringBackItem(tx, item, by))
  },
})

/** Returns the id that the entry which a command restores to a path had in the history. */
export function sourceIdAt(
  { items, sourceIds = [], parentIds = [] }: BringBack,
  names: readonly string[],
): number | undefined {
  const isAbove = (item?: PutItem) => names.every((name, at) => item?.place.names[at] === name)
  if (names.length <= parentIds.length)
    return isAbove(items[0]) ? parentIds[names.length - 1] : undefined
  return sourceIds[
    items.findIndex((item) => item.place.names.length === names.length && isAbove(item))
  ]
}

function bringBackItem(tx: NamespaceTransaction, item: PutItem, by: string): EntryChange {
  const { place, content, attributes, expected } = item
  checkNames(tx, place)
  const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
  makeDirectories(tx, above, { ...attributes, mode: 0o755, mtimeNs: tx.nowNs })
  const spot = spotAt(tx, place)
  const { directoryId, name, entry } = spot
  checkExpected(tx, place, entry, expected)
  const replaced = entry !== undefined
  const { version, nowNs: ctimeNs } = tx
  if (content.kind === 'directory') {
    if (replaced && entry.kind !== 'directory') throw notDirectory(tx, place)
    const id = entry?.directoryId ?? makeDirectory(tx, directoryId, name, attributes)
    if (!replaced && tx.commandVersion >= 2) {
      tx.policies.keptUnpublished({ kind: 'directory', directoryId: id }, spot)
    }
    return { version, directoryId: id, replaced }
  }
  if (entry?.kind === 'directory') throw isDirectoryError(tx, place)
  const common = { ...tx.identityFor(content.kind, entry), attributes, ctimeNs, version }
  if (content.kind === 'symlink') {
    checkTarget(content.target)
    tx.setEntry(directoryId, name, { kind: 'symlink', target: content.target, ...common })
  } else {
    const { fileId, sizeBytes, policy, sha256, details } = content
    if (!tx.hasContent(fileId)) {
      throw stateError('contentNotKept', pathOf(tx, place))
    }
    // Add the new reference before removing the old one, because both may refer to the same
    // content.
    const file = tx.referCopy({ kind: 'file', fileId, sizeBytes, policy, ...common })
    const restored = {
      ...file,
      ...(sha256 && { sha256 }),
      ...(details && { details }),
      origin: originOf(tx, by),
    }
    // The proposer names a private policy for a version that was private.
    const admitted =
      tx.commandVersion >= 2 ? withoutPublicAccess(tx, restored, spot, true) : restored
    tx.setEntry(directoryId, name, admitted)
  }
  disposeEntry(tx, spot, { by, isReplaced: true })
  return { version, replaced }
}
