/** Starting a drain, and waiting for the node to be empty. */
import { expect, test } from 'vitest'
import { Drains, type DrainsComponents } from '../../src/healing/copies/drains.js'
import { filesHealth } from '../../src/healing/copies/health.js'
import { ClusterWatch } from '../../src/healing/watch/cluster-watch.js'
import { builtInPolicy } from '../../src/metadata/index.js'
import { TestCopies } from './copies-support.js'

test('drain: gives up if other nodes keep failing to fetch a file', async () => {
  const node = { state: 'online', leaving: false, draining: false, kind: 'full-time' }
  const holders = [
    { peerId: 'a', state: 'leaving' },
    { peerId: 'b', state: 'pending' },
  ]
  let nowMs = 0
  const drains = new Drains({
    copyMembers: () => new Map(),
    metadata: { read: async () => new Map(), execute: async () => {} },
    members: {
      resolve: () => ({ peerId: 'a', incarnation: 1 }),
      withDisks: (peerId: string) => [peerId],
      records: ['a', 'b'].map((peerId) => ({ ...node, peerId })),
    },
    overview: {
      index: {
        policies: { of: builtInPolicy },
        groups: () => [
          { holders, sizeBytes: 1e6, needed: 0, policies: [] },
          { holders, sizeBytes: 16e6, needed: 4, policies: [] },
        ],
      },
    },
    clock: { monotonicMs: () => (nowMs += 11 * 60_000) },
  } as unknown as DrainsComponents)
  let looks = 0
  const waiting = async () => {
    for await (const { isEmpty } of drains.drain('a')) {
      expect(isEmpty).toBe(false)
      if (++looks > 9) throw new Error('it waits for ever')
    }
  }
  await expect(waiting()).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: expect.stringContaining('5.0 MB could not be moved off a'),
  })
  expect(looks).toBeGreaterThan(2)
})

const MIB = 2 ** 20
const DRAINED = { leaves: true, keeps: false, takes: false }

/** Returns a function that starts to drain `a`, in a cluster with one file. */
function clusterWith(peerIds: string, policy: string) {
  const copies = new TestCopies(peerIds)
  copies.put('film', 60 * MIB, 'a', policy)
  if (policy === '2+1') copies.slice('film', 'abc', 2)
  else while (copies.look() > 0) copies.confirm()
  const drains = new Drains({
    copyMembers: () => copies.members,
    metadata: { read: async () => copies.state },
    members: {
      resolve: () => ({ peerId: 'a' }),
      withDisks: (peerId: string) => [peerId],
      records: [...peerIds].map((peerId) => ({ peerId, state: 'online', kind: 'full-time' })),
    },
    overview: copies,
    clock: { monotonicMs: () => 0 },
  } as unknown as DrainsComponents)
  return { copies, drains, start: (force = false) => drains.drain('a', { force }).next() }
}

test('drain: lists the files that would lose redundancy, unless it is forced', async () => {
  const { start, drains } = clusterWith('ab', 'default')
  const refusal = {
    reason: 'REDUCES_REDUNDANCY',
    message: expect.stringContaining('no redundancy: /film'),
  }
  await expect(start()).rejects.toMatchObject(refusal)
  await expect(drains.checkKind('a', 'witness')).rejects.toMatchObject(refusal)
  await expect(drains.checkKind('a', 'part-time')).rejects.toMatchObject(refusal)
  expect((await start(true)).value).toMatchObject({ leftBytes: 60 * MIB })
})

test.for([
  ['abcd', 'default'],
  ['abc', '2+1'],
] as const)('drain: with the nodes %s, %s loses no redundancy', async ([peerIds, policy]) => {
  expect((await clusterWith(peerIds, policy).start()).value).toMatchObject({ isEmpty: false })
})

test('a machine that is off loses redundancy as a witness, but not by its removal', async () => {
  const { copies, drains, start } = clusterWith('abc', 'default')
  copies.lose('a')
  await expect(drains.checkKind('a', 'witness')).rejects.toThrow('only 1 machine or disk instead')
  await expect(drains.checkRemoval(['a'])).resolves.toBeUndefined()
  expect((await start()).value).toMatchObject({ isEmpty: false })
})

test('a removal without a drain lists only the files that are on the machine', async () => {
  const { copies, drains } = clusterWith('ab', 'default')
  copies.set('c')
  copies.put('note', MIB, 'b')
  await expect(drains.checkRemoval(['a'])).rejects.toThrow(/1 file .* no redundancy: \/film$/)
  await expect(drains.checkRemoval(['c'])).resolves.toBeUndefined()
})

test('giving up a spare lists its files, even while it is off', async () => {
  const { copies, drains, start } = clusterWith('ab', 'default')
  copies.set('a', { kind: 'part-time', answers: false })
  for (const change of [
    start,
    () => drains.checkRemoval(['a']),
    () => drains.checkKind('a', 'witness'),
  ])
    await expect(change()).rejects.toThrow('no redundancy: /film')
})

test('drain: does not begin on the only machine', async () => {
  await expect(clusterWith('a', 'default').start(true)).rejects.toThrow('no other node can store')
})

test('drain: names the coded files whose full copies would not fit', async () => {
  const { copies, drains, start } = clusterWith('abc', '2+1')
  for (const peerId of 'bc') copies.set(peerId, { freeBytes: 10 * MIB, usedBytes: 30 * MIB })
  const refusal = /need 40.0 MiB more .* 2\+1, so \/film would need full copies/
  await expect(start()).rejects.toThrow(refusal)
  await expect(drains.checkKind('a', 'witness')).rejects.toThrow(refusal)
})

test('a drain that makes no progress is a problem, which says why', () => {
  const { copies } = clusterWith('abc', '2+1')
  let nowMs = 0
  const components = {
    clock: { now: () => nowMs, monotonicMs: () => nowMs },
    cluster: { brief: () => ({}) },
    copies: { health: () => undefined, members: () => [] },
    overview: copies,
    records: () => [],
    members: () => copies.members,
    clocks: () => new Map(),
    isFull: () => false,
  }
  const watch = new ClusterWatch(components as never, { peerId: 'a' })
  const stallAfter = (minutes: number) => {
    nowMs += minutes * 60_000
    return watch.facts().find(({ code }) => code === 'drain-stalled')
  }
  copies.set('a', DRAINED)
  copies.lose('b')
  expect([0, 1].map(stallAfter)).toEqual([undefined, undefined])
  expect(stallAfter(1)).toMatchObject({ member: 'a', cause: { message: 'b is offline' } })
  copies.set('a')
  expect(stallAfter(1)).toBeUndefined()
})

test('the health promises no time once copying has stalled', () => {
  const copies = new TestCopies('ab')
  copies.put('film', 60 * MIB, 'a')
  const input = { groups: copies.index.groups(), members: copies.members, rateBytesPerSecond: 1e6 }
  expect(filesHealth(input).summary).toContain('Copying to b')
  expect(filesHealth({ ...input, isStalled: true })).toMatchObject({
    summary: expect.stringContaining('none has been completed'),
    secondsLeft: undefined,
    rateBytesPerSecond: 0,
  })
})
