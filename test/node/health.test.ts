/**
 * What a node says about itself and its cluster when disks hang, its replica stops, or files can't
 * be read.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { loadSettings } from '../../src/config/config.js'
import { Control, type ControlComponents } from '../../src/node/control.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { tempDir } from '../support/temp.js'

const FILES = { failuresTolerated: 1, summary: '' }
const never = () => new Promise<never>(() => {})

async function controlWith(given: Partial<Record<keyof ControlComponents, object>>) {
  const parts = {
    dir: {},
    disks: {
      warnings: () => [],
      list: async () => [],
      problems: () => [],
      damagedVolumes: () => [],
      isHanging: false,
    },
    store: new MemoryChunkStore({ capacityBytes: 2 ** 40 }),
    meta: { problem: () => undefined, damage: () => undefined },
    references: { countKeptRoots: async () => 0 },
    cluster: clusterWith(undefined),
    paths: { problems: () => [], namespace: { past: { space: async () => undefined } } },
    watch: { cluster: () => ({ peerId: 'p', alerts: [], files: FILES }) },
    space: { problems: async () => [], meter: { current: async () => undefined } },
    purged: { problems: () => [] },
    collector: { problems: () => [] },
    protectedDisks: { list: async () => [], problems: () => [], isRestoring: false },
    spares: { count: async () => {}, list: () => [], suggestion: () => '' },
    alertSenders: [],
    ...given,
  }
  const settings = await loadSettings({ dataDir: tempDir(), flags: {}, env: {} })
  const init = { settings, instanceId: 'i', peerId: 'p' }
  const control = new Control(parts as unknown as ControlComponents, init)
  control.started()
  return control
}

function clusterWith(failure: DpsError | undefined) {
  return {
    open: async () => {},
    brief: () => ({ id: 'c1', leader: 'p', role: 'voter' }),
    problems: () => (failure === undefined ? [] : [{ message: failure.message, hint: '' }]),
    timeWarnings: () => [],
    failure,
  }
}

test('health: a hung disk fails health and readiness, and status still responds', async () => {
  const problems = () => [new DpsError('UNAVAILABLE', 'the disk of /d hangs')]
  const control = await controlWith({
    dir: {},
    disks: { warnings: () => [], list: never, problems, damagedVolumes: () => [], isHanging: true },
    store: { stats: never, damaged: () => ({ [Symbol.asyncIterator]: () => ({ next: never }) }) },
  })
  const { health, content } = await control.status()
  expect(health).toMatchObject({ ok: false, problems: [{ message: 'the disk of /d hangs' }] })
  expect([content, control.ready()]).toEqual([undefined, false])
})

test('health: a node whose replica has stopped is not ready, unless users must reach it to free space', async () => {
  const stateAfter = async (failure: DpsError | undefined) => {
    const control = await controlWith({ cluster: clusterWith(failure) })
    return { ok: (await control.health()).ok, ready: control.ready() }
  }
  expect(await stateAfter(undefined)).toEqual({ ok: true, ready: true })
  expect(await stateAfter(new DpsError('INTERNAL', 'x'))).toEqual({ ok: false, ready: false })
  expect(await stateAfter(new DpsError('RESOURCE_EXHAUSTED', 'x'))).toEqual({
    ok: false,
    ready: true,
  })
})

test.for([
  [{ id: 'unreadable', level: 'critical', node: '' }, false],
  [{ id: 'history', level: 'critical', node: '' }, false],
  [{ id: 'away/q', level: 'warning', node: 'q' }, true],
  [{ id: 'disk/d/q', level: 'critical', node: 'q' }, true],
] as const)('health: lists the dashboard alert %o, and stays ready', async ([alert, ok]) => {
  const alerts = [{ ...alert, message: 'what', hint: 'how' }]
  const control = await controlWith({
    watch: { cluster: () => ({ peerId: 'p', alerts, files: FILES }) },
  })
  const problems = [{ serviceId: 'cluster', message: 'what', hint: 'how' }]
  expect(await control.health()).toMatchObject({ ok, problems })
  expect(control.ready()).toBe(true)
})

test.for([
  [
    'a leader',
    { cluster: { ...clusterWith(undefined), isElecting: true } },
    /^no leader has been elected yet/,
  ],
  [
    'the extents',
    { watch: { cluster: () => ({ alerts: [] }) } },
    /still loading the cluster state/,
  ],
] as const)('health: is not ok while it is stuck waiting for %s', async ([, parts, message]) => {
  const control = await controlWith(parts)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const health = control.health()
  await vi.advanceTimersByTimeAsync(5_000)
  expect(await health).toMatchObject({
    ok: false,
    problems: [{ message: expect.stringMatching(message) }],
  })
})

test('health: warns about missing copies, unless they are being created', async () => {
  const healthWith = async (secondsLeft: number | undefined) => {
    const files = { ...FILES, failuresTolerated: 0, underReplicated: 1, secondsLeft }
    return await (await controlWith({ watch: { cluster: () => ({ alerts: [], files }) } })).health()
  }
  const problems = [{ message: 'some copies are missing' }]
  expect(await healthWith(undefined)).toMatchObject({ ok: true, problems })
  expect(await healthWith(5)).toMatchObject({ ok: true, problems: [] })
})

test('health: waits for a short election to finish', async () => {
  let looks = 0
  const cluster = Object.defineProperty(clusterWith(undefined), 'isElecting', {
    get: () => ++looks < 2,
  })
  expect(await (await controlWith({ cluster })).health()).toMatchObject({ ok: true, problems: [] })
  expect(looks).toBe(2)
})
