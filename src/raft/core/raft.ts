/**
 * The consensus core of one node. Its input are ticks, messages and proposals; its output is
 * `ready()`.
 *
 * Follows etcd-io/raft and Ongaro's dissertation. Deterministic: the same calls with the same
 * random numbers give the same results. No method waits, reads a clock or accesses a disk.
 */
import { assert, DpsError } from '../../base/index.js'
import type { Configuration, ConfigurationChange, NodeId } from './configuration.js'
import { type LeaderMessage, refuseConflict } from './conflicts.js'
import {
  campaign,
  countOwnVote,
  heardOfLeader,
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
  /** The receiver has the whole snapshot. Its acknowledgement follows. */
  | 'finished'
  /** The transfer was given up. A newer snapshot may be sent. */
  | 'failed'
  /** The transfer was interrupted. It is requested again once the receiver is heard of. */
  | 'interrupted'

/** The values that apply once the current batch is on disk. */
interface Batch {
  hardState: HardState
  lastIndex: number
  lastTerm: number
  snapshot: SnapshotMeta | undefined
  /** Last index handed out to be applied, 0 if none. */
  handedOut: number
}

export class Raft {
  readonly #state: RaftState
  /** Set between `ready` and `persisted`. Only one batch exists at a time. */
  #batch: Batch | undefined
  /** The hard state that was last handed out. Invariant: it is on disk or in the current batch. */
  #hardState: HardState
  /** Role and leader at the last `ready`. A change needs a turn of the runner, which reports it. */
  #reported: { role: Role; leader: NodeId | undefined } = { role: 'follower', leader: undefined }
  /** Whether the mark of damage is on disk or in the current batch. */
  #marked: boolean

  constructor(init: RaftInit) {
    this.#state = new RaftState(init)
    this.#hardState = this.#currentHardState()
    this.#marked = this.#isHealing
    this.#state.check()
  }

  get id(): NodeId {
    return this.#state.id
  }

  get configuration(): Configuration {
    return this.#state.tracker.configuration
  }

  get role(): Role {
    return this.#state.role
  }

  get term(): number {
    return this.#state.term
  }

  /** The leader of this term, if known. */
  get leader(): NodeId | undefined {
    return this.#state.leader
  }

  /** The commit index: the highest log index that this node knows to be committed. */
  get committed(): number {
    return this.#state.log.committed
  }

  /** At the leader: ticks since its last regular heartbeat. At other nodes: ticks since their election timer began. */
  get elapsedTicks(): number {
    const { role, heartbeatElapsed, electionElapsed } = this.#state
    return role === 'leader' ? heartbeatElapsed : electionElapsed
  }

  /** See `RaftStatus`. */
  get setBacks(): number {
    return this.#state.setBacks
  }

  /** See `RaftStatus`. */
  get diverged(): boolean {
    return this.#state.diverged
  }

  get #isHealing(): boolean {
    return this.#state.healing !== undefined
  }

  get firstIndex(): number {
    return this.#state.log.first
  }

  get logBytes(): number {
    return this.#state.log.sizeBytes
  }

  /** The snapshot that a stepped message brought, until its batch is persisted. */
  get installing(): SnapshotMeta | undefined {
    return this.#state.log.installing
  }

  /** A copy of the node's state, for status, metrics and tests. */
  status(): RaftStatus {
    return statusOf(this.#state)
  }

  /** Advances time by one tick. */
  tick(): void {
    if (this.#state.role === 'leader') tickLeader(this.#state)
    else tickFollower(this.#state)
    this.#state.check()
  }

  /**
   * Handles a message from another member. The transport has already checked the sender. No message
   * that the codec accepts makes this throw.
   *
   * @returns what is wrong with the message, if it was ignored because no correct member sends it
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
   * @returns whether the message now belongs to this node's term (or is a pre-vote of a later one)
   */
  #agreeOnTerm(message: Message): boolean {
    const state = this.#state
    const { term, from, type } = message
    if (term > state.term) {
      if (type === 'vote') {
        // A node that still hears its leader ignores the candidate, unless the leader itself asked
        // for the election.
        if (!message.transfer && heardOfLeader(state)) return false
        if (message.pre) return true
      }
      // A granted pre-vote carries a term that no node has entered yet.
      if (type === 'voteReply' && message.pre && message.granted) return true
      const leads = type === 'append' || type === 'heartbeat' || type === 'snapshot'
      state.follow(term, leads ? from : undefined)
      // Only the leader of a term gets these, so this node has led a term that it has forgotten.
      if (type === 'appendReply' || type === 'heartbeatReply' || type === 'readIndex') {
        state.noticeSetBack()
      }
    } else if (term < state.term) {
      this.#answerLowerTerm(message)
      return false
    }
    return true
  }

  /**
   * Answers a message of an earlier term. Without an answer, a returning node with a higher term
   * would be stuck: it ignores the leader's messages, and with pre-vote it never makes the leader's
   * term increase.
   */
  #answerLowerTerm(message: Message): void {
    const { from, type } = message
    if (type === 'vote') {
      rejectVote(this.#state, from, message.pre)
    } else if (type === 'append' || type === 'heartbeat' || type === 'snapshot') {
      this.#state.send(from, { type: 'termNotice' })
    }
  }

  /** @returns as `step` */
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

  /** @returns as `step` */
  #fromLeader(message: LeaderMessage): string | undefined {
    const state = this.#state
    const { leader, term } = state
    if (leader !== undefined && leader !== message.from) {
      // A voter has forgotten its vote. The next term ends both leaderships.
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
   * Starts an election at once, with a pre-vote (Ongaro's dissertation, section 9.6). Used at the first start and in
   * tests.
   */
  campaign(): void {
    campaign(this.#state, 'preVote')
    this.#state.check()
  }

  /**
   * Appends commands at the leader, all or none. A command is committed when `ready` hands out an
   * entry with the returned index and term. An entry of another term at that index means that the
   * command was lost.
   *
   * @throws NotLeaderError; RESOURCE_EXHAUSTED when too many bytes are uncommitted;
   * INVALID_ARGUMENT when a command is too large; UNAVAILABLE during a transfer. In all these cases
   * nothing was appended.
   */
  propose(...commands: Uint8Array[]): Proposed[] {
    const proposed = propose(this.#state, commands)
    this.#state.check()
    return proposed
  }

  /**
   * Appends one configuration change. @throws as `propose`, and ABORTED while another change is
   * under way
   */
  proposeConfChange(change: ConfigurationChange): Proposed {
    const proposed = proposeChange(this.#state, change)
    this.#state.check()
    return proposed
  }

  /**
   * Asks the leader to hand over to `target` (Ongaro's dissertation, section 3.10). This may fail silently: watch the
   * role and the leader.
   *
   * @throws NotLeaderError when no leader is known
   */
  transferLeader(target: NodeId): void {
    const state = this.#state
    if (state.role === 'leader') transferTo(state, target)
    else if (state.leader === undefined) throw new NotLeaderError(undefined)
    else if (state.leader !== target) state.send(state.leader, { type: 'transfer', target })
  }

  /**
   * Requests the index that a linearizable read must wait for (Ongaro's dissertation, section 6.4). The answer arrives
   * as a read state, or never if a message is lost or the leader changes. In that case, ask again with another context.
   *
   * @param context unique across nodes and restarts; otherwise an old answer could serve a new read
   * @throws NotLeaderError if no leader is known; RESOURCE_EXHAUSTED if `readsMax` reads are waiting at the leader
   */
  readIndex(context: string): void {
    const state = this.#state
    if (state.role !== 'leader') {
      if (state.leader === undefined) throw new NotLeaderError(undefined)
      state.send(state.leader, { type: 'readIndex', context, heal: false })
    } else if (!readAtLeader(state, context, this.id)) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'too many reads are waiting for a majority')
    }
  }

  /** At the leader: tells this member the commit index now, instead of with the next append or tick. */
  announceCommit(id: NodeId): void {
    announceCommit(this.#state, id, this.#state.log.announceable)
  }

  /** Handles a lost connection: messages that were in flight may be lost. */
  reportUnreachable(id: NodeId): void {
    const progress = this.#state.tracker.progress.get(id)
    if (progress?.state === 'replicate') progress.becomeProbe()
  }

  /** At the leader: reports how the transfer of a snapshot to this member has ended. */
  reportSnapshot(id: NodeId, outcome: SnapshotOutcome): void {
    const progress = this.#state.tracker.progress.get(id)
    if (progress?.state !== 'snapshot') return
    if (outcome === 'interrupted') {
      progress.interrupted = true
      return
    }
    if (outcome === 'failed') progress.pendingSnapshot = undefined
    progress.becomeProbe()
    // Wait until the member is heard of again: its acknowledgement, or its reply to a heartbeat.
    progress.paused = true
  }

  /** Describes a snapshot of the state as applied now, for the runner to take. */
  snapshotMeta(): SnapshotMeta {
    const { log, tracker } = this.#state
    assert(log.installing === undefined, 'no other snapshot is being installed')
    const term = log.term(log.applied)
    assert(term !== undefined, 'the term of the applied index is known')
    return { index: log.applied, term, configuration: tracker.configuration }
  }

  /** The entries that are still in the log and have been applied. */
  appliedEntries(): Entry[] {
    const { log } = this.#state
    return log.slice(log.first, Number.POSITIVE_INFINITY, log.applied)
  }

  /**
   * The lowest index after which the entries are at most `bytes` in size. Shows how far to compact.
   */
  indexBefore(bytes: number): number {
    return this.#state.log.indexBefore(bytes)
  }

  /**
   * Removes the entries up to `through` from the log. A snapshot with this meta must be durable.
   */
  compact(snapshot: SnapshotMeta, through = snapshot.index): void {
    this.#state.log.compact(snapshot, through)
  }

  /**
   * Takes the messages that may be sent while a batch is being written. Entries that were appended
   * after that batch are sent with the next one. The leader's own disk can't have them earlier
   * either, and this way each follower receives, writes and acknowledges them in the same groups as
   * the leader.
   */
  takeAppends(): Message[] {
    const { log, leadership } = this.#state
    // During a transfer everything is sent at once: the target needs the whole log, and the slow
    // disk here may be the reason for the transfer.
    const waits = this.#batch !== undefined && leadership?.transferee === undefined
    replicate(this.#state, waits ? Math.min(log.last, this.#batch!.lastIndex) : log.last)
    return this.#state.appends.splice(0)
  }

  /**
   * Takes committed entries that may be applied while a batch is being written, because the log on
   * disk already holds them. Configuration entries wait for `ready`, which persists their commit
   * index first.
   */
  takeCommitted(): Entry[] {
    // The entries that the batch handed out must be applied first.
    if ((this.#batch?.handedOut ?? 0) > 0) return []
    return this.#state.log.takeStableCommands(this.#state.settings.applyBytesMax)
  }

  /** Takes the confirmed reads. They never wait for the disk. */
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

  /** Takes the work that is due. Must not be called again before `persisted` (or `advance`). */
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
    // A member that is told of its removal may leave. So the commit index must be on disk first:
    // otherwise this node might need that member's vote after a restart to learn of the removal.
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
      damaged: marks && this.#marked,
    }
  }

  /** Notes that the batch of the last `ready` is on disk. */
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
   * Notes that the state machine has applied everything up to `index`. Configuration changes take
   * effect now.
   */
  applied(index: number): void {
    const state = this.#state
    for (const entry of state.log.appliedTo(index)) this.#changeConfiguration(entry)
    state.check()
  }

  /** Notes that all work of the last `ready` is done: persisted, sent and applied. */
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
   * Whether other members may rely on the difference between this hard state and the last one. They
   * rely on term and vote; the commit index is only a hint.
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
 * Drops each acknowledgement that the next one includes, so that the appends of one batch are
 * answered once.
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
