/** Nodes, zones and disks are named by people, and a drill is refused while it is dangerous. */
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { Failures } from '../../src/healing/index.js'
import { member } from './copies-support.js'

const disk = {
  path: '/d',
  state: 'ok',
  usedBytes: 5,
  freeBytes: 5,
  leftBytes: 5,
  capacityBytes: 10,
}
const NOTHING = { nodes: [], zone: '', disk: '' }

/** Three nodes in two zones. `a` has two disks. All have all files. */
function failures(drilled: string[] = []) {
  const zones: Record<string, string> = { a: 'House', b: 'House', c: 'Barn' }
  const ids = Object.keys(zones)
  const holders = ids.map((peerId) => {
    return { peerId, state: 'confirmed' as const, isComplete: true }
  })
  const group = { holders, policies: ['default'], needed: 0, extents: 1, sizeBytes: 100 }
  const of = () => ({ needed: 1, shards: 3, announce: false })
  return new Failures(
    {
      cluster: { brief: () => ({ id: 'c', leader: 'a', role: 'voter', mode: '' }) },
      records: {
        withDisks: (peerId) => [peerId],
        resolve: (name) => {
          if (!ids.includes(name)) throw new DpsError('NOT_FOUND', `no member matches ${name}`)
          return { peerId: name } as never
        },
      },
      overview: { index: { groups: () => [group], policies: { of } }, rate: {} } as never,
      state: () => undefined,
      watch: {
        members: () => [
          {
            peerId: 'a',
            disks: [
              { ...disk, id: 'x1' },
              { ...disk, id: 'x2' },
            ],
          } as never,
          { peerId: 'b', disks: [{ ...disk, id: 'y1' }] } as never,
        ],
      },
      members: () => new Map(ids.map((id) => [id, member(id, { zone: zones[id]! })])),
      drills: { run: async (peerId) => void drilled.push(peerId) },
      clock: { now: () => 1_000 },
    },
    { graceMs: 0 },
  )
}

test("what if: a zone stands for its nodes, and a node's only disk stands for the node", () => {
  const simulate = (what: object) => failures().simulate({ ...NOTHING, ...what })
  expect(simulate({ zone: 'House' }).failed).toEqual(['a', 'b'])
  expect(simulate({ disk: 'y' }).failed).toEqual(['b'])
  expect(simulate({ disk: 'x1' })).toMatchObject({ failed: [], votersLeft: 3 })
  expect(() => simulate({ disk: 'x' })).toThrow('several disks have an id that starts with "x"')
  expect(() => simulate({ zone: 'Moon' })).toThrow('no node is in the zone "Moon"')
  expect(() => simulate({ nodes: ['d'] })).toThrow('no member matches d')
  expect(() => simulate({})).toThrow('specify a node, zone or disk whose failure to simulate')
})

test('drill: runs for two minutes, and only if the cluster can tolerate another failure meanwhile', async () => {
  const drilled: string[] = []
  const all = failures(drilled)
  expect(await all.drill('b', 0)).toEqual({ peerId: 'b', untilMs: 121_000 })
  expect(drilled).toEqual(['b'])
  const risky = failures(drilled)
  risky.simulate = () =>
    ({ summary: 'bad', votersLeft: 2, votersNeeded: 2, failuresTolerated: 0 }) as never
  await expect(risky.drill('b', 0)).rejects.toThrow('a drill would be too risky right now: bad')
  expect(drilled).toHaveLength(1)
})
