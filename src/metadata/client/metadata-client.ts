/**
 * The metadata client: executes commands and reads the replicated state on behalf of this node,
 * regardless of which member is the leader.
 *
 * A command is proposed to the local Raft runner if this node is the leader, and is forwarded to
 * the leader otherwise. Leader changes and lost responses are normal, so failed attempts are
 * retried with backoff until a deadline. Retrying is safe because every command carries a session
 * id and a sequence number, and the state machine stores the response under that pair: a duplicate
 * gets the stored response and is not applied again. If the session has expired, the command is
 * resent in a new session only when no earlier attempt can have been applied. A command is never
 * resent to a different cluster.
 *
 * Reads are always served from the local replica. By default they are linearizable, because they
 * first wait for Raft's read barrier. Callers can choose weaker guarantees through
 * {@link ReadOptions}. The fallback to stale data is never used while the replica is still empty,
 * since that would show a drive without files.
 *
 * The client outlives its replica, which is replaced when the node changes clusters or repairs its
 * state. Other modules can therefore keep one client, and their listeners, for as long as the node
 * runs. When there has been no leader for longer than an election takes, calls fail early with an
 * explanation instead of running into their timeout.
 */
import {
  type AbortOptions,
  backoffMs,
  CLOCK_TOLERANCE_MS,
  type Clock,
  confirmedNow,
  Deadline,
  DpsError,
  type Part,
  type Random,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import { type Log, type RequestIds, requestIdsOf } from '../../observability/index.js'
import { type NodeId, NotLeaderError, peerOf, type RaftRunner } from '../../raft/index.js'
import {
  type Command,
  decodeResult,
  encodeCommand,
  handlerOf,
  isAudited,
  type ResultOf,
  versionAt,
} from '../commands/index.js'
import {
  type Actor,
  type AppliedListener,
  AppliedListeners,
  type CallerOptions,
  checkKnownLevel,
  decodeOutcome,
  decodeProposal,
  encodeCaller,
  encodeEntry,
  encodeProposal,
  type KeyText,
  type MetadataMachine,
  NO_ACTOR,
  type Proposal,
  type ProposeTarget,
  programLevel,
  raiseLevel,
  type View,
  WRITABLE_LEVEL,
} from '../state-machine/index.js'
import { type ClientSession, CurrentSession } from './client-session.js'
import { needsEarlyWithdrawal, withdrawEarly } from './early-withdrawal.js'
import { GrantGuard } from './grant-guard.js'
import { lostLogError } from './lost-log.js'
import { explainNoQuorum, type QuorumLoss } from './no-quorum.js'
import type { Peers, ProposalReceiver, ProposeRoute } from './peers.js'
import {
  clusterChangedError,
  failureOf,
  PendingCommand,
  unknownOutcomeError,
  wasNotAppended,
} from './pending-command.js'

/** The parts of a replica that the metadata client uses. */
export interface ClientReplica {
  readonly clusterId: string
  readonly runner: Pick<
    RaftRunner,
    'id' | 'propose' | 'announceCommit' | 'readBarrier' | 'status' | 'failure' | 'onChange'
  >
  readonly machine: Pick<
    MetadataMachine,
    'get' | 'range' | 'page' | 'appliedIndex' | 'mark' | 'onApplied'
  >
}

export interface MetadataClientComponents {
  peers: Peers
  clock: Clock
  timers: Timers
  random: Random
  log: Log
  /**
   * Returns the feature level of the cluster.
   *
   * @default the level that this version of dps-node supports
   */
  level?(): number
  /** Raises a level below `WRITABLE_LEVEL`, or rejects with the reason why it can't be raised. */
  makeWritable?(options: AbortOptions): Promise<void>
  /** Returns the details that error messages include while the cluster has no leader. */
  quorumLoss?(): QuorumLoss
}

export interface MetadataClientInit {
  /**
   * Overall timeout of a call in milliseconds, including all retries.
   *
   * @default 30_000
   */
  timeoutMs?: number
  /**
   * Time to wait for the response to a forwarded proposal before resending it, in milliseconds.
   *
   * @default 5_000
   */
  attemptTimeoutMs?: number
  /**
   * How long the cluster may be without a leader before commands fail, in milliseconds. It is
   * longer than an election takes.
   *
   * @default 10_000
   */
  leaderlessMs?: number
  /**
   * How long the cluster may be without a leader before reads with `onStale` fall back to the local
   * state, in milliseconds.
   *
   * @default 3_000
   */
  staleAfterMs?: number
}

export interface ExecuteOptions extends AbortOptions, RequestIds, CallerOptions {
  timeoutMs?: number
  /**
   * Id of the cluster that the command is intended for.
   *
   * @default the cluster of this node at the time of the call
   */
  clusterId?: string
  /**
   * Returns the user or program on whose behalf the command runs. It is called only for audited
   * commands.
   *
   * @default the node itself
   */
  actor?(): Actor
  /**
   * Set this if the caller will afterwards wait for the change to be applied on this node (see
   * {@link ReadOptions.index}). It makes the leader send its commit index immediately.
   */
  isReadBack?: boolean
}

export interface ReadOptions extends AbortOptions {
  /**
   * Reads the local state without contacting the leader, even if that state is far behind.
   *
   * @default false
   */
  stale?: boolean
  /**
   * Reads the local state as soon as the committed entry with this log index has been applied to
   * it. This does not require a quorum.
   */
  index?: number
  /**
   * Opts in to a stale read when there is no quorum: instead of failing, the read calls this
   * function and returns the local state. If the function throws, the read fails with that error.
   * Never set it for a read that a change, a lock or a deletion depends on.
   */
  onStale?: (() => void) | undefined
  timeoutMs?: number
}

/** Status of the local replica, as known without contacting other members. */
export interface MetadataStatus {
  clusterId: string
  nodeId: NodeId
  /** Raft id of the current leader, or undefined if no leader is known. */
  leader: NodeId | undefined
  leading: boolean
  term: number
  appliedIndex: number
}

/** Codes of transient errors. A retry, possibly on another member, may succeed. */
const RETRIED: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
])

