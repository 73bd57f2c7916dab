/** Members exchange their free disk space. */
import { expect, test } from 'vitest'
import { type NodeRecord, NodeReports, recordsWithoutLeader } from '../../src/metadata/index.js'
import { newNode } from '../../src/metadata/members/records.js'
import { silentLog } from '../../src/observability/index.js'
import { ManualTime } from '../support/manual-time.js'
import { eventually } from '../support/temp.js'

/** Members that reach each other. `a` leads. */
class Reporters {
  readonly time = new ManualTime()
  readonly members = new Set<string>()
  readonly records: NodeRecord[] = []
  readonly nodes = new Map<string, NodeReports>()
  leader: string | undefined = 'a'
  readonly voters: string[] = []
  clusterId = 'c1'
  /** Called before a node tells its space. */
  readonly disks = new Map<string, () => Promise<void>>()

  async add(peerId: string, freeBytes: number): Promise<NodeReports> {
    this.members.add(peerId)
    this.records.push(newNode({ peerId, incarnation: 1, name: '', zone: '', addrs: [] }, 0))
    const clusterId = this.clusterId
    const reports = new NodeReports(
      {
        ...this.time,
        cluster: { brief: () => ({ id: clusterId, leader: this.leader }) },
        members: {
          isMember: (peer) => this.members.has(peer),
          records: this.records,
          configuration: { voters: this.voters, learners: [] },
        },
        network: {
          call: async (to, _, payload) => {
            const { signal } = new AbortController()
            return (await this.nodes.get(to)!.receive({ peer: peerId, payload, signal })).payload
          },
        },
        own: async () => {
          await this.disks.get(peerId)?.()
          const space = { freeBytes, usedBytes: 1, capacityBytes: 1000 }
          return { ...space, complete: true, servedBytes: 5, provenRanges: 6 }
        },
        log: silentLog,
      },
      { peerId },
    )
    this.nodes.set(peerId, reports)
    await reports.start()
    return reports
  }
}

test('reports: every member knows the space of all others, and the age of each report', async () => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 10)
  await cluster.add('b', 20)
  await eventually('b has reported', async () => a.of('b') !== undefined)
  cluster.time.goTo(1_000)
  const c = await cluster.add('c', 30)
  await eventually('c has the answer', async () => c.of('b') !== undefined)
  expect(c.of('a')).toMatchObject({ freeBytes: 10, ageMs: 1_000 })
  expect(c.of('b')).toMatchObject({ freeBytes: 20, ageMs: 1_000 })
  expect(a.of('c')).toMatchObject({ freeBytes: 30, ageMs: 0 })

  cluster.members.delete('b')
  expect(c.of('b')).toBeUndefined()
})

test('reports: a node in another cluster is rejected', async () => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 10)
  cluster.clusterId = 'c2'
  await cluster.add('b', 20)
  await eventually('b tries again later', async () => cluster.time.pending === 2)
  expect(a.of('b')).toBeUndefined()
})

test("reports: the cluster doesn't count as full just because a node with a lot of space restarts", async () => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 0)
  for (const peerId of ['b', 'c']) await cluster.add(peerId, 500)
  await eventually('all have reported', async () => ['a', 'b', 'c'].every((each) => a.of(each)))
  const after = (state: NodeRecord['state']) => {
    Object.assign(cluster.records[2]!, { state })
    return a.isClusterFull()
  }
  expect([after('online'), after('suspect'), after('offline')]).toEqual([false, false, true])
})

test('reports: without a leader, members report to the voters, even if one of them is offline', async () => {
  const cluster = new Reporters()
  cluster.leader = undefined
  cluster.voters.push('gone:1', 'a:1')
  const a = await cluster.add('a', 10)
  const learner = await cluster.add('b', 20)
  await eventually('both know each other', async () => a.of('b') && learner.of('a'))
})

test.for([
  ['online', { ageMs: 1_000 }, 'online'],
  ['online', { ageMs: 6_000 }, 'offline'],
  ['online', { ageMs: undefined }, 'offline'],
  ['online', { ageMs: 6_000, leaderlessMs: 1_000 }, 'online'],
  ['online', { ageMs: 1_000, leaderlessMs: 1_000, isConnected: false }, 'offline'],
  ['offline', { ageMs: 1_000 }, 'online'],
  ['removed', { ageMs: 1_000 }, 'removed'],
] as const)('presence: without a leader, a member that was %s with %o is %s', (row) => {
  const [state, facts, expected] = row
  const { ageMs, leaderlessMs, isConnected } = { leaderlessMs: 60_000, isConnected: true, ...facts }
  const record = newNode({ peerId: 'b', incarnation: 1, name: '', zone: '', addrs: [] }, 0)
  const [seen] = recordsWithoutLeader([{ ...record, state }], {
    self: 'a',
    leaderlessMs,
    isConnected: () => isConnected,
    reportAgeMs: () => ageMs,
    nowMs: 100_000,
  })
  expect(seen!.state).toBe(expected)
})

test.for([
  ['fail', () => Promise.reject(new Error('EIO'))],
  ['hang', () => new Promise<void>(() => {})],
] as const)('reports: a node whose disks %s tells the others', async ([, disk]) => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 10)
  await cluster.add('b', 20)
  await eventually('b has reported', async () => a.of('b')?.complete)
  expect(a.of('b')!.diskTroubleMs).toBeUndefined()
  cluster.disks.set('b', disk)
  let nowMs = 0
  await eventually(
    'a knows',
    async () => {
      nowMs += 1_000
      cluster.time.goTo(nowMs)
      return a.of('b')?.diskTroubleMs !== undefined
    },
    { everyMs: 1 },
  )
  expect(a.of('b')).toMatchObject({ complete: false, freeBytes: 20 })
})

test('reports: a node with consistently slow disks still reports that it has all files', async () => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 10)
  cluster.disks.set('b', () => new Promise((resolve) => cluster.time.timers.after(3_000, resolve)))
  const b = await cluster.add('b', 20)
  let nowMs = 0
  const tick = () => {
    nowMs += 250
    cluster.time.goTo(nowMs)
  }
  await eventually('b has an answer', async () => tick() ?? b.of('b'), { everyMs: 1 })
  const c = await cluster.add('c', 30)
  await eventually('a new node knows', async () => tick() ?? c.wasComplete('b'), { everyMs: 1 })
  expect(a.of('b')!.diskTroubleMs).toBeUndefined()
})

test('reports: a loss is rechecked with the node that reported it', async () => {
  const cluster = new Reporters()
  const a = await cluster.add('a', 10)
  const b = await cluster.add('b', 20)
  await eventually('b has reported', async () => a.of('b'))
  let current = [new Uint8Array(36)]
  b.findLost = async () => ({ current, past: [] })
  await b.refresh()
  await a.recheckLosses()
  expect(a.of('b')!.lostCount).toBe(1)
  current = []
  await a.recheckLosses()
  expect(a.of('b')!.lostCount ?? 0).toBe(0)
})
