/** Files are converted and moved within the free space, or the change is refused beforehand. */
import { describe, expect, test } from 'vitest'
import { bytesAwaitingSpace, shortfallToDrain } from '../../src/healing/copies/backlog.js'
import { nextPlacements, type RewritePace } from '../../src/healing/copies/next-extents.js'
import { ClusterWatch, Policies } from '../../src/healing/index.js'
import { shortfallOf } from '../../src/placement/index.js'
import { fullestFirst } from '../../src/write/rewrite-order.js'
import { MIB } from '../support/data.js'
import { TestCopies } from './copies-support.js'

const GIB = 1024 * MIB
const TWO_PLUS_ONE = { needed: 2, shards: 3, announce: false }
const TWO_COPIES = { needed: 1, shards: 2, announce: false }

function space(freeBytes: number, usedBytes = GIB) {
  return { freeBytes, usedBytes, capacityBytes: freeBytes + usedBytes }
}

function inputOf({ index, members }: TestCopies) {
  return { groups: index.groups(), members, policyOf: index.policies.of }
}

function setDefault(copies: TestCopies, policy: typeof TWO_COPIES) {
  copies.run({ type: 'setPolicy', name: 'default', policy })
}

/** A host `h` whose 1 GiB of files is on the disks of its new members `a`, `b` and `c`. */
function converting(policy: typeof TWO_COPIES, freeBytes: number) {
  const copies = new TestCopies('h')
  copies.put('file', GIB, 'h')
  setDefault(copies, policy)
  copies.set('h', { leaves: true, keeps: false, takes: false, overlaps: true })
  for (const peerId of 'abc') copies.set(peerId, space(freeBytes))
  return copies
}

/** Two copies of 1 GiB, on `a` and `b`. */
function mirrored() {
  const copies = new TestCopies('ab')
  setDefault(copies, TWO_COPIES)
  copies.put('file', GIB, 'a')
  while (copies.look() > 0) copies.confirm()
  return copies
}

const placed = (copies: TestCopies, pace: RewritePace) => nextPlacements(copies, pace).length

describe('full copies of extents that await an erasure code', () => {
  test('are not made while the rewriters make progress, but otherwise', () => {
    const copies = converting(TWO_PLUS_ONE, 10 * GIB)
    expect(placed(copies, { isRewriting: true })).toBe(0)
    expect(placed(copies, { isRewriting: false })).toBeGreaterThan(0)
  })

  test('never take the headroom', () => {
    expect(placed(converting(TWO_PLUS_ONE, 150 * MIB), {})).toBe(0)
  })

  test('replace a lost copy at once', () => {
    const copies = mirrored()
    setDefault(copies, TWO_PLUS_ONE)
    for (const peerId of 'cd') copies.set(peerId)
    expect(placed(copies, { isRewriting: true })).toBe(0)
    copies.lose('a')
    expect(placed(copies, { isRewriting: true })).toBeGreaterThan(0)
  })

  test('replace a lost copy even after its holder was removed', () => {
    const copies = new TestCopies('a')
    copies.put('file', GIB, 'a')
    setDefault(copies, TWO_PLUS_ONE)
    for (const peerId of 'bc') copies.set(peerId)
    expect(placed(copies, { isRewriting: true })).toBeGreaterThan(0)
  })

  test('leave the headroom free while a disk is offline', () => {
    const copies = converting(TWO_PLUS_ONE, 150 * MIB)
    copies.set('c', { answers: false, takes: false })
    expect(placed(copies, {})).toBe(0)
  })

  test('move off a leaving member although some other member is full', () => {
    const copies = mirrored()
    setDefault(copies, TWO_PLUS_ONE)
    for (const peerId of 'cd') copies.set(peerId)
    copies.set('e', space(MIB))
    copies.set('a', { leaves: true, keeps: false, takes: false })
    expect(placed(copies, {})).toBeGreaterThan(0)
    expect(bytesAwaitingSpace(inputOf(copies))).toBe(0)
  })

  test('leave a new disk to the balancer while the others are too full for slices', () => {
    const copies = mirrored()
    setDefault(copies, TWO_PLUS_ONE)
    for (const peerId of 'ab') copies.set(peerId, space(MIB))
    copies.set('c')
    expect(placed(copies, {})).toBe(0)
  })
})

test('a conversion to two copies uses the headroom one extent at a time, with pauses', () => {
  const copies = converting(TWO_COPIES, 150 * MIB)
  copies.members.delete('c')
  expect([placed(copies, { isPaused: true }), copies.look(), copies.look()]).toEqual([0, 1, 0])
  copies.confirm()
  expect(copies.look()).toBe(1)
})

