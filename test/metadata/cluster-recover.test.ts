import { cpSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DpsError, systemClock, systemTimers } from '../../src/base/index.js'
import type { MemberClient } from '../../src/metadata/client/member-calls.js'
import type { Membership } from '../../src/metadata/cluster/member-dir.js'
import type { ClusterMembership } from '../../src/metadata/cluster/membership.js'
import { inspectMembership, liveMembership } from '../../src/metadata/cluster/membership-facts.js'
import { buildRecovered, openWithFullLog } from '../../src/metadata/cluster/recover.js'
import { takeoverLossText } from '../../src/metadata/cluster/takeover-losses.js'
import { planTakeover } from '../../src/metadata/cluster/takeover-plan.js'
import { coldTotalsKey, VAULTS_KEY } from '../../src/metadata/contents/cold.js'
import { listNodes, readCluster, readNode } from '../../src/metadata/index.js'
import type { Probe } from '../../src/metadata/members/calls-codec.js'
import { ClusterMembers } from '../../src/metadata/members/members.js'
import { silentLog } from '../../src/observability/index.js'
import { configurationOf, LevelLogStore, type RunnerStatus } from '../../src/raft/index.js'
import { eventually, tempDir } from '../support/temp.js'
import { LocalCluster } from './local-cluster.js'

const VOTERS = ['m1:1', 'm2:1', 'm3:1', 'm4:1', 'm5:1']

/**
 * The assessment by member `m1`. `others` lists the members that answer, with their last entries.
 */
async function assess(
  others: Record<string, Partial<Probe>>,
  {
    voters = VOTERS,
    machine,
    ...own
  }: Partial<RunnerStatus> & { voters?: string[]; machine?: object } = {},
) {
  const members = new ClusterMembers('m1')
  members.setConfiguration(configurationOf(voters))
  const membership = {
    members,
    lineage: ['c1'],
    replica: machine && { machine },
    current: { clusterId: 'c1', nodeId: 'm1:1', removed: false },
    status: () => ({ lastTerm: 3, lastIndex: 20, committed: 18, healing: false, ...own }),
  } as unknown as ClusterMembership
  const client = {
    probe: async (peerId: string) => {
      const probe = others[peerId]
      if (probe === undefined) throw new Error('no answer')
      return {
        nodeId: `${peerId}:1`,
        lastTerm: 3,
        lastIndex: 20,
        heard: [{ nodeId: 'm1:1' }],
        ...probe,
      }
    },
  } as unknown as MemberClient
  const plan = planTakeover(await inspectMembership({ ...liveMembership(membership), client }))
  if (plan.refusal !== undefined) throw new DpsError('FAILED_PRECONDITION', plan.refusal.message)
  return { ...plan, warnings: plan.losses.map(takeoverLossText) }
}

test('recovery: is refused while a majority responds', async () => {
  await expect(assess({ m2: {}, m3: {} })).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    message: '3 of 5 voters are reachable, which is a majority',
  })
})

test("recovery: non-voting members don't count toward the majority", async () => {
  for (const state of [{ failed: true }, { healing: true }]) {
    await expect(assess({ m2: state, m3: {} })).resolves.toBeDefined()
    await expect(assess({ m2: state, m3: {}, m4: {} })).rejects.toMatchObject({
      message: '3 of 5 voters are reachable, which is a majority',
    })
  }
  const { warnings } = await assess({ m2: { failed: true } })
  expect(warnings.at(-1)).toContain('reachable: m2; restart them first')
  // If there is a leader, it will repair them.
  await expect(assess({ m2: { healing: true }, m3: { role: 'leader' } })).rejects.toThrow()
})

test('recovery: is refused if another member has a more complete log, and names it', async () => {
  for (const ahead of [{ lastIndex: 21 }, { lastTerm: 4, lastIndex: 2 }]) {
    await expect(assess({ m4: ahead })).rejects.toMatchObject({
      code: 'FAILED_PRECONDITION',
      message: expect.stringMatching(/^m4 has a more complete log/),
    })
  }
  for (const behind of [{ lastIndex: 20 }, { lastTerm: 2, lastIndex: 99 }]) {
    await expect(assess({ m4: behind })).resolves.toMatchObject({ lost: ['m2', 'm3', 'm4', 'm5'] })
  }
})

test("recovery: a member that rejoined doesn't count as the former voter", async () => {
  await expect(assess({ m2: { nodeId: 'm2:7' }, m3: { nodeId: 'm3:8' } })).resolves.toBeDefined()
})

