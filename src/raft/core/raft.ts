/**
 * The Raft consensus core of one node. It follows etcd-io/raft and Ongaro's dissertation, and
 * includes PreVote, CheckQuorum, ReadIndex, learners, leadership transfer and single-member
 * configuration changes.
 *
 * The core is a deterministic state machine: the same calls with the same random numbers give the
 * same results. No method waits, reads a clock or accesses a disk, which allows it to be tested in
 * a simulator. Its inputs are ticks, messages and proposals. Its output is the `Ready` batch from
 * `ready()`, which tells the runner what to persist, send and apply.
 *
 * Invariants:
 * - Only one batch is outstanding at a time, from `ready()` until `persisted()`.
 * - Votes and acknowledgements are released only after the state that they depend on is persisted.
 *   This node's own vote and log entries likewise only count towards a quorum after `persisted()`.
 * - A configuration change takes effect when it is applied, not when it is appended.
 * - No message that passes the codec makes `step()` throw. Invalid messages are ignored and
 *   reported.
 *
 * To keep a slow disk from stalling the cluster, `takeAppends()`, `takeCommitted()` and
 * `takeReadStates()` return the work that doesn't depend on the batch being written.
 */
import { assert, DpsError } from '../../base/index.js'
import type { Configuration, ConfigurationChange, NodeId } from './configuration.js'
import { type LeaderMessage, refuseConflict } from './conflicts.js'
import {
  campaign,
  countOwnVote,
  hasRecentLeader,
  onVoteReply,
  onVoteRequest,
  rejectVote,
} from './election.js'
import { NotLeaderError } from './errors.js'
import {
  heardFromLeader,
  isHealed,
  onAppend,
  onHeartbeat,
  onSnapshot,
  stepFollower,
  tickFollower,
} from './follower.js'
import {
  acknowledgeOwnLog,
  afterChange,
  notifyRemoved,
  type Proposed,
  propose,
  proposeChange,
  readAtLeader,
  stepLeader,
  tickLeader,
  transferTo,
} from './leader.js'
import { RaftState } from './node-state.js'
import { announceCommit, replicate } from './replication.js'
import type { RaftInit } from './settings.js'
import { type RaftStatus, statusOf } from './status.js'
import type { Entry, HardState, Message, ReadState, Ready, Role, SnapshotMeta } from './types.js'
import { defectOf } from './validation.js'

/** The outcome of a snapshot transfer that `ready` asked the runner to start. */
export type SnapshotOutcome =
  /** The receiver has the whole snapshot, and will acknowledge it. */
  | 'finished'
  /** The transfer was abandoned. A newer snapshot may be sent. */
  | 'failed'
  /** The transfer was interrupted. It is resumed once the receiver responds again. */
  | 'interrupted'

/** The values that take effect once the current batch has been persisted. */
interface Batch {
  hardState: HardState
  lastIndex: number
  lastTerm: number
  snapshot: SnapshotMeta | undefined
  /** Index of the last committed entry handed out with this batch, or 0 if there was none. */
  handedOut: number
}

/**
 * The Raft state machine of one node, without any I/O. The caller feeds it ticks, messages and
 * proposals, and carries out the work that `ready()` returns.
 */
export class Raft {
  readonly #state: RaftState
  /**
   * The outstanding `Ready` batch, set between `ready` and `persisted`. There is at most one at a
   * time.
   */
  #batch: Batch | undefined
  /** The hard state that was last handed out. It is either on disk or in the current batch. */
  #hardState: HardState
  /**
   * The role and leader as of the last `ready`. A change makes `hasReady` true, so that the runner
   * gets to report it.
   */
  #reported: { role: Role; leader: NodeId | undefined } = { role: 'follower', leader: undefined }
  /** Whether the log's `corrupt` flag is set on disk or in the current batch. */
  #marked: boolean

  constructor(init: RaftInit) {
    this.#state = new RaftState(init)
    this.#hardState = this.#currentHardState()
    this.#marked = this.#isHealing
    this.#state.check()
  }

  /** This node's Raft ID. */
  get id(): NodeId {
    return this.#state.id
  }

  /** The voters and learners currently in effect on this node. */
  get configuration(): Configuration {
    return this.#state.tracker.configuration
  }