test('a conversion without space is reported after two minutes, until a disk is added', () => {
  const copies = converting(TWO_PLUS_ONE, GIB)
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
  const watch = new ClusterWatch(components as never, { peerId: 'h' })
  const isStuckAfter = (minutes: number) => {
    nowMs += minutes * 60_000
    return watch.facts().some(({ code }) => code === 'no-space-to-move')
  }
  expect([0, 9].map(isStuckAfter)).toEqual([false, false])
  copies.set('a', space(MIB))
  expect([0, 1, 1].map(isStuckAfter)).toEqual([false, false, true])
  copies.set('d')
  copies.slice('file', 'bcd', 2)
  expect(isStuckAfter(1)).toBe(false)
})

test('a change of policy awaits space only while too few members can take a slice', () => {
  const copies = mirrored()
  setDefault(copies, TWO_PLUS_ONE)
  copies.set('c', space(MIB))
  expect(bytesAwaitingSpace(inputOf(copies))).toBe(GIB)
  copies.set('d')
  expect(bytesAwaitingSpace(inputOf(copies))).toBe(0)
})

test('no disk fills up halfway, although the newest extents are all on one disk', () => {
  const extents = [...'aaaaaaaabbbbbbbbcccccccc'].map((disk) => ({
    footprint: new Map([[disk, 2]]),
  }))
  const free = new Map([...'abc'].map((disk) => [disk, 10]))
  const ordered = fullestFirst(extents, free)
  expect(new Set(ordered)).toEqual(new Set(extents))
  for (const { footprint } of ordered) {
    for (const [disk, bytes] of free) {
      expect(bytes, `the space for a slice on ${disk}`).toBeGreaterThan(0)
      free.set(disk, bytes - 1 + (footprint.get(disk) ?? 0))
    }
  }
})

test('a drain needs space on the members that have no copy yet', () => {
  const copies = mirrored()
  copies.set('b', space(9 * GIB))
  expect(shortfallToDrain(inputOf(copies), ['a']), 'one copy is all that remains').toBe(0)
  copies.set('c', space(300 * MIB, 0))
  expect(shortfallToDrain(inputOf(copies), ['a'])).toBe(724 * MIB)
  copies.set('c', space(300 * MIB, 724 * MIB))
  expect(shortfallToDrain(inputOf(copies), ['a']), 'garbage is free space').toBe(0)
})

test('policy set: refuses a conversion that does not fit, but not one that frees space', async () => {
  const copies = mirrored()
  const metadata = { read: async () => copies.state, execute: async () => {} }
  const policies = new Policies({
    metadata: metadata as never,
    members: () => copies.members,
    reportOf: (peerId) => ({ usedBytes: copies.members.get(peerId)!.usedBytes! }),
    overview: copies,
  })
  for (const peerId of 'ab') copies.set(peerId, space(0))
  copies.set('c', space(800 * MIB, 0))
  await policies.set('default', { ...TWO_COPIES, shards: 1 }, { force: true })
  await expect(policies.set('default', { ...TWO_COPIES, shards: 3 })).rejects.toThrow(
    '224 MiB more',
  )
  await expect(policies.set('default', TWO_PLUS_ONE)).rejects.toThrow('64.0 MiB more')
  for (const peerId of 'ab') copies.set(peerId, space(64 * MIB))
  await policies.set('default', TWO_PLUS_ONE)
})

test('a change in place needs space for a whole extent, also on tiny disks', () => {
  const disks = ['a', 'b'].map((id) => {
    return { id, node: id, zone: '', capacityBytes: 130 * MIB, freeBytes: 100 * MIB }
  })
  const change = { disks, scheme: TWO_COPIES, filesBytes: 86 * MIB, isInPlace: true }
  expect(shortfallOf(change)?.bytesPerDisk).toBe(20 * MIB)
})

test('the space that a refusal names is just enough', () => {
  const lacking = (sizes: number[], moreBytes: number) => {
    const disks = sizes.map((size, at) => {
      const capacityBytes = size * MIB + moreBytes
      return { id: `${at}`, node: `${at}`, zone: '', capacityBytes, freeBytes: capacityBytes / 3 }
    })
    const change = { disks, scheme: TWO_PLUS_ONE, filesBytes: 1000 * MIB, isInPlace: true }
    return shortfallOf(change)?.bytesPerDisk ?? 0
  }
  for (const sizes of [
    [500, 500, 500],
    [9000, 450, 600],
    [400, 400, 400, 400],
  ]) {
    const bytes = lacking(sizes, 0)
    expect(bytes).toBeGreaterThan(0)
    expect(lacking(sizes, bytes)).toBe(0)
    expect(lacking(sizes, bytes - 2 * MIB)).toBeGreaterThan(0)
  }
})
