/**
 * Runs one Raft replica by connecting the core, which performs no I/O, to the log store, the state
 * machine, the transport and the clock.
 *
 * The runner owns the replica's lifecycle and its asynchronous API: proposals, read barriers and
 * leadership transfer. The rest is delegated to its parts (parts.ts): the driver runs the `Ready`
 * loop, the ticker supplies time, and the snapshot sender and receiver catch up lagging members.
 *
 * Invariants:
 * - A proposal resolves only after a majority has persisted it and it has been applied locally. If
 *   leadership is lost or the replica stops before it is committed, it is rejected with an unknown
 *   outcome.
 * - The replica is fail-stop. An error from the disk or the state machine, or a broken invariant,
 *   stops it permanently, because it could no longer guarantee that acknowledged entries are
 *   durable.
 * - Memory is bounded by backpressure. While too many committed entries are waiting to be applied,
 *   proposals are rejected and incoming entries are dropped.
 *
 * A leader that is stopping, or whose disk has stalled, transfers leadership to the most up-to-date
 * reachable voter, so that the cluster can continue without waiting for an election timeout.
 */
import {
  type AbortOptions,
  AssertionError,
  assert,
  DpsError,
  type Part,
  raceSignal,
  toDpsError,
} from '../../base/index.js'
import type { Configuration, ConfigurationChange, NodeId } from '../core/configuration.js'
import type { Proposed } from '../core/leader.js'
import { Raft } from '../core/raft.js'
import type { Message, Role } from '../core/types.js'
import type { Receiver } from '../transport/transport.js'
import { Changes } from './changes.js'
import { type RunnerMetrics, runnerMetrics } from './metrics.js'
import { type Parts, partsOf } from './parts.js'
import { outcomeUnknown, Proposals } from './proposals.js'
import { raftStart } from './start.js'
import type {
  ProposeOptions,
  ProposeResult,
  RunnerComponents,
  RunnerInit,
  RunnerState,
  RunnerStatus,
} from './types.js'

/**
 * Number of ticks by which announcing a new commit index to followers may be delayed. Under load,
 * this halves the number of messages per proposal.
 */
const ANNOUNCE_TICKS = 1
/**
 * Amount of entry data, in bytes, after which an append announces the new commit index. It
 * corresponds to about 15 small commands. Applying commands in batches takes a fraction of the CPU
 * time, and delays no acknowledgement.
 */
const ANNOUNCE_BYTES = 8 * 1024
/**
 * Time, in milliseconds, after which a disk counts as stalled. It is longer than any write to a
 * healthy disk, even though bulk writes can delay one for seconds.
 */
const STUCK_DISK_MS = 10_000
/**
 * Minimum time, in milliseconds, allowed for a leadership transfer on shutdown. The election
 * timeout may be much shorter, but the machine may be busy.
 */
const HAND_OVER_MS_MIN = 500

/**
 * Minimum time, in milliseconds, between warnings about invalid messages, so that a member can't
 * flood the log.
 */
const WARN_EVERY_MS = 10_000

/** The state that was last reported to the listeners. */
interface Seen {
  role: Role
  term: number
  leader: NodeId | undefined
  configuration: Configuration
  rollbacks: number
  diverged: boolean
}

/**
 * A running Raft replica. Replicates commands to the cluster, applies them to the state machine,
 * and provides linearizable reads.
 */
export class RaftRunner implements Part {
  readonly serviceId = 'raft'
  readonly id: NodeId
  /** Resolves with the error if the replica fails permanently. Otherwise, it never settles. */
  readonly failed: Promise<DpsError>

  readonly #components: RunnerComponents
  readonly #init: RunnerInit
  readonly #proposals = new Proposals()
  readonly #changes: Changes
  readonly #metrics: RunnerMetrics
  /** Monotonic time of the last message from each member. */
  readonly #heardMs = new Map<NodeId, number>()
  #state: RunnerState = 'new'
  #failure: DpsError | undefined
  #reportFailure!: (error: DpsError) => void
  #parts: Parts | undefined
  #seen: Seen | undefined
  /** Monotonic time of the last warning about an invalid message. */
  #warnedMs = Number.NEGATIVE_INFINITY
  #stopping: Promise<void> | undefined

