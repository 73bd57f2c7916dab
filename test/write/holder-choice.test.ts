import { expect, test } from 'vitest'
import type { NodeRecord } from '../../src/metadata/index.js'
import { nodesOf } from '../../src/node/namespace.js'
import { type ClusterNode, HolderChoice } from '../../src/write/holder-choice.js'
import { ATTRIBUTES, fileId, NamespaceState, place } from '../metadata/namespace-support.js'
import { seededRandom } from '../support/data.js'

const GROUP_FILES = 1024
const GB = 1e9
const CODE = { data: 2, parity: 1 }

function node(peerId: string, changes: Partial<ClusterNode> = {}): ClusterNode {
  const space = { freeBytes: GB, capacityBytes: GB }
  return { peerId, zone: '', isCounted: true, isOnline: true, ...space, ...changes }
}

function choiceOf(nodes: readonly ClusterNode[]) {
  const time = { nowMs: 0 }
  const clock = { monotonicMs: () => time.nowMs }
  const random = { next: seededRandom(1) }
  const choice = new HolderChoice({ nodes: () => nodes, random, clock }, { peerId: 'self' })
  const next = () =>
    choice.next({ policy: 'p', copies: 3, copiesMin: 2 }).holders.map(({ peerId }) => peerId)
  return { choice, next, time }
}

test('holder choice: small files share their holders, and over time every node is a holder', () => {
  const others = Array.from({ length: 5 }, (_, i) => node(`n${i}`))
  const { next } = choiceOf([node('self'), ...others])
  const chosen = new Set<string>()
  for (let group = 0; group < 20; group++) {
    const files = Array.from({ length: GROUP_FILES }, () => next())
    expect(new Set(files.map(String)).size).toBe(1)
    expect(new Set([...files[0]!, 'self']).size).toBe(3)
    for (const peerId of files[0]!) chosen.add(peerId)
  }
  expect(chosen.size).toBe(5)
})

test('holder choice: offline and slow nodes are chosen only if there are no others', () => {
  const gone = { isOnline: false }
  const nodes = [node('self'), node('a', gone), node('b'), node('c'), node('d')]
  const { choice, next, time } = choiceOf(nodes)
  choice.avoid('b')
  expect(next().sort()).toEqual(['c', 'd'])
  choice.avoid('c')
  expect(next()).toContain('d')
  time.nowMs = 60_000
  const later = Array.from({ length: 20 * GROUP_FILES }, next).flat()
  expect(new Set(later)).toEqual(new Set(['b', 'c', 'd']))
  expect(choiceOf([node('self'), node('a', gone)]).next()).toEqual(['a'])
  expect(choiceOf([node('self')]).next()).toEqual([])
})

test('holder choice: a slow node is avoided for a second, and longer on each recurrence', () => {
  const { choice, next, time } = choiceOf([node('self'), node('a'), node('b'), node('c')])
  const avoidedSeconds = () => {
    const fromMs = time.nowMs
    for (let write = 0; write < 16; write++) choice.avoidSlow('a')
    for (next(); !choice.isGood('a'); next()) time.nowMs += 500
    return (time.nowMs - fromMs) / 1000
  }
  expect(Array.from({ length: 5 }, avoidedSeconds)).toEqual([1, 4, 16, 60, 60])
  time.nowMs += 60_000
  expect(avoidedSeconds()).toBe(1)
})

test('holder choice: failed nodes are retried only if needed to reach two copies', () => {
  const { choice } = choiceOf([node('self'), node('a'), node('b')])
  choice.avoid('a')
  expect(choice.next({ policy: 'p', copies: 3, copiesMin: 2 }).holders).toEqual([
    { peerId: 'b', isUsed: true },
    { peerId: 'a', isUsed: false },
  ])
  choice.avoid('b')
  expect(
    choice.next({ policy: 'p', copies: 3, copiesMin: 2 }).holders.map(({ isUsed }) => isUsed),
  ).toEqual([true, false])
})

test('holder choice: nodes with more free space get more files', () => {
  const nodes = [
    node('self'),
    node('a'),
    node('b', { freeBytes: 100 * GB, capacityBytes: 100 * GB }),
  ]
  const { choice } = choiceOf(nodes)
  const chosen = Array.from(
    { length: 100 * GROUP_FILES },
    () => choice.next({ policy: 'p', copies: 2, copiesMin: 2 }).holders[0]!.peerId,
  )
  const share = chosen.filter((peerId) => peerId === 'b').length / chosen.length
  expect(share).toBeGreaterThan(0.9)
  expect(share).toBeLessThan(1)
})

test('holder choice: a full or nearly full node is chosen only if there is no other', () => {
  const full = node('full', { freeBytes: 0 })
  const nearlyFull = node('nearly', { freeBytes: 1e7 })
  const nodes = [node('self'), full, nearlyFull, node('a'), node('b')]
  const { next, choice } = choiceOf(nodes)
  const chosen = new Set(Array.from({ length: 20 * GROUP_FILES }, next).flat())
  expect(chosen).toEqual(new Set(['a', 'b']))
  choice.avoid('a')
  expect(choice.next({ policy: 'p', copies: 3, copiesMin: 2 }).holders).toEqual([
    { peerId: 'b', isUsed: true },
    { peerId: 'nearly', isUsed: true },
  ])
  expect(choiceOf([node('self'), full]).next()).toEqual(['full'])
})

