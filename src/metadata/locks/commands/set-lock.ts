/** `setLock` and `reviewLocks`: lock and unlock ranges of files. Pure. */
import { DpsError } from '../../../base/index.js'
import {
  COMMAND_NUMBERS,
  defineCommand,
  packed,
  readMessage,
  unreadable,
} from '../../machine/index.js'
import { readFile, readLock, writeFile, writeLock } from '../codec.js'
import { conflictOf, isSameOwner, locked, unlocked } from '../rules.js'
import type { FileLock, LockedFile } from '../types.js'
import { LocksDraft, sessionOver } from './draft.js'

const OWNER_CHARS_MAX = 128
/** Limits the size of one record. */
const LOCKS_MAX = 4096
const FILES_MAX = 1024

/**
 * - `lock`: locks the range, or says who prevents it
 * - `wait`: waits for the lock if it isn't free
 * - `cancel`: ends what the owner waits for in the range
 * - `unlock`: the same, and unlocks the range
 */
export type LockAction = 'lock' | 'wait' | 'cancel' | 'unlock'

const ACTIONS = ['lock', 'wait', 'cancel', 'unlock'] as const

export interface SetLockCommand {
  type: 'setLock'
  action: LockAction
  file: LockedFile
  lock: FileLock
}

export interface SetLockResult {
  /**
   * `deadlock`: the owners of other locks wait for this owner. After `cancel` and `unlock`: `refused` if the owner has
   * waited.
   */
  state: 'held' | 'waiting' | 'refused' | 'deadlock'
  /** The number of a waiting lock. It isn't among the waiting ones any more when its owner has it. */
  id: number
  conflict?: FileLock
}

const STATES = ['held', 'waiting', 'refused', 'deadlock'] as const

export const setLock = defineCommand<SetLockCommand, SetLockResult>({
  type: 'setLock',
  tag: COMMAND_NUMBERS.setLock,
  encode: ({ action, file, lock }) =>
    packed((into) => {
      into.u8(ACTIONS.indexOf(action))
      writeFile(into, file)
      writeLock(into, lock)
    }),
  decode: (bytes) =>
    readMessage('set lock', bytes, (from) => {
      const action = ACTIONS[from.u8()]
      if (action === undefined) throw unreadable('unknown action')
      return { type: 'setLock', action, file: readFile(from), lock: readLock(from) }
    }),
  apply: (context, command) => {
    const draft = new LocksDraft(context)
    const result = apply(draft, command)
    draft.save()
    return result
  },
  encodeResult: ({ state, id, conflict }) =>
    packed((into) => {
      into.u8(STATES.indexOf(state))
      into.u64(id)
      into.u8(conflict === undefined ? 0 : 1)
      if (conflict !== undefined) writeLock(into, conflict)
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => {
      const state = STATES[from.u8()]
      if (state === undefined) throw unreadable('unknown state')
      const result = { state, id: from.u64() }
      return from.u8() === 0 ? result : { ...result, conflict: readLock(from) }
    }),
})

function apply(draft: LocksDraft, command: SetLockCommand): SetLockResult {
  const { action, file, lock } = command
  if (!(lock.start < lock.end) || lock.owner.length > OWNER_CHARS_MAX) {
    throw new DpsError('INVALID_ARGUMENT', 'a lock needs a range and an owner')
  }
  if (draft.session(lock.session) === undefined) throw sessionOver()
  const { held, waiting } = draft.locks(file)
  // The session itself may have been found to be expired.
  if (draft.session(lock.session) === undefined) throw sessionOver()
  const id = draft.index
  if (action === 'cancel' || action === 'unlock') {
    const left = waiting.filter((each) => {
      const isGone = isSameOwner(each, lock) && each.start >= lock.start && each.end <= lock.end
      if (isGone) draft.endWait(file, each)
      return !isGone
    })
    const kept = action === 'unlock' ? withinLimit(unlocked(held, lock), held) : held
    draft.setLocks(file, { held: kept, waiting: left })
    return { state: left.length < waiting.length ? 'refused' : 'held', id }
  }
  const conflict = conflictOf(held, lock)
  if (conflict === undefined) {
    draft.setLocks(file, { held: withinLimit(locked(held, lock), held), waiting })
    return { state: 'held', id }
  }
  if (action === 'lock') return { state: 'refused', id, conflict }
  if (held.length + waiting.length >= LOCKS_MAX) throw tooManyLocks()
  const wanted = { ...lock, id }
  if (file.kind === 'range' && draft.isDeadlock(file, wanted)) {
    return { state: 'deadlock', id, conflict }
  }
  draft.setLocks(file, { held, waiting: [...waiting, wanted] })
  draft.beginWait(file, lock)
  return { state: 'waiting', id, conflict }
}

/** Unlocking the middle of a range also adds a lock. @throws RESOURCE_EXHAUSTED */
function withinLimit<T>(held: readonly T[], before: readonly T[]): readonly T[] {
  if (held.length > Math.max(LOCKS_MAX, before.length)) throw tooManyLocks()
  return held
}

function tooManyLocks(): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `more than ${LOCKS_MAX} locks on one file`)
}

/** Removes the locks of sessions that have ended, and gives them to those that wait. */
export interface ReviewLocksCommand {
  type: 'reviewLocks'
  files: readonly LockedFile[]
}

export const reviewLocks = defineCommand<ReviewLocksCommand, Record<never, never>>({
  type: 'reviewLocks',
  tag: COMMAND_NUMBERS.reviewLocks,
  encode: ({ files }) =>
    packed((into) => {
      into.length(files.length)
      for (const file of files) writeFile(into, file)
    }),
  decode: (bytes) =>
    readMessage('review locks', bytes, (from) => ({
      type: 'reviewLocks',
      files: Array.from({ length: from.length(FILES_MAX) }, () => readFile(from)),
    })),
  apply: (context, { files }) => {
    const draft = new LocksDraft(context)
    for (const file of files) draft.setLocks(file, draft.locks(file))
    draft.save()
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})
