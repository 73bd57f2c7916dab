import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { DpsError, systemClock, systemTimers, type Timers } from '../../src/base/index.js'
import { foundingOf, type Membership } from '../../src/metadata/cluster/member-dir.js'
import { ClusterMembership } from '../../src/metadata/cluster/membership.js'
import { ClusterMembers, CurrentReplica, type Replica } from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { eventually, tempDir } from '../support/temp.js'

const FOUNDER = { peerId: 'p1', mode: 'hybrid' }

/** The cluster id of each open replica. */
let open: string[]
let membership: ClusterMembership

function replicaOf({ clusterId, boot }: Membership, path: string): Replica {
  const status = () => ({ leader: undefined, configuration: boot })
  return {
    start: async () => {
      writeFileSync(join(path, 'log.promises'), '')
      open.push(clusterId)
    },
    stop: async () => void open.splice(open.indexOf(clusterId), 1),
    runner: { status, onChange: () => () => {}, failed: new Promise(() => {}) },
    corrupt: new Promise(() => {}),
    machine: { range: async function* () {} },
  } as unknown as Replica
}

function shared() {
  const members = new ClusterMembers(FOUNDER.peerId)
  return { members, current: new CurrentReplica(), clock: systemClock }
}

beforeEach(async () => {
  open = []
  const metadata = { onApplied: () => () => {}, replaceReplica: () => {} }
  membership = new ClusterMembership(
    { ...shared(), metadata, makeReplica: replicaOf, timers: systemTimers, log: silentLog },
    { path: join(tempDir(), 'raft'), ...FOUNDER },
  )
  await membership.load()
  await membership.open()
})

test('membership: if a change fails, the previous membership stays in effect', async () => {
  const { clusterId } = membership.current
  const changing = membership.swap(async () => {
    expect(open).toEqual([])
    throw new Error('no free space')
  })
  // Other calls that need the replica wait until the change has failed or succeeded.
  await Promise.all([expect(changing).rejects.toThrow('no free space'), membership.open()])
  expect(open).toEqual([clusterId])
  expect(membership.current.clusterId).toBe(clusterId)
})

test("membership: a late removal notice doesn't affect the next membership", async () => {
  const former = membership.current
  const next = foundingOf(FOUNDER)
  expect(next.nodeId).toBe(former.nodeId)
  await Promise.all([membership.swap(async () => next), membership.setRemoved(former)])
  expect(membership.current).toMatchObject({ clusterId: next.clusterId, removed: false })
  expect(open).toEqual([next.clusterId])
  await membership.setRemoved(membership.current)
  expect(membership.current.removed).toBe(true)
  expect(open).toEqual([])
})

test('membership: reports how long there has been no leader', () => {
  expect(membership.leaderlessMs).toBeGreaterThan(0)
})

test('membership: does not reopen its replica after being closed on a full disk', async () => {
  const full = new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
  const planned = new Set<() => void>()
  const timers = Object.create(systemTimers) as Timers
  timers.after = (_ms, run) => {
    planned.add(run)
    return () => void planned.delete(run)
  }
  let starts = 0
  const makeReplica = (current: Membership, path: string) => {
    const replica = replicaOf(current, path)
    const { start } = replica
    replica.start = async () => {
      if (starts++ > 0) throw full
      await start()
    }
    return Object.assign(replica, { runner: { ...replica.runner, failed: Promise.resolve(full) } })
  }
  const metadata = { onApplied: () => () => {}, replaceReplica: () => {} }
  const other = new ClusterMembership(
    { ...shared(), metadata, makeReplica, timers, log: silentLog },
    { path: join(tempDir(), 'raft'), ...FOUNDER },
  )
  await other.load()
  await other.open()
  await eventually('an attempt to reopen it is planned', () => planned.size === 1)
  const [attempt] = planned
  planned.clear()
  attempt!()
  await other.close()
  expect(starts).toBe(2)
  expect(planned.size).toBe(0)
})