test('holder choice: the copies are in different zones', () => {
  const zones = { a: 'x', b: 'x', c: 'y', d: 'y' }
  const others = Object.entries(zones).map(([peerId, zone]) => node(peerId, { zone }))
  const { next } = choiceOf([node('self', { zone: 'x' }), ...others])
  for (let file = 0; file < 20 * GROUP_FILES; file++) {
    const holders = next()
    if (file % GROUP_FILES > 0) continue
    expect(holders.some((peerId) => zones[peerId as 'a'] === 'y')).toBe(true)
  }
})

test('holder choice: a file that is put on a part-time node gets all of its copies on other nodes', () => {
  const nodes = [node('self', { isCounted: false }), node('a'), node('b'), node('c'), node('d')]
  const { holders, isSelfCounted } = choiceOf(nodes).choice.next({
    policy: 'p',
    copies: 3,
    copiesMin: 2,
  })
  expect(isSelfCounted).toBe(false)
  expect(new Set(holders.map(({ peerId }) => peerId)).size).toBe(3)
})

test('holder choice: nodes that are leaving, drained, part-time or witnesses get no new files', () => {
  const records = [
    { peerId: 'a', name: 'nas', state: 'online', zone: 'x' },
    { peerId: 'b', state: 'offline', zone: '' },
    { peerId: 'c', state: 'online', zone: '', leaving: true },
    { peerId: 'd', state: 'online', zone: '', draining: true },
    { peerId: 'g', state: 'online', zone: '', kind: 'part-time' },
    { peerId: 'h', state: 'online', zone: '', kind: 'witness' },
    { peerId: 'self', state: 'online', zone: '', draining: true },
  ] as unknown as NodeRecord[]
  const members = { records, others: () => [...'abcdefgh'] }
  const host = { isConnected: (peerId: string) => peerId !== 'f' }
  const reported = { freeBytes: 5, capacityBytes: 7 }
  const others = { usedBytes: 2, complete: true, ageMs: 0, servedBytes: 0, provenRanges: 0 }
  const lost = [fileId('lost')]
  const reports = {
    of: (peerId: string) => (peerId === 'a' ? { ...reported, peerId, ...others, lost } : undefined),
  }
  const unknown = { name: '', freeBytes: 1, capacityBytes: 1, isCounted: true, hasLosses: false }
  expect(nodesOf({ members, reports }, host, 'self')).toEqual([
    { peerId: 'self', zone: '', isOnline: true, ...unknown, isCounted: false },
    {
      peerId: 'a',
      name: 'nas',
      zone: 'x',
      isOnline: true,
      isCounted: true,
      hasLosses: true,
      ...reported,
    },
    { peerId: 'b', zone: '', isOnline: false, ...unknown },
    // Members without a record have just joined.
    { peerId: 'e', zone: '', isOnline: true, ...unknown },
    { peerId: 'f', zone: '', isOnline: false, ...unknown },
  ])
})

test('holder choice: a write does not rely on a copy whose holder has lost other objects', () => {
  const state = new NamespaceState()
  const { transactionId } = state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1000 })
  const content = { kind: 'file' as const, fileId: fileId('one'), sizeBytes: 3, policy: 'default' }
  const items = [{ place: place('/one'), content, attributes: ATTRIBUTES }]
  state.run({ type: 'put', transactionId, items, closes: true })
  const isIntact = (changes: Partial<ClusterNode>) =>
    choiceOf([node('self'), node('a', changes)]).choice.isIntact(state, content.fileId)
  expect([{}, { hasLosses: true }, { isOnline: false }].map(isIntact)).toEqual([true, false, false])
})

test('holder choice: a rewrite in place prefers its full holders to other nodes that are nearly full', () => {
  const full = ['a', 'b', 'c'].map((peerId) => node(peerId, { freeBytes: 0 }))
  const { choice } = choiceOf([node('self', { freeBytes: 1e6 }), ...full])
  const inPlace = { holders: ['a', 'b', 'c'], reserveShare: 0.25 }
  const holders = choice.spread({ policy: 'p', copies: 3, copiesMin: 2, inPlace }, CODE)
  expect(holders.map(({ peerId }) => peerId).sort()).toEqual(inPlace.holders)
})

test.for([
  [
    [GB, GB, 1e6],
    ['a', 'b'],
  ],
  [
    [GB, 0, 0],
    ['a', 'b', 'c'],
  ],
] as const)('holder choice: with %j bytes free, a witness asks %j', ([free, asked]) => {
  const disks = free.map((freeBytes, at) => node('abc'[at]!, { freeBytes }))
  const { next } = choiceOf([node('self', { isWitness: true, isCounted: false }), ...disks])
  expect(next().sort()).toEqual(asked)
})
