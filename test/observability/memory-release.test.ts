import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { Part } from '../../src/base/index.js'
import { silentLog } from '../../src/observability/index.js'
import {
  garbageLimit,
  type MemoryReleaseComponents,
  memoryRelease,
} from '../../src/observability/memory-release.js'
import { ManualTime } from '../support/manual-time.js'
import { cleanUp } from '../support/temp.js'

const MIB = 2 ** 20
const LIVE_BYTES = 50 * MIB

/** Starts a part in a simulated process, which a collection and a trim shrink to its live bytes. */
async function startProcess(
  create: (components: MemoryReleaseComponents) => Required<Part>,
  { trimMs = 0, freeBytes = Number.POSITIVE_INFINITY } = {},
) {
  const time = new ManualTime()
  const used = { cpuMs: 0, bytes: LIVE_BYTES }
  const calls: string[] = []
  const counts = { steps: 0, peakBytes: 0 }
  let blockedMs = 0
  const part = create({
    usage: () => {
      counts.steps++
      return { ...used }
    },
    freeBytes: () => freeBytes,
    dropCaches: async () => void calls.push('drop'),
    collect: async () => void calls.push('collect'),
    trim: async () => {
      if (calls.at(-1) === 'collect') used.bytes = LIVE_BYTES
      calls.push('trim')
      blockedMs += trimMs
    },
    clock: { monotonicMs: () => time.nowMs + blockedMs },
    timers: time.timers,
    log: silentLog,
  })
  await part.start()
  cleanUp(() => part.stop())
  /**
   * Lets time pass, in which the process uses a share of a core and makes garbage. Returns what the
   * part has called.
   */
  const run = async (seconds: number, { cpuShare = 0.005, mibPerSecond = 0 } = {}) => {
    Object.assign(counts, { steps: 0, peakBytes: 0 })
    for (let tick = 0; tick < 20 * seconds; tick++) {
      used.cpuMs += 50 * cpuShare
      used.bytes += (mibPerSecond * MIB) / 20
      counts.peakBytes = Math.max(counts.peakBytes, used.bytes)
      time.goTo(time.nowMs + 50)
      await setImmediate()
    }
    return calls.splice(0)
  }
  return { run, counts }
}

test('memory release: a job only trims, and its memory is released when it ends and again later', async () => {
  const { run } = await startProcess(memoryRelease)
  const release = ['drop', 'collect', 'collect', 'trim']
  expect(await run(10)).toEqual(release)
  expect(await run(20, { cpuShare: 0.5, mibPerSecond: 10 })).toEqual(Array(4).fill('trim'))
  expect(await run(10)).toEqual(release)
  expect(await run(20)).toEqual(release)
  expect(await run(100, { mibPerSecond: 0.05 })).toEqual([])
  expect(await run(100, { mibPerSecond: 0.05 })).toEqual([...release, ...release])
})

test("memory release: slow trims take at most one percent of a job's time", async () => {
  const { run } = await startProcess(memoryRelease, { trimMs: 250 })
  expect(await run(100, { cpuShare: 0.5, mibPerSecond: 10 })).toEqual(Array(4).fill('trim'))
})

test('garbage limit: a job stays near a third of the budget, and an idle process is polled once a second', async () => {
  const { run, counts } = await startProcess((components) => garbageLimit(components, 450 * MIB))
  expect(await run(2, { mibPerSecond: 40 })).toEqual([])
  expect(await run(20, { mibPerSecond: 40 })).toContain('collect')
  expect(counts.peakBytes).toBeLessThan(155 * MIB)
  await run(6)
  expect(await run(20)).toEqual([])
  expect(counts.steps).toBe(20)
})

test('garbage limit: even a small process keeps little garbage if other processes have filled its container', async () => {
  const create = (components: MemoryReleaseComponents) => garbageLimit(components, 256e6)
  const { run, counts } = await startProcess(create, { freeBytes: 40e6 })
  await run(2, { mibPerSecond: 10 })
  expect(await run(20, { mibPerSecond: 10 })).toContain('collect')
  expect(counts.peakBytes).toBeLessThan(LIVE_BYTES + 6 * MIB)
})

test('garbage limit: a batch that follows a pause in the job is noticed at once', async () => {
  const create = (components: MemoryReleaseComponents) => garbageLimit(components, 256e6)
  const { run, counts } = await startProcess(create, { freeBytes: 40e6 })
  await run(2, { mibPerSecond: 100 })
  for (const pauseSeconds of [0.5, 1, 2, 4]) {
    await run(pauseSeconds)
    await run(1, { mibPerSecond: 100 })
    expect(counts.peakBytes).toBeLessThan(LIVE_BYTES + 11 * MIB)
  }
})

test.each([
  [40e6, 3],
  [80e6, 0],
])('garbage limit: with %d bytes left, a long job drops caches %d times', async (freeBytes, n) => {
  const create = (components: MemoryReleaseComponents) => garbageLimit(components, 256e6)
  const { run } = await startProcess(create, { freeBytes })
  const calls = await run(25, { cpuShare: 1, mibPerSecond: 10 })
  expect(calls.filter((call) => call === 'drop')).toHaveLength(n)
})
