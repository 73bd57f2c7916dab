/** The rules of names that need no network. */
import { expect, test } from 'vitest'
import { HOUR_MS, isNameLabel } from '../../src/base/index.js'
import { cidOf, sha256 } from '../../src/content/index.js'
import type { CopyOrder } from '../../src/publishing/copies/codec.js'
import { searchPauseMs, sequenceAfter, termsOfMove } from '../../src/publishing/copies/name-plan.js'
import { RecentReaders } from '../../src/publishing/copies/recent-readers.js'

const [one, two] = ['1', '2'].map((text) => cidOf('chunk', sha256(Buffer.from(text))))
const time = { nowMs: 1_000, orderMs: 30 }
const wish = { label: 'blog', cid: two!, sizeBytes: 1, copies: undefined, ttlMs: undefined }
const previous: CopyOrder = {
  ...wish,
  cid: one!,
  publisher: 'anna',
  sequence: 500,
  copies: 2,
  isTtl: true,
  expiresAtMs: 2_000,
  version: 7,
  publishedAtMs: 400,
  bytes: new Uint8Array(),
}

test('name plan: a move keeps the copies and the end, unless it has new ones', () => {
  const kept = { version: 8, publishedAtMs: 1_000, copies: 2, isTtl: true, expiresAtMs: 2_000 }
  expect(termsOfMove(previous, wish, time)).toMatchObject(kept)
  const cleared = { copies: 0, isTtl: false, expiresAtMs: 1_030 }
  expect(termsOfMove(previous, { ...wish, copies: 0, ttlMs: 0 }, time)).toMatchObject(cleared)
  expect(termsOfMove(previous, { ...wish, ttlMs: 5 }, time).expiresAtMs).toBe(1_005)
})

test('name plan: the same content is not a new version', () => {
  const same = { ...wish, cid: one! }
  expect(termsOfMove(previous, same, time)).toMatchObject({ version: 7, publishedAtMs: 400 })
})

test('name plan: the sequence rises even if the counter was lost or the clock was ahead', () => {
  expect(sequenceAfter(undefined, 1_000)).toBe(1_000)
  expect(sequenceAfter(previous, 1_000)).toBe(1_000)
  expect(sequenceAfter(previous, 100)).toBe(501)
})

test('name plan: an ended name is searched for only once a day', () => {
  const state = { isEnded: false, isInformed: false, searches: 0 }
  expect(searchPauseMs(state)).toBe(5_000)
  expect(searchPauseMs({ ...state, isInformed: true })).toBe(3_600_000)
  expect(searchPauseMs({ ...state, isEnded: true })).toBe(86_400_000)
})

test('name plan: a label is never a path, a ticket or a CID', () => {
  expect(['blog', 'v1.2_x-y', '2027'].every(isNameLabel)).toBe(true)
  expect(['', '/a', '-a', 'a b', 'a\n', 'dps1x', 'z'.repeat(33)].filter(isNameLabel)).toEqual([])
})

test('name plan: only the peers that were already reading keep a replaced version public', () => {
  const readers = new RecentReaders({ beginMs: 10, idleMs: 60 })
  expect(readers.neededUntil(100)).toBe(110)
  for (const nowMs of [90, 140]) readers.note('early', nowMs)
  readers.note('late', 150)
  expect(readers.neededUntil(100)).toBe(200)
  readers.note('early', 300)
  expect(readers.neededUntil(100)).toBe(110)

  const patient = new RecentReaders({ beginMs: 10, idleMs: 5 * HOUR_MS })
  for (const nowMs of [0, 4 * HOUR_MS]) patient.note('endless', nowMs)
  expect(patient.neededUntil(0)).toBe(6 * HOUR_MS)
})
