/**
 * The `settleConflict` command, which resolves a conflict atomically. It keeps one of several
 * entries in a folder and turns the others into past versions. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { RemoveResult, SettleConflict } from '../../../wire/state/types.js'
import { checkExpected, checkNames, notFound, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import { applyRemove } from './remove.js'
import { applyRename } from './rename.js'
import type { NamespaceTransaction } from './transaction.js'

export const settleConflict = namespaceCommand({
  type: 'settleConflict',
  tag: 73,
  request: wire.SettleConflict,
  result: wire.RemoveResult,
  version: 2,
  leastVersion: () => 1,
  audit: null,
  apply: applySettle,
})

function applySettle(
  tx: NamespaceTransaction,
  { place, kept, others, by }: SettleConflict,
): RemoveResult {
  checkNames(tx, place)
  const { directoryId, name } = spotAt(tx, place)
  const sides = [kept, ...others].map(({ place, expected }) => {
    checkNames(tx, place)
    const { entry, ...spot } = spotAt(tx, place)
    checkExpected(tx, place, entry, expected, true)
    if (entry === undefined) throw notFound(tx, place)
    return { ...spot, place, isFolder: entry.kind === 'directory' }
  })
  const names = new Set(sides.map((side) => side.name))
  if (names.size < sides.length || sides.some((side) => side.directoryId !== directoryId)) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      'the conflicting entries must be distinct and in the same folder',
    )
  }
  if (others.length > 0 && tx.windows.windowMs(directoryId) === 0) {
    const folder = pathOf(tx, { directoryId, names: [] })
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${folder} has no trash, so the other version would be permanently deleted`,
      { hint: "keep both, then delete the one you don't need" },
    )
  }
  for (const other of sides.slice(1)) {
    // A file that the move overwrites becomes an earlier version of the kept file.
    const isReplaced = other.name === name && !other.isFolder && !sides[0]!.isFolder
    if (!isReplaced) applyRemove(tx, { place: other.place, recursive: true, by, parents: false })
  }
  const isFree = names.has(name) ? {} : { expectedTo: 0 }
  applyRename(tx, { from: kept.place, to: place, into: false, by, ...isFree })
  return { change: tx.version }
}
