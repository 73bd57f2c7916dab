/** When the sessions of browsers end, with a clock and a cluster that the test controls. */
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { DAY_MS, DpsError, HOUR_MS } from '../../../src/base/index.js'
import { BrowserSessions } from '../../../src/gateway/access/browser-sessions.js'
import { LoginRevoker } from '../../../src/gateway/access/login-revoker.js'
import type { LoginRecord, User } from '../../../src/metadata/index.js'
import type { Log } from '../../../src/observability/index.js'

const MIRA = { name: 'mira', id: 1, passwordIndex: 1 } as User
const BROWSER = { from: '192.0.2.1' }

async function world() {
  const state = {
    nowMs: Date.UTC(2027, 0, 1),
    user: MIRA as User | undefined,
    logins: [] as LoginRecord[],
    lostNodes: 0,
    /** With which the cluster refuses changes. */
    error: undefined as DpsError | undefined,
  }
  const listeners = new Set<() => void>()
  const changed = () => {
    for (const listener of listeners) listener()
  }
  const people = {
    user: () => state.user,
    logins: () => state.logins,
    lostNodes: () => state.lostNodes,
    onChange: (listener: () => void) => {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
    change: async (command: { type: string; login?: LoginRecord; ids?: readonly string[] }) => {
      if (state.error !== undefined) throw state.error
      state.logins = state.logins.filter(({ id }) => !command.ids?.includes(id))
      if (command.login !== undefined) state.logins.push(command.login)
      changed()
    },
  }
  const stored = new Map<string, Uint8Array>()
  const table = {
    get: async (key: string) => stored.get(key),
    put: async (key: string, value: Uint8Array) => void stored.set(key, value),
  }
  /** Starts the node, also again after a crash. */
  const start = async () => {
    await setImmediate()
    listeners.clear()
    const clock = { now: () => state.nowMs }
    const sessions = new BrowserSessions({
      clock,
      people: people as never,
      table,
      nodeName: () => 'a',
    })
    const revoker = new LoginRevoker({ people, sessions, table, log: {} as Log })
    await sessions.start()
    await revoker.start()
    const isOpen = (secret: string) => sessions.use(secret) !== undefined
    const openForOwner = async () => (await sessions.open(sessions.createLogin().code, BROWSER))!
    return { sessions, revoker, isOpen, openForOwner }
  }
  return { state, changed, start, ...(await start()) }
}

const NO_QUORUM = new DpsError('UNAVAILABLE', 'no quorum')

test('a code works once, within an hour', async () => {
  const { state, sessions } = await world()
  let uses = 0
  const [first, second, third] = [1, 2, 3].map(() => sessions.createLogin(() => uses++).code)
  const works = async (code = '') => (await sessions.open(code, BROWSER)) !== undefined
  state.nowMs -= 60_001
  expect(await works(third), 'made while the clock was ahead').toBe(false)
  state.nowMs += 60_001 + HOUR_MS - 1
  expect([await works(first), await works(first), await works('guess')]).toEqual([
    true,
    false,
    false,
  ])
  state.nowMs += 1
  expect([await works(second), uses]).toEqual([false, 1])
})

test('a session expires after 30 idle days, or after 90 days in total', async () => {
  const { state, start, isOpen, openForOwner } = await world()
  const [used, idle] = [await openForOwner(), await openForOwner()]
  state.nowMs += 30 * DAY_MS
  expect(isOpen(used)).toBe(true)
  state.nowMs += 1
  expect(isOpen(idle)).toBe(false)
  const again = await start()
  for (const ms of [30 * DAY_MS - 1, 30 * DAY_MS]) {
    state.nowMs += ms
    expect(again.isOpen(used)).toBe(true)
  }
  state.nowMs += 1
  expect(again.isOpen(used)).toBe(false)
})

test('a session created while the clock was ahead does not last longer', async () => {
  const { state, isOpen, openForOwner } = await world()
  state.nowMs += 1000 * DAY_MS
  const secret = await openForOwner()
  state.nowMs -= 1000 * DAY_MS
  const days = [0, 25, 25, 25, 25].map((count) => {
    state.nowMs += count * DAY_MS
    return isOpen(secret)
  })
  expect(days).toEqual([true, true, true, true, false])
})

test('a listed session is revoked when it leaves the list, even across a restart', async () => {
  const { state, start, sessions } = await world()
  const [ended, kept] = [
    await sessions.openFor(MIRA, BROWSER),
    await sessions.openFor(MIRA, BROWSER),
  ]
  const active = sessions.use(ended)!
  expect([active.user, active.isOpen()]).toEqual(['mira', true])
  state.logins.shift()
  expect(active.isOpen()).toBe(false)
  const { isOpen } = await start()
  expect([isOpen(ended), isOpen(kept), isOpen('guess')]).toEqual([false, true, false])
})

test('without a quorum, a session is listed later, and is revoked with its password or user', async () => {
  const { state, changed, sessions, isOpen } = await world()
  state.error = NO_QUORUM
  const secret = await sessions.openFor(MIRA, BROWSER)
  for (const user of [{ ...MIRA, passwordIndex: 5 }, undefined, MIRA]) {
    state.user = user
    changed()
    expect(isOpen(secret)).toBe(user === MIRA)
  }
  state.error = undefined
  expect([isOpen(secret), state.logins.length]).toEqual([true, 0])
  for (const _ of [1, 2]) {
    state.nowMs += 60_001
    expect([isOpen(secret), state.logins.length]).toEqual([true, 1])
  }
})

test('a login fails if the password changes concurrently', async () => {
  const { state, sessions } = await world()
  state.error = new DpsError('UNAUTHENTICATED', 'a new password')
  await expect(sessions.openFor(MIRA, BROWSER)).rejects.toBe(state.error)
})

test('logging out permanently revokes only this session and its calls, even without a quorum', async () => {
  const { state, start, sessions, openForOwner } = await world()
  const secrets = [
    await sessions.openFor(MIRA, BROWSER),
    await sessions.openFor(MIRA, BROWSER),
    await openForOwner(),
  ]
  const [first, second, owner] = secrets.map((secret) => sessions.use(secret)!)
  let changes = 0
  sessions.onChange(() => changes++)
  await sessions.end('noor', owner!.id, {})
  expect([owner!.isOpen(), changes]).toEqual([true, 0])
  state.error = NO_QUORUM
  await sessions.close('mira', second!.id, {})
  await sessions.end(undefined, owner!.id, {})
  expect([first!.isOpen(), second!.isOpen(), owner!.isOpen(), changes]).toEqual([
    true,
    false,
    false,
    2,
  ])
  expect(secrets.map((await start()).isOpen)).toEqual([true, false, false])
})

test('users see their own open sessions on all nodes, and can revoke each one', async () => {
  const { state, sessions, openForOwner } = await world()
  const elsewhere = (id: string, days: number) =>
    ({ id, createdAtMs: state.nowMs - days * DAY_MS }) as LoginRecord
  state.logins.push(elsewhere('too old', 91), elsewhere('old', 90), elsewhere('new', 1))
  const { id } = sessions.use(await sessions.openFor(MIRA, BROWSER))!
  const owner = sessions.use(await openForOwner())!
  const idsOf = (user?: string) => sessions.list(user).map((login) => login.id)
  expect([idsOf('mira'), idsOf()]).toEqual([[id, 'new', 'old'], [owner.id]])
  await sessions.end('mira', 'new', {})
  state.logins.pop()
  expect(idsOf('mira')).toEqual(['old'])
})

test("a user's 65th session evicts their least used one, and never another user's", async () => {
  const { state, sessions, isOpen, openForOwner } = await world()
  const other = await sessions.openFor(MIRA, BROWSER)
  const own: string[] = []
  for (let at = 0; at < 65; at++) {
    state.nowMs++
    if (at === 64) isOpen(own[0]!)
    own.push(await openForOwner())
  }
  expect([other, ...own].filter((secret) => !isOpen(secret))).toEqual([own[1]])
})

test('losing a member revokes all sessions and codes, once', async () => {
  const { state, changed, start, sessions, revoker, isOpen, openForOwner } = await world()
  const secrets = [await openForOwner(), await sessions.openFor(MIRA, BROWSER)]
  const { code } = sessions.createLogin()
  let ends = 0
  revoker.onEnded(() => ends++)
  state.lostNodes++
  changed()
  changed()
  expect([...secrets.map(isOpen), ends, state.logins]).toEqual([false, false, 1, []])
  expect(await sessions.open(code, BROWSER)).toBeUndefined()
  const second = await start()
  expect(secrets.map(second.isOpen)).toEqual([false, false])
  const later = await second.openForOwner()
  expect((await start()).isOpen(later)).toBe(true)
  // Reported while this node was stopped.
  state.lostNodes++
  expect((await start()).isOpen(later)).toBe(false)
})

test('a session that was revoked elsewhere stays revoked after a restart', async () => {
  const { state, start, sessions } = await world()
  const secret = await sessions.openFor(MIRA, BROWSER)
  state.logins = []
  expect((await start()).isOpen(secret)).toBe(false)
})
