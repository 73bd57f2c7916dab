/** Alerts, samples for charts, and the list of moves. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { systemTimers } from '../../src/base/index.js'
import { type DriveFactsInput, driveFacts } from '../../src/healing/watch/drive-facts.js'
import { Monitor } from '../../src/healing/watch/monitor.js'
import { Moves } from '../../src/healing/watch/moves.js'
import { type ClusterSample, SAMPLE_EVERY_MS, Samples } from '../../src/healing/watch/samples.js'
import type { WatchedNode } from '../../src/healing/watch/watched-cluster.js'
import { silentLog } from '../../src/observability/index.js'
import { listedBy } from '../support/problems.js'

const HOUR_MS = 3_600_000

function node(name: string, facts: Partial<WatchedNode> = {}): WatchedNode {
  return {
    peerId: `id-${name}`,
    name,
    zone: '',
    state: 'online',
    role: 'voter',
    kind: 'full-time',
    capacityBytes: 100,
    usedBytes: 1,
    freeBytes: 99,
    placedBytes: 1,
    servedBytes: 0,
    provenRanges: 0,
    stateSinceMs: 0,
    version: '',
    startedMs: 0,
    disks: [],
    links: [],
    clockAheadMs: 0,
    clientInRate: 0,
    clientOutRate: 0,
    peerRate: 0,
    writeMs: 0,
    pendingBytes: 0,
    sources: [],
    ...(facts.state === 'offline' && { isSilent: true }),
    ...facts,
  }
}

const disk = {
  id: 'd',
  path: '/d',
  state: 'ok' as const,
  usedBytes: 95,
  freeBytes: 5,
  capacityBytes: 100,
}

function alertsOf(nodes: WatchedNode[], files?: DriveFactsInput['files']) {
  const input = { files, nodes, members: nodes.length, nowMs: 0, hasLeader: true }
  return listedBy({ facts: () => driveFacts(input) })
}

test('alerts: explain what is wrong, most urgent first', () => {
  const files = {
    failuresTolerated: 0,
    failuresToleratedAfterRepair: 1,
    summary: '',
    anonymousSummary: '',
    extents: 1,
    underReplicated: 1,
    leftBytes: 1,
    rateBytesPerSecond: 0,
    secondsLeft: 1,
    canHeal: true,
  }
  const nodes = [
    node('attic', { state: 'offline' }),
    node('bench', { disks: [{ ...disk, leftBytes: 5 }] }),
    node('laptop', { state: 'offline', kind: 'part-time' }),
  ]
  expect(alertsOf(nodes, files).map(({ id, message }) => `${id}: ${message}`)).toEqual([
    "no-failure-tolerated: No redundancy: the drive can't tolerate the loss of a machine",
    'full/d/id-bench: The disk holding /d on bench is nearly full (5 B left)',
    'away/id-attic: attic is offline or unreachable',
  ])
  const codesOf = (changes: object) =>
    alertsOf([node('a'), node('b')], { ...files, ...changes }).map(({ code }) => code)
  expect(codesOf({})).toEqual(['redundancy-pending'])
  expect(codesOf({ failuresTolerated: 1 }), 'copies are being made').toEqual([])
  expect(codesOf({ failuresTolerated: 1, secondsLeft: undefined })).toEqual(['copies-missing'])
  expect(alertsOf([node('a')], files), 'a single node needs no warning').toEqual([])
})

test('alerts: distinguish two nodes with the same name', () => {
  const nodes = [node('a', { name: 'vm' }), node('b', { name: 'vm', state: 'offline' })]
  const { peerId } = nodes[1]!
  expect(alertsOf(nodes)).toMatchObject([
    {
      message: `vm (${peerId}) is offline or unreachable`,
      hint: expect.stringContaining(`remove ${peerId}`),
    },
  ])
})

const alertsFor = (...nodes: WatchedNode[]) =>
  alertsOf(nodes).map(({ message, hint }) => `${message}; ${hint}`)

test('alerts: list each unresponsive node, even before it counts as offline', () => {
  expect(
    alertsFor(
      node('a', { state: 'offline' }),
      node('b', { state: 'suspect', isSilent: true }),
      node('c', { state: 'draining', isSilent: true }),
      node('d', { state: 'draining' }),
    ),
  ).toEqual([
    'a is offline or unreachable; start it, or remove it: dps-node node remove a',
    'b is offline or unreachable; start it',
    'c is offline or unreachable; start it, or remove it: dps-node node remove c',
  ])
})

test('alerts: a disk is not nearly full because of its cache', () => {
  const withCache = (cacheBytes: number) =>
    alertsFor(node('a', { disks: [{ ...disk, leftBytes: 5 }], space: { cacheBytes } as never }))
  expect(withCache(6)).toEqual([])
  expect(withCache(4)).toEqual([expect.stringContaining('on a is nearly full')])
})

test('alerts: a disk of 4 TB is nearly full with 10 GB left, but not with 300 GB', () => {
  const alertsAt = (leftBytes: number) =>
    alertsFor(node('a', { disks: [{ ...disk, capacityBytes: 4e12, leftBytes }] })).length
  expect([alertsAt(300e9), alertsAt(10e9)]).toEqual([0, 1])
})

function sample(timeMs: number, usedBytes: number): ClusterSample {
  return { timeMs, inRate: 10, outRate: 20, writeMsMax: timeMs % 7, writeMs: 1, usedBytes }
}

test('samples: the last hour is kept in detail and older ones as averages, up to a limit', () => {
  const samples = new Samples()
  const DAYS = 3
  const endMs = DAYS * 24 * HOUR_MS
  for (let ms = 0; ms <= endMs; ms += SAMPLE_EVERY_MS) samples.add(sample(ms, ms / HOUR_MS))
  const hour = samples.read(HOUR_MS, endMs)
  expect(hour.stepMs).toBe(SAMPLE_EVERY_MS)
  expect(hour.samples.length).toBeGreaterThan(350)
  expect(hour.samples.length).toBeLessThanOrEqual(361)
  expect(samples.read(24 * HOUR_MS, endMs).samples.length).toBeLessThanOrEqual(361)
  const all = samples.read(30 * 24 * HOUR_MS, endMs).samples
  expect(all[0]).toMatchObject({ timeMs: 0, inRate: 10, writeMsMax: 6 })

  const restored = new Samples()
  restored.load('damaged')
  restored.load(samples.toJson())
  expect(restored.read(HOUR_MS, endMs).samples.length).toBeGreaterThan(350)
  // One byte an hour.
  expect(restored.fullInMs(240)! / HOUR_MS).toBeCloseTo(240, -1)
  expect(new Samples().fullInMs(240)).toBeUndefined()
})

test('moves: running ones come first, and finished ones include their end time', () => {
  const moves = new Moves()
  moves.update([{ peerId: 'a', pendingBytes: 10 }], 1)
  moves.update([{ peerId: 'a', pendingBytes: 4 }], 2)
  expect(moves.list()).toEqual([
    { peerId: 'a', startedAtMs: 1, endedAtMs: undefined, totalBytes: 10, leftBytes: 4 },
  ])
  moves.update([{ peerId: 'b', pendingBytes: 1 }], 3)
  expect(moves.list()).toMatchObject([{ peerId: 'b' }, { peerId: 'a', endedAtMs: 3, leftBytes: 0 }])
})

test('the history check resumes where it left off, and reads all blocks while one is corrupt', async () => {
  vi.useFakeTimers({ now: 1.8e12 - (1.8e12 % (24 * HOUR_MS)) })
  onTestFinished(() => void vi.useRealTimers())
  const rows = new Map<string, Uint8Array>()
  const asked: (number | undefined)[] = []
  const monitor = new Monitor({
    log: silentLog,
    timers: systemTimers,
    clock: { now: () => Date.now(), monotonicMs: () => Date.now() },
    table: {
      get: async (key) => rows.get(key),
      put: async (key, value) => void rows.set(key, value),
    },
    watch: () => ({ nodes: () => [] }),
    changes: () => 0,
    history: {
      async *verify({ from } = {}) {
        const damaged = asked.push(from) === 2 ? 1 : 0
        yield { type: 'summary', blocks: 1, states: 0, damaged, ...(from && { next: from + 256 }) }
      },
    },
  })
  await monitor.start()
  await vi.advanceTimersByTimeAsync(73 * HOUR_MS)
  await monitor.stop()
  expect(asked).toEqual([1, 257, undefined, 257])
})