  /** This node's current role: follower, pre-candidate, candidate or leader. */
  get role(): Role {
    return this.#state.role
  }

  /** The current term, which is the highest term that this node has entered. */
  get term(): number {
    return this.#state.term
  }

  /** The leader of the current term, if known. */
  get leader(): NodeId | undefined {
    return this.#state.leader
  }

  /** The commit index: the highest log index that this node knows to be committed. */
  get committed(): number {
    return this.#state.log.committed
  }

  /**
   * On the leader, the number of ticks since the last regular heartbeat. On other nodes, the number
   * of ticks since the election timer was reset.
   */
  get elapsedTicks(): number {
    const { role, heartbeatElapsed, electionElapsed } = this.#state
    return role === 'leader' ? heartbeatElapsed : electionElapsed
  }

  /** Number of rollbacks of this node detected since startup. See `RaftStatus`. */
  get rollbacks(): number {
    return this.#state.rollbacks
  }

  /**
   * Whether this node has fenced itself because its log diverged from the majority's. See
   * `RaftStatus`.
   */
  get diverged(): boolean {
    return this.#state.diverged
  }

  get #isHealing(): boolean {
    return this.#state.healing !== undefined
  }

  /** Index of the first entry that has not been compacted. */
  get firstIndex(): number {
    return this.#state.log.first
  }

  /** Total size, in bytes, of the log entries in memory. */
  get logBytes(): number {
    return this.#state.log.sizeBytes
  }

  /** The snapshot received from the leader, if any, until its batch has been persisted. */
  get installing(): SnapshotMeta | undefined {
    return this.#state.log.installing
  }

  /** Returns a copy of the node's state for status output, metrics and tests. */
  status(): RaftStatus {
    return statusOf(this.#state)
  }

  /** Advances the logical clock by one tick. */
  tick(): void {
    if (this.#state.role === 'leader') tickLeader(this.#state)
    else tickFollower(this.#state)
    this.#state.check()
  }

  /**
   * Handles a message from another member. The transport must already have authenticated the
   * sender. This never throws for a message that the codec accepts.
   *
   * @returns the reason if the message was ignored because no correct member would send it
   */
  step(message: Message): string | undefined {
    assert(message.to === this.id, `a message to ${message.to} reached ${this.id}`)
    const state = this.#state
    if (state.diverged) return undefined
    let defect = defectOf(state, message)
    if (defect === undefined && this.#agreeOnTerm(message)) defect = this.#dispatch(message)
    if (isHealed(state)) state.healing = undefined
    state.check()
    return defect
  }

  /**
   * Reconciles this node's term with that of a message, becoming a follower if the message's term
   * is higher.
   * @returns whether to process the message, because it is from the current term or is a pre-vote
   *   for a later one
   */
  #agreeOnTerm(message: Message): boolean {
    const state = this.#state
    const { term, from, type } = message
    if (term > state.term) {
      if (type === 'vote') {
        // A node that still hears from its leader ignores the candidate, unless the leader itself
        // requested the election.
        if (!message.transfer && hasRecentLeader(state)) return false
        if (message.pre) return true
      }
      // A granted pre-vote carries a term that no node has entered yet.
      if (type === 'voteReply' && message.pre && message.granted) return true
      const leads = type === 'append' || type === 'heartbeat' || type === 'snapshot'
      state.follow(term, leads ? from : undefined)
      // Only a term's leader receives these messages, so this node must have led a term that it no
      // longer remembers.
      if (type === 'appendReply' || type === 'heartbeatReply' || type === 'readIndex') {
        state.noticeRollback()
      }
    } else if (term < state.term) {
      this.#answerLowerTerm(message)
      return false
    }
    return true
  }

  /**
   * Replies to a message from an earlier term. Without a reply, a node that rejoins with a higher
   * term would be stuck: it ignores the leader's messages, and because of PreVote it never causes
   * the leader's term to increase.
   */
  #answerLowerTerm(message: Message): void {
    const { from, type } = message
    if (type === 'vote') {
      rejectVote(this.#state, from, message.pre)
    } else if (type === 'append' || type === 'heartbeat' || type === 'snapshot') {
      this.#state.send(from, { type: 'termNotice' })
    }
  }

  /**
   * Routes a message to the handler for its type and this node's role.
   * @returns the reason if the message was ignored as invalid
   */
  #dispatch(message: Message): string | undefined {
    const state = this.#state
    switch (message.type) {
      case 'vote':
        onVoteRequest(state, message)
        break
      case 'voteReply':
        onVoteReply(state, message)
        break
      case 'termNotice':
        break
      case 'append':
      case 'heartbeat':
      case 'snapshot':
        return this.#fromLeader(message)
      default:
        if (state.role === 'leader') stepLeader(state, message)
        else stepFollower(state, message)
    }
    return undefined
  }

  /**
   * Handles an append, heartbeat or snapshot from a leader.
   * @returns the reason if the message was ignored as invalid
   */
  #fromLeader(message: LeaderMessage): string | undefined {
    const state = this.#state
    const { leader, term } = state
    if (leader !== undefined && leader !== message.from) {
      // Two leaders in one term mean that a voter has lost its vote. Moving to the next term
      // deposes both.
      state.follow(term + 1, undefined)
      return `term ${term} has another leader, ${leader}`
    }
    if (refuseConflict(state, message)) return undefined
    heardFromLeader(state, message.from)
    if (message.type === 'append') return onAppend(state, message)
    if (message.type === 'heartbeat') onHeartbeat(state, message)
    else onSnapshot(state, message)
    return undefined
  }

  /**
   * Starts an election immediately, beginning with a pre-vote (Ongaro's dissertation, section 9.6).
   * Used on first startup and in tests.
   */
  campaign(): void {
    campaign(this.#state, 'preVote')
    this.#state.check()
  }

  /**
   * Appends commands to the leader's log, either all of them or none. A command is committed when
   * `ready` hands out an entry with the returned index and term. An entry from another term at that
   * index means that the command was lost. Nothing is appended if this throws.
   *
   * @throws NotLeaderError if this node is not the leader
   * @throws RESOURCE_EXHAUSTED if too many bytes are uncommitted
   * @throws INVALID_ARGUMENT if a command is too large
   * @throws UNAVAILABLE during a leadership transfer
   */
  propose(...commands: Uint8Array[]): Proposed[] {
    const proposed = propose(this.#state, commands)
    this.#state.check()
    return proposed
  }

  /**
   * Appends one configuration change to the leader's log.
   * @throws the same errors as `propose`, and ABORTED while another change is in progress
   */
  proposeConfChange(change: ConfigurationChange): Proposed {
    const proposed = proposeChange(this.#state, change)
    this.#state.check()
    return proposed
  }

  /**
   * Asks the leader to transfer leadership to `target` (Ongaro's dissertation, section 3.10). The
   * transfer may fail silently, so the caller must watch the role and the leader.
   *
   * @throws NotLeaderError if no leader is known
   */
  transferLeader(target: NodeId): void {
    const state = this.#state
    if (state.role === 'leader') transferTo(state, target)
    else if (state.leader === undefined) throw new NotLeaderError(undefined)
    else if (state.leader !== target) state.send(state.leader, { type: 'transfer', target })
  }

  /**
   * Requests the index that a linearizable read must wait for (ReadIndex; Ongaro's dissertation,
   * section 6.4). The result arrives as a read state. It never arrives if a message is lost or the
   * leader changes, in which case the caller must retry with a new context.
   *
   * @param context must be unique across nodes and restarts, or a stale reply could serve a new
   *   read
   * @throws NotLeaderError if no leader is known
   * @throws RESOURCE_EXHAUSTED if `readsMax` reads are already pending on the leader
   */
  readIndex(context: string): void {
    const state = this.#state
    if (state.role !== 'leader') {
      if (state.leader === undefined) throw new NotLeaderError(undefined)
      state.send(state.leader, { type: 'readIndex', context, heal: false })
    } else if (!readAtLeader(state, context, this.id)) {
      throw new DpsError(
        'RESOURCE_EXHAUSTED',
        'too many reads are waiting for a majority to confirm them',
      )
    }
  }

  /**
   * Sends the commit index to a member now, instead of with the next append or tick. Only has an
   * effect on the leader.
   */
  announceCommit(id: NodeId): void {
    announceCommit(this.#state, id, this.#state.log.announceable)
  }

  /**
   * Reports that the connection to a member broke. In-flight messages may have been lost, so the
   * leader falls back to probing.
   */
  reportUnreachable(id: NodeId): void {
    const progress = this.#state.tracker.progress.get(id)
    if (progress?.state === 'replicate') progress.becomeProbe()
  }

  /** Reports the outcome of a snapshot transfer to a member. Only has an effect on the leader. */
  reportSnapshot(id: NodeId, outcome: SnapshotOutcome): void {
    const progress = this.#state.tracker.progress.get(id)
    if (progress?.state !== 'snapshot') return
    if (outcome === 'interrupted') {
      progress.interrupted = true
      return
    }
    if (outcome === 'failed') progress.pendingSnapshot = undefined
    progress.becomeProbe()
    // Pause until the member acknowledges the snapshot or replies to a heartbeat.
    progress.paused = true
  }

  /** Returns the metadata that a snapshot taken at the current applied index would have. */
  snapshotMeta(): SnapshotMeta {
    const { log, tracker } = this.#state
    assert(log.installing === undefined, 'no other snapshot is being installed')
    const term = log.term(log.applied)
    assert(term !== undefined, 'the term of the applied index is known')
    return { index: log.applied, term, configuration: tracker.configuration }
  }

  /** Returns the applied entries that have not been compacted yet. */
  appliedEntries(): Entry[] {
    const { log } = this.#state
    return log.slice(log.first, Number.POSITIVE_INFINITY, log.applied)
  }

  /**
   * Returns the lowest log index for which the total size of all later entries is at most `bytes`.
   * Used to decide how far to compact.
   */
  indexBefore(bytes: number): number {
    return this.#state.log.indexBefore(bytes)
  }

  /**
   * Discards the log entries up to `through`. The snapshot that `snapshot` describes must already
   * be durable.
   */
  compact(snapshot: SnapshotMeta, through = snapshot.index): void {
    this.#state.log.compact(snapshot, through)
  }

  /**
   * Removes and returns the messages that may be sent while a batch is being written. Entries
   * appended after that batch are held back until the next one. The leader can't persist them any
   * earlier either, and this way each follower receives, writes and acknowledges them in the same
   * groups as the leader.
   */
  takeAppends(): Message[] {
    const { log, leadership } = this.#state
    // During a leadership transfer, everything is sent immediately. The target needs the whole log,
    // and a slow local disk may be the reason for the transfer.
    const waits = this.#batch !== undefined && leadership?.transferee === undefined
    replicate(this.#state, waits ? Math.min(log.last, this.#batch!.lastIndex) : log.last)
    return this.#state.appends.splice(0)
  }

  /**
   * Returns the next committed entries that may be applied while a batch is being written, because
   * they are already on disk. Configuration entries wait for `ready`, which persists their commit
   * index first.
   */
  takeCommitted(): Entry[] {
    // The entries that the batch handed out must be applied first.
    if ((this.#batch?.handedOut ?? 0) > 0) return []
    return this.#state.log.takeStableCommands(this.#state.settings.applyBytesMax)
  }

  /** Removes and returns the confirmed ReadIndex results. They never have to wait for the disk. */
  takeReadStates(): ReadState[] {
    return this.#state.readStates.splice(0)
  }

  /** Whether `ready` has work to hand out. As a side effect, it queues the appends that are due. */
  get hasReady(): boolean {
    const state = this.#state
    replicate(state, state.log.last)
    const { log, appends, promises, readStates, role, leader } = state
    return (
      appends.length + promises.length + readStates.length > 0 ||
      log.hasUnstable ||
      log.installing !== undefined ||
      log.hasApplicable ||
      this.#marked !== this.#isHealing ||
      this.#hardStateChange() !== undefined ||
      this.#reported.role !== role ||
      this.#reported.leader !== leader
    )
  }

  /**
   * Returns the next batch of work to persist, send and apply. Must not be called again until
   * `persisted` (or `advance`) has been called.
   */
  ready(): Ready {
    assert(this.#batch === undefined, 'one batch at a time')
    const state = this.#state
    const { log } = state
    const appends = this.takeAppends()
    const promises = latestReplies(state.promises.splice(0))
    let hardState = this.#hardStateChange()
    const entries = log.unstable()
    const snapshot = log.installing
    const committed = log.takeApplicable(state.settings.applyBytesMax)
    const voted = hardState !== undefined && this.#isPromise(hardState)
    const marks = this.#marked !== this.#isHealing
    // A member that learns of its removal may leave, so the commit index must be persisted first.
    // Otherwise, after a restart, this node might need that member's vote to learn of the removal.
    const changes = committed.some(({ kind }) => kind === 'config')
    if (changes) hardState ??= this.#currentHardState()
    this.#hardState = hardState ?? this.#hardState
    this.#reported = { role: state.role, leader: state.leader }
    this.#marked = this.#isHealing
    this.#batch = {
      hardState: this.#hardState,
      lastIndex: log.last,
      lastTerm: log.lastTerm,
      snapshot,
      handedOut: committed.at(-1)?.index ?? 0,
    }
    const mustSync = voted || marks || changes || entries.length > 0 || snapshot !== undefined
    const readStates = this.takeReadStates()
    return {
      hardState,
      snapshot,
      entries,
      appends,
      promises,
      committed,
      readStates,
      mustSync,
      healed: marks && !this.#marked,
      corrupt: marks && this.#marked,
    }
  }

  /** Notifies the core that the batch from the last `ready` has been persisted. */
  persisted(): void {
    const batch = this.#batch
    assert(batch !== undefined, 'persisted() needs a batch from ready()')
    this.#batch = undefined
    const state = this.#state
    if (batch.snapshot !== undefined) state.log.installed(batch.snapshot)
    state.log.stableTo(batch.lastIndex, batch.lastTerm)
    const { term, vote } = batch.hardState
    state.durableTerm = term
    if (state.role === 'leader') acknowledgeOwnLog(state)
    else if (state.role === 'candidate' && term === state.term && vote === this.id) {
      countOwnVote(state)
    }
    state.check()
  }

  /**
   * Notifies the core that the state machine has applied all entries up to `index`. Configuration
   * changes among them take effect now.
   */
  applied(index: number): void {
    const state = this.#state
    for (const entry of state.log.appliedTo(index)) this.#changeConfiguration(entry)
    state.check()
  }

  /**
   * Notifies the core that the batch from the last `ready` has been persisted, sent and applied.
   */
  advance(): void {
    const handedOut = this.#batch?.handedOut ?? 0
    this.persisted()
    if (handedOut > 0) this.applied(handedOut)
  }

  #changeConfiguration(entry: Entry): void {
    assert(entry.kind === 'config', 'only configuration entries change it')
    const state = this.#state
    const { tracker, log } = state
    if (state.role === 'leader') notifyRemoved(state, entry.change)
    tracker.change(entry.change, state.role === 'leader', log.last)
    if (state.role === 'leader') afterChange(state)
    else if (state.role !== 'follower' && !state.promotable) state.follow(state.term, undefined)
  }

  #currentHardState(): HardState {
    const { term, vote, log } = this.#state
    return { term, vote, commit: log.committed }
  }

  /**
   * Checks whether the term or vote differs from the last hard state. Other members rely on the
   * term and the vote, whereas the commit index is only a hint.
   */
  #isPromise({ term, vote }: HardState): boolean {
    return term !== this.#hardState.term || vote !== this.#hardState.vote
  }

  #hardStateChange(): HardState | undefined {
    const now = this.#currentHardState()
    return this.#isPromise(now) || now.commit !== this.#hardState.commit ? now : undefined
  }
}

/**
 * Drops each acknowledgement that the next one supersedes, so that all appends in a batch get a
 * single reply.
 */
function latestReplies(messages: Message[]): Message[] {
  return messages.filter((message, at) => {
    const next = messages[at + 1]
    if (message.type !== 'appendReply' || next?.type !== 'appendReply') return true
    if (message.rejected || next.rejected) return true
    const same = message.to === next.to && message.term === next.term
    return !same || message.index > next.index
  })
}
