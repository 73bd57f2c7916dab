/** Locks of files: which ones exist at the same time, who waits, and what ends with a session. */
import { expect, test } from 'vitest'
import { type FileLock, fileLocksKey, type LockAction, locksOf } from '../../src/metadata/index.js'
import { FILE_LOCKS } from '../../src/metadata/locks/codec.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { NamespaceState } from './namespace-support.js'
import { generator } from './random.js'

const FILE = { kind: 'range' as const, id: 0, name: 'a' }
const OTHER = { ...FILE, name: 'b' }

class Locks {
  readonly state = new NamespaceState()

  open(holder: string, ttlMs = 1000): number {
    return this.state.run({ type: 'openLockSession', holder, ttlMs }).session
  }

  set(lock: Partial<FileLock>, action: LockAction = 'lock', file = FILE) {
    const all = { session: 0, owner: 'p', isExclusive: true, start: 0, end: 10, ...lock }
    return this.state.run({ type: 'setLock', file, action, lock: all })
  }

  held(file = FILE): string[] {
    return locksOf(this.state, file).held.map(({ owner, start, end }) => `${owner} ${start}-${end}`)
  }
}

test('locks: each byte has either readers or one writer, as in a simple model', () => {
  const random = generator(7)
  const locks = new Locks()
  const session = locks.open('x', 1e6)
  // For each byte, the access of each owner.
  const bytes = Array.from({ length: 12 }, () => new Map<string, boolean>())
  for (let i = 0; i < 800; i++) {
    const owner = 'pqr'[random(3)]!
    const start = random(12)
    const end = start + 1 + random(12 - start)
    const isExclusive = random(2) === 0
    const unlocks = random(3) === 0
    const action = unlocks ? 'unlock' : 'lock'
    const { state } = locks.set({ session, owner, start, end, isExclusive }, action)
    const range = bytes.slice(start, end)
    const isFree = range.every((byte) =>
      [...byte].every(([other, exclusive]) => other === owner || !(exclusive || isExclusive)),
    )
    expect(state).toBe(unlocks || isFree ? 'held' : 'refused')
    if (unlocks) for (const byte of range) byte.delete(owner)
    else if (isFree) for (const byte of range) byte.set(owner, isExclusive)
    const { held } = locksOf(locks.state, FILE)
    for (const [at, byte] of bytes.entries()) {
      const found = held.filter((lock) => lock.start <= at && at < lock.end)
      expect(new Map(found.map((lock) => [lock.owner, lock.isExclusive]))).toEqual(byte)
    }
    // Neighbouring locks of one owner are joined.
    expect(held.length).toBeLessThanOrEqual(3 * 12)
  }
})

test('locks: waiters acquire the lock in request order', () => {
  const locks = new Locks()
  const [a, b] = [locks.open('a'), locks.open('b')]
  locks.set({ session: a })
  expect(locks.set({ session: b }).conflict).toMatchObject({ session: a })
  expect(locks.set({ session: b, owner: 'first' }, 'wait').state).toBe('waiting')
  expect(locks.set({ session: b, owner: 'next' }, 'wait').state).toBe('waiting')
  locks.set({ session: a }, 'unlock')
  expect(locks.held()).toEqual(['first 0-10'])
  locks.set({ session: b, owner: 'next' }, 'unlock')
  locks.set({ session: b, owner: 'first' }, 'unlock')
  expect([...locks.state.rows.keys()].filter((key) => key.startsWith('L/'))).toEqual([])
})

test('locks: requests that would deadlock are rejected', () => {
  const locks = new Locks()
  const [a, b, c] = [locks.open('a'), locks.open('b'), locks.open('c')]
  const third = { ...FILE, name: 'c' }
  locks.set({ session: a })
  locks.set({ session: b }, 'lock', OTHER)
  locks.set({ session: c }, 'lock', third)
  expect(locks.set({ session: a }, 'wait', OTHER).state).toBe('waiting')
  expect(locks.set({ session: b }, 'wait', third).state).toBe('waiting')
  expect(locks.set({ session: c }, 'wait').state).toBe('deadlock')
  // Without the wait of `a` there is no circle.
  locks.set({ session: a }, 'cancel', OTHER)
  expect(locks.set({ session: c }, 'wait').state).toBe('waiting')
})

test("locks: an expired session's locks are released, and its files can no longer be committed", () => {
  const locks = new Locks()
  const { state } = locks
  const [a, b] = [locks.open('a', 1000), locks.open('b', 1e6)]
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1e6 })
  state.run({ type: 'renewLockSession', session: a, ttlMs: 1000, transactions: [transactionId] })
  locks.set({ session: a })
  expect(locks.set({ session: b }, 'wait').state).toBe('waiting')
  state.timeMs += 2000
  const put = { type: 'put' as const, transactionId, items: [], closes: false }
  expect(state.refusal(put)).toBe('OK')
  state.run({ type: 'reviewLocks', files: [FILE] })
  expect(locksOf(state, FILE)).toMatchObject({ held: [{ session: b }], waiting: [] })
  expect(state.refusal(put)).toBe('FAILED_PRECONDITION')
  const renew = { type: 'renewLockSession' as const, session: a, ttlMs: 1000, transactions: [] }
  expect(state.refusal(renew)).toBe('FAILED_PRECONDITION')
  const lock = { session: a, owner: 'p', isExclusive: false, start: 50, end: 60 }
  expect(state.refusal({ type: 'setLock', action: 'lock', file: FILE, lock })).toBe(
    'FAILED_PRECONDITION',
  )
})

test('locks: the number per file is limited, including locks created by unlocking', () => {
  const locks = new Locks()
  const session = locks.open('x', 1e6)
  const lock = { session, owner: 'p', isExclusive: true }
  const held = Array.from({ length: 4096 }, (_, at) => ({
    ...lock,
    start: 4 * at,
    end: 4 * at + 3,
  }))
  const key = fileLocksKey(FILE)
  locks.state.rows.set(key, [bytesOfKey(key), FILE_LOCKS.encode({ held, waiting: [] })])
  const full = expect.objectContaining({ code: 'RESOURCE_EXHAUSTED' })
  expect(() => locks.set({ session, start: 1e6, end: 1e6 + 1 })).toThrow(full)
  expect(() => locks.set({ session, start: 1, end: 2 }, 'unlock')).toThrow(full)
  locks.set({ session, start: 0, end: 3 }, 'unlock')
  expect(locks.held()).toHaveLength(4095)
})
