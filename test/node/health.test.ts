/**
 * What a node says about itself and its cluster when disks hang, its replica stops, or files can't
 * be read.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { loadSettings } from '../../src/config/config.js'
import { type Fact, ProblemSources } from '../../src/health/index.js'
import { Control, type ControlComponents } from '../../src/node/control.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { problemsOf } from '../support/problems.js'
import { tempDir } from '../support/temp.js'

const FILES = { failuresTolerated: 1, summary: '' }
const never = () => new Promise<never>(() => {})

async function controlWith(
  facts: () => Fact[],
  given: Partial<Record<keyof ControlComponents, object>> = {},
) {
  const current = () => problemsOf(facts(), 'p')
  const parts = {
    problems: { local: new ProblemSources(), current, refresh: async () => {} },
    corruptChunks: { refresh: async () => {} },
    disks: { areReadable: true, isHanging: false },
    store: new MemoryChunkStore({ capacityBytes: 2 ** 40 }),
    references: { countKeptRoots: async () => 0 },
    cluster: clusterWith(undefined),
    paths: { namespace: { past: { space: async () => undefined } } },
    watch: { cluster: () => ({ peerId: 'p', problems: current(), files: FILES }) },
    space: { meter: { current: async () => undefined } },
    protectedDisks: { list: async () => [], isRestoring: false },
    spares: { count: async () => {}, list: () => [], suggestion: () => '' },
    relays: { list: () => [] },
    webAddress: { status: () => undefined },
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
    failure,
  }
}

test('health: a hung disk fails health and readiness, and status still responds', async () => {
  const cause = { message: 'the disk of /d hangs' }
  const control = await controlWith(() => [{ code: 'disk-failing', cause }], {
    disks: { areReadable: false, isHanging: true },
    store: { stats: never },
  })
  const { health, content } = await control.status()
  expect(health).toMatchObject({ ok: false, problems: [{ message: 'the disk of /d hangs' }] })
  expect([content, control.ready()]).toEqual([undefined, false])
})

test('health: a node whose replica has stopped is not ready, unless users must reach it to free space', async () => {
  const stateAfter = async (failure: DpsError | undefined) => {
    const facts = (): Fact[] => (failure ? [{ code: 'replica-stopped', cause: failure }] : [])
    const control = await controlWith(facts, { cluster: clusterWith(failure) })
    return { ok: (await control.health()).ok, ready: control.ready() }
  }
  expect(await stateAfter(undefined)).toEqual({ ok: true, ready: true })
  expect(await stateAfter(new DpsError('INTERNAL', 'x'))).toEqual({ ok: false, ready: false })
  expect(await stateAfter(new DpsError('RESOURCE_EXHAUSTED', 'x'))).toEqual({
    ok: false,
    ready: true,
  })
})

test.for<[Fact, boolean]>([
  [{ code: 'files-lost' }, false],
  [{ code: 'history-corrupt' }, false],
  [{ code: 'clock-wrong', member: 'p', name: 'p', aheadMs: 1e6 }, false],
  [{ code: 'clock-wrong', member: 'q', name: 'q', aheadMs: 1e6 }, true],
  [{ code: 'machine-offline', member: 'q', name: 'q', operand: 'q', isRemovable: true }, true],
  [{ code: 'disk-unavailable', member: 'q', name: 'q', disk: '/d' }, true],
  [{ code: 'no-redundancy', unit: 'machine', reason: 'policy' }, true],
  [{ code: 'copies-missing', isAtRisk: true }, true],
])('health: lists %o, and stays ready', async ([fact, ok]) => {
  const control = await controlWith(() => [fact])
  expect(await control.health()).toMatchObject({ ok, problems: [{ code: fact.code }] })
  expect(control.ready()).toBe(true)
})

test.for([
  ['electing', /^no leader has been elected yet/],
  ['state-loading', /still loading the cluster state/],
] as const)('health: is not ok while it is stuck in %s', async ([code, message]) => {
  const control = await controlWith(() => [{ code }])
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const health = control.health()
  await vi.advanceTimersByTimeAsync(5_000)
  expect(await health).toMatchObject({
    ok: false,
    problems: [{ message: expect.stringMatching(message) }],
  })
})

test('health: waits for a short election to finish', async () => {
  let polls = 0
  const control = await controlWith(() => (++polls < 4 ? [{ code: 'electing' }] : []))
  expect(await control.health()).toMatchObject({ ok: true, problems: [] })
})