  constructor(components: RunnerComponents, init: RunnerInit) {
    this.#components = components
    this.#init = init
    this.id = init.id
    this.#metrics = runnerMetrics(components.metrics)
    this.#changes = new Changes(components.timers, components.logger)
    this.failed = new Promise((resolve) => {
      this.#reportFailure = resolve
    })
  }

  /**
   * Opens the log and the state machine, and connects to the other members. If this fails,
   * everything is closed again.
   *
   * @throws DATA_LOSS if the data on disk can't be trusted
   */
  async start(): Promise<void> {
    assert(this.#state === 'new', 'a runner starts once')
    const { log, machine, transport } = this.#components
    try {
      const contents = await log.open(this.#init.boot)
      await machine.open(contents.generation)
      const nonce = this.#nonce()
      const start = await raftStart({ log, machine }, contents, nonce)
      const { random, archive } = this.#components
      await archive?.open(start)
      const announce = { announceTicks: ANNOUNCE_TICKS, announceBytes: ANNOUNCE_BYTES }
      this.#parts = this.#build(new Raft({ ...announce, ...this.#init, random, start }), nonce)
      this.#state = 'running'
      await transport.start(this.#receiver())
    } catch (error) {
      this.#state = 'stopped'
      await closeAll([() => transport.stop(), () => machine.close(), () => log.close()]).catch(
        () => {},
      )
      throw error
    }
    const { raft, driver, ticker } = this.#parts
    machine.onDurable(() => driver.wake())
    this.#observe()
    ticker.start()
    const { voters } = raft.configuration
    // A single voter needs no other votes, so it doesn't wait for the election timeout.
    if (voters.length === 1 && voters[0] === this.id) raft.campaign()
    driver.wake()
  }

  #nonce(): string {
    const { random } = this.#components
    const part = () => Math.floor(random.next() * 2 ** 52).toString(36)
    return `${this.id}/${part()}${part()}`
  }

  #build(raft: Raft, nonce: string): Parts {
    const proposals = this.#proposals
    const components = { ...this.#components, metrics: this.#metrics }
    const parts: Parts = partsOf(raft, components, this.#init, {
      nonce,
      report: (id, outcome) => this.#passToCore(() => raft.reportSnapshot(id, outcome)),
      tick: () => {
        parts.reads.tick()
        this.#passToCore(() => raft.tick())
        this.#handOverIfStuck(parts)
      },
      observe: () => this.#observe(),
      applied: (entries, results) => proposals.applied(entries, results),
      adopted: (index) => {
        this.#metrics.installed()
        proposals.abandonThrough(index, () => outcomeUnknown('the log was replaced by a snapshot'))
        parts.reads.applied()
      },
      failed: (error) => this.#fail(error),
    })
    return parts
  }

  /**
   * Stops the replica. A leader first tries, for a limited time, to transfer leadership. Then the
   * work in progress is finished and everything is closed. Proposals that are not committed by then
   * reject with an unknown outcome. Idempotent: every call resolves once everything is closed.
   */
  stop(): Promise<void> {
    const parts = this.#parts
    if (parts === undefined) return Promise.resolve()
    this.#stopping ??= this.#stop(parts)
    return this.#stopping
  }

  async #stop(parts: Parts): Promise<void> {
    if (this.#state === 'running') {
      this.#state = 'stopping'
      await this.#handOver()
    }
    if (this.#state === 'stopped') return
    const failed = this.#state === 'failed'
    this.#state = 'stopped'
    const { log, machine, transport } = this.#components
    const stopped = () => new DpsError('UNAVAILABLE', 'the replica is stopping')
    this.#stopParts(parts, stopped())
    await closeAll([
      () => (failed ? undefined : transport.stop()),
      () => parts.driver.idle(),
      () => this.#proposals.abandonAbove(0, () => outcomeUnknown('the replica is stopping')),
      () => parts.reads.abandon(stopped),
      () => machine.close(),
      () => log.close(),
    ])
    this.#changes.emit()
  }

  /** Stops the ticker, the driver and all snapshot transfers. */
  #stopParts({ ticker, driver, sender, receiver }: Parts, reason: DpsError): void {
    ticker.stop()
    driver.stop()
    sender.abort()
    receiver.close(reason)
  }

