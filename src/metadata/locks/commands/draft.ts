/** The locks as one command sees them. Pure. */

import { DpsError } from '../../../base/index.js'
import type { FileLocks, LockedFile, LockSession, WaitingLock } from '../../../wire/state/types.js'
import { type ApplyContext, RecordDraft } from '../../machine/index.js'
import { TRANSACTIONS, transactionKey } from '../../namespace/index.js'
import { FILE_LOCKS, fileLocksKey, LOCK_SESSIONS, lockSessionKey } from '../codec.js'
import { conflictsOf, granted, isSameOwner, NO_LOCKS } from '../rules.js'
import type { LockOwner } from '../types.js'

/** A chain of owners that wait for each other is followed for so many steps. */
const CHAIN_MAX = 256

export class LocksDraft {
  readonly index: number
  readonly nowMs: number
  readonly #records: RecordDraft

  constructor({ view, index, timeMs }: ApplyContext) {
    this.index = index
    this.nowMs = timeMs
    this.#records = new RecordDraft(view)
  }

  session(id: number): LockSession | undefined {
    return this.#session(id).now
  }

  setSession(id: number, session: LockSession): void {
    this.#records.set(this.#session(id), session)
  }

  #session(id: number) {
    return this.#records.slot(lockSessionKey(id), LOCK_SESSIONS)
  }

  /** Ends a session. Its locks are free, and its transactions can't commit anything more. */
  endSession(id: number): void {
    const session = this.session(id)
    if (session === undefined) return
    for (const transaction of session.transactions) {
      const slot = this.#records.slot(transactionKey(transaction), TRANSACTIONS)
      if (slot.now !== undefined) this.#records.set(slot, undefined)
    }
    this.#records.set(this.#session(id), undefined)
  }

  /** The locks of a file, without those of sessions that have ended or expired. */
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

  /** Saves the locks of a file, after waiting ones that nothing prevents any more were given to their owners. */
  setLocks(file: LockedFile, locks: FileLocks): void {
    const { held, waiting, given } = granted(locks)
    for (const lock of given) this.endWait(file, lock)
    const isEmpty = held.length === 0 && waiting.length === 0
    const slot = this.#records.slot(fileLocksKey(file), FILE_LOCKS)
    this.#records.set(slot, isEmpty ? undefined : { held, waiting })
  }

  beginWait(file: LockedFile, { session: id, owner }: LockOwner): void {
    const session = this.session(id)!
    this.setSession(id, { ...session, waits: [...session.waits, { ...file, owner }] })
  }

  endWait(file: LockedFile, { session: id, owner }: LockOwner): void {
    const session = this.session(id)
    if (session === undefined) return
    const at = session.waits.findIndex((wait) => wait.owner === owner && isSameFile(wait, file))
    if (at < 0) return
    this.setSession(id, { ...session, waits: session.waits.toSpliced(at, 1) })
  }

  /** Whether an owner would wait for itself, because those that it waits for wait for it. */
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

  save(): void {
    this.#records.save()
  }
}

/** @throws FAILED_PRECONDITION */
export function sessionOver(): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    'the locks of this node are lost: its lease has ended',
    {
      hint: 'open the file again',
    },
  )
}

function isSameFile(a: LockedFile, b: LockedFile): boolean {
  return a.kind === b.kind && a.id === b.id && a.name === b.name
}
