/** What dashboards get of the cluster: everything once, and then only what has changed. */
import { expect, test } from 'vitest'
import type { NodeOverview } from '../../src/healing/copies/machines.js'
import { ClusterWatch, type WatchedVault } from '../../src/healing/index.js'
import type { NodeReport } from '../../src/metadata/index.js'
import { ManualTime } from '../support/manual-time.js'
import { listedBy } from '../support/problems.js'
import { member } from './copies-support.js'

function node(peerId: string) {
  const space = { capacityBytes: 10, usedBytes: 1, freeBytes: 9, placedBytes: 1 }
  const work = { servedBytes: 0, provenRanges: 0 }
  const about = { name: '', zone: '', state: 'online', role: 'voter', kind: 'full-time' } as const
  return { peerId, ...about, ...space, ...work }
}

test('watch: sends everything first, and then only what has changed', async () => {
  const time = new ManualTime()
  const rates = { clientInRate: 0, clientOutRate: 0, peerRate: 0, writeUs: 0 }
  const machine = { version: '1.0.0', uptimeMs: 0, disks: [], links: [], apiPort: 0, ...rates }
  const report: NodeReport = { ...node('a'), complete: true, ageMs: 0, machine }
  let nodes: NodeOverview[] = [node('a'), node('b')]
  const watch = new ClusterWatch(
    {
      timers: time.timers,
      clock: { now: () => time.nowMs, monotonicMs: () => time.nowMs },
      cluster: {
        brief: () => ({ id: 'c', leader: 'a', role: 'voter', mode: '' }),
        term: 3,
      },
      records: () => [],
      copies: { health: () => undefined, members: () => nodes },
      overview: { index: undefined },
      members: () => new Map([['a', member('a')]]),
      reportOf: (peerId) => (peerId === 'a' ? report : undefined),
      clocks: () => new Map([['a', 90_000]]),
      problems: () => [],
      isFull: () => false,
      fullInMs: () => undefined,
    },
    { peerId: 'a' },
  )
  const stopping = new AbortController()
  const changes = watch.watch(stopping)
  const next = async () => (await changes.next()).value!
  const first = await next()
  expect(first.cluster).toMatchObject({ clusterId: 'c', leader: 'a', term: 3 })
  expect(first.nodes).toMatchObject([
    { peerId: 'a', version: '1.0.0', clockAheadMs: 90_000 },
    { peerId: 'b', version: '', clockAheadMs: 0 },
  ])

  const second = next()
  nodes = [{ ...node('a'), state: 'suspect' }]
  time.goTo(1_000)
  expect(await second).toMatchObject({ nodes: [{ peerId: 'a' }], removed: ['b'] })
  expect(await second).not.toHaveProperty('cluster')

  const third = next()
  time.goTo(5_000)
  stopping.abort()
  await expect(third, 'nothing has changed').rejects.toThrow()
})

test('watch: a nearly full disk raises an alert only if overflow frees no space on it', () => {
  const time = new ManualTime()
  const vault = { name: 'v', isOverflow: true, takesOverflow: true, coldBytes: 0 } as WatchedVault
  const disk = { id: 'd', path: '/d', state: 'ok', capacityBytes: 100, usedBytes: 91, leftBytes: 9 }
  const rates = { clientInRate: 0, clientOutRate: 0, peerRate: 0, writeUs: 0 }
  const machine = { disks: [disk], links: [], ...rates }
  const space = { usedBytes: 91, freeBytes: 9 }
  const watch = new ClusterWatch(
    {
      timers: time.timers,
      clock: { now: () => time.nowMs, monotonicMs: () => time.nowMs },
      cluster: {
        brief: () => ({ id: 'c', role: 'voter', mode: '' }),
        term: 3,
      } as never,
      records: () => [],
      copies: { health: () => undefined, members: () => [{ ...node('a'), ...space }] },
      overview: { index: undefined },
      members: () => new Map(),
      reportOf: () => ({ machine }) as unknown as NodeReport,
      clocks: () => new Map(),
      problems: () => [],
      isFull: () => false,
      vaults: () => [vault],
      fullInMs: () => 1,
    },
    { peerId: 'a' },
  )
  const alertsAfter = (minutes: number) => {
    watch.facts()
    time.goTo(time.nowMs + minutes * 60_000)
    return listedBy(watch)
      .filter(({ code }) => code !== 'state-loading')
      .map(({ message }) => message)
  }
  const full = [
    'The disk holding /d on a is nearly full (9 B left), and files are not moving to cold storage in v',
  ]
  expect(alertsAfter(60), 'at rest').toEqual([])
  expect(watch.cluster().fullInMs).toBeUndefined()
  space.freeBytes = 1
  expect(alertsAfter(9)).toEqual([])
  vault.coldBytes++
  expect(alertsAfter(9), 'files move').toEqual([])
  expect(alertsAfter(2), 'nothing moves').toEqual(full)
  space.freeBytes = 9
  vault.takesOverflow = false
  expect(alertsAfter(0), 'the vault fails').toEqual(full)
})

test('watch: a repair is stuck after an hour without progress', () => {
  const files = { failuresTolerated: 1, leftBytes: 0 }
  let nowMs = 0
  const components = {
    clock: { now: () => nowMs, monotonicMs: () => nowMs },
    cluster: { brief: () => ({}) },
    copies: { health: () => files, members: () => [] },
    overview: {},
    records: () => [],
    members: () => new Map(),
    clocks: () => new Map(),
    isFull: () => false,
  }
  const watch = new ClusterWatch(components as never, { peerId: 'a' })
  const isStuck = [0, 0, 9, 9, 8, 8, 9, 0].map((leftBytes) => {
    nowMs += 40 * 60_000
    files.leftBytes = leftBytes
    return watch.facts().some(({ code }) => code === 'repair-stuck')
  })
  expect(isStuck).toEqual([false, false, false, false, false, false, true, false])
})
