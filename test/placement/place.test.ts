/** The choice of disks for extents, checked on many random clusters. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type Disk, layoutOf, place, placeMore, type Scheme } from '../../src/placement/index.js'

const GIB = 2 ** 30
const COPIES: Scheme = { shards: 3, needed: 1 }
const SCHEMES: Scheme[] = [
  COPIES,
  { shards: 1, needed: 1 },
  { shards: 6, needed: 4 },
  { shards: 14, needed: 10 },
]

/** Nodes `n0`, `n1`, … with one disk each, in `zones` zones. */
function nodes(count: number, { zones = 1, ...more }: Partial<Disk> & { zones?: number } = {}) {
  return Array.from({ length: count }, (_, i): Disk => {
    const [id, zone] = [`n${i}`, `z${i % zones}`]
    return { id, node: id, zone, freeBytes: GIB, capacityBytes: GIB, ...more }
  })
}

const disk = fc.record({
  node: fc.integer({ min: 0, max: 11 }),
  zones: fc.integer({ min: 1, max: 4 }),
  capacityBytes: fc.integer({ min: 0, max: 14 }).map((exponent) => 2 ** exponent * GIB),
  free: fc.oneof(fc.constant(0), fc.double({ min: 0, max: 1, noNaN: true })),
})
/** Clusters with several disks for each node, some of them full. */
const clusters = fc.array(disk, { minLength: 1, maxLength: 24 }).map((disks) =>
  disks.map(({ node, capacityBytes, free }, i): Disk => {
    const zone = `z${node % disks[0]!.zones}`
    const freeBytes = Math.floor(capacityBytes * free)
    return { id: `d${i}`, node: `n${node}`, zone, capacityBytes, freeBytes }
  }),
)

function most(disks: readonly Disk[], by: 'id' | 'node' | 'zone'): number {
  return Math.max(...disks.map((each) => disks.filter((other) => other[by] === each[by]).length))
}

function count(disks: readonly Disk[], by: 'id' | 'node' | 'zone'): number {
  return new Set(disks.map((each) => each[by])).size
}

describe('placement: limits', () => {
  test('full disks get nothing, and shards are spread as widely as possible', () => {
    fc.assert(
      fc.property(clusters, fc.constantFrom(...SCHEMES), fc.nat(), (disks, scheme, key) => {
        const usable = disks.filter(({ freeBytes }) => freeBytes > 0)
        const layout = layoutOf(disks, scheme)
        expect(layout === undefined).toBe(usable.length === 0)
        if (layout === undefined) return
        const holders = place(layout, key)
        const [isCopies, onNodes] = [scheme.needed === 1, count(usable, 'node')]
        const shards = isCopies ? Math.min(scheme.shards, onNodes) : scheme.shards
        expect(holders).toHaveLength(shards)
        expect(holders.every(({ freeBytes }) => freeBytes > 0)).toBe(true)
        if (onNodes >= shards) expect(most(holders, 'node')).toBe(1)
        const { perDisk, perNode, perZone } = layout.limits
        expect(most(holders, 'id')).toBeLessThanOrEqual(perDisk)
        expect(most(holders, 'node')).toBeLessThanOrEqual(perNode)
        expect(most(holders, 'zone')).toBeLessThanOrEqual(perZone)
      }),
      { numRuns: 500 },
    )
  })

  test('with enough nodes in each zone, an extent survives the loss of any zone', () => {
    for (const [scheme, zones] of [
      [COPIES, 2],
      [COPIES, 3],
      [{ shards: 6, needed: 4 }, 3],
    ] as const) {
      const layout = layoutOf(nodes(12, { zones }), scheme)!
      for (let key = 0; key < 500; key++) {
        const lost = most(place(layout, key), 'zone')
        expect(scheme.shards - lost).toBeGreaterThanOrEqual(scheme.needed)
      }
    }
  })

  test('each node gets one copy while there are fewer nodes than copies', () => {
    expect(place(layoutOf(nodes(1), COPIES)!, 1)).toHaveLength(1)
    expect(count(place(layoutOf(nodes(2), COPIES)!, 1), 'node')).toBe(2)
  })

  test('shards are spread evenly while there are fewer nodes than shards', () => {
    const layout = layoutOf(nodes(3), { shards: 6, needed: 4 })!
    expect(most(place(layout, 1), 'node')).toBe(2)
  })
})

