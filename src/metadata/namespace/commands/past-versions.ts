/** The commands `dropVersions`, `setUndoWindow` and `setFolderWindow`. Pure. */
import { CLOCK_TOLERANCE_MS, DpsError } from '../../../base/index.js'
import { packed, packedBriefly, readMessage } from '../../machine/index.js'
import { flags, flagsOf, readExpected, readPlace, writeExpected, writePlace } from '../fields.js'
import { PAST_VERSIONS_MAX, UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedEntry } from '../object-lock.js'
import {
  type Author,
  type Expected,
  type PastVersion,
  type Place,
  ROOT_DIRECTORY,
} from '../types.js'
import { checkNames, expectedDirectory } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { checkAuthor, deletePast, dropPast, spanOf } from './past.js'

/**
 * Drops past versions for good. Numbers of versions that don't exist any more are skipped, and so are those that a
 * locked block needs, and locked objects of S3.
 */
export interface DropVersionsCommand {
  type: 'dropVersions'
  versions: readonly number[]
  /** True: drops only versions that are older than the undo window. */
  expiredOnly: boolean
  /** True: versions that sealed states contain are only taken out of the listings, and keep their contents. */
  keepsHistory?: boolean
  /** Given if a person drops them. `undo` then stops at this change. */
  by?: Author
}

export const dropVersions = namespaceCommand<DropVersionsCommand, { dropped: number }>({
  type: 'dropVersions',
  encode: ({ versions, expiredOnly, keepsHistory = false, by }) =>
    packedBriefly((into) => {
      into.u8(flags(expiredOnly, keepsHistory, by !== undefined))
      into.length(versions.length)
      for (const number of versions) into.u64(number)
      if (by !== undefined) into.text(by)
    }),
  decode: (bytes) =>
    readMessage('drop versions', bytes, (from) => {
      const bits = flagsOf(from, 3)
      const versions: number[] = []
      for (let left = from.length(PAST_VERSIONS_MAX); left > 0; left--) versions.push(from.u64())
      return {
        type: 'dropVersions',
        versions,
        expiredOnly: (bits & 1) !== 0,
        ...(bits & 2 ? { keepsHistory: true } : {}),
        ...(bits & 4 ? { by: from.text() } : {}),
      }
    }),
  encodeResult: ({ dropped }) => packed((into) => into.u64(dropped)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ dropped: from.u64() })),
  apply: (draft, { versions, expiredOnly, keepsHistory, by }) => {
    checkAuthor(by)
    let dropped = 0
    for (const number of versions) {
      // The others are dropped by the next command.
      if (draft.isSpent) break
      const past = draft.pastVersion(number)
      if (past === undefined || (keepsHistory && past.isHistoryOnly)) continue
      if (expiredOnly && draft.windows.keptUntilMs(past) > draft.nowMs) continue
      if (expiredOnly && past.isDateEstimated && !past.isHistoryOnly) {
        draft.changePastVersion(number, withSecondWindow(draft, past))
        continue
      }
      const isLocked = !keepsHistory && draft.isLocked(spanOf(past))
      if (isLocked || isLockedEntry(past.entry, draft.confirmedMs)) continue
      // A state may have been sealed since the caller looked.
      if (!keepsHistory && !draft.isAdmin && draft.isSealed(spanOf(past))) continue
      if (keepsHistory) deletePast(draft, number, past)
      else dropPast(draft, number, past)
      dropped++
    }
    if (dropped > 0) draft.noteIrreversible(by)
    return { dropped }
  },
})

/** An estimated date lacks the time for which the machines were off, so the first window may have been too short. */
function withSecondWindow(
  draft: NamespaceDraft,
  { isDateEstimated: _, ...past }: PastVersion,
): PastVersion {
  const windowMs = draft.windows.keptUntilMs(past) - past.endedAtMs
  // The time may have made a step that is too small to be doubted, beside a doubted jump from before the version.
  const certainMs = Math.max(windowMs, draft.confirmedMs - past.endedAtMs)
  const passedMs = Math.min(draft.nowMs - past.endedAtMs, certainMs + CLOCK_TOLERANCE_MS)
  return { ...past, windowMs: passedMs + windowMs }
}

/** Sets for how long past versions are kept. With 0 the cluster keeps none from now on. */
export interface SetUndoWindowCommand {
  type: 'setUndoWindow'
  windowMs: number
  /** Of the top folder. */
  expected?: Expected
}

export const setUndoWindow = namespaceCommand<SetUndoWindowCommand, Record<never, never>>({
  type: 'setUndoWindow',
  encode: ({ windowMs, expected }) =>
    packed((into) => {
      into.u64(windowMs)
      writeExpected(into, expected)
    }),
  decode: (bytes) =>
    readMessage('set undo window', bytes, (from) => ({
      type: 'setUndoWindow',
      windowMs: from.u64(),
      ...readExpected(from),
    })),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: (draft, { windowMs, expected }) => {
    checkWindow(windowMs)
    expectedDirectory(draft, { directoryId: ROOT_DIRECTORY, names: [] }, expected)
    draft.setUndoWindow(windowMs)
    return {}
  },
})

/** Sets for how long the past versions that end below a folder from now on are kept. */
export interface SetFolderWindowCommand {
  type: 'setFolderWindow'
  place: Place
  /** Undefined: the folder has the window of the folder above it again. */
  windowMs?: number
  expected?: Expected
}

export const setFolderWindow = namespaceCommand<SetFolderWindowCommand, Record<never, never>>({
  type: 'setFolderWindow',
  encode: ({ place, windowMs, expected }) =>
    packedBriefly((into) => {
      into.u8(flags(windowMs !== undefined))
      writePlace(into, place)
      if (windowMs !== undefined) into.u64(windowMs)
      writeExpected(into, expected)
    }),
  decode: (bytes) =>
    readMessage('set folder window', bytes, (from) => {
      const hasWindow = flagsOf(from, 1) === 1
      const place = readPlace(from)
      const window = hasWindow && { windowMs: from.u64() }
      return { type: 'setFolderWindow', place, ...window, ...readExpected(from) }
    }),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: (draft, { place, windowMs, expected }) => {
    checkNames(draft, place)
    checkWindow(windowMs ?? 0)
    const id = expectedDirectory(draft, place, expected)
    if (id === ROOT_DIRECTORY) {
      throw new DpsError('INVALID_ARGUMENT', 'the top folder has no folder above it')
    }
    draft.setFolderWindow(id, windowMs)
    return {}
  },
})

function checkWindow(windowMs: number): void {
  if (windowMs <= UNDO_WINDOW_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', 'past versions can be kept for at most 100 years')
}