test("recovery: a node with a corrupt log doesn't count as a voter that could elect a leader", async () => {
  const voters = ['m1:1']
  await expect(assess({}, { voters })).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  const { lost, warnings } = await assess({}, { voters, healing: true })
  expect(lost).toEqual([])
  expect(warnings).toEqual([
    expect.stringContaining('2 changes that may never have been acknowledged'),
    expect.stringContaining('was damaged'),
  ])
  await expect(assess({ m2: {}, m3: {} }, { healing: true })).resolves.toBeDefined()
  const majority = { m2: {}, m3: {}, m4: {} }
  await expect(assess(majority, { healing: true })).rejects.toThrow(
    '3 of 5 voters are reachable, which is a majority',
  )
})

test('recovery: warns about possible data loss and unacknowledged entries', async () => {
  const { warnings } = await assess({ m2: {} })
  expect(warnings[0]).toMatch(/^\S+, \S+, \S+ can't be reached, so changes/)
  expect(warnings.join('\n')).toContain('2 changes that may never have been acknowledged')
})

test.each([true, false])(
  'recovery: mentions cold files only if there are any (%s)',
  async (hasCold) => {
    const rows = new Map<string, unknown>([[VAULTS_KEY, [{ id: '1', name: 'usb' }]]])
    if (hasCold) rows.set(coldTotalsKey('usb'), {})
    const machine = {
      mark: { timeMs: 0 },
      get: (key: string) => (rows.has(key) ? { record: () => rows.get(key) } : undefined),
      range: async function* () {},
    }
    const text = (await assess({}, { machine })).warnings.join('\n')
    expect(text).toContain('all files from that time are available')
    expect(text.includes('except cold files')).toBe(hasCold)
    // The other members may have moved files to a vault without this node's knowledge.
    expect(text).toContain("don't erase that folder")
  },
)

test('recovery: applies the whole log, and leaves one voter', { tags: 'slow' }, async () => {
  const cluster = new LocalCluster(3)
  await cluster.startAll()
  const leader = await cluster.leader()
  const { metadata, id, path } = leader
  const peerId = id.slice(0, 2)
  const member = { peerId, incarnation: 1 }
  const described = { name: 'survivor', zone: '', addrs: [] }
  await metadata.execute({
    type: 'foundCluster',
    clusterId: 'test',
    mode: 'hybrid',
    ...member,
    ...described,
  })
  const others = cluster.ids.filter((other) => other !== id)
  for (const other of others) cluster.network.cut.add(other)
  // This entry is only on the disk of a leader that could not commit it.
  const lonely = metadata.execute(
    { type: 'describeNode', ...member, name: 'last-word', zone: '', addrs: [] },
    { timeoutMs: 2_000 },
  )
  lonely.catch(() => {})
  const { runner } = leader.replica
  await eventually('it is on the disk', () => runner.status().stable > runner.status().committed)
  await cluster.stopAll()

  const to = join(tempDir(), 'raft.new')
  mkdirSync(to)
  const boot = configurationOf(cluster.ids)
  const membership: Membership = {
    clusterId: 'test',
    nodeId: id,
    boot,
    mode: 'hybrid',
    members: [],
    removed: false,
    started: true,
  }
  const parts = { clock: systemClock, timers: systemTimers, log: silentLog }
  const lost = others.map((other) => other.slice(0, 2))
  const recovered = await buildRecovered({ from: path, to, membership, lost, peerId }, parts)

  expect(recovered.clusterId).not.toBe('test')
  expect(recovered.nodeId).toBe(`${peerId}:2`)
  expect(recovered.boot).toEqual(configurationOf([`${peerId}:2`]))
  const log = new LevelLogStore({}, { path: join(to, 'log') })
  const { snapshot, entries, hardState } = await log.open(recovered.boot)
  await log.close()
  expect(snapshot.configuration).toEqual(recovered.boot)
  expect(entries).toEqual([])
  expect(hardState).toMatchObject({ vote: undefined, commit: snapshot.index })

  const machine = await openWithFullLog({ log: to, state: to, boot: recovered.boot }, parts)
  expect(machine.mark).toMatchObject({ index: snapshot.index, configuration: recovered.boot })
  expect(readCluster(machine)).toMatchObject({
    clusterId: recovered.clusterId,
    formerIds: ['test'],
    nextIncarnation: 3,
  })
  expect(readNode(machine, peerId)).toMatchObject({ name: 'last-word', incarnation: 2 })
  await machine.close()
  // The source is unchanged, so the recovery could be repeated.
  const before = join(tempDir(), 'copy')
  cpSync(path, before, { recursive: true })
  const source = await openWithFullLog({ log: before, state: before, boot }, parts)
  expect((await listNodes(source)).map(({ incarnation }) => incarnation)).toEqual([1])
  await source.close()
})
