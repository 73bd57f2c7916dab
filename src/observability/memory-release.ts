/**
 * Keeps the memory of a process close to what it needs. See docs/decisions/0110-memory-budget.md.
 *
 * V8 collects garbage only when a process allocates, lets 64 MiB of dead buffers pile up first, and hands them to a C
 * library that keeps them. So two workers watch the size of the process: one frees what a job has left, and one limits
 * the garbage during a job if the budget is small.
 */
import { runInNewContext } from 'node:vm'
import {
  cgroupMemory,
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
  /** The bytes that all processes of the container or service may still allocate together. Infinity without a limit. */
  freeBytes(): number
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
/**
 * Delay after which a release is repeated once. Timers and other threads free some of a job's
 * memory only seconds later, and the process doesn't shrink until that is collected and trimmed.
 */
const REPEAT_AFTER_MS = 15_000

/** From this budget on, V8's own limits keep the garbage small enough. */
const SMALL_BUDGET_BYTES = 600 * MIB
/** Garbage is limited once the process has more than this part of a small budget, or its container has less left. */
const PRESSURE_SHARE = 1 / 3
/** The garbage that may then pile up, as a part of the budget. */
const GARBAGE_SHARE = 1 / 20
/** It is further limited to this part of the container's free memory, which the kernel and other processes need too. */
const FREE_SHARE = 1 / 16
const GARBAGE_BYTES_MIN = 2 * MIB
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
  const freeBytes = () => cgroupMemory().freeBytes
  const trim = trimNativeHeap
  const components = { usage, freeBytes, collect, dropCaches, trim, log, ...systemTime }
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
        nextTrimMs = atMs + restAfter(clock.monotonicMs() - atMs, TRIM_SHARE)
      }
    } else if (hasGrown || atMs >= repeatAtMs) {
      repeatAtMs = hasGrown ? atMs + REPEAT_AFTER_MS : Number.POSITIVE_INFINITY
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

/**
 * Returns a part that limits the garbage while memory is short. It collects whenever the process has grown by a
 * twentieth of the budget, and sooner the fuller the container is.
 */
export function garbageLimit(
  components: MemoryReleaseComponents,
  budgetBytes: number,
): Required<Part> {
  const { usage, freeBytes, collect, trim } = components
  const isDue = (bytes: number, grownBytes: number) => {
    if (grownBytes < GARBAGE_BYTES_MIN) return false
    const free = freeBytes()
    const isShort = bytes > PRESSURE_SHARE * budgetBytes || free < PRESSURE_SHARE * budgetBytes
    return isShort && grownBytes >= Math.min(GARBAGE_SHARE * budgetBytes, FREE_SHARE * free)
  }
  let stepMs = PRESSURE_STEP_MS.resting
  let lastBytes = 0
  let leastBytes = Number.POSITIVE_INFINITY
  const step = async () => {
    const { bytes } = usage()
    const isGrowing = bytes - lastBytes >= MIB
    lastBytes = bytes
    leastBytes = Math.min(leastBytes, bytes)
    if (isDue(bytes, bytes - leastBytes)) {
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
