/** Frees the memory that a load has left, once the process is idle. See docs/decisions/0110-memory-budget.md. */
import { runInNewContext } from 'node:vm'
import {
  delay,
  type MonotonicClock,
  PacedWorker,
  type Part,
  systemTime,
  type Timers,
} from '../base/index.js'
import type { Log } from './log.js'

export interface MemoryReleaseComponents {
  /** The CPU time of the process so far, and the size of its heap and buffers. */
  usage(): { cpuMs: number; bytes: number }
  release(): Promise<void>
  clock: MonotonicClock
  timers: Pick<Timers, 'after'>
  log: Log
}

const STEP_MS = 5_000
/** The node is idle while it uses less than this part of one core. */
const IDLE_CPU_MAX = 0.05
/** Less growth is not worth a full garbage collection, which stops the node for some 50 ms. */
const GROWTH_BYTES_MIN = 16 * 2 ** 20

const COLLECT_AGAIN_MS = 100

/**
 * Returns a part that runs V8's garbage collector when the process is idle after a load. Undefined without
 * `--expose-gc`, which `bin/dps-node.cjs` sets.
 *
 * @param before called before each collection, to free memory that the collector can't
 */
export function processMemoryRelease(
  log: Log,
  before = async () => {},
): Required<Part> | undefined {
  // Only a context that was created after the flag was set has the function.
  const collect = runInNewContext('globalThis.gc') as (() => void) | undefined
  if (collect === undefined) return undefined
  const usage = () => {
    const { user, system } = process.cpuUsage()
    const { heapTotal, arrayBuffers } = process.memoryUsage()
    return { cpuMs: (user + system) / 1000, bytes: heapTotal + arrayBuffers }
  }
  const release = async () => {
    await before()
    collect()
    // V8 shrinks its young generation only when it has seen two collections with few allocations in between.
    await delay(COLLECT_AGAIN_MS)
    collect()
  }
  return memoryRelease({ usage, release, ...systemTime, log })
}

export function memoryRelease(components: MemoryReleaseComponents): Required<Part> {
  const { usage, release, clock } = components
  let last = { cpuMs: 0, atMs: clock.monotonicMs() }
  let leastBytes = 0
  const step = async () => {
    const { cpuMs, bytes } = usage()
    const atMs = clock.monotonicMs()
    const isIdle = cpuMs - last.cpuMs < IDLE_CPU_MAX * (atMs - last.atMs)
    last = { cpuMs, atMs }
    leastBytes = Math.min(leastBytes, bytes)
    if (!isIdle) worker.noteChange()
    else if (bytes - leastBytes >= GROWTH_BYTES_MIN) {
      await release()
      leastBytes = usage().bytes
    }
    return STEP_MS
  }
  const serviceId = 'memory-release'
  const worker = new PacedWorker(components, step, { name: serviceId, slowsWhenIdle: true })
  return { serviceId, start: async () => worker.start(STEP_MS), stop: () => worker.stop() }
}
