/** The state of a node that all roles share, and the transitions between the roles. */
import { assert } from '../../base/index.js'
import { type Configuration, changeConfiguration, type NodeId } from './configuration.js'
import type { Leadership } from './leadership.js'
import { RaftLog } from './log.js'
import { type RaftInit, type RaftSettings, settingsOf } from './settings.js'
import { Tracker } from './tracker.js'
import type { EntryId, Message, MessageBody, ReadState, Role } from './types.js'

/** The part of a damaged log that the node must recover before it votes and leads as usual. */
export interface Healing {
  readonly context: string
  /**
   * The last index of a leader's log at some time after this node started; undefined until a leader
   * has answered.
   */
  target: number | undefined
}

/** A leader whose log contradicts an entry that this node must not give up. */
export interface Conflict {
  readonly leader: NodeId
  /** The leader's term. */
  readonly term: number
  /** This node's entry. */
  readonly held: EntryId
}

/**
 * Messages that only rely on the sender's term being on disk. They are sent without waiting for the
 * disk, so a leader keeps its majority although its followers' disks are slow.
 */
const TERM_ONLY: ReadonlySet<Message['type']> = new Set([
  'heartbeatReply',
  'readIndex',
  'readIndexReply',
  'termNotice',
  'timeoutNow',
  'transfer',
] as const)

export class RaftState {
  readonly id: NodeId
  readonly settings: RaftSettings
  readonly log: RaftLog
  readonly tracker: Tracker
  readonly #random: RaftInit['random']

  /** Highest term seen; never decreases. */
  term: number
  /** This node's vote in `term`. Once set, it changes only together with the term. */
  vote: NodeId | undefined
  role: Role = 'follower'
  /**
   * The leader of `term`, if known. Invariant: a leader's own id at the leader, undefined during a
   * campaign.
   */
  leader: NodeId | undefined
  /** Set only while `role` is leader. */
  leadership: Leadership | undefined
  /** Undefined when the log can be trusted. Invariant: a healing node is a follower. */
  healing: Healing | undefined
  /** How often since the start a peer has shown that this node was set back. */
  setBacks = 0
  /** Set until this node hears a leader of a later term. */
  conflict: Conflict | undefined
  /** True once a majority is known to have another past. The node then takes no part any more. */
  diverged: boolean

  /**
   * Ticks since this node last heard of the leader or started its campaign; at a leader, since the
   * last quorum check.
   */
  electionElapsed = 0
  /** At a leader: ticks since it last sent heartbeats. */
  heartbeatElapsed = 0
  /** Drawn anew for each wait. Invariant: electionTicks <= timeoutTicks < 2 * electionTicks. */
  timeoutTicks = 0

  /** Highest term on disk. Invariant: durableTerm <= term. */
  durableTerm: number

  /** Messages that rely only on what is on disk already. */
  readonly appends: Message[] = []
  /** Messages that must wait until the next batch is on disk. */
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
   * Whether this node may lead: it is a voter, its log is undamaged, and no snapshot is being
   * installed.
   */
  get promotable(): boolean {
    const { log, tracker, healing } = this
    if (this.diverged) return false
    return tracker.isVoter(this.id) && log.installing === undefined && healing === undefined
  }

  /**
   * The configuration after the changes that are in the log but not yet in effect here, if there
   * are any.
   */
  get pendingConfiguration(): Configuration | undefined {
    const changes = this.log.unappliedConfigurations.map(({ change }) => change)
    if (changes.length === 0) return undefined
    return changes.reduce(changeConfiguration, this.tracker.configuration)
  }

  restartElectionTimer(): void {
    const { electionTicks } = this.settings
    this.electionElapsed = 0
    this.timeoutTicks = electionTicks + Math.floor(this.#random.next() * electionTicks)
  }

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

  /** Enters a term. A new term clears the vote. */
  enterTerm(term: number): void {
    assert(term >= this.term, 'terms never decrease')
    if (term > this.term) {
      this.term = term
      this.vote = undefined
    }
  }

  become(role: Role, leader: NodeId | undefined, leadership?: Leadership): void {
    this.role = role
    this.leader = leader
    this.leadership = leadership
    this.heartbeatElapsed = 0
    this.tracker.resetVotes()
    if (leadership === undefined) this.tracker.stopTracking()
    this.restartElectionTimer()
  }

  follow(term: number, leader: NodeId | undefined): void {
    this.enterTerm(term)
    this.become('follower', leader)
  }

  /**
   * Called when a peer has shown that this node has forgotten entries, for example because its disk
   * was restored from a backup. From now on its log counts as damaged. See
   * docs/decisions/0080-members-that-were-set-back.md.
   */
  noticeSetBack(): void {
    this.setBacks++
    if (this.role !== 'follower') this.follow(this.term, undefined)
    // The only voter would wait for ever, because no other member can lead.
    const { voters } = this.tracker.configuration
    if (this.leader === undefined && voters.every((id) => id === this.id)) return
    const nonce = Math.floor(this.#random.next() * 2 ** 52).toString(36)
    this.healing = { context: `heal/${this.term}/${this.setBacks}/${nonce}`, target: undefined }
  }

  /** Asserts the invariants of the fields. The cost grows only with the number of members. */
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
