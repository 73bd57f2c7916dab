/**
 * The `dropVersions`, `setUndoWindow` and `setFolderWindow` commands, which control how long past
 * versions are kept. Pure.
 */

import { CLOCK_TOLERANCE_MS, DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { PastVersion } from '../../../wire/state/types.js'
import { durationText } from '../../machine/index.js'
import { UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedEntry } from '../object-lock.js'
import { pathAt } from '../reads.js'
import { ROOT_DIRECTORY } from '../types.js'
import { checkNames, expectedDirectory } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { checkAuthor, deletePast, dropPast, spanOf } from './past.js'

export const dropVersions = namespaceCommand({
  type: 'dropVersions',
  tag: 60,
  request: wire.DropVersions,
  result: wire.DropVersionsResult,
  audit: null,
  apply: (draft, { versions, expiredOnly, keepsHistory, by }) => {
    checkAuthor(by)
    let dropped = 0
    for (const number of versions) {
      // The remaining versions are left for the next command.
      if (draft.isBudgetExhausted) break
      const past = draft.pastVersion(number)
      if (past === undefined || (keepsHistory && past.isHistoryOnly)) continue
      if (expiredOnly && draft.windows.keptUntilMs(past) > draft.nowMs) continue
      if (expiredOnly && past.isDateEstimated && !past.isHistoryOnly) {
        draft.changePastVersion(number, withSecondWindow(draft, past))
        continue
      }
      const isLocked = !keepsHistory && draft.isLocked(spanOf(past))
      if (isLocked || isLockedEntry(past.entry, draft.confirmedMs)) continue
      // A state may have been sealed since the caller checked.
      if (!keepsHistory && !draft.isAdmin && draft.isSealed(spanOf(past))) continue
      if (keepsHistory) deletePast(draft, number, past)
      else dropPast(draft, number, past)
      dropped++
    }
    if (dropped > 0) draft.noteIrreversible(by)
    return { dropped }
  },
})

/**
 * Extends the retention of a past version with an estimated timestamp by a second undo window. The
 * estimate doesn't include the time during which the machines were off, so the first window may
 * have been too short.
 */
function withSecondWindow(
  draft: NamespaceDraft,
  { isDateEstimated: _, ...past }: PastVersion,
): PastVersion {
  const windowMs = draft.windows.keptUntilMs(past) - past.endedAtMs
  // The clock may have made a step too small to be suspicious, in addition to a suspicious jump
  // that predates the version.
  const certainMs = Math.max(windowMs, draft.confirmedMs - past.endedAtMs)
  const passedMs = Math.min(draft.nowMs - past.endedAtMs, certainMs + CLOCK_TOLERANCE_MS)
  return { ...past, windowMs: passedMs + windowMs }
}

export const setUndoWindow = namespaceCommand({
  type: 'setUndoWindow',
  tag: 61,
  request: wire.SetUndoWindow,
  audit: ({ windowMs }) => ({ subject: durationText(windowMs), path: '/' }),
  apply: (draft, { windowMs, expected }) => {
    checkWindow(windowMs)
    expectedDirectory(draft, { directoryId: ROOT_DIRECTORY, names: [] }, expected)
    draft.setUndoWindow(windowMs)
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
  apply: (draft, { place, windowMs, expected }) => {
    checkNames(draft, place)
    checkWindow(windowMs ?? 0)
    const id = expectedDirectory(draft, place, expected)
    if (id === ROOT_DIRECTORY) {
      throw new DpsError('INVALID_ARGUMENT', 'the root folder has no parent folder')
    }
    draft.setFolderWindow(id, windowMs)
    return {}
  },
})

function checkWindow(windowMs: number): void {
  if (windowMs <= UNDO_WINDOW_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', 'earlier versions can be kept for at most 100 years')
}
