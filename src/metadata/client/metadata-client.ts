/** Executes commands and reads for a node, wherever the cluster's leader is. */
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
  type WireCommand,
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
  FIRST_LEVEL,
  type KeyText,
  type MetadataMachine,
  NO_ACTOR,
  type Proposal,
  type ProposeTarget,
  programLevel,
  raiseLevel,
  requiredLevel,
  type View,
} from '../machine/index.js'
import { type ClientSession, CurrentSession } from './client-session.js'
import { lostLogError } from './lost-log.js'
import { explainNoQuorum, type QuorumLoss } from './no-quorum.js'
import type { Peers, ProposalReceiver, ProposeRoute } from './peers.js'
import { failureOf, isSurelyNot, leftBehind, PendingCommand, unknown } from './pending-command.js'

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
  /** The feature level of the cluster. @default the level of this program */
  level?(): number
  /** Returns the facts for the errors of a cluster without a leader. */
  quorumLoss?(): QuorumLoss
}

export interface MetadataClientInit {
  /** Milliseconds until DEADLINE_EXCEEDED, including all retries. @default 30_000 */
  timeoutMs?: number
  /** Milliseconds until a forwarded proposal without an answer is sent again. @default 5_000 */
  attemptTimeoutMs?: number
  /** Milliseconds without a leader until commands fail. Elections take less. @default 10_000 */
  leaderlessMs?: number
  /** Milliseconds without a leader until reads with `onStale` use the local state. @default 3_000 */
  staleAfterMs?: number
}

export interface ExecuteOptions extends AbortOptions, RequestIds, CallerOptions {
  timeoutMs?: number
  /** The cluster for which the command is meant. @default the cluster of this node at the time of the call */
  clusterId?: string
  /**
   * Returns the user or program for which the command runs. Called only for audited commands. @default the node itself
   */
  actor?(): Actor
  /**
   * True if the caller then waits for the change on this node ({@link ReadOptions.index}). The leader then sends its
   * commit index at once.
   */
  isReadBack?: boolean
}

export interface ReadOptions extends AbortOptions {
  /** Reads the local state, even if it is far behind. @default false */
  stale?: boolean
  /** Reads the local state as soon as it includes the committed entry with this log index. Needs no quorum. */
  index?: number
  /**
   * Allows a stale read: without a quorum, the read returns the local state instead of failing, and calls this first. If this
   * throws, the read fails with that error. Never set it for a read on which a change, a lock or a deletion depends.
   */
  onStale?: (() => void) | undefined
  timeoutMs?: number
}

/** The status as this node knows it, without asking other members. */
export interface MetadataStatus {
  clusterId: string
  nodeId: NodeId
  /** Undefined if no leader is known. */
  leader: NodeId | undefined
  leading: boolean
  term: number
  appliedIndex: number
}

/** Errors after which another attempt, perhaps at another member, may succeed. */
const RETRIED: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
])

/** The first wait before a retry. It doubles up to `BACKOFF_MS_MAX`, and a change of leader ends it early. */
const BACKOFF_MS = 10
const BACKOFF_MS_MAX = 1_000
/** Interval at which a waiting read with `onStale` checks whether the quorum is gone. */
const STALE_CHECK_MS = 250

const NO_LEADER = 'the cluster has no leader: too few of its nodes are online'
const SEE_STATUS = 'see which members are offline: dps-node cluster status'

/** For parts that only read the replicated state. */
export type StateReader = Pick<MetadataClient, 'read'>
/** For parts that read and change it. */
export type StateClient = Pick<MetadataClient, 'execute' | 'read'>