  /**
   * Transfers leadership if this leader's disk has stalled, so that the other members can commit
   * entries without it.
   */
  #handOverIfStuck({ raft, driver }: Parts): void {
    const { stuckDiskMs = STUCK_DISK_MS } = this.#init
    if (raft.role !== 'leader' || driver.diskStalledMs < stuckDiskMs) return
    const target = this.#isLive ? this.#successor() : undefined
    if (target === undefined || raft.status().transferee !== undefined) return
    this.#components.logger.warn({ target }, 'the disk is not responding: transferring leadership')
    this.#passToCore(() => raft.transferLeader(target))
  }

  async #handOver(): Promise<void> {
    const { raft, driver, ticker } = this.#running()
    ticker.catchUp()
    const target = this.#successor()
    if (target === undefined) return
    const { electionTicks, tickMs } = this.#init
    const timeoutMs = this.#init.handOverMs ?? Math.max(HAND_OVER_MS_MIN, electionTicks * tickMs)
    raft.transferLeader(target)
    driver.wake()
    const moved = await this.#changes.until(() => raft.role !== 'leader', timeoutMs)
    if (!moved)
      this.#components.logger.warn(
        { target },
        'stopping before the leadership transfer has completed',
      )
  }

  /**
   * Picks the target for a leadership transfer: the voter with the longest log among those that
   * responded recently.
   */
  #successor(): NodeId | undefined {
    const { role, members, configuration } = this.#running().raft.status()
    if (role !== 'leader') return undefined
    const nowMs = this.#components.clock.monotonicMs()
    const recentMs = this.#init.electionTicks * this.#init.tickMs
    const alive = configuration.voters.filter(
      (id) => id !== this.id && nowMs - (this.#heardMs.get(id) ?? -Infinity) <= recentMs,
    )
    const match = (id: NodeId) => members.get(id)?.match ?? 0
    return alive.sort((a, b) => match(b) - match(a))[0]
  }

  /**
   * Proposes a command on the leader. Resolves once a majority has persisted it and it has been
   * applied locally.
   *
   * @throws NotLeaderError, or INVALID_ARGUMENT if the command is too large. Nothing was appended
   * @throws RESOURCE_EXHAUSTED if too many proposals are pending. Nothing was appended, so retry
   *   later
   * @throws UNAVAILABLE in other cases. The command may have been applied, or may still be
   * @throws the reason of the signal or of `options.deadline`. The outcome is unknown then too
   */
  propose(command: Uint8Array, options: ProposeOptions = {}): Promise<ProposeResult> {
    try {
      const proposed = this.#append((raft) => raft.propose(command)[0]!, options)
      // Create only one promise per call, because thousands may be pending and the garbage
      // collector copies all of them.
      const settled = this.#proposals.wait(proposed, options.deadline)
      // The state machine returns a result for every command.
      return raceSignal(settled as Promise<ProposeResult>, options.signal)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Proposes a configuration change on the leader. Resolves once the change is in effect locally.
   *
   * @throws the same errors as `propose`, and ABORTED while another change is in progress
   */
  async proposeChange(
    change: ConfigurationChange,
    options: AbortOptions = {},
  ): Promise<{ index: number }> {
    const proposed = this.#append((raft) => raft.proposeConfChange(change), options)
    await raceSignal(this.#proposals.wait(proposed), options.signal)
    return { index: proposed.index }
  }

  #append(append: (raft: Raft) => Proposed, { signal }: AbortOptions): Proposed {
    signal?.throwIfAborted()
    const { raft, driver } = this.#running()
    if (driver.backlogged) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'too many changes are waiting to be applied', {
        hint: 'retry later; the disk on this node is slow',
      })
    }
    const proposed = this.#callCore(() => append(raft))
    driver.wake()
    return proposed
  }

  /**
   * Waits until the local state includes everything that any member had committed at the time of
   * the call. Retries automatically if messages are lost or the leader changes.
   *
   * @returns an index that the state machine has applied
   * @throws UNAVAILABLE if a majority did not respond in time, or the signal's reason if it is
   *   aborted
   */
  async readBarrier(options: AbortOptions = {}): Promise<number> {
    options.signal?.throwIfAborted()
    const { reads, driver, ticker } = this.#running()
    ticker.catchUp()
    const waiting = reads.wait(options.signal)
    driver.wake()
    ticker.wake()
    return waiting
  }

  /**
   * Transfers leadership to `target`, and resolves once it is the leader. Can be called on any
   * member.
   *
   * @throws FAILED_PRECONDITION if the target is not a voter
   * @throws UNAVAILABLE if the target did not become the leader in time
   */
  async transfer(target: NodeId, options: AbortOptions = {}): Promise<void> {
    options.signal?.throwIfAborted()
    const { raft, driver } = this.#running()
    if (!raft.configuration.voters.includes(target)) {
      throw new DpsError('FAILED_PRECONDITION', `${target} is not a voter`, {
        hint: 'promote it to voter first',
      })
    }
    this.#callCore(() => raft.transferLeader(target))
    driver.wake()
    const timeoutMs = 2 * this.#init.electionTicks * this.#init.tickMs
    const moved = await raceSignal(
      this.#changes.until(() => raft.leader === target, timeoutMs),
      options.signal,
    )
    if (!moved) throw new DpsError('UNAVAILABLE', `${target} did not become the leader in time`)
  }

  /**
   * Sends the commit index immediately to a member that is waiting for an entry. Only has an effect
   * on the leader.
   */
  announceCommit(id: NodeId): void {
    this.#passToCore(() => this.#running().raft.announceCommit(id))
  }

  /** Starts an election immediately, as if the election timeout had expired. */
  campaign(): void {
    const { raft, driver } = this.#running()
    this.#callCore(() => raft.campaign())
    driver.wake()
  }

  /** The error that permanently stopped the replica, or undefined if it has not failed. */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /**
   * Returns the replica's Raft status, lifecycle state and recent timings.
   * @throws UNAVAILABLE if the replica has not been started
   */
  status(): RunnerStatus {
    const parts = this.#parts
    if (parts === undefined) throw this.#unavailable()
    const { raft, driver, ticker } = parts
    const nowMs = this.#components.clock.monotonicMs()
    const heardMs = new Map<NodeId, number>()
    for (const [id, ms] of this.#heardMs) heardMs.set(id, nowMs - ms)
    return {
      ...raft.status(),
      state: this.#state,
      failure: this.#failure,
      heardMs,
      durableIndex: this.#components.machine.durableIndex,
      diskStalledMs: driver.diskStalledMs,
      timings: { saveMs: driver.saveMs, applyMs: driver.applyMs, tickLagMs: ticker.lagMs },
    }
  }

  /**
   * Registers a listener that is called when the state, role, term, leader or configuration
   * changes, and when this node turns out to have been rolled back or to have diverged.
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    return this.#changes.on(listener)
  }

  #receiver(): Receiver {
    const { raft, receiver } = this.#running()
    return {
      receive: (message) => this.#receive(message),
      unreachable: (id) => {
        this.#passToCore(() => raft.reportUnreachable(id))
      },
      beginInstall: async (message, options) => {
        this.#running()
        return receiver.beginInstall(message, options)
      },
      finishInstall: async (message, install) => {
        this.#running()
        try {
          await receiver.finishInstall(message, install)
        } catch (error) {
          // The sender gets this error too, but a broken invariant means that this replica must
          // stop.
          if (error instanceof AssertionError) this.#fail(error)
          throw error
        }
      },
    }
  }

  #receive(message: Message): void {
    // Snapshots arrive together with their data through `finishInstall`. Messages for another ID
    // were meant for an earlier incarnation of this node.
    if (!this.#isLive || message.to !== this.id || message.type === 'snapshot') return
    const { raft, driver } = this.#running()
    const { from } = message
    this.#heardMs.set(from, this.#components.clock.monotonicMs())
    // To limit memory, drop entries while too many are waiting to be applied. The leader will
    // resend them.
    if (message.type === 'append' && message.entries.length > 0 && driver.backlogged) return
    this.#passToCore(() => {
      const defect = raft.step(message)
      if (defect !== undefined) this.#warnOfDefect(message, defect)
    })
  }

  #warnOfDefect({ from, type }: Message, defect: string): void {
    const { clock, logger } = this.#components
    if (clock.monotonicMs() - this.#warnedMs < WARN_EVERY_MS) return
    this.#warnedMs = clock.monotonicMs()
    logger.warn({ peer: from, type }, `ignored an invalid message from a member: ${defect}`)
  }

  get #isLive(): boolean {
    return this.#state === 'running' || this.#state === 'stopping'
  }

  #running(): Parts {
    if (!this.#isLive || this.#parts === undefined) throw this.#unavailable()
    return this.#parts
  }

  #unavailable(): DpsError {
    const failure = this.#failure
    if (failure === undefined) return new DpsError('UNAVAILABLE', 'this replica is not running')
    return new DpsError('UNAVAILABLE', `this replica has failed: ${failure.message}`, {
      cause: failure,
      hint: 'check the status of this node, or try another member',
    })
  }

  /**
   * Passes an event to the core. There is no caller to receive an error, so an error stops the
   * replica.
   */
  #passToCore(event: () => void): void {
    if (!this.#isLive) return
    try {
      this.#parts?.ticker.catchUp()
      event()
      this.#running().driver.wake()
    } catch (error) {
      this.#fail(error)
    }
  }

  /**
   * Calls the Raft core and rethrows its errors to the caller. An error other than a DpsError also
   * stops the replica.
   */
  #callCore<T>(call: () => T): T {
    try {
      this.#parts?.ticker.catchUp()
      return call()
    } catch (error) {
      if (!(error instanceof DpsError)) this.#fail(error)
      throw error
    }
  }

  /**
   * Stops the replica permanently after an error, because it can no longer guarantee that
   * acknowledged entries are durable.
   */
  #fail(thrown: unknown): void {
    if (!this.#isLive) return
    const error = toDpsError(thrown)
    const failure =
      thrown instanceof AssertionError
        ? new DpsError('INTERNAL', `the replica stopped: ${error.message}`, { cause: thrown })
        : error
    this.#state = 'failed'
    this.#failure = failure
    const { logger, transport } = this.#components
    logger.error({ err: thrown }, 'the replica stopped after an error')
    const parts = this.#parts!
    this.#stopParts(parts, this.#unavailable())
    this.#proposals.abandonAbove(0, () => outcomeUnknown('the replica failed', failure))
    parts.reads.abandon(() => this.#unavailable())
    transport.stop().catch((error) => logger.warn({ err: error }, 'could not stop the transport'))
    this.#reportFailure(failure)
    this.#changes.emit()
  }

  /**
   * Checks whether the role, term, leader or configuration has changed, and updates everything that
   * depends on them.
   */
  #observe(): void {
    if (!this.#isLive) return
    const { raft, reads, sender, driver, ticker } = this.#running()
    const { role, term, leader, configuration, rollbacks, diverged } = raft
    const seen = this.#seen
    const same = seen?.role === role && seen.term === term && seen.leader === leader
    const isRolledBack = rollbacks > (seen?.rollbacks ?? 0)
    const hasDiverged = diverged && seen?.diverged !== true
    if (same && seen.configuration === configuration && !isRolledBack && !hasDiverged) return
    this.#seen = { role, term, leader, configuration, rollbacks, diverged }
    const { logger } = this.#components
    if (isRolledBack)
      logger.warn('this node was rolled back to an earlier state and is catching up')
    if (hasDiverged)
      logger.error(
        "this node's history has diverged from the majority's, so it has stopped participating",
      )
    ticker.wake()
    if (seen !== undefined && seen.leader !== leader) this.#metrics.leaderChanged()
    if (!same) {
      if (seen?.role === 'leader') {
        // Committed entries stay committed, so their proposals still get results.
        this.#proposals.abandonAbove(raft.committed, () => outcomeUnknown('leadership was lost'))
        sender.abort()
      }
      reads.restart()
      driver.wake()
    }
    const { voters, learners } = configuration
    // A new member knows its leader before it has the configuration that contains both of them.
    const known = leader === undefined ? [] : [leader]
    this.#components.transport.setMembers(new Set([...voters, ...learners, ...known]))
    for (const id of this.#heardMs.keys()) {
      if (!voters.includes(id) && !learners.includes(id)) this.#heardMs.delete(id)
    }
    this.#changes.emit()
  }
}

/** Runs all steps even if some fail, then throws the first error. */
async function closeAll(steps: (() => unknown)[]): Promise<void> {
  const errors: unknown[] = []
  for (const step of steps) {
    try {
      await step()
    } catch (error) {
      errors.push(error)
    }
  }
  if (errors.length > 0) throw errors[0]
}
