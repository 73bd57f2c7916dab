/**
 * The membership of a cluster. Voters elect the leader and count towards the commit quorum;
 * learners only receive entries. The configuration changes by one member at a time, so any majority
 * before a change overlaps any majority after it (Ongaro's dissertation, section 4.1).
 */
import { DpsError } from '../../base/index.js'

/**
 * A member's Raft ID, in the form `<peer id>:<incarnation>` (see `nodeIdOf`). A node whose data was
 * wiped rejoins with a new incarnation.
 */
export type NodeId = string

export interface Configuration {
  /** The voting members, sorted and without duplicates. */
  readonly voters: readonly NodeId[]
  /** The non-voting members, sorted and without duplicates. No ID is in both lists. */
  readonly learners: readonly NodeId[]
}

export interface ConfigurationChange {
  /**
   * The type of change. `addVoter` also promotes a learner, and `addLearner` also demotes a voter.
   */
  kind: 'addVoter' | 'addLearner' | 'remove'
  id: NodeId
  /**
   * Opaque data for the state machine, such as the member's name and addresses. The core doesn't
   * read it.
   */
  context: Uint8Array
}

/**
 * Deduplicates IDs and sorts them by UTF-16 code units, so that the order is the same on every
 * machine.
 */
function sorted(ids: Iterable<NodeId>): NodeId[] {
  return [...new Set(ids)].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0))
}

/**
 * Creates a configuration from unsorted lists of voters and learners.
 * @throws INVALID_ARGUMENT if there is no voter, or if a node is both a voter and a learner
 */
export function configurationOf(
  voters: Iterable<NodeId>,
  learners: Iterable<NodeId> = [],
): Configuration {
  const configuration = { voters: sorted(voters), learners: sorted(learners) }
  if (configuration.voters.length === 0) {
    throw new DpsError('INVALID_ARGUMENT', 'a cluster needs at least one voter')
  }
  const both = configuration.learners.find((id) => configuration.voters.includes(id))
  if (both !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', `${both} is listed as both a voter and a learner`)
  }
  return configuration
}

function isMember(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.learners.includes(id)
}

/**
 * Returns the configuration that results from a change. The function is pure, so every node
 * computes the same result.
 *
 * @returns the same object if the change has no effect
 * @throws FAILED_PRECONDITION if the change would remove or demote the last voter
 */
export function changeConfiguration(
  configuration: Configuration,
  { kind, id }: ConfigurationChange,
): Configuration {
  const { voters, learners } = configuration
  if (kind === 'addVoter' && voters.includes(id)) return configuration
  if (kind === 'addLearner' && learners.includes(id)) return configuration
  if (kind === 'remove' && !isMember(configuration, id)) return configuration
  const otherVoters = voters.filter((voter) => voter !== id)
  if (kind !== 'addVoter' && otherVoters.length === 0) {
    throw new DpsError('FAILED_PRECONDITION', `${id} is the last voter`, {
      hint: 'promote another member to voter first',
    })
  }
  const otherLearners = learners.filter((learner) => learner !== id)
  if (kind === 'addVoter') return configurationOf([...otherVoters, id], otherLearners)
  if (kind === 'addLearner') return configurationOf(otherVoters, [...otherLearners, id])
  return configurationOf(otherVoters, otherLearners)
}
