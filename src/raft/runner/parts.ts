/** Creates the parts of a runner and wires them together. */
import { DpsError } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'
import type { Raft, SnapshotOutcome } from '../core/raft.js'
import { Compactor } from './compactor.js'
import { CoreDriver, type CoreDriverInit } from './core-driver.js'
import { deferrableTicks } from './idle-ticks.js'
import { SnapshotReceiver } from './install.js'
import type { RunnerMetrics } from './metrics.js'
import { ReadBarriers } from './reads.js'
import { SnapshotSender } from './snapshots.js'
import { Ticker } from './ticker.js'
import type { RunnerComponents, RunnerInit } from './types.js'

const MIB = 2 ** 20
const KEEP_LOG_BYTES = 8 * MIB
const HOLD_LOG_BYTES_MAX = 64 * MIB
const APPLY_BACKLOG_BYTES_MAX = 64 * MIB
const READ_TIMEOUT_MS = 10_000
const SNAPSHOT_IDLE_MS = 60_000

export interface Parts {
  raft: Raft
  driver: CoreDriver
  reads: ReadBarriers
  sender: SnapshotSender
  receiver: SnapshotReceiver
  ticker: Ticker
}

/** The runner's components, with `RunnerMetrics` in place of the metrics registry. */
export interface PartsComponents extends Omit<RunnerComponents, 'metrics'> {
  metrics: RunnerMetrics
}

export interface PartsInit extends Omit<CoreDriverInit, 'applyBacklogBytesMax'> {
  /** Prefix for read contexts. It must be unique across members and restarts. */
  nonce: string
  report: (id: NodeId, outcome: SnapshotOutcome) => void
  tick: () => void
}

/**
 * Creates and connects the driver, ticker, read barriers, compactor and snapshot handlers for a
 * Raft core.
 */
export function partsOf(
  raft: Raft,
  components: PartsComponents,
  init: RunnerInit,
  { nonce, report, tick, ...handlers }: PartsInit,
): Parts {
  const { log, machine, archive, transport, clock, timers, random, logger, metrics } = components
  const reads = new ReadBarriers({
    nonce,
    // Only the initial request to the leader can be lost permanently, because the leader repeats
    // its own rounds with each heartbeat.
    retryTicks: 3 * init.heartbeatTicks,
    timeoutTicks: Math.ceil((init.readTimeoutMs ?? READ_TIMEOUT_MS) / init.tickMs),
    ask: (context) => askForRead(raft, context),
    appliedIndex: () => machine.appliedIndex,
    timedOut: () =>
      new DpsError(
        'UNAVAILABLE',
        'the read was not confirmed by a majority of the voters in time',
        {
          hint: 'wait for a leader to be elected; a majority of the voters must be online',
        },
      ),
  })
  const sender = new SnapshotSender(
    { machine, transport, timers, random, logger },
    { idleMs: init.snapshotIdleMs ?? SNAPSHOT_IDLE_MS, report },
  )
  const receiver = new SnapshotReceiver({ machine, raft }, () => driver.wake())
  const compactor = new Compactor(
    { raft, machine, sender, archive, wake: () => driver.wake() },
    {
      keepLogBytes: init.keepLogBytes ?? KEEP_LOG_BYTES,
      holdLogBytesMax: init.holdLogBytesMax ?? HOLD_LOG_BYTES_MAX,
    },
  )
  const driver = new CoreDriver(
    { raft, log, machine, transport, reads, sender, receiver, compactor, clock, timers, metrics },
    { applyBacklogBytesMax: init.applyBacklogBytesMax ?? APPLY_BACKLOG_BYTES_MAX, ...handlers },
  )
  const { tickMs, heartbeatTicks: catchUpTicks } = init
  const ticker = new Ticker(
    { clock, timers },
    {
      tickMs,
      catchUpTicks,
      tick,
      needed: () => !leadsAlone(raft) || reads.pending,
      deferrable: deferrableTicks({ raft, reads, clock }, init),
    },
  )
  return { raft, driver, reads, sender, receiver, ticker }
}

/**
 * Checks whether this node is the leader and the only member, in which case it needs neither
 * heartbeats nor elections.
 */
function leadsAlone({ role, configuration: { voters, learners } }: Raft): boolean {
  return role === 'leader' && voters.length === 1 && learners.length === 0
}

function askForRead(raft: Raft, context: string): boolean {
  if (raft.leader === undefined) return false
  try {
    raft.readIndex(context)
    return true
  } catch (error) {
    // Too many reads are pending. The request will be retried later.
    if (error instanceof DpsError) return false
    throw error
  }
}
