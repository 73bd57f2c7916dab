/**
 * Files move from fuller nodes to emptier ones, with little movement and never at the cost of
 * safety.
 */
import { expect, test } from 'vitest'
import { movesAwayFrom, nextMoves } from '../../src/healing/copies/balance.js'
import { Balancer, type BalancerComponents } from '../../src/healing/copies/balancer.js'
import { TestCopies } from './copies-support.js'

const MIB = 2 ** 20
const GIB = 2 ** 30

/** Nodes with 1 GiB each, and extents of 16 MiB that have all their copies. */
function filled(peerIds: string, extents: number, policy = '2-copies'): TestCopies {
  const copies = new TestCopies('')
  for (const peerId of peerIds) copies.set(peerId, { capacityBytes: GIB, freeBytes: GIB / 2 })
  for (let i = 0; i < extents; i++) {
    copies.put(`file ${i}`, 64 * MIB, peerIds[i % peerIds.length]!, policy)
  }
  while (copies.look() > 0) copies.confirm()
  return copies
}

/** Moves until nothing changes. @returns the number of extents that were moved */
async function settle(copies: TestCopies): Promise<number> {
  let moved = 0
  for (let looks = 0; ; looks++) {
    expect(looks, 'it ends').toBeLessThan(200)
    const { members, index, state } = copies
    const extents = await nextMoves({ members, index, state })
    if (extents.length === 0) return moved
    expect(extents.length).toBeLessThanOrEqual(4)
    copies.run({ type: 'placeExtents', extents })
    // What moves now counts: nothing more begins before it has arrived.
    expect((await nextMoves({ members, index, state })).length * 64).toBeLessThan(256)
    expect(copies.look(), 'no move is taken back').toBe(0)
    copies.confirm()
    moved += extents.length
    expect(copies.look()).toBe(0)
  }
}

function placed(copies: TestCopies): Record<string, number> {
  const found: Record<string, number> = {}
  for (const [holders, extents] of Object.entries(copies.shown())) {
    for (const peerId of holders) found[peerId] = (found[peerId] ?? 0) + extents
  }
  return found
}

test('balance: a new node gets its share, and no more than that moves', async () => {
  const copies = filled('abc', 18)
  await settle(copies)
  copies.set('d', { capacityBytes: GIB, freeBytes: GIB })
  const moved = await settle(copies)
  const after = placed(copies)
  expect(Object.values(after).reduce((sum, each) => sum + each, 0)).toBe(36)
  expect(moved).toBeLessThanOrEqual(after.d! + 1)
  expect(after.d).toBeGreaterThanOrEqual(7)
  expect(after.d).toBeLessThanOrEqual(9)
})

test('balance: nothing moves if every node must hold everything', async () => {
  const copies = filled('ab', 10)
  copies.set('b', { capacityBytes: 2 * GIB, freeBytes: GIB })
  expect(await settle(copies)).toBe(0)
})

test('balance: files whose copies are in one zone move first', async () => {
  const copies = filled('ab', 3)
  copies.set('a', { zone: 'x', capacityBytes: 100 * GIB })
  copies.set('b', { zone: 'x', capacityBytes: 100 * GIB })
  copies.set('c', { zone: 'y', capacityBytes: 100 * GIB })
  expect(await settle(copies)).toBe(3)
  expect(Object.keys(copies.shown()).every((holders) => holders.includes('c'))).toBe(true)
  expect(await settle(copies)).toBe(0)
})

test('balance: extents with a missing or unresponsive copy are not moved', async () => {
  const copies = filled('abc', 18)
  copies.set('d', { capacityBytes: GIB, freeBytes: GIB })
  copies.set('a', { capacityBytes: GIB, freeBytes: GIB / 2, answers: false, takes: false })
  const { members, index, state } = copies
  for (const { holders } of await nextMoves({ members, index, state })) {
    expect(holders).not.toContain('a')
  }
})

test('balance: a node can move files to fuller nodes, but never drops its copy without a replacement', async () => {
  const copies = filled('abcd', 16)
  copies.set('a', { capacityBytes: 100 * GIB })
  const { members, index, state } = copies
  const before = placed(copies).a!
  const extents = await movesAwayFrom('a', 100 * MIB, { members, index, state })
  expect(extents).toHaveLength(2)
  copies.run({ type: 'placeExtents', extents })
  copies.confirm()
  expect(placed(copies).a).toBe(before - 2)
  copies.members.delete('c')
  copies.members.delete('d')
  expect(await movesAwayFrom('a', GIB, { members, index, state })).toEqual([])
})

test('balance: a node is relieved even if its last report still lists a disk that is gone', async () => {
  const copies = new TestCopies('ab')
  copies.put('file', 16 * MIB, 'a', '1-copies')
  copies.set('a', { answers: false, takes: false, absence: 'disk' })
  const balancer = new Balancer({
    metadata: {
      read: async () => copies.state,
      execute: async (command: never) => copies.run(command),
    },
    overview: { index: copies.index },
    members: () => copies.members,
    clock: { monotonicMs: () => 0 },
  } as unknown as BalancerComponents)
  let looks = 0
  for await (const _ of balancer.moveBytesFrom('a', MIB)) {
    if (++looks === 2) copies.set('a')
    copies.confirm()
  }
  expect(placed(copies)).toEqual({ b: 1 })
})
