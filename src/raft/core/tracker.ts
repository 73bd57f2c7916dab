import { majorityOf } from '../../base/index.js'
import type { ConfigurationChange } from './configuration.js'
import { type Configuration, changeConfiguration, type NodeId } from './configuration.js'
import { MemberProgress } from './progress.js'
import type { RaftSettings } from './settings.js'

export type VoteResult = 'won' | 'lost' | 'pending'

/**
 * A voter's response to a candidate. A voter with a corrupt log grants its vote as `uncompared`:
 * its term and earlier votes are intact, but it may have lost entries that it acknowledged, so it
 * can't compare logs.
 */
export type Vote = 'compared' | 'uncompared' | 'refused'

function quorumOf({ voters }: Configuration): number {
  return majorityOf(voters.length)
}

/**
 * Tracks the configuration, the votes of the current campaign and, on the leader, each member's
 * replication progress.
 */
export class Tracker {
  /** The configuration as of the applied index, or that of the snapshot being installed. */
  configuration: Configuration
  /**
   * The replication progress of each member. On the leader, it covers exactly the current members,
   * including the leader itself. On other nodes, it is empty.
   */
  readonly progress = new Map<NodeId, MemberProgress>()
  /** The votes received in the current campaign. Only each voter's first response counts. */
  readonly #votes = new Map<NodeId, Vote>()
  readonly #settings: RaftSettings

  constructor(configuration: Configuration, settings: RaftSettings) {
    this.configuration = configuration
    this.#settings = settings
  }

  /** Checks whether a node is a voter in the current configuration. */
  isVoter(id: NodeId): boolean {
    return this.configuration.voters.includes(id)
  }

  /** Number of voters that form a majority in the current configuration. */
  get quorum(): number {
    return quorumOf(this.configuration)
  }

  /** Yields all members except `self`, voters first. Messages are sent in this order. */
  *others(self: NodeId): Iterable<NodeId> {
    for (const id of this.configuration.voters) if (id !== self) yield id
    for (const id of this.configuration.learners) if (id !== self) yield id
  }

  /**
   * Starts tracking the progress of all members. Each is first probed at the end of the leader's
   * log.
   */
  startTracking(self: NodeId, last: number): void {
    this.progress.clear()
    const { voters, learners } = this.configuration
    for (const id of [...voters, ...learners]) this.progress.set(id, this.#newProgress(last + 1))
    // A leader sends nothing to itself, so its own progress needs no probe.
    this.progress.get(self)!.state = 'replicate'
  }

  /** Discards the progress of all members, which only a leader needs. */
  stopTracking(): void {
    this.progress.clear()
  }

  #newProgress(next: number): MemberProgress {
    return new MemberProgress({ next, ...this.#settings })
  }

  /**
   * Applies a configuration change. On the leader, a new member is first probed at `last`, the end
   * of the log.
   */
  change(change: ConfigurationChange, leading: boolean, last: number): void {
    this.configuration = changeConfiguration(this.configuration, change)
    if (!leading) return
    const { id } = change
    if (change.kind === 'remove') this.progress.delete(id)
    else if (!this.progress.has(id)) {
      const progress = this.#newProgress(last + 1)
      // Otherwise, the next quorum check would count the new member as inactive.
      progress.recentActive = true
      this.progress.set(id, progress)
    }
  }

  /** Clears the vote tally for a new campaign. */
  resetVotes(): void {
    this.#votes.clear()
  }

  /** Records a voter's response, unless that voter has already responded in this campaign. */
  recordVote(id: NodeId, vote: Vote): void {
    if (!this.#votes.has(id)) this.#votes.set(id, vote)
  }

  /**
   * Tallies the votes of a campaign. A majority of votes makes the candidate the only leader of the
   * term. The compared votes prove that its log holds every committed entry, so every majority that
   * could have committed an entry must include at least one of them. See
   * docs/decisions/0031-votes-of-damaged-logs.md.
   *
   * @param pending the configuration after a change that is in the candidate's log but not yet in
   *   effect here. Other members may already be using it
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

  /** Returns the highest value of a progress field that a majority of the voters have reached. */
  #agreed(value: (progress: MemberProgress) => number): number {
    const values = this.configuration.voters.map((id) => {
      const progress = this.progress.get(id)
      return progress === undefined ? 0 : value(progress)
    })
    values.sort((a, b) => b - a)
    return values[this.quorum - 1]!
  }

  /** Returns the highest index that a majority of the voters have persisted. */
  agreedMatch(): number {
    return this.#agreed((progress) => progress.match)
  }

  /** Returns the highest ReadIndex round that a majority of the voters have confirmed. */
  agreedRound(): number {
    return this.#agreed((progress) => progress.confirmedRound)
  }

  /**
   * Checks whether a majority of the voters have responded since the last call (CheckQuorum), and
   * resets their activity flags.
   */
  quorumActive(self: NodeId): boolean {
    let active = 0
    for (const [id, progress] of this.progress) {
      if ((id === self || progress.recentActive) && this.isVoter(id)) active++
      progress.recentActive = false
    }
    return active >= this.quorum
  }
}