/**
 * Initial delay, in milliseconds, before a retry. It doubles up to `BACKOFF_MS_MAX`, and a leader
 * change cuts it short.
 */
const BACKOFF_MS = 10
const BACKOFF_MS_MAX = 1_000
/**
 * Interval, in milliseconds, at which a pending read with `onStale` checks whether the quorum has
 * been lost.
 */
const STALE_CHECK_MS = 250

const NO_LEADER = 'the drive is read-only because too few of its machines are online'
const SEE_STATUS = 'to see which members are offline, run: dps-node cluster status'

/** The subset of the metadata client for components that only read the replicated state. */
export type StateReader = Pick<MetadataClient, 'read'>
/** The subset of the metadata client for components that read and change the replicated state. */
export type StateClient = Pick<MetadataClient, 'execute' | 'read'>

/**
 * Executes commands and reads the replicated state from any member. A command is applied at most
 * once, however often it is resent, because it has a sequence number in this node's session and the
 * state stores its response (Raft dissertation, section 6.3).
 *
 * Errors of `execute` have these meanings:
 *
 * - An error thrown by the command's handler is passed through, and nothing was changed.
 * - After UNAVAILABLE or DEADLINE_EXCEEDED, it is unknown whether the command was or will be
 *   applied.
 * - ABORTED, unless a handler threw it, means that this node has moved to another cluster in the
 *   meantime. The command is not sent to that cluster.
 * - Any other error guarantees that no attempt was applied.
 */