/**
 * Applies each command once, however often it is sent: it has a number in this node's session, and the state
 * stores the answer (Raft dissertation, section 6.3).
 *
 * Failure semantics of `execute`. An error thrown by the command's handler is passed on, and nothing was
 * changed. After UNAVAILABLE or DEADLINE_EXCEEDED it is unknown whether the command was or will be applied.
 * ABORTED, unless a handler threw it, means that this node moved to another cluster meanwhile, and the
 * command is not sent there. Every other error guarantees that no attempt was applied.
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
  /** Monotonic time at which the leader was lost. Undefined while there is one. */
  #leaderlessMs: number | undefined
  /** True from a read that a known leader did not confirm in time, until one is confirmed or the leader changes. */
  #isUnconfirmed = false
  readonly #session: CurrentSession
  /** Forwarded proposals, with the leader to which each was sent. */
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

  async start(): Promise<void> {
    this.#stopped = false
  }

  /** Running calls fail at their next retry. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.replaceReplica(undefined)
  }

  /** Switches to another replica, of the same or another cluster. It must be started already. */
  replaceReplica(replica: ClientReplica | undefined): void {
    this.#unhook()
    this.#replica = replica
    // Another cluster doesn't know the session. In the same cluster a new session costs only one command.
    this.#session.reset()
    // The new replica gets the full time to find a leader.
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
   * The listener runs when the leader, role, configuration or replica changes. @returns removes the listener
   */
  onChange(listener: () => void): () => void {
    this.#changeListeners.add(listener)
    return () => this.#changeListeners.delete(listener)
  }

  /** Follows the commands that are applied on this node. See {@link AppliedListeners.add}. */
  onApplied(listener: AppliedListener, prefixes?: readonly KeyText[]): () => void {
    return this.#appliedListeners.add(listener, prefixes)
  }

  /** @throws UNAVAILABLE while this node has no replica */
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
      throw new DpsError('UNAVAILABLE', 'this node has no metadata at the moment')
    }
    return this.#replica
  }

  /** Applies a command once. The class comment describes its errors. @throws also the signal's reason */
  async execute<C extends Command>(
    command: C,
    options: ExecuteOptions = {},
  ): Promise<ResultOf<C['type']>> {
    const clusterId = options.clusterId ?? this.#replica?.clusterId
    let encoded = encodeCommand(command)
    if (requiredLevel(encoded) > FIRST_LEVEL) encoded = await this.#encodeForAll(command, options)
    const deadline = this.#deadline(options)
    try {
      // One function instead of several, because each additional promise costs memory in thousands of waiting
      // calls.
      for (;;) {
        const session = this.#session.ready ?? (await this.#openSession(deadline))
        const taken = this.#take(session, deadline)
        const seq = typeof taken === 'number' ? taken : await taken
        try {
          const sent = new PendingCommand(encoded, session.id, seq)
          sent.clusterId = clusterId
          sent.ids = options
          sent.caller = options.caller && encodeCaller(options.caller)
          // The peer id is entered by the leader.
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
            // Numbers are used twice if this process was resumed from a snapshot of its machine.
            if (outcome.status === 'unknownSession' || outcome.status === 'forgotten') {
              this.#session.forget(session)
              if (sent.uncertain) throw unknown('its session has expired')
              // The command was certainly not applied, so it can be sent again in a new session.
              break
            }
            if (outcome.status !== 'tooManyOpen') throw failureOf(outcome)
            // The session accepts more commands as soon as its oldest ones are answered.
            await deadline.race(this.#pause(attempt))
          }
        } finally {
          session.answered(seq)
        }
      }
    } finally {
      deadline.clear()
    }
  }

  /** @throws FAILED_PRECONDITION if some members are too old for the command */
  async #encodeForAll(command: Command, options: ExecuteOptions): Promise<WireCommand> {
    const { level = programLevel } = this.#components
    // The state of this node may be behind, above all when it has just joined the cluster.
    if (level() < programLevel()) await this.read(options)
    return encodeCommand(command, level())
  }

  #deadline(
    { timeoutMs = this.#init.timeoutMs, signal }: ExecuteOptions,
    hint = 'it may still be done later',
  ): Deadline {
    const errorOf = (cause: unknown) => {
      const why = cause === undefined ? '' : `: ${toDpsError(cause).message}`
      return new DpsError('DEADLINE_EXCEEDED', `not done within ${timeoutMs} ms${why}`, {
        cause,
        hint,
      })
    }
    return new Deadline(timeoutMs, errorOf, { signal, time: this.#components })
  }

  async #openSession(deadline: Deadline): Promise<ClientSession> {
    for (;;) {
      try {
        return await deadline.race(this.#session.opened())
      } catch (error) {
        deadline.check()
        // Opening a session has its own timeout, which may end earlier: another call may have started it.
        if (!this.#isRetried(error)) throw error
        this.#checkLed(error)
      }
    }
  }

  #take(session: ClientSession, deadline: Deadline): number | Promise<number> {
    const taken = session.take()
    if (typeof taken === 'number') return taken
    // If the deadline passes first, release the sequence number.
    return deadline.race(taken, () => void taken.then((seq) => session.answered(seq)))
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

  /** Repeats a failed attempt until there is an outcome or a retry can't help. */
  async #retry(failed: unknown, sent: PendingCommand, deadline: Deadline): Promise<Answer> {
    let last = failed
    for (let attempt = 0; ; attempt++) {
      if (sent.proposed && !isSurelyNot(last)) sent.uncertain = true
      deadline.check()
      if (!this.#isRetried(last)) {
        const isLeftBehind = toDpsError(last).code === 'ABORTED'
        throw sent.uncertain && !isLeftBehind ? unknown(toDpsError(last).message, last) : last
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
   * Sends the command once. Not an async function, which saves a promise on the successful path. Errors still
   * reject.
   */
  #attempt(sent: PendingCommand, deadline: Deadline): Promise<Answer> {
    sent.proposed = false
    try {
      deadline.check()
      const { runner, clusterId } = this.#here()
      if (sent.clusterId !== undefined && sent.clusterId !== clusterId) throw leftBehind()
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
      const timeoutMs = Math.min(this.#init.attemptTimeoutMs, deadline.leftMs())
      const { signal } = forwarded.abort
      const call = this.#components.peers.propose(target, encodeProposal(sent), {
        signal,
        timeoutMs,
        ...requestIdsOf(sent.ids),
      })
      const result = await deadline.race(call, () =>
        forwarded.abort.abort(
          new DpsError('CANCELLED', 'the caller no longer waits for the answer'),
        ),
      )
      return { result }
    } finally {
      this.#forwarded.delete(forwarded)
    }
  }

  /** Adds the cluster's time. The state machine keeps the state's time from going back. */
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
   * @throws UNAVAILABLE if there has been no leader for so long that waiting is pointless, RESOURCE_EXHAUSTED
   * if this node's disk is full, and {@link lostLogError}
   */
  #checkLed(cause: unknown, { uncertain = false } = {}): void {
    const failure = this.#replica?.runner.failure
    // Waiting doesn't help, but the user can free disk space.
    if (failure?.code === 'RESOURCE_EXHAUSTED' && !uncertain) throw failure
    const lostLog = this.#replica && lostLogError(this.#replica.runner.status())
    if (lostLog !== undefined) throw lostLog
    const sinceMs = this.#leaderlessMs ?? Number.POSITIVE_INFINITY
    if (this.#components.clock.monotonicMs() - sinceMs < this.#init.leaderlessMs) return
    if (uncertain) throw unknown('the cluster has no leader', cause)
    if (this.#replica === undefined)
      throw new DpsError('UNAVAILABLE', 'this node has no metadata', { cause, hint: SEE_STATUS })
    const { message, hint } = explainNoQuorum(NO_LEADER, this.#components.quorumLoss?.())
    throw new DpsError('UNAVAILABLE', message, { cause, hint })
  }

  /** Waits before a retry. A change of leader ends the wait early. */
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
   * Handles a proposal that another member forwarded to this one.
   *
   * @throws UNAVAILABLE if this node is not the leader, or not the member to which the proposal was
   * addressed; INVALID_ARGUMENT or UNIMPLEMENTED if the proposal must not enter the log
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
    // In the log, a command or a level that this program doesn't know would stop every replica.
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
   * Returns the state with every change that any member acknowledged before this call. See {@link ReadOptions} for
   * the exceptions.
   *
   * @throws UNAVAILABLE or DEADLINE_EXCEEDED while no majority answers; the signal's reason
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

  /** False while a new or repaired replica waits for its first entries. It would show a drive without files. */
  #hasState(): boolean {
    return (this.#replica?.machine.appliedIndex ?? 0) > 0
  }

  /** Whether waiting for a quorum is pointless, and the local state can answer instead. */
  #isCutOff(): boolean {
    if (this.#leaderlessMs === undefined) return this.#isUnconfirmed && this.#hasState()
    const forMs = this.#components.clock.monotonicMs() - this.#leaderlessMs
    return forMs >= this.#init.staleAfterMs && this.#hasState()
  }

  /**
   * Ends the deadline of a read as soon as the quorum is gone. A leader that is only slow gets more time than an election.
   *
   * @returns ends the watch
   */
  #watchQuorum(deadline: Deadline): () => void {
    const { clock, timers } = this.#components
    const endMs = clock.monotonicMs() + this.#init.leaderlessMs
    const check = () => {
      if (clock.monotonicMs() >= endMs) this.#isUnconfirmed = true
      if (this.#isCutOff()) deadline.exceed()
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

/** Whether this node is the leader. Without a replica it can't be. */
export function isLeading(metadata: Pick<MetadataClient, 'status'>): boolean {
  try {
    return metadata.status().leading
  } catch {
    return false
  }
}

/** With millions of files, a new member waits minutes for its snapshot. */
function stillReceiving(cause: unknown): DpsError {
  return new DpsError(
    toDpsError(cause).code,
    "this node has not received the cluster's state yet",
    {
      hint: 'use another node meanwhile; see: dps-node cluster status',
      cause,
    },
  )
}
