/** The commands `dropVersions` and `setUndoWindow`. Pure. */
import { DpsError } from '../../../base/index.js'
import { FILE_EXTENTS_MAX } from '../../contents/limits.js'
import { packed, packedBriefly, readMessage } from '../../machine/packed.js'
import { PAST_VERSIONS_MAX, UNDO_WINDOW_MS_MAX } from '../limits.js'
import { isLockedEntry } from '../object-lock.js'
import { namespaceCommand } from './define.js'
import { flags, flagsOf } from './fields.js'
import { releasePast, spanOf } from './past.js'

/**
 * Drops past versions for good. Numbers of versions that don't exist any more are skipped, and so are those that a
 * locked block needs, and locked objects of S3.
 */
export interface DropVersionsCommand {
  type: 'dropVersions'
  versions: readonly number[]
  /** True: drops only versions that are older than the undo window. */
  expiredOnly: boolean
}

export const dropVersions = namespaceCommand<DropVersionsCommand, { dropped: number }>({
  type: 'dropVersions',
  schemaOf: () => 6,
  encode: ({ versions, expiredOnly }) =>
    packedBriefly((into) => {
      into.u8(flags(expiredOnly))
      into.length(versions.length)
      for (const number of versions) into.u64(number)
    }),
  decode: (bytes) =>
    readMessage('drop versions', bytes, (from) => {
      const expiredOnly = flagsOf(from, 1) === 1
      const versions: number[] = []
      for (let left = from.length(PAST_VERSIONS_MAX); left > 0; left--) versions.push(from.u64())
      return { type: 'dropVersions', versions, expiredOnly }
    }),
  encodeResult: ({ dropped }) => packed((into) => into.u64(dropped)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ dropped: from.u64() })),
  apply: (draft, { versions, expiredOnly }) => {
    let dropped = 0
    for (const number of versions) {
      // Large files have many extents. The others are dropped by the next command.
      if (draft.extentChanges >= FILE_EXTENTS_MAX) break
      const past = draft.pastVersion(number)
      if (past === undefined) continue
      if (expiredOnly && past.endedAtMs + draft.undoWindowMs > draft.nowMs) continue
      if (draft.isLocked(spanOf(past)) || isLockedEntry(past.entry, draft.confirmedMs)) continue
      draft.takePastVersion(number)
      releasePast(draft, past.entry)
      dropped++
    }
    return { dropped }
  },
})

/** Sets for how long past versions are kept. With 0 the cluster keeps none from now on. */
export interface SetUndoWindowCommand {
  type: 'setUndoWindow'
  windowMs: number
}

export const setUndoWindow = namespaceCommand<SetUndoWindowCommand, Record<never, never>>({
  type: 'setUndoWindow',
  schemaOf: () => 6,
  encode: ({ windowMs }) => packed((into) => into.u64(windowMs)),
  decode: (bytes) =>
    readMessage('set undo window', bytes, (from) => ({
      type: 'setUndoWindow',
      windowMs: from.u64(),
    })),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: (draft, { windowMs }) => {
    if (windowMs > UNDO_WINDOW_MS_MAX) {
      throw new DpsError('INVALID_ARGUMENT', 'past versions can be kept for at most 100 years')
    }
    draft.setUndoWindow(windowMs)
    return {}
  },
})
