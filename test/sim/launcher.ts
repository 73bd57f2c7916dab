/**
 * Runs many seeds in several worker processes. Each gets a few seeds at a time, so that a slow one
 * doesn't delay the rest.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { availableParallelism, getPriority } from 'node:os'
import type { CheckName } from './check-names.js'
import type { Order, Progress, Report } from './orders.js'
import type { RunResult } from './simulation.js'

export interface LaunchOptions {
  /** Path of the bundle to run. */
  worker: string
  from: number
  count: number
  /** Number of processes. @default one per core */
  workers?: number
  /**
   * Idle processes of this bundle, whose code is already compiled. They are used first, and return
   * here. The caller ends them.
   */
  idle?: ChildProcess[]
  /** Checks that are switched off. */
  off?: readonly CheckName[]
  /** Name of a scenario to run instead of random faults. */
  scenario?: string
  /** Runs only the consensus core. */
  core?: boolean
  /** Stops soon after the first failure. */
  firstOnly?: boolean
  log?: boolean
  trace?: string
  onReport?: (total: Totals) => void
}

export interface Totals {
  seeds: number
  events: number
  virtualMs: number
  counts: Record<string, number>
  /** Ordered by seed. */
  failures: RunResult[]
  hashes: string[]
  seconds: number
}

const ORDER_SEEDS = 20
const CORE_ORDER_SEEDS = 500

export async function runSeeds(options: LaunchOptions): Promise<Totals> {
  const { from, count, core = false, firstOnly = false, off = [], log = false, onReport } = options
  const startedAt = performance.now()
  const totals: Totals = {
    seeds: 0,
    events: 0,
    virtualMs: 0,
    counts: {},
    failures: [],
    hashes: [],
    seconds: 0,
  }
  let next = from
  const takeOrder = (): Order | undefined => {
    const left = from + count - next
    if (left <= 0 || (firstOnly && totals.failures.length > 0)) return undefined
    const size = Math.min(core ? CORE_ORDER_SEEDS : ORDER_SEEDS, left)
    const order: Order = { from: next, count: size, off: [...off], firstOnly, log }
    const { trace, scenario } = options
    if (trace !== undefined) order.trace = trace
    if (scenario !== undefined) order.scenario = scenario
    if (core) order.core = true
    next += size
    return order
  }
  const add = (order: Order, report: Report) => {
    totals.seeds += report.seeds
    totals.events += report.events
    totals.virtualMs += report.virtualMs
    for (const [name, value] of Object.entries(report.counts)) {
      totals.counts[name] = (totals.counts[name] ?? 0) + value
    }
    totals.failures.push(...report.failures)
    for (const [at, hash] of report.hashes.entries()) totals.hashes[order.from - from + at] = hash
    totals.seconds = (performance.now() - startedAt) / 1_000
    onReport?.(totals)
  }
  const workers = Math.min(
    options.workers ?? availableParallelism(),
    Math.ceil(count / ORDER_SEEDS),
  )
  await Promise.all(
    Array.from({ length: Math.max(1, workers) }, () => work(options, takeOrder, add)),
  )
  totals.failures.sort((a, b) => a.seed - b.seed)
  return totals
}

/** Nearly all objects die young, and each core has a worker of its own. */
const V8_FLAGS = ['--min-semi-space-size=32', '--max-semi-space-size=64', '--single-threaded-gc']

async function work(
  { worker: bundle, idle }: LaunchOptions,
  takeOrder: () => Order | undefined,
  add: (order: Order, report: Report) => void,
): Promise<void> {
  let child = idle?.pop()
  try {
    for (let order = takeOrder(); order !== undefined; order = takeOrder()) {
      child ??= fork(bundle, { execArgv: V8_FLAGS, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] })
      const report = await ask(child, order)
      add(order, report)
      if (child.exitCode !== null || child.killed) child = undefined
    }
    if (child !== undefined && idle !== undefined) {
      idle.push(child)
      child = undefined
    }
  } finally {
    child?.kill()
  }
}

/**
 * A seed that takes this long counts as stuck. Normally it takes at most some seconds, but other
 * work can slow it, most of all at a low priority.
 */
const STUCK_MS = getPriority() > 0 ? 1_200_000 : 300_000

function ask(child: ChildProcess, order: Order): Promise<Report> {
  const { from, count } = order
  return new Promise((resolve, reject) => {
    let seed = from
    const end = () => {
      clearTimeout(timer)
      child.off('exit', onExit)
      child.off('message', onMessage)
    }
    const onSpin = () => {
      end()
      // The process is stuck and can't react to anything else.
      child.kill('SIGKILL')
      resolve(stuckReport(seed))
    }
    let timer = setTimeout(onSpin, STUCK_MS)
    const onExit = (code: number | null, signal: string | null) => {
      end()
      reject(new Error(`a worker ended (${code ?? signal}) in seed ${seed} of ${from}+${count}`))
    }
    const onMessage = (message: Progress | Report) => {
      clearTimeout(timer)
      timer = setTimeout(onSpin, STUCK_MS)
      if ('seed' in message) seed = message.seed
      else {
        end()
        resolve(message)
      }
    }
    child.on('exit', onExit)
    child.on('message', onMessage)
    child.send(order)
  })
}

/** The report for a seed that never ends. */
function stuckReport(seed: number): Report {
  const message = `liveness: the seed spins: no event ends for ${STUCK_MS / 1_000} s`
  const failure = { check: 'liveness', message, atMs: 0 }
  const result = { seed, hash: '', failure, virtualMs: 0, events: 0, counts: {} }
  return { seeds: 1, events: 0, virtualMs: 0, counts: {}, failures: [result], hashes: [] }
}
