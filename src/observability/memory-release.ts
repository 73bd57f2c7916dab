/**
 * Keeps the memory use of a process close to what it needs. See
 * docs/decisions/0110-memory-budget.md.
 *
 * V8 collects garbage only while the process allocates, lets 64 MiB of dead buffers accumulate
 * first, and then frees them to a C library that holds on to the memory. Two workers therefore
 * monitor the size of the process: one releases the memory that a finished job left behind, and the
 * other limits garbage during a job if the budget is small.
 */
import { runInNewContext } from 'node:vm'
import {
  cgroupMemory,
  delay,
  dutyCyclePauseMs,
  memoryBudget,
  PacedWorker,
  type PacedWorkerComponents,
  type Part,
  systemTime,
} from '../base/index.js'
import { anonymousBytes } from './anonymous-memory.js'
import { trimNativeHeap } from './libc.js'

export interface MemoryReleaseComponents extends PacedWorkerComponents {
  /** Returns the CPU time that the process has used so far, and its current memory use. */
  usage(): { cpuMs: number; bytes: number }
  /**
   * Returns the number of bytes that all processes in the container or service may still allocate,
   * or Infinity if there is no limit.
   */
  freeBytes(): number
  /** Runs a full garbage collection, which pauses the process for about 50 ms. */
  collect(): Promise<void>
  /** Frees resources that the process keeps ready for the next job, such as threads and pools. */
  dropCaches(): Promise<void>
  /** Returns memory that has already been freed to the operating system. */
  trim(): Promise<void>
}

const MIB = 2 ** 20

const RELEASE_STEP_MS = 5_000
/** CPU usage, as a fraction of one core, below which the process counts as idle. */
const IDLE_CPU_MAX = 0.05
/**
 * Maximum fraction of time spent trimming during a job. A single trim can take 250 ms if the C heap
 * is fragmented.
 */
const TRIM_SHARE = 0.01
/** Minimum growth in memory use, in bytes, that makes a release worthwhile. */
const GROWTH_BYTES_MIN = 8 * MIB
/**
 * Delay, in milliseconds, after which a memory release is repeated once. Timers and other threads
 * free some of a job's memory only seconds later, and the process doesn't shrink until that memory
 * is collected and trimmed.
 */
const REPEAT_AFTER_MS = 15_000

/** Memory budget, in bytes, at or above which V8's own limits keep garbage low enough. */
const SMALL_BUDGET_BYTES = 600 * MIB
/**
 * Memory pressure threshold, as a fraction of a small memory budget. Garbage is limited once the
 * process uses more than this, or its container has less than this left.
 */
const PRESSURE_SHARE = 1 / 3
/**
 * Maximum amount of garbage that may accumulate under memory pressure, as a fraction of the budget.
 */
const GARBAGE_SHARE = 1 / 20
/**
 * Additional cap on garbage, as a fraction of the container's free memory, which the kernel and
 * other processes also need.
 */
const FREE_SHARE = 1 / 16
const GARBAGE_BYTES_MIN = 2 * MIB
/**
 * Free memory of the container, as a fraction of the budget, below which a busy process drops its
 * caches too. The kernel's own memory and the program's code have to fit into that remainder.
 */
const DROP_BELOW_SHARE = 1 / 4
/** Minimum interval between such drops, because the running job may need a cache again. */
const DROP_EVERY_MS = 10_000
const PRESSURE_STEP_MS = { working: 50, resting: 1_000 }
/**
 * Time without growth after which a process counts as resting. A job pauses between its batches, and
 * the next batch can allocate more within a second than a small container has left.
 */
const RESTING_AFTER_MS = 5_000

/**
 * Time to wait after a garbage collection, while a background thread frees the memory of dead
 * buffers.
 */
const SWEEP_MS = 50

