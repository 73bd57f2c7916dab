/**
 * The `dropVersions`, `setUndoWindow` and `setFolderWindow` commands, which control how long past
 * versions are kept. Pure.
 */

import { CLOCK_TOLERANCE_MS, DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { PastVersion } from '../../../wire/state/types.js'
import { durationText } from '../../state-machine/index.js'
import { UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedEntry } from '../object-lock.js'
import { pathAt } from '../reads.js'
import { ROOT_DIRECTORY } from '../types.js'
import { checkNames, expectedDirectory } from '../walk.js'
import { namespaceCommand } from './define.js'
import { checkAuthor, deletePast, dropPast, spanOf } from './past.js'
import type { NamespaceTransaction } from './transaction.js'

export const dropVersions = namespaceCommand({
  type: 'dropVersions',
  tag: 60,
  request: wire.DropVersions,
  result: wire.DropVersionsResult,
  audit: null,
  apply: (tx, { versions, expiredOnly, keepsHistory, by }) => {
    checkAuthor(by)
    let dropped = 0
    for (const number of versions) {
      // The remaining versions are left for the next command.
      if (tx.isBudgetExhausted) break
      const past = tx.pastVersion(number)
      if (past === undefined || (keepsHistory && past.isHistoryOnly)) continue
      if (expiredOnly && tx.windows.keptUntilMs(past) > tx.nowMs) continue
      if (expiredOnly && past.isDateEstimated && !past.isHistoryOnly) {
        tx.changePastVersion(number, withSecondWindow(tx, past))
        continue
      }
      const isLocked = !keepsHistory && tx.isLocked(spanOf(past))
      if (isLocked || isLockedEntry(past.entry, tx.confirmedMs)) continue
      // A state may have been sealed since the caller checked.
      if (!keepsHistory && !tx.isAdmin && tx.isSealed(spanOf(past))) continue
      if (keepsHistory) deletePast(tx, number, past)
      else dropPast(tx, number, past)
      dropped++
    }
    if (dropped > 0) tx.noteIrreversible(by)
    return { dropped }
  },
})

/**
 * Extends the retention of a past version with an estimated timestamp by a second undo window. The
 * estimate doesn't include the time during which the machines were off, so the first window may
 * have been too short.
 */
function withSecondWindow(
  tx: NamespaceTransaction,
  { isDateEstimated: _, ...past }: PastVersion,
): PastVersion {
  const windowMs = tx.windows.keptUntilMs(past) - past.endedAtMs
  // The clock may have made a step too small to be suspicious, in addition to a suspicious jump
  // that predates the version.
  const certainMs = Math.max(windowMs, tx.confirmedMs - past.endedAtMs)
  const passedMs = Math.min(tx.nowMs - past.endedAtMs, certainMs + CLOCK_TOLERANCE_MS)
  return { ...past, windowMs: passedMs + windowMs }
}

export const setUndoWindow = namespaceCommand({
  type: 'setUndoWindow',
  tag: 61,
  request: wire.SetUndoWindow,
  audit: ({ windowMs }) => ({ subject: durationText(windowMs), path: '/' }),
  apply: (tx, { windowMs, expected }) => {
    checkWindow(windowMs)
    expectedDirectory(tx, { directoryId: ROOT_DIRECTORY, names: [] }, expected)
    tx.setUndoWindow(windowMs)
    return {}
  },
})

export const setFolderWindow = namespaceCommand({
  type: 'setFolderWindow',
  tag: 128,
  request: wire.SetFolderWindow,
  audit: ({ place, windowMs }, before) => ({
    action: 'setUndoWindow',
    subject: windowMs === undefined ? 'as the folder above' : durationText(windowMs),
    path: pathAt(before, place),
  }),
  apply: (tx, { place, windowMs, expected }) => {
    checkNames(tx, place)
    checkWindow(windowMs ?? 0)
    const id = expectedDirectory(tx, place, expected)
    if (id === ROOT_DIRECTORY) {
      throw new DpsError('INVALID_ARGUMENT', 'the root folder has no parent folder')
    }
    tx.setFolderWindow(id, windowMs)
    return {}
  },
})

function checkWindow(windowMs: number): void {
  if (windowMs <= UNDO_WINDOW_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', 'earlier versions can be kept for at most 100 years')
}
