import { majorityOf } from '../../base/index.js'
import type { ConfigurationChange } from './configuration.js'
import { type Configuration, changeConfiguration, type NodeId } from './configuration.js'
import { MemberProgress } from './progress.js'
import type { RaftSettings } from './settings.js'

export type VoteResult = 'won' | 'lost' | 'pending'

/**
 * An answer to a candidate. A voter with a damaged log grants its vote as `uncompared`: its term
 * and its earlier votes are on disk, but it may have lost entries that it acknowledged.
 */
export type Vote = 'compared' | 'uncompared' | 'refused'

function quorumOf({ voters }: Configuration): number {
  return majorityOf(voters.length)
}

/**
 * The configuration, the votes of the current campaign and, at a leader, the progress of every
 * member.
 */
export class Tracker {
  /** The configuration at the highest applied index (or of the snapshot being installed). */
  configuration: Configuration
  /**
   * Invariant: at a leader it has exactly the members, including the leader; otherwise it is empty.
   */
  readonly progress = new Map<NodeId, MemberProgress>()
  /** Answers in the current campaign. Only the first answer of each voter counts. */
  readonly #votes = new Map<NodeId, Vote>()
  readonly #settings: RaftSettings

  constructor(configuration: Configuration, settings: RaftSettings) {
    this.configuration = configuration
    this.#settings = settings
  }

  isVoter(id: NodeId): boolean {
    return this.configuration.voters.includes(id)
  }

  get quorum(): number {
    return quorumOf(this.configuration)
  }

  /** All members except `self`, voters first: the order in which messages are sent. */
  *others(self: NodeId): Iterable<NodeId> {
    for (const id of this.configuration.voters) if (id !== self) yield id
    for (const id of this.configuration.learners) if (id !== self) yield id
  }

  /** Starts to track all members. Each one is first probed at the end of the leader's log. */
  startTracking(self: NodeId, last: number): void {
    this.progress.clear()
    const { voters, learners } = this.configuration
    for (const id of [...voters, ...learners]) this.progress.set(id, this.#newProgress(last + 1))
    // A leader sends nothing to itself, so its own progress needs no probe.
    this.progress.get(self)!.state = 'replicate'
  }

  stopTracking(): void {
    this.progress.clear()
  }

  #newProgress(next: number): MemberProgress {
    return new MemberProgress({ next, ...this.#settings })
  }

  /**
   * Applies a configuration change. `last` is the end of the log; a leader starts to probe a new
   * member there.
   */
  change(change: ConfigurationChange, leading: boolean, last: number): void {
    this.configuration = changeConfiguration(this.configuration, change)
    if (!leading) return
    const { id } = change
    if (change.kind === 'remove') this.progress.delete(id)
    else if (!this.progress.has(id)) {
      const progress = this.#newProgress(last + 1)
      // Without this, the next quorum check would count a new member as lost.
      progress.recentActive = true
      this.progress.set(id, progress)
    }
  }

  resetVotes(): void {
    this.#votes.clear()
  }

  recordVote(id: NodeId, vote: Vote): void {
    if (!this.#votes.has(id)) this.#votes.set(id, vote)
  }

  /**
   * Counts the votes of a campaign. A majority of votes makes the candidate the only leader of the
   * term. The compared votes prove that its log holds every committed entry: at least one of them
   * must be in every majority that can have committed an entry. See
   * docs/decisions/0031-votes-of-damaged-logs.md.
   *
   * @param pending the configuration after a change that is in the candidate's log but not in
   * effect here; other members may already decide by it
   */
  voteResult(pending: Configuration = this.configuration): VoteResult {
    const wins = (unanswered: Vote) => {
      const count = ({ voters }: Configuration, counts: (vote: Vote) => boolean) =>
        voters.filter((id) => counts(this.#votes.get(id) ?? unanswered)).length
      const meetsEveryMajority = (configuration: Configuration) => {
        const compared = count(configuration, (vote) => vote === 'compared')
        return compared + quorumOf(configuration) > configuration.voters.length
      }
      const votes = count(this.configuration, (vote) => vote !== 'refused')
      return (
        votes >= this.quorum &&
        meetsEveryMajority(this.configuration) &&
        meetsEveryMajority(pending)
      )
    }
    if (wins('refused')) return 'won'
    return wins('compared') ? 'pending' : 'lost'
  }

  /** The highest value that a majority of the voters has reached. */
  #agreed(value: (progress: MemberProgress) => number): number {
    const values = this.configuration.voters.map((id) => {
      const progress = this.progress.get(id)
      return progress === undefined ? 0 : value(progress)
    })
    values.sort((a, b) => b - a)
    return values[this.quorum - 1]!
  }

  /** Highest index that is on a majority's disks. */
  agreedMatch(): number {
    return this.#agreed((progress) => progress.match)
  }

  /** Highest read round that a majority confirmed. */
  agreedRound(): number {
    return this.#agreed((progress) => progress.confirmedRound)
  }

  /** Whether a majority was heard of since the last call. Each call starts a new period. */
  quorumActive(self: NodeId): boolean {
    let active = 0
    for (const [id, progress] of this.progress) {
      if ((id === self || progress.recentActive) && this.isVoter(id)) active++
      progress.recentActive = false
    }
    return active >= this.quorum
  }
}
