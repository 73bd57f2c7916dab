/** Entries that expire become past versions. */
import { expect, test } from 'vitest'
import {
  type Command,
  type NumberedVersion,
  pastVersions,
  statEntry,
} from '../../src/metadata/index.js'
import { expiredEntries } from '../../src/metadata/namespace/reads.js'
import { checkLedger, NamespaceState, place, putText } from './namespace-support.js'

const HOUR_MS = 3600_000

const exists = (state: NamespaceState, path: string) => {
  try {
    statEntry(state, place(path))
    return true
  } catch {
    return false
  }
}

async function trash(state: NamespaceState): Promise<NumberedVersion[]> {
  const found: NumberedVersion[] = []
  for await (const page of pastVersions(state)) found.push(...page)
  return found
}

/** Does what the leader does at this time. */
async function expireAll(state: NamespaceState): Promise<number | undefined> {
  const due = await expiredEntries(state, { nowMs: state.timeMs, limit: 100 })
  if (due.entries.length > 0) state.run({ type: 'expire', entries: due.entries })
  return due.nextMs
}

test('expiry: an expired file moves to the trash, and restoring it clears the expiry', async () => {
  const state = new NamespaceState()
  for (const path of ['/a', '/b', '/c']) putText(state, path, path)
  const set = (path: string, ttlMs: number) =>
    state.run({ type: 'setExpiry', place: place(path), ttlMs })
  const { expiresAtMs } = set('/a', HOUR_MS)
  expect(expiresAtMs).toBe(state.timeMs + HOUR_MS)
  expect(statEntry(state, place('/a')).expiresAtMs).toBe(expiresAtMs)
  set('/b', HOUR_MS)
  set('/b', 0)
  set('/c', 3 * HOUR_MS)
  const moved: Command = {
    type: 'rename',
    from: place('/c'),
    to: place('/d'),
    into: false,
    by: 'x',
  }
  state.run(moved)

  expect(await expireAll(state)).toBe(expiresAtMs)
  expect(exists(state, '/a')).toBe(true)
  // A member can't remove an entry before its time.
  const early = { type: 'expire', entries: [{ directoryId: 0, name: 'a' }] } as const
  expect(state.run(early)).toEqual({ expired: 0 })

  state.timeMs += 2 * HOUR_MS
  await expireAll(state)
  expect(['/a', '/b', '/d'].map((path) => exists(state, path))).toEqual([false, true, true])
  const [version] = await trash(state)
  expect(version).toMatchObject({ path: '/a', endedBy: 'expiry', isReplaced: false })
  state.run({ type: 'restore', items: [{ past: version!.number }], by: 'x' })
  state.timeMs += 2 * HOUR_MS
  expect(await expireAll(state)).toBeUndefined()
  expect(['/a', '/b', '/d'].map((path) => exists(state, path))).toEqual([true, true, false])
  expect(state.keys('w/')).toEqual([])
  checkLedger(state)
})

test('expiry: a folder expires with everything in it, but not while it is in the trash', async () => {
  const state = new NamespaceState()
  putText(state, '/box/in/a', 'a')
  putText(state, '/other/b', 'b')
  state.run({ type: 'setExpiry', place: place('/box'), ttlMs: HOUR_MS })
  state.run({ type: 'setExpiry', place: place('/other/b'), ttlMs: HOUR_MS })
  state.run({ type: 'remove', place: place('/other'), recursive: true, by: 'x' })
  state.timeMs += HOUR_MS
  await expireAll(state)
  expect(exists(state, '/box')).toBe(false)
  const versions = await trash(state)
  expect(versions.map(({ path }) => path)).toEqual(['/other', '/box'])
  const items = versions.map(({ number }) => ({ past: number }))
  state.run({ type: 'restore', items, by: 'x' })
  expect(await expireAll(state)).toBeUndefined()
  expect(['/box/in/a', '/other/b'].map((path) => exists(state, path))).toEqual([true, true])
  expect(state.refusal({ type: 'setExpiry', place: place('/'), ttlMs: 1 })).toBe('INVALID_ARGUMENT')
})

test('expiry: a copy of an expiring file is kept', async () => {
  const state = new NamespaceState()
  putText(state, '/a', 'a')
  state.run({ type: 'setExpiry', place: place('/a'), ttlMs: HOUR_MS })
  state.run({ type: 'copy', items: [{ from: place('/a'), to: place('/b') }], by: 'x' })
  state.timeMs += HOUR_MS
  await expireAll(state)
  expect(['/a', '/b'].map((path) => exists(state, path))).toEqual([false, true])
})

test('expiry: a put sets it on new entries, but not on an existing folder', () => {
  const state = new NamespaceState()
  const attributes = { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n }
  const folder = (path: string) => ({
    place: place(path),
    content: { kind: 'directory' as const },
    attributes,
    ttlMs: HOUR_MS,
  })
  state.run({ type: 'mkdir', place: place('/old'), attributes, parents: false })
  state.run({ type: 'put', items: [folder('/old'), folder('/new')], closes: false })
  expect(statEntry(state, place('/old')).expiresAtMs).toBeUndefined()
  expect(statEntry(state, place('/new')).expiresAtMs).toBe(state.timeMs + HOUR_MS)
})
