/** Which spares hold an extent, and how a machine's disks are laid out. */
import { expect, test } from 'vitest'
import type { CopyMember } from '../../src/healing/copies/members.js'
import { spareCopies, spareSlices, spareTakers } from '../../src/healing/copies/spare-plan.js'
import type { ExtentGroup, GroupHolder } from '../../src/metadata/index.js'
import { layoutOf } from '../../src/protected-disks/layout.js'
import { MIB } from '../support/data.js'
import { member } from './copies-support.js'

const holder = (peerId: string, more: Partial<GroupHolder> = {}): GroupHolder => ({
  peerId,
  state: 'confirmed',
  isComplete: true,
  ...more,
})
const membersOf = (facts: Record<string, Partial<CopyMember>>) =>
  new Map(Object.entries(facts).map(([peerId, each]) => [peerId, member(peerId, each)]))
const spare = (freeBytes: number) => ({ kind: 'part-time' as const, freeBytes: freeBytes * MIB })
const groupOn = (sizeBytes: number, ...peerIds: string[]): ExtentGroup => ({
  holders: peerIds.map((peerId) => holder(peerId)),
  policies: [],
  needed: 0,
  extents: 1,
  sizeBytes: sizeBytes * MIB,
})

test.each([
  ['both have room for everything', 100, 100, 'PQ', 'PQ'],
  ['only the second has', 20, 100, 'Q', 'PQ'],
  ['neither has: the fuller one is filled first', 20, 20, 'P', 'P'],
  ['the first is full: the second gets the rest, and nothing twice', 0, 20, 'Q', 'P'],
])('two spares, %s', (_, first, second, ofNew, ofHeld) => {
  const members = membersOf({ a: {}, P: spare(first), Q: spare(second) })
  const groups = [groupOn(50, 'a'), groupOn(30, 'a', 'P')]
  const input = { members, takers: spareTakers(groups, members) }
  const chosen = groups.map(({ holders }) => spareCopies(holders, input).sort().join(''))
  expect(chosen).toEqual([ofNew, ofHeld])
})

test('a former spare keeps its slices while a regular one is missing', () => {
  const extra = holder('P', { isSpare: true })
  const holders = [holder('a'), holder('b'), holder('c'), extra, extra]
  const kept = (facts: Record<string, Partial<CopyMember>>) =>
    spareSlices(holders, { members: membersOf({ P: {}, ...facts }) })
  expect(kept({})).toEqual(['P'])
  expect(kept({ a: {}, b: {}, c: { answers: false } })).toEqual(['P'])
  expect(kept({ a: {}, b: {}, c: {} })).toEqual([])
})

test.each([
  ['two disks', 100, [4000], true, 1, 100],
  ['a small system disk and two others', 100, [4000, 4000], false, 1, 4000],
  ['three equal disks, one with the data directory', 4000, [4000, 4000], true, 2, 8000],
  ['a small system disk and three others', 100, [4000, 4000, 4000], false, 2, 8000],
  ['one disk would waste the others under 2+1', 100, [500, 4000, 4000], false, 1, 4250],
  ['a system disk that is larger than one of two others', 2000, [300, 20_000], true, 1, 2300],
])('layout: %s', (_, hostBytes, diskBytes, hostStores, needed, usableBytes) => {
  expect(layoutOf(hostBytes, diskBytes)).toMatchObject({
    hostStores,
    scheme: { needed },
    usableBytes,
  })
})

test('layout: a new disk does not take the system disk from files that need it', () => {
  const hostStores = (filesBytes: number) =>
    layoutOf(900, [1000, 1000, 1000, 700], filesBytes).hostStores
  expect([hostStores(100), hostStores(2400)]).toEqual([false, true])
})