export class MetadataClient implements Part, ProposalReceiver {
  readonly serviceId = 'metadata-client'
  readonly #components: MetadataClientComponents
  readonly #init: Required<MetadataClientInit>
  readonly #changeListeners = new Set<() => void>()
  readonly #appliedListeners = new AppliedListeners()
  #replica: ClientReplica | undefined
  #unhook: () => void = () => {}
  #leader: NodeId | undefined
  #leading = false
  /** Monotonic time at which the leader was lost, or undefined while there is a leader. */
  #leaderlessMs: number | undefined
  /**
   * True once the known leader has failed to confirm a read in time. It is cleared when a read is
   * confirmed or the leader changes.
   */
  #isUnconfirmed = false
  readonly #session: CurrentSession
  readonly #grants = new GrantGuard()
  /** Forwarded proposals that are in flight, each with the leader it was sent to. */
  readonly #forwarded = new Set<{ to: NodeId; abort: AbortController }>()
  #stopped = false

  constructor(components: MetadataClientComponents, init: MetadataClientInit = {}) {
    this.#components = components
    this.#init = {
      timeoutMs: 30_000,
      attemptTimeoutMs: 5_000,
      leaderlessMs: 10_000,
      staleAfterMs: 3_000,
      ...init,
    }
    this.#session = new CurrentSession(
      () => this.#open(),
      () => components.clock.monotonicMs(),
    )
  }

  /** Starts the client. Calls can succeed once {@link replaceReplica} has attached a replica. */
  async start(): Promise<void> {
    this.#stopped = false
  }

  /** Stops the client and detaches its replica. Calls in flight fail at their next retry. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.replaceReplica(undefined)
  }

  /**
   * Switches to another replica, which may belong to a different cluster and must already be
   * started. Passing undefined detaches the current replica.
   */
  replaceReplica(replica: ClientReplica | undefined): void {
    this.#unhook()
    this.#replica = replica
    // A different cluster would not know the session, and in the same cluster a new session costs
    // only one command.
    this.#session.reset()
    // Restart the timer, so that the new replica gets the full time to find a leader.
    this.#leaderlessMs = undefined
    const offChange = replica?.runner.onChange(() => this.#onChange())
    const offApplied = replica?.machine.onApplied((keys, state) =>
      this.#appliedListeners.announce(keys, state),
    )
    this.#unhook = () => {
      offChange?.()
      offApplied?.()
    }
    this.#onChange()
    if (replica !== undefined) this.#appliedListeners.announce('all', replica.machine)
  }

  #onChange(): void {
    const status = this.#replica?.runner.status()
    const works = status?.state === 'running'
    const leader = works ? status.leader : undefined
    if (leader !== this.#leader) this.#isUnconfirmed = false
    this.#leader = leader
    this.#leading = works && status.role === 'leader'
    if (this.#leader !== undefined) this.#leaderlessMs = undefined
    else this.#leaderlessMs ??= this.#components.clock.monotonicMs()
    for (const { to, abort } of this.#forwarded) {
      if (to !== this.#leader)
        abort.abort(new DpsError('UNAVAILABLE', `${to} is no longer the leader`))
    }
    for (const listener of this.#changeListeners) listener()
  }

  /**
   * Registers a listener that is called when the leader, role, configuration or replica changes.
   *
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    this.#changeListeners.add(listener)
    return () => this.#changeListeners.delete(listener)
  }

  /**
   * Registers a listener for the commands that are applied on this node. See
   * {@link AppliedListeners.add}.
   */
  onApplied(listener: AppliedListener, prefixes?: readonly KeyText[]): () => void {
    return this.#appliedListeners.add(listener, prefixes)
  }

  /**
   * Returns the status of the local replica without contacting other members.
   *
   * @throws UNAVAILABLE while this node has no replica
   */
  status(): MetadataStatus {
    const { clusterId, runner, machine } = this.#here()
    const { term } = runner.status()
    return {
      clusterId,
      nodeId: runner.id,
      leader: this.#leader,
      leading: this.#leading,
      term,
      appliedIndex: machine.appliedIndex,
    }
  }

  #here(): ClientReplica {
    if (this.#replica === undefined || this.#stopped) {
      throw new DpsError('UNAVAILABLE', 'the metadata is currently unavailable on this node')
    }
    return this.#replica
  }

  /**
   * Executes a command at most once and returns its result. See the class comment for what each
   * error means.
   *
   * @throws the signal's abort reason, in addition to the errors described there
   */
  async execute<C extends Command>(
    command: C,
    options: ExecuteOptions = {},
  ): Promise<ResultOf<C['type']>> {
    const clusterId = options.clusterId ?? this.#replica?.clusterId
    if (versionAt(command, this.#level()) === undefined) await this.#catchUpLevel(command, options)
    const level = this.#level()
    const encoded = encodeCommand(command, level)
    const growth = this.#grants.check(this.#replica?.machine, command, options.caller)
    if (needsEarlyWithdrawal(command, level)) await withdrawEarly(this, command, options)
    const deadline = this.#deadline(options)
    try {
      if (growth) await this.#grants.reserve(growth, () => this.read(options), options)
      // This loop is deliberately not split into several functions, because every additional
      // promise costs memory when thousands of calls are waiting.
      for (;;) {
        const session = this.#session.ready ?? (await this.#openSession(deadline))
        const taken = this.#take(session, deadline)
        const seq = typeof taken === 'number' ? taken : await taken
        try {
          const sent = new PendingCommand(encoded, session.id, seq)
          sent.clusterId = clusterId
          sent.ids = options
          sent.storesErrorKinds = level >= WRITABLE_LEVEL
          sent.caller = options.caller && encodeCaller(options.caller)
          // The leader fills in the peer id.
          if (isAudited(command.type))
            sent.proposer = { ...(options.actor?.() ?? NO_ACTOR), peerId: '' }
          sent.isReadBack = options.isReadBack ?? false
          for (let attempt = 0; ; attempt++) {
            session.usedMs = this.#components.clock.monotonicMs()
            sent.lowest = session.lowest
            let answer: Answer
            try {
              answer = await this.#attempt(sent, deadline)
            } catch (error) {
              answer = await this.#retry(error, sent, deadline)
            }
            const outcome = decodeOutcome(answer.result)
            if (outcome.status === 'done') {
              return decodeResult(command.type, outcome.result) as ResultOf<C['type']>
            }
            // A sequence number can be reused if this process was resumed from a virtual machine
            // snapshot.
            if (outcome.status === 'unknownSession' || outcome.status === 'forgotten') {
              this.#session.forget(session)
              if (sent.uncertain) throw unknownOutcomeError('its session has expired')
              // The command was definitely not applied, so it is safe to resend it in a new
              // session.
              break
            }
            if (outcome.status !== 'tooManyOpen') throw failureOf(outcome)
            // The session accepts more commands as soon as its oldest ones have completed.
            await deadline.race(this.#pause(attempt))
          }
        } finally {
          session.release(seq)
        }
      }
    } finally {
      if (growth) this.#grants.release(growth)
      deadline.clear()
    }
  }

  #level(): number {
    return this.#components.level?.() ?? programLevel()
  }

  /** Tries to reach a feature level that allows the command. */
  async #catchUpLevel(command: Command, options: ExecuteOptions): Promise<void> {
    // The local state may be behind, especially if this node has just joined the cluster.
    await this.read(options)
    if (this.#level() < WRITABLE_LEVEL && versionAt(command, this.#level()) === undefined)
      await this.#components.makeWritable?.(options)
  }

  #deadline(
    { timeoutMs = this.#init.timeoutMs, signal }: ExecuteOptions,
    hint = 'the operation may still complete later',
  ): Deadline {
    const errorOf = (cause: unknown) => {
      const why = cause === undefined ? '' : `: ${toDpsError(cause).message}`
      return new DpsError('DEADLINE_EXCEEDED', `timed out after ${timeoutMs} ms${why}`, {
        cause,
        hint,
      })
    }
    return new Deadline(timeoutMs, { errorOf, signal, time: this.#components })
  }

  async #openSession(deadline: Deadline): Promise<ClientSession> {
    for (;;) {
      try {
        return await deadline.race(this.#session.opened())
      } catch (error) {
        deadline.check()
        // Opening a session has its own timeout, which can expire before this call's deadline
        // because another call may have started it.
        if (!this.#isRetried(error)) throw error
        this.#checkLed(error)
      }
    }
  }

  #take(session: ClientSession, deadline: Deadline): number | Promise<number> {
    const taken = session.take()
    if (typeof taken === 'number') return taken
    // If the deadline expires first, release the sequence number as soon as it is allocated.
    return deadline.race(taken, () => void taken.then((seq) => session.release(seq)))
  }

  async #open(): Promise<number> {
    const deadline = this.#deadline({})
    const sent = new PendingCommand(encodeCommand({ type: 'openSession' }), 0, 0)
    try {
      const answer = await this.#attempt(sent, deadline).catch((error) =>
        this.#retry(error, sent, deadline),
      )
      const outcome = decodeOutcome(answer.result)
      if (outcome.status !== 'done') throw failureOf(outcome)
      return decodeResult('openSession', outcome.result).session
    } finally {
      deadline.clear()
    }
  }

  /**
   * Retries a failed attempt until it produces an outcome or fails with an error that a retry can't
   * fix.
   */
  async #retry(failed: unknown, sent: PendingCommand, deadline: Deadline): Promise<Answer> {
    let last = failed
    for (let attempt = 0; ; attempt++) {
      if (sent.proposed && !wasNotAppended(last)) sent.uncertain = true
      deadline.check()
      if (!this.#isRetried(last)) {
        const isLeftBehind = toDpsError(last).code === 'ABORTED'
        throw sent.uncertain && !isLeftBehind
          ? unknownOutcomeError(toDpsError(last).message, last)
          : last
      }
      this.#checkLed(last, sent)
      deadline.lastError = last
      await deadline.race(this.#pause(attempt))
      try {
        return await this.#attempt(sent, deadline)
      } catch (error) {
        last = error
      }
    }
  }

  /**
   * Makes one attempt to send the command. It is not an async function, which saves a promise on
   * the success path, but it still reports errors by rejecting.
   */
  #attempt(sent: PendingCommand, deadline: Deadline): Promise<Answer> {
    sent.proposed = false
    try {
      deadline.check()
      const { runner, clusterId } = this.#here()
      if (sent.clusterId !== undefined && sent.clusterId !== clusterId) throw clusterChangedError()
      const leader = this.#leader
      if (this.#leading) {
        sent.proposed = true
        sent.proposer &&= { ...sent.proposer, peerId: peerOf(runner.id) }
        return runner.propose(this.#entryOf(sent), { deadline })
      }
      if (leader === undefined || leader === runner.id) throw new NotLeaderError(undefined)
      const target = { clusterId, to: leader, ...(sent.isReadBack && { waiting: runner.id }) }
      return this.#forward(target, sent, deadline)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #forward(target: ProposeTarget, sent: PendingCommand, deadline: Deadline): Promise<Answer> {
    const forwarded = { to: target.to, abort: new AbortController() }
    this.#forwarded.add(forwarded)
    sent.proposed = true
    try {
      const timeoutMs = Math.min(this.#init.attemptTimeoutMs, deadline.remainingMs())
      const { signal } = forwarded.abort
      const call = this.#components.peers.propose(target, encodeProposal(sent), {
        signal,
        timeoutMs,
        ...requestIdsOf(sent.ids),
      })
      const result = await deadline.race(call, () =>
        forwarded.abort.abort(
          new DpsError('CANCELLED', 'the caller stopped waiting for the response'),
        ),
      )
      return { result }
    } finally {
      this.#forwarded.delete(forwarded)
    }
  }

  /**
   * Encodes a proposal as a log entry, stamped with the cluster time. The state machine ensures
   * that the time in the state never goes backwards.
   */
  #entryOf(proposal: Proposal | Uint8Array): Uint8Array {
    const { clock } = this.#components
    const nowMs = Math.max(0, Math.floor(clock.now()))
    const confirmedMs = Math.max(0, Math.floor(confirmedNow(clock)))
    const timeMs = Math.max(nowMs, this.#here().machine.mark.timeMs)
    const isTimeEstimated = clock.isEstimated?.() ?? false
    const isDoubted = isTimeEstimated || confirmedMs < timeMs - CLOCK_TOLERANCE_MS
    if (!isDoubted) return encodeEntry(nowMs, proposal)
    return encodeEntry(nowMs, proposal, { confirmedMs, isTimeEstimated })
  }

  #isRetried(error: unknown): boolean {
    return !this.#stopped && error instanceof DpsError && RETRIED.has(error.code)
  }

  /**
   * Throws if there is no point in waiting any longer for a leader.
   *
   * @throws UNAVAILABLE if there has been no leader for too long
   * @throws RESOURCE_EXHAUSTED if this node's disk is full
   * @throws the error from {@link lostLogError} if the only member has lost part of its log
   */
  #checkLed(cause: unknown, { uncertain = false } = {}): void {
    const failure = this.#replica?.runner.failure
    // Waiting won't help here, so fail now and let the user free up disk space.
    if (failure?.code === 'RESOURCE_EXHAUSTED' && !uncertain) throw failure
    const lostLog = this.#replica && lostLogError(this.#replica.runner.status())
    if (lostLog !== undefined) throw lostLog
    const sinceMs = this.#leaderlessMs ?? Number.POSITIVE_INFINITY
    if (this.#components.clock.monotonicMs() - sinceMs < this.#init.leaderlessMs) return
    if (uncertain) throw unknownOutcomeError('the cluster has no leader', cause)
    if (this.#replica === undefined)
      throw new DpsError('UNAVAILABLE', 'the metadata is unavailable on this node', {
        cause,
        hint: SEE_STATUS,
      })
    const { message, hint } = explainNoQuorum(NO_LEADER, this.#components.quorumLoss?.())
    throw new DpsError('UNAVAILABLE', message, { cause, hint })
  }

  /** Waits for the backoff delay before a retry. A leader change cuts the wait short. */
  #pause(attempt: number): Promise<void> {
    const { timers, random } = this.#components
    const waitMs = backoffMs(attempt, BACKOFF_MS, BACKOFF_MS_MAX, random)
    return new Promise((resolve) => {
      const end = () => {
        cancel()
        off()
        resolve()
      }
      const cancel = timers.after(waitMs, end)
      const off = this.onChange(end)
    })
  }

  /**
   * Handles a proposal that another member has forwarded to this node, and returns the encoded
   * outcome.
   *
   * @throws UNAVAILABLE if this node is not the leader, or is not the member that the proposal was
   *   addressed to
   * @throws INVALID_ARGUMENT or UNIMPLEMENTED if the proposal must not be appended to the log
   */
  async receiveProposal(
    { clusterId, to, from, waiting }: ProposeRoute,
    proposal: Uint8Array,
    { signal }: AbortOptions = {},
  ): Promise<Uint8Array> {
    const { runner, clusterId: ours } = this.#here()
    if (clusterId !== ours || to !== runner.id) {
      throw new DpsError(
        'UNAVAILABLE',
        `the proposal is for ${to} of cluster ${clusterId}, not for ${runner.id} of ${ours}`,
      )
    }
    const decoded = decodeProposal(proposal)
    // Reject a command or feature level that this program doesn't know, because once in the log it
    // would stop every replica.
    const { type } = handlerOf(decoded)
    if (decoded.tag === raiseLevel.tag) checkKnownLevel(raiseLevel.decode(decoded.body).level)
    const hasProposer = isAudited(type) || decoded.proposer !== undefined
    const data = this.#entryOf(
      hasProposer
        ? { ...decoded, proposer: { ...(decoded.proposer ?? NO_ACTOR), peerId: from } }
        : proposal,
    )
    const { result } = await runner.propose(data, signal === undefined ? {} : { signal })
    if (waiting !== undefined) runner.announceCommit(waiting)
    return result
  }

  /**
   * Returns a linearizable view of the state: it includes every change that any member acknowledged
   * before this call. See {@link ReadOptions} for weaker guarantees.
   *
   * @throws UNAVAILABLE or DEADLINE_EXCEEDED while no quorum responds
   * @throws the signal's abort reason
   */
  async read(options: ReadOptions = {}): Promise<View> {
    const { onStale } = options
    if (onStale !== undefined && this.#isCutOff()) return this.#staleView(onStale)
    if (options.stale) return this.#here().machine
    if (options.index !== undefined) return this.#applied(options.index, options)
    const deadline = this.#deadline(options, SEE_STATUS)
    const endWatch = onStale && this.#watchQuorum(deadline)
    try {
      for (let attempt = 0; ; attempt++) {
        this.#checkLed(deadline.lastError)
        try {
          const { runner, machine } = this.#here()
          await deadline.race(runner.readBarrier())
          this.#isUnconfirmed = false
          return machine
        } catch (error) {
          deadline.check()
          if (!this.#isRetried(error)) throw error
          deadline.lastError = error
        }
        await deadline.race(this.#pause(attempt))
      }
    } catch (error) {
      options.signal?.throwIfAborted()
      if (!this.#isRetried(error)) throw error
      if (!this.#hasState()) throw this.#leader === undefined ? error : stillReceiving(error)
      if (onStale === undefined) throw error
      return this.#staleView(onStale)
    } finally {
      endWatch?.()
      deadline.clear()
    }
  }

  async #applied(index: number, options: ReadOptions): Promise<View> {
    if (this.#here().machine.appliedIndex >= index) return this.#here().machine
    const deadline = this.#deadline(options)
    let stopListening = () => {}
    const applied = new Promise<void>((resolve) => {
      stopListening = this.onApplied(() => {
        if ((this.#replica?.machine.appliedIndex ?? 0) >= index) resolve()
      })
    })
    try {
      await deadline.race(applied)
      return this.#here().machine
    } finally {
      stopListening()
      deadline.clear()
    }
  }

  #staleView(onStale: () => void): View {
    const { machine } = this.#here()
    onStale()
    return machine
  }

  /**
   * Checks whether the replica has applied any entries. A new or repaired replica that is still
   * waiting for its first entries would show an empty drive.
   */
  #hasState(): boolean {
    return (this.#replica?.machine.appliedIndex ?? 0) > 0
  }

  /**
   * Checks whether a read should stop waiting for a quorum and be served from the local state
   * instead.
   */
  #isCutOff(): boolean {
    if (this.#leaderlessMs === undefined) return this.#isUnconfirmed && this.#hasState()
    const forMs = this.#components.clock.monotonicMs() - this.#leaderlessMs
    return forMs >= this.#init.staleAfterMs && this.#hasState()
  }

  /**
   * Watches the quorum during a read, and expires the read's deadline as soon as the quorum is
   * lost. A leader that is merely slow is given more time than an election takes.
   *
   * @returns a function that stops watching
   */
  #watchQuorum(deadline: Deadline): () => void {
    const { clock, timers } = this.#components
    const endMs = clock.monotonicMs() + this.#init.leaderlessMs
    const check = () => {
      if (clock.monotonicMs() >= endMs) this.#isUnconfirmed = true
      if (this.#isCutOff()) deadline.expire()
      else cancel = timers.after(STALE_CHECK_MS, check)
    }
    let cancel = timers.after(STALE_CHECK_MS, check)
    return () => cancel()
  }
}

interface Answer {
  /** An encoded `Outcome`. */
  result: Uint8Array
}

/** Checks whether this node is the leader. Returns false if it has no replica. */
export function isLeading(metadata: Pick<MetadataClient, 'status'>): boolean {
  try {
    return metadata.status().leading
  } catch {
    return false
  }
}

/**
 * Returns the error for a read on a new member that is still waiting for its snapshot. Receiving
 * the snapshot takes minutes on a drive with millions of files.
 */
function stillReceiving(cause: unknown): DpsError {
  return new DpsError(
    toDpsError(cause).code,
    "this node has not received the cluster's state yet",
    {
      hint: 'use another node in the meantime; for details, run: dps-node cluster status',
      cause,
    },
  )
}
