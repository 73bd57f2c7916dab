/** The node state that all roles share, and the transitions between roles. */
import { assert } from '../../base/index.js'
import { type Configuration, changeConfiguration, type NodeId } from './configuration.js'
import type { Leadership } from './leadership.js'
import { RaftLog } from './log.js'
import { type RaftInit, type RaftSettings, settingsOf } from './settings.js'
import { Tracker } from './tracker.js'
import type { EntryId, Message, MessageBody, ReadState, Role } from './types.js'

/**
 * Tracks the recovery of a corrupt log. The recovery must complete before the node can vote
 * normally or become leader.
 */
export interface Healing {
  readonly context: string
  /**
   * The index that the node must catch up to: the last index of a leader's log at some time after
   * this node started. Undefined until a leader has replied.
   */
  target: number | undefined
}

/** Describes a leader whose log contradicts an entry that this node must keep. */
export interface Conflict {
  readonly leader: NodeId
  /** The leader's term. */
  readonly term: number
  /** The entry in this node's log that the leader contradicts. */
  readonly held: EntryId
}

/**
 * Message types that only require the sender's term to be persisted. They are sent without waiting
 * for the disk, so that a leader keeps its quorum even if its followers' disks are slow.
 */
const TERM_ONLY: ReadonlySet<Message['type']> = new Set([
  'heartbeatReply',
  'readIndex',
  'readIndexReply',
  'termNotice',
  'timeoutNow',
  'transfer',
] as const)

/**
 * The mutable state of one Raft node, including its outgoing messages. The election, follower and
 * leader functions operate on it.
 */
export class RaftState {
  readonly id: NodeId
  readonly settings: RaftSettings
  readonly log: RaftLog
  readonly tracker: Tracker
  readonly #random: RaftInit['random']

  /** The highest term that this node has seen. It never decreases. */
  term: number
  /**
   * The candidate that this node voted for in `term`. Once set, it only changes when the term does.
   */
  vote: NodeId | undefined
  role: Role = 'follower'
  /**
   * The leader of `term`, if known. It is always this node's own ID on the leader, and undefined
   * during a campaign.
   */
  leader: NodeId | undefined
  /** Leader-only state. Set only while `role` is `leader`. */
  leadership: Leadership | undefined
  /** Set while the node is recovering a corrupt log. Invariant: a healing node is a follower. */
  healing: Healing | undefined
  /** Number of rollbacks of this node that were detected from peers' messages since startup. */
  rollbacks = 0
  /**
   * The leader that this node rejects because their logs conflict. Cleared when this node accepts a
   * leader of a later term.
   */
  conflict: Conflict | undefined
  /**
   * True once a majority is known to have committed a different history. The node then stops
   * participating.
   */
  diverged: boolean

  /**
   * Number of ticks since this node last heard from the leader or started its campaign. On the
   * leader, it counts the ticks since the last quorum check.
   */
  electionElapsed = 0
  /** Number of ticks since the leader last sent heartbeats. */
  heartbeatElapsed = 0
  /**
   * The randomized election timeout in ticks, chosen again on each reset. Invariant: electionTicks
   * <= timeoutTicks < 2 * electionTicks.
   */
  timeoutTicks = 0

  /** Highest term that has been persisted. Invariant: durableTerm <= term. */
  durableTerm: number

  /**
   * Outgoing messages that can be sent immediately, because they only depend on state that is
   * already persisted.
   */
  readonly appends: Message[] = []
  /** Outgoing messages that must wait until the next batch has been persisted. */
  readonly promises: Message[] = []
  readonly readStates: ReadState[] = []

  constructor(init: RaftInit) {
    const { hardState, snapshot, entries, applied, healing } = init.start
    this.id = init.id
    this.settings = settingsOf(init)
    this.#random = init.random
    this.diverged = init.diverged ?? false
    this.term = hardState.term
    this.vote = hardState.vote
    this.durableTerm = hardState.term
    this.log = new RaftLog({ snapshot, entries, commit: hardState.commit, applied })
    assert(this.log.lastTerm <= this.term, 'no entry is newer than the hard state')
    let configuration = snapshot.configuration
    assert(configuration.voters.length > 0, 'the boot configuration has voters')
    for (const entry of entries) {
      if (entry.kind !== 'config' || entry.index <= snapshot.index) continue
      if (entry.index <= applied) configuration = changeConfiguration(configuration, entry.change)
    }
    this.tracker = new Tracker(configuration, this.settings)
    if (healing !== undefined) this.healing = { context: healing, target: undefined }
    this.restartElectionTimer()
  }