/**
 * Creates the lifecycle parts that release this process's unused memory. Returns an empty array
 * unless `--expose-gc` is enabled, which `bin/dps-node.cjs` does.
 *
 * @param dropCaches called before garbage is collected, when the process becomes idle after a job
 *   or its container is nearly full. It must leave alone what is in use
 * @param log the node's logger, whose registry will list the workers
 */
export function processMemoryRelease(
  dropCaches: () => Promise<void>,
  log: PacedWorkerComponents['log'] = {},
): Required<Part>[] {
  // `gc` exists only in contexts that were created after the flag was set.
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
  const freeBytes = () => cgroupMemory().freeBytes
  const trim = trimNativeHeap
  const components = { usage, freeBytes, collect, dropCaches, trim, log, ...systemTime }
  const budgetBytes = memoryBudget()
  const parts = [memoryRelease(components)]
  if (budgetBytes < SMALL_BUDGET_BYTES) parts.push(garbageLimit(components, budgetBytes))
  return parts
}

/**
 * Creates a lifecycle part that trims the C heap during a job, and releases as much memory as
 * possible once the process is idle again.
 */
export function memoryRelease(components: MemoryReleaseComponents): Required<Part> {
  const { usage, collect, dropCaches, trim, clock } = components
  let last = { cpuMs: 0, atMs: clock.monotonicMs() }
  let leastBytes = 0
  let nextTrimMs = 0
  let repeatAtMs = Number.POSITIVE_INFINITY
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
        nextTrimMs = atMs + dutyCyclePauseMs(clock.monotonicMs() - atMs, TRIM_SHARE)
      }
    } else if (hasGrown || atMs >= repeatAtMs) {
      repeatAtMs = hasGrown ? atMs + REPEAT_AFTER_MS : Number.POSITIVE_INFINITY
      await dropCaches()
      // V8 shrinks its young generation only after two collections with few allocations in between.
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

/**
 * Creates a lifecycle part that limits garbage under memory pressure. It triggers a collection
 * whenever the process has grown by a twentieth of the budget, or sooner if the container is nearly
 * full. In that case it also drops the caches that earlier jobs have left.
 */
export function garbageLimit(
  components: MemoryReleaseComponents,
  budgetBytes: number,
): Required<Part> {
  const { usage, freeBytes, collect, dropCaches, trim, clock } = components
  const isDue = (bytes: number, grownBytes: number) => {
    if (grownBytes < GARBAGE_BYTES_MIN) return false
    const free = freeBytes()
    const isShort = bytes > PRESSURE_SHARE * budgetBytes || free < PRESSURE_SHARE * budgetBytes
    return isShort && grownBytes >= Math.min(GARBAGE_SHARE * budgetBytes, FREE_SHARE * free)
  }
  let grownAtMs = Number.NEGATIVE_INFINITY
  let nextDropMs = 0
  let lastBytes = 0
  let leastBytes = Number.POSITIVE_INFINITY
  const step = async () => {
    const { bytes } = usage()
    // Growth adds up over the steps, because a job may grow by less than a MiB in each of them.
    const hasGrown = bytes - lastBytes >= MIB
    if (hasGrown) grownAtMs = clock.monotonicMs()
    if (hasGrown || bytes < lastBytes) lastBytes = bytes
    leastBytes = Math.min(leastBytes, bytes)
    if (isDue(bytes, bytes - leastBytes)) {
      if (clock.monotonicMs() >= nextDropMs && freeBytes() < DROP_BELOW_SHARE * budgetBytes) {
        nextDropMs = clock.monotonicMs() + DROP_EVERY_MS
        await dropCaches()
      }
      await collect()
      await trim()
      lastBytes = usage().bytes
      leastBytes = lastBytes
    }
    const isResting = clock.monotonicMs() - grownAtMs >= RESTING_AFTER_MS
    return isResting ? PRESSURE_STEP_MS.resting : PRESSURE_STEP_MS.working
  }
  const serviceId = 'garbage-limit'
  const worker = new PacedWorker(components, step, { name: serviceId })
  return { serviceId, start: async () => worker.start(), stop: () => worker.stop() }
}
