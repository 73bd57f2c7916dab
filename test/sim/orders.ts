/**
 * The loop of a worker process: runs the seeds that it receives, and reports them. See
 * `launcher.ts`.
 */
import type { CheckName } from './check-names.js'
import type { RunResult } from './simulation.js'
import type { World } from './world.js'

/** The seeds to run. Failures are reported one by one. */
export interface Order {
  from: number
  count: number
  off: CheckName[]
  /** Name of a scenario to run instead of random faults. */
  scenario?: string
  /** Runs only the consensus core instead of whole clusters. */
  core?: boolean
  /** Stops at the first failure. */
  firstOnly: boolean
  /** Prints every event. */
  log: boolean
  /** File for the state transitions of the cores, one per line. */
  trace?: string
}

/** Sent before each seed, because a seed that hangs can't report itself. */
export interface Progress {
  seed: number
}

export interface Report {
  seeds: number
  events: number
  virtualMs: number
  counts: Record<string, number>
  failures: RunResult[]
  /** The hash of every seed, in order. */
  hashes: string[]
}

/** An unhandled rejection is a failure of this world. */
let current: World | undefined
process.on('unhandledRejection', (error) => current?.onError(error as Error))

export function setCurrentWorld(world: World): void {
  current = world
}

/** The simulated code may get another `setImmediate`. */
const nextTurn = setImmediate

type RunSeed = (seed: number, order: Order) => RunResult | Promise<RunResult>

export function serveOrders(runSeed: RunSeed): void {
  process.on('message', (order: Order) => run(order, runSeed))
}

function run(order: Order, runSeed: RunSeed): void {
  const report: Report = {
    seeds: 0,
    events: 0,
    virtualMs: 0,
    counts: {},
    failures: [],
    hashes: [],
  }
  const next = () => {
    const { from, count, firstOnly } = order
    const over = report.seeds === count || (firstOnly && report.failures.length > 0)
    if (over) {
      process.send!(report)
      return
    }
    const progress: Progress = { seed: from + report.seeds }
    process.send!(progress)
    nextTurn(runOne)
  }
  const runOne = () => {
    current = undefined
    // Most errors here are expected, and their stack traces would take a tenth of the time.
    Error.stackTraceLimit = order.log ? 20 : 0
    const result = runSeed(order.from + report.seeds, order)
    if (result instanceof Promise) void result.then(add)
    else add(result)
  }
  const add = (result: RunResult) => {
    report.seeds++
    report.events += result.events
    report.virtualMs += result.virtualMs
    report.hashes.push(result.hash)
    for (const [name, value] of Object.entries(result.counts)) {
      report.counts[name] = (report.counts[name] ?? 0) + value
    }
    if (result.failure !== undefined) report.failures.push(result)
    // Start in a new turn of the event loop, because the world runs the promises of its events
    // itself.
    nextTurn(next)
  }
  nextTurn(next)
}

/** Prints the events of a run if the order asks for it. */
export function logOf({ log }: Order): { log?: (text: string) => void } {
  return log ? { log: (text) => void process.stdout.write(`${text}\n`) } : {}
}
