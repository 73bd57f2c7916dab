/**
 * Discards the intermediate versions of a file that a program commits again and again, and the
 * temporary files that it leaves behind. The node that has the file open decides what to discard
 * (`drive/open/thinning.ts`), and this file checks that nothing else needs it. Pure.
 *
 * Unlike other deletions, these leave no gap for `undo`. The next version takes over the
 * `origin.index` of a discarded one, so the commits count as a single change, and none of them is
 * irreversible. `origin.timeMs` remains the time at which the content was written.
 */

import * as wire from '../../../wire/state/messages.js'
import type { Origin, TemporaryFile, ThinnedVersion } from '../../../wire/state/types.js'
import { pastPolicy } from '../../contents/index.js'
import type { Span } from '../../seals/index.js'
import { hasObjectLock, isLockedEntry } from '../object-lock.js'
import type { DirectoryId, FileEntry } from '../types.js'
import { versioningIn } from '../versioning.js'
import type { Spot } from '../walk.js'
import { namespaceCommand } from './define.js'
import { spanOf, spanOfEntry } from './past.js'
import type { NamespaceTransaction } from './transaction.js'

export const thinVersions = namespaceCommand({
  type: 'thinVersions',
  tag: 129,
  request: wire.ThinVersions,
  result: wire.DropVersionsResult,
  audit: null,
  apply: (tx, { versions }) => {
    let dropped = 0
    for (const version of versions) {
      if (tx.isBudgetExhausted) break
      if (thinVersion(tx, version)) dropped++
    }
    return { dropped }
  },
})

function thinVersion(tx: NamespaceTransaction, numbers: ThinnedVersion): boolean {
  const [past, next] = [tx.pastVersion(numbers.version), tx.pastVersion(numbers.next)]
  if (past?.entry.kind !== 'file' || next?.entry.kind !== 'file' || past.isHistoryOnly) return false
  const { entry, directoryId } = past
  const { id, origin } = next.entry
  if (id !== entry.id || origin?.index !== past.untilIndex || !entry.origin) return false
  if (isNeeded(tx, directoryId, entry, spanOf(past))) return false
  const merged = { ...next.entry, origin: { ...origin, index: entry.origin.index } }
  tx.changePastVersion(numbers.next, { ...next, entry: merged })
  discardPast(tx, numbers.version)
  return true
}

/**
 * Returns the origin for a file that replaces the entry at `spot` without leaving a past version,
 * or undefined if that entry must be kept.
 *
 * @param origin the origin that the new file would otherwise have
 */
export function amendedOrigin(
  tx: NamespaceTransaction,
  { directoryId, entry }: Spot,
  origin: Origin,
): Origin | undefined {
  if (entry?.kind !== 'file' || entry.origin === undefined) return undefined
  if (isNeeded(tx, directoryId, entry, spanOfEntry(entry))) return undefined
  return { ...origin, index: entry.origin.index }
}

/**
 * Deletes a temporary file that has been removed from its directory, together with its past
 * versions and the change note of its creation.
 *
 * @returns false if the file has changed or is still needed, in which case nothing is deleted
 */
export function discardTemporary(
  tx: NamespaceTransaction,
  { directoryId, name, entry }: Spot,
  { version, createdIndex, versions }: TemporaryFile,
): boolean {
  if (entry?.kind !== 'file' || entry.version !== version) return false
  if (isNeeded(tx, directoryId, entry, { from: createdIndex, until: tx.version })) return false
  tx.unrefer(entry)
  for (const number of versions) {
    const past = tx.pastVersion(number)
    if (past?.entry.kind !== 'file' || past.entry.id !== entry.id) continue
    if (spanOf(past).from >= createdIndex) discardPast(tx, number)
  }
  tx.retractAddition({ directoryId, name }, createdIndex)
  return true
}

/** Checks whether a sealed state, Object Lock or bucket versioning needs a version of a file. */
function isNeeded(
  tx: NamespaceTransaction,
  directoryId: DirectoryId,
  file: FileEntry,
  span: Span,
): boolean {
  return (
    tx.isSealed(span) ||
    isLockedEntry(file, tx.confirmedMs) ||
    hasObjectLock(tx, directoryId) ||
    versioningIn(tx.directory(directoryId)) !== undefined
  )
}

function discardPast(tx: NamespaceTransaction, number: number): void {
  const { fileId, policy } = tx.takePastVersion(number)!.entry as FileEntry
  tx.unrefer({ fileId, policy: pastPolicy(policy) })
}