  /**
   * Whether this node is eligible to become leader: it is a voter, its log is neither corrupt nor
   * diverged, and no snapshot is being installed.
   */
  get promotable(): boolean {
    const { log, tracker, healing } = this
    if (this.diverged) return false
    return tracker.isVoter(this.id) && log.installing === undefined && healing === undefined
  }

  /**
   * The configuration that will result from the unapplied changes in the log, or undefined if there
   * are none.
   */
  get pendingConfiguration(): Configuration | undefined {
    const changes = this.log.unappliedConfigurations.map(({ change }) => change)
    if (changes.length === 0) return undefined
    return changes.reduce(changeConfiguration, this.tracker.configuration)
  }

  /** Resets the election timer and picks a new randomized timeout. */
  restartElectionTimer(): void {
    const { electionTicks } = this.settings
    this.electionElapsed = 0
    this.timeoutTicks = electionTicks + Math.floor(this.#random.next() * electionTicks)
  }

  /**
   * Queues an outgoing message: in `promises` if it depends on state that must be persisted first,
   * and otherwise in `appends`.
   */
  send(to: NodeId, body: MessageBody, term = this.term): void {
    assert(to !== this.id, 'a node sends no message to itself')
    const message: Message = { from: this.id, to, term, ...body }
    const { type } = message
    const leads = type === 'append' || type === 'heartbeat' || type === 'snapshot'
    assert(!leads || this.role === 'leader', 'only a leader sends appends')
    const termOnly = TERM_ONLY.has(type) && this.term === this.durableTerm
    if (leads || termOnly) this.appends.push(message)
    else this.promises.push(message)
  }

  /** Sets the current term, and clears the vote if the term has increased. */
  enterTerm(term: number): void {
    assert(term >= this.term, 'terms never decrease')
    if (term > this.term) {
      this.term = term
      this.vote = undefined
    }
  }

  /**
   * Switches to a new role, and resets the timers and vote tally. Without `leadership`, also
   * discards the members' progress.
   */
  become(role: Role, leader: NodeId | undefined, leadership?: Leadership): void {
    this.role = role
    this.leader = leader
    this.leadership = leadership
    this.heartbeatElapsed = 0
    this.tracker.resetVotes()
    if (leadership === undefined) this.tracker.stopTracking()
    this.restartElectionTimer()
  }

  /** Becomes a follower in `term`. Pass undefined for `leader` if the leader is not known. */
  follow(term: number, leader: NodeId | undefined): void {
    this.enterTerm(term)
    this.become('follower', leader)
  }

  /**
   * Handles evidence from a peer that this node has lost entries, for example because its disk was
   * restored from a backup. From then on, its log is treated as corrupt. See
   * docs/internals/cluster.md#rollback-and-divergence.
   */
  noticeRollback(): void {
    this.rollbacks++
    if (this.role !== 'follower') this.follow(this.term, undefined)
    // A sole voter would wait forever to heal, because no other member can become leader.
    const { voters } = this.tracker.configuration
    if (this.leader === undefined && voters.every((id) => id === this.id)) return
    const nonce = Math.floor(this.#random.next() * 2 ** 52).toString(36)
    this.healing = { context: `heal/${this.term}/${this.rollbacks}/${nonce}`, target: undefined }
  }

  /** Asserts the state's invariants. The cost depends only on the number of members. */
  check(): void {
    const { role, leader, leadership, log, tracker } = this
    log.check()
    assert(this.durableTerm <= this.term, 'terms never decrease')
    assert(log.lastTerm <= this.term, 'no entry is newer than its node')
    assert((role === 'leader') === (leadership !== undefined), 'a leader has a leadership')
    assert(role !== 'leader' || leader === this.id, 'a leader knows itself')
    assert(leader !== this.id || role === 'leader', 'only a leader is its own leader')
    assert(role === 'follower' || this.healing === undefined, 'a healing node is a follower')
    if (role === 'candidate' || role === 'preCandidate') {
      assert(leader === undefined, 'a candidate has no leader')
    }
    if (role === 'candidate') assert(this.vote === this.id, 'a candidate votes for itself')
    const members = role === 'leader' ? this.#members() : 0
    assert(tracker.progress.size === members, 'a leader tracks exactly the members')
    for (const progress of tracker.progress.values()) progress.check(log.last)
  }

  #members(): number {
    const { voters, learners } = this.tracker.configuration
    return voters.length + learners.length
  }
}