describe('placement: shares', () => {
  function hits(disks: readonly Disk[], scheme = COPIES, draws = 5_000): number[] {
    const layout = layoutOf(disks, scheme)!
    const found = new Map(disks.map(({ id }) => [id, 0]))
    for (let key = 0; key < draws; key++) {
      for (const { id } of place(layout, key)) found.set(id, found.get(id)! + 1)
    }
    return [...found.values()].map((of) => of / draws)
  }

  test('identical disks get equal shares', () => {
    for (const share of hits(nodes(10))) expect(share).toBeCloseTo(0.3, 1)
  })

  test('a larger and emptier disk gets more', () => {
    const [full, same, large] = hits([
      ...nodes(1, { freeBytes: GIB / 4 }),
      ...nodes(1, { id: 'same', node: 'same' }),
      ...nodes(1, { id: 'large', node: 'large', freeBytes: 2 * GIB, capacityBytes: 2 * GIB }),
      ...nodes(6, { zone: 'z0' }).map((each, i) => ({ ...each, id: `o${i}`, node: `o${i}` })),
    ])
    expect(same! / full!).toBeCloseTo(2, 0)
    expect(large! / same!).toBeCloseTo(2, 0)
  })

  test('a node shares its extents with all others, so that all help after its loss', () => {
    const layout = layoutOf(nodes(10), COPIES)!
    const partners = new Map<string, number>()
    for (let key = 0; key < 5_000; key++) {
      const holders = place(layout, key).map(({ id }) => id)
      if (!holders.includes('n0')) continue
      for (const id of holders) partners.set(id, (partners.get(id) ?? 0) + 1)
    }
    partners.delete('n0')
    const shares = [...partners.values()]
    const average = shares.reduce((sum, each) => sum + each, 0) / 9
    expect(shares).toHaveLength(9)
    expect(Math.max(...shares) / average).toBeLessThan(1.2)
  })
})

describe('placement: additional shards of an extent', () => {
  test('they go to other nodes, and to other zones if possible', () => {
    fc.assert(
      fc.property(clusters, fc.constantFrom(...SCHEMES), fc.nat(), (disks, scheme, key) => {
        const layout = layoutOf(disks, scheme)
        if (layout === undefined) return
        const held = place(layout, key)
        const left = held.filter((_, i) => i !== key % held.length)
        const added = placeMore(layout, left, key)
        expect(added.length).toBeLessThanOrEqual(1)
        const { perNode, perDisk } = layout.limits
        expect(most([...left, ...added], 'node')).toBeLessThanOrEqual(perNode)
        expect(most([...left, ...added], 'id')).toBeLessThanOrEqual(perDisk)
        // With single copies on each node, another node is always found.
        if (scheme.needed === 1) expect(added).toHaveLength(1)
      }),
      { numRuns: 500 },
    )
  })

  test('lost or full nodes still count in their location', () => {
    const layout = layoutOf(nodes(3, { zones: 3 }), COPIES)!
    const held = nodes(2, { zone: 'z0' }).map((each) => ({ ...each, id: 'old', node: 'old' }))
    for (let key = 0; key < 50; key++) {
      expect(placeMore(layout, held, key)[0]!.zone).not.toBe('z0')
    }
  })

  test('the copies of a lost node are spread over all others', () => {
    const layout = layoutOf(nodes(9), COPIES)!
    const found = new Map<string, number>()
    for (let key = 0; key < 3_000; key++) {
      const left = place(layout, key).slice(1)
      const [{ id }] = placeMore(layout, left, key) as [Disk]
      found.set(id, (found.get(id) ?? 0) + 1)
    }
    for (const share of found.values()) expect(share).toBeGreaterThan(270)
    expect(found.size).toBe(9)
  })
})

test('placement: depends only on the key', () => {
  const [some, same] = [layoutOf(nodes(8), COPIES)!, layoutOf(nodes(8), COPIES)!]
  const first = place(some, 7)
  place(some, 8)
  expect(place(some, 7)).toEqual(first)
  expect(place(same, 7)).toEqual(first)
  expect(place(some, 2 ** 40 + 7)).not.toEqual(first)
})
