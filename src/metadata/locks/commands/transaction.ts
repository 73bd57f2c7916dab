/** Buffers one command's changes to file locks and lock sessions. This module is pure. */

import { DpsError } from '../../../base/index.js'
import type { FileLocks, LockedFile, LockSession, WaitingLock } from '../../../wire/state/types.js'
import { TRANSACTIONS, transactionKey } from '../../namespace/index.js'
import { type ApplyContext, RecordTransaction } from '../../state-machine/index.js'
import { FILE_LOCKS, fileLocksKey, LOCK_SESSIONS, lockSessionKey } from '../codec.js'
import { conflictsOf, granted, isSameOwner, NO_LOCKS } from '../rules.js'
import type { LockOwner } from '../types.js'

/** Maximum number of lock owners that deadlock detection visits in the wait-for graph. */
const CHAIN_MAX = 256

/**
 * A command's view of file locks and lock sessions, including its own changes. Call `save` to write
 * the changes to the state.
 */
export class LocksTransaction {
  readonly index: number
  readonly nowMs: number
  readonly #records: RecordTransaction

  constructor({ view, index, timeMs }: ApplyContext) {
    this.index = index
    this.nowMs = timeMs
    this.#records = new RecordTransaction(view)
  }

  /**
   * Returns a lock session, or undefined if it is closed. Does not check whether the session has
   * expired.
   */
  session(id: number): LockSession | undefined {
    return this.#session(id).now
  }

  /** Creates or replaces a lock session. */
  setSession(id: number, session: LockSession): void {
    this.#records.set(this.#session(id), session)
  }

  #session(id: number) {
    return this.#records.slot(lockSessionKey(id), LOCK_SESSIONS)
  }

  /**
   * Closes a session. This releases its locks and closes its write transactions, so that they can
   * no longer commit.
   */
  endSession(id: number): void {
    const session = this.session(id)
    if (session === undefined) return
    for (const transaction of session.transactions) {
      const slot = this.#records.slot(transactionKey(transaction), TRANSACTIONS)
      if (slot.now !== undefined) this.#records.set(slot, undefined)
    }
    this.#records.set(this.#session(id), undefined)
  }

  /**
   * Returns a file's locks, excluding those of closed or expired sessions. Expired sessions are
   * closed as a side effect.
   */
  locks(file: LockedFile): FileLocks {
    const { held, waiting } = this.#records.slot(fileLocksKey(file), FILE_LOCKS).now ?? NO_LOCKS
    const isAlive = ({ session }: LockOwner) => this.#isAlive(session)
    return { held: held.filter(isAlive), waiting: waiting.filter(isAlive) }
  }

  #isAlive(id: number): boolean {
    const session = this.session(id)
    if (session === undefined) return false
    if (session.expiresAtMs > this.nowMs) return true
    this.endSession(id)
    return false
  }

  /** Grants any waiting locks that are no longer blocked, and then stores the file's locks. */
  setLocks(file: LockedFile, locks: FileLocks): void {
    const { held, waiting, given } = granted(locks)
    for (const lock of given) this.endWait(file, lock)
    const isEmpty = held.length === 0 && waiting.length === 0
    const slot = this.#records.slot(fileLocksKey(file), FILE_LOCKS)
    this.#records.set(slot, isEmpty ? undefined : { held, waiting })
  }

  /**
   * Records in the owner's session that the owner is waiting for a lock on the file. Deadlock
   * detection uses these records.
   */
  beginWait(file: LockedFile, { session: id, owner }: LockOwner): void {
    const session = this.session(id)!
    this.setSession(id, { ...session, waits: [...session.waits, { ...file, owner }] })
  }

  /**
   * Removes one wait recorded by `beginWait`. Does nothing if the session or the wait no longer
   * exists.
   */
  endWait(file: LockedFile, { session: id, owner }: LockOwner): void {
    const session = this.session(id)
    if (session === undefined) return
    const at = session.waits.findIndex((wait) => wait.owner === owner && isSameFile(wait, file))
    if (at < 0) return
    this.setSession(id, { ...session, waits: session.waits.toSpliced(at, 1) })
  }

  /**
   * Checks whether waiting for the lock would deadlock, that is, create a cycle in the wait-for
   * graph. Returns false if the search exceeds `CHAIN_MAX` owners.
   */
  isDeadlock(file: LockedFile, wanted: WaitingLock): boolean {
    const todo: [LockedFile, WaitingLock][] = [[file, wanted]]
    const seen = new Set<string>()
    for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
      const [at, lock] = next
      for (const blocker of conflictsOf(this.locks(at).held, lock)) {
        if (isSameOwner(blocker, wanted)) return true
        const key = `${blocker.session} ${blocker.owner}`
        if (seen.has(key)) continue
        seen.add(key)
        if (seen.size > CHAIN_MAX) return false
        for (const wait of this.session(blocker.session)?.waits ?? []) {
          if (wait.owner !== blocker.owner) continue
          const own = this.locks(wait).waiting.filter((each) => isSameOwner(each, blocker))
          todo.push(...own.map((each): [LockedFile, WaitingLock] => [wait, each]))
        }
      }
    }
    return false
  }

  /** Writes the buffered changes to the state. */
  save(): void {
    this.#records.save()
  }
}

/** Returns the FAILED_PRECONDITION error for a lock session that has expired or was closed. */
export function sessionExpired(): DpsError {
  return new DpsError('FAILED_PRECONDITION', "this node's file locks have expired", {
    hint: 'open the file again',
  })
}

function isSameFile(a: LockedFile, b: LockedFile): boolean {
  return a.kind === b.kind && a.id === b.id && a.name === b.name
}
