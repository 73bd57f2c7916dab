/**
 * The `setLock` and `reviewLocks` commands, which lock and unlock byte ranges of files. This module
 * is pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { SetLock, SetLockResult } from '../../../wire/state/types.js'
import { defineCommand } from '../../state-machine/index.js'
import { conflictOf, isSameOwner, locked, unlocked } from '../rules.js'
import { LocksTransaction, sessionExpired } from './transaction.js'

const OWNER_CHARS_MAX = 128
/** Maximum number of locks on one file. This bounds the size of the record that holds them. */
const LOCKS_MAX = 4096

export const setLock = defineCommand({
  type: 'setLock',
  tag: 70,
  request: wire.SetLock,
  result: wire.SetLockResult,
  audit: null,
  apply: (context, command) => {
    const tx = new LocksTransaction(context)
    const result = apply(tx, command)
    tx.save()
    return result
  },
})

function apply(tx: LocksTransaction, command: SetLock): SetLockResult {
  const { action, file, lock } = command
  if (!(lock.start < lock.end) || lock.owner.length > OWNER_CHARS_MAX) {
    throw new DpsError('INVALID_ARGUMENT', 'a lock needs a range and an owner')
  }
  if (tx.session(lock.session) === undefined) throw sessionExpired()
  const { held, waiting } = tx.locks(file)
  // Reading the locks may have closed this session, if it had expired.
  if (tx.session(lock.session) === undefined) throw sessionExpired()
  const id = tx.index
  if (action === 'cancel' || action === 'unlock') {
    const left = waiting.filter((each) => {
      const isGone = isSameOwner(each, lock) && each.start >= lock.start && each.end <= lock.end
      if (isGone) tx.endWait(file, each)
      return !isGone
    })
    const kept = action === 'unlock' ? withinLimit(unlocked(held, lock), held) : held
    tx.setLocks(file, { held: kept, waiting: left })
    return { state: left.length < waiting.length ? 'refused' : 'held', id }
  }
  const conflict = conflictOf(held, lock)
  if (conflict === undefined) {
    tx.setLocks(file, { held: withinLimit(locked(held, lock), held), waiting })
    return { state: 'held', id }
  }
  if (action === 'lock') return { state: 'refused', id, conflict }
  if (held.length + waiting.length >= LOCKS_MAX) throw tooManyLocks()
  const wanted = { ...lock, id }
  if (file.kind === 'range' && tx.isDeadlock(file, wanted)) {
    return { state: 'deadlock', id, conflict }
  }
  tx.setLocks(file, { held, waiting: [...waiting, wanted] })
  tx.beginWait(file, lock)
  return { state: 'waiting', id, conflict }
}

/**
 * Returns `held` after checking that it has not grown beyond `LOCKS_MAX`. Unlocking needs this
 * check too, because unlocking the middle of a range splits one lock into two.
 * @throws RESOURCE_EXHAUSTED if there are too many locks
 */
function withinLimit<T>(held: readonly T[], before: readonly T[]): readonly T[] {
  if (held.length > Math.max(LOCKS_MAX, before.length)) throw tooManyLocks()
  return held
}

function tooManyLocks(): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `a file can have at most ${LOCKS_MAX} locks`)
}

export const reviewLocks = defineCommand({
  type: 'reviewLocks',
  tag: 71,
  request: wire.ReviewLocks,
  audit: null,
  apply: (context, { files }) => {
    const tx = new LocksTransaction(context)
    for (const file of files) tx.setLocks(file, tx.locks(file))
    tx.save()
    return {}
  },
})
