/**
 * Keeps the memory of a process close to what it needs. See docs/decisions/0110-memory-budget.md.
 *
 * V8 collects garbage only when a process allocates, lets 64 MiB of dead buffers pile up first, and hands them to a C
 * library that keeps them. So two workers watch the size of the process: one frees what a job has left, and one limits
 * the garbage during a job if the budget is small.
 */
import { runInNewContext } from 'node:vm'
import {
  delay,
  memoryBudget,
  PacedWorker,
  type PacedWorkerComponents,
  type Part,
  restAfter,
  systemTime,
} from '../base/index.js'
import { anonymousBytes } from './anonymous-memory.js'
import { trimNativeHeap } from './libc.js'

export interface MemoryReleaseComponents extends PacedWorkerComponents {
  /** The CPU time of the process so far, and the memory that it uses. */
  usage(): { cpuMs: number; bytes: number }
  /** Runs a full garbage collection, which stops the process for some 50 ms. */
  collect(): Promise<void>
  /** Frees what the process keeps for the next job, such as threads and pools. */
  dropCaches(): Promise<void>
  /** Returns memory that is already free to the system. */
  trim(): Promise<void>
}

const MIB = 2 ** 20

const RELEASE_STEP_MS = 5_000
/** The process is idle while it uses less than this part of one core. */
const IDLE_CPU_MAX = 0.05
/** During a job, trimming takes at most this part of the time. It can take 250 ms if the C heap is fragmented. */
const TRIM_SHARE = 0.01
/** Less growth is not worth a release. */
const GROWTH_BYTES_MIN = 8 * MIB

/** From this budget on, V8's own limits keep the garbage small enough. */
const SMALL_BUDGET_BYTES = 600 * MIB
/** Above this part of a small budget, garbage is limited. The rest is for other processes and the page cache. */
const PRESSURE_SHARE = 1 / 3
/** The garbage that may then pile up, as a part of the budget. */
const GARBAGE_SHARE = 1 / 20
const PRESSURE_STEP_MS = { growing: 50, resting: 1_000 }

/** Another thread frees the bytes of dead buffers after a collection. */
const SWEEP_MS = 50

/**
 * Returns the parts that release the memory of this process. There are none without `--expose-gc`, which
 * `bin/dps-node.cjs` sets.
 *
 * @param dropCaches called when the process is idle after a job, before its garbage is collected
 * @param log the node's log, whose registry then lists the workers
 */
export function processMemoryRelease(
  dropCaches: () => Promise<void>,
  log: PacedWorkerComponents['log'] = {},
): Required<Part>[] {
  // Only a context that was created after the flag was set has the function.
  const gc = runInNewContext('globalThis.gc') as (() => void) | undefined
  if (gc === undefined) return []
  const usage = () => {
    const { user, system } = process.cpuUsage()
    return { cpuMs: (user + system) / 1000, bytes: anonymousBytes() ?? process.memoryUsage.rss() }
  }
  const collect = async () => {
    gc()
    await delay(SWEEP_MS)
  }
  const components = { usage, collect, dropCaches, trim: trimNativeHeap, log, ...systemTime }
  const budgetBytes = memoryBudget()
  const parts = [memoryRelease(components)]
  if (budgetBytes < SMALL_BUDGET_BYTES) parts.push(garbageLimit(components, budgetBytes))
  return parts
}

/** Returns a part that trims the C heap during a job, and frees all that it can once the process is idle again. */
export function memoryRelease(components: MemoryReleaseComponents): Required<Part> {
  const { usage, collect, dropCaches, trim, clock } = components
  let last = { cpuMs: 0, atMs: clock.monotonicMs() }
  let leastBytes = 0
  let nextTrimMs = 0
  const step = async () => {
    const { cpuMs, bytes } = usage()
    const atMs = clock.monotonicMs()
    const isIdle = cpuMs - last.cpuMs < IDLE_CPU_MAX * (atMs - last.atMs)
    last = { cpuMs, atMs }
    leastBytes = Math.min(leastBytes, bytes)
    const hasGrown = bytes - leastBytes >= GROWTH_BYTES_MIN
    if (!isIdle) {
      worker.noteChange()
      if (hasGrown && atMs >= nextTrimMs) {
        await trim()
        nextTrimMs = atMs + restAfter(clock.monotonicMs() - atMs, TRIM_SHARE)
      }
    } else if (hasGrown) {
      await dropCaches()
      // V8 shrinks its young generation only when it has seen two collections with few allocations in between.
      await collect()
      await collect()
      await trim()
      leastBytes = usage().bytes
    }
    return RELEASE_STEP_MS
  }
  const serviceId = 'memory-release'
  const worker = new PacedWorker(components, step, { name: serviceId, slowsWhenIdle: true })
  return { serviceId, start: async () => worker.start(RELEASE_STEP_MS), stop: () => worker.stop() }
}

/** Returns a part that collects the garbage whenever the process is above a third of the budget, and has grown by a twentieth of it. */
export function garbageLimit(
  components: MemoryReleaseComponents,
  budgetBytes: number,
): Required<Part> {
  const { usage, collect, trim } = components
  let stepMs = PRESSURE_STEP_MS.resting
  let lastBytes = 0
  let leastBytes = Number.POSITIVE_INFINITY
  const step = async () => {
    const { bytes } = usage()
    const isGrowing = bytes - lastBytes >= MIB
    lastBytes = bytes
    leastBytes = Math.min(leastBytes, bytes)
    if (bytes > PRESSURE_SHARE * budgetBytes && bytes - leastBytes >= GARBAGE_SHARE * budgetBytes) {
      await collect()
      await trim()
      lastBytes = usage().bytes
      leastBytes = lastBytes
    }
    stepMs = isGrowing ? PRESSURE_STEP_MS.growing : Math.min(2 * stepMs, PRESSURE_STEP_MS.resting)
    return stepMs
  }
  const serviceId = 'garbage-limit'
  const worker = new PacedWorker(components, step, { name: serviceId })
  return { serviceId, start: async () => worker.start(), stop: () => worker.stop() }
}
