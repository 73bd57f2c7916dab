/**
 * The members of a cluster. Voters elect the leader and confirm entries; learners only receive
 * them. Configurations change by one member at a time, so a majority before a change and a majority
 * after it always overlap (Ongaro's dissertation, section 4.1).
 */
import { DpsError } from '../../base/index.js'

/** `<peer id>:<incarnation>`, see `nodeIdOf`. A node whose data was wiped joins with a new incarnation. */
export type NodeId = string

export interface Configuration {
  /** Sorted, without duplicates. */
  readonly voters: readonly NodeId[]
  /** Sorted, without duplicates, none of them a voter. */
  readonly learners: readonly NodeId[]
}

export interface ConfigurationChange {
  /** `addVoter` promotes a learner; `addLearner` demotes a voter. */
  kind: 'addVoter' | 'addLearner' | 'remove'
  id: NodeId
  /** Data for the state machine, such as the name and addresses. The core doesn't read it. */
  context: Uint8Array
}

/** Sorts by UTF-16 code units: the same order on every machine. */
function sorted(ids: Iterable<NodeId>): NodeId[] {
  return [...new Set(ids)].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0))
}

/**
 * Creates a configuration from unsorted members.
 * @throws INVALID_ARGUMENT without a voter, or if a node is both voter and learner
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
    throw new DpsError('INVALID_ARGUMENT', `${both} is listed as a voter and as a learner`)
  }
  return configuration
}

function isMember(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.learners.includes(id)
}

/**
 * Computes the configuration after a change. Pure: every node computes the same result.
 *
 * @returns the same object when nothing changes
 * @throws FAILED_PRECONDITION when the change would remove or demote the last voter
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
