/**
 * Bugs in which learners count as voters, or a change of members takes effect at the wrong time.
 */
import { type Bug, patch } from './bug.js'

export const MEMBER_BUGS: readonly Bug[] = [
  {
    name: 'learners confirm reads',
    story: 'A leader that was replaced answers a read, because a learner still follows it.',
    patches: patch(
      'raft/core/tracker.ts',
      'return this.#agreed((progress) => progress.confirmedRound)',
      `const rounds = [...this.progress.values()].map((progress) => progress.confirmedRound)
    return rounds.sort((a, b) => b - a)[this.quorum - 1]!`,
    ),
    by: 'read-index',
    also: ['linearizability'],
    scenario: 'a learner follows a leader that was replaced',
  },
  {
    name: 'learners keep a leader without a majority',
    story: 'A leader that reaches no other voter stays, because a learner answers it.',
    patches: patch(
      'raft/core/tracker.ts',
      'if ((id === self || progress.recentActive) && this.isVoter(id)) active++',
      'if (id === self || progress.recentActive) active++',
    ),
    by: 'liveness',
    scenario: 'a leader that reaches only a learner',
  },
  {
    name: 'a restart counts changes that are only in the log',
    story: 'After a restart, the configuration contains changes that were never committed.',
    patches: patch(
      'raft/core/node-state.ts',
      'if (entry.index <= applied) configuration = ',
      'configuration = ',
    ),
    by: 'configuration',
    also: ['asserts', 'election-safety', 'leader-completeness', 'durable-majority', 'liveness'],
    core: true,
  },
  {
    name: 'a write during a removal waits for the next write',
    story: 'The smaller majority already has the last entry, but the leader does not check.',
    patches: patch(
      'raft/core/leader.ts',
      '  commitAgreed(state)\n  confirmReads(state)\n',
      '  confirmReads(state)\n',
    ),
    by: 'liveness',
    scenario: 'a write during a removal',
  },
  {
    name: 'the worker removes voters without asking who answers',
    story: 'After the change, the voters that are left can no longer reach a majority.',
    patches: patch(
      'metadata/cluster/plan.ts',
      'if (after.length === 0 || !hasMajority(after, online)) return undefined',
      'if (after.length === 0) return undefined',
    ),
    by: 'liveness',
    scenario: 'a member leaves while another one is offline',
  },
  {
    name: 'the worker never replaces a voter',
    story: 'A permanently lost voter keeps its vote, so the next failure stops the cluster.',
    patches: patch(
      'metadata/cluster/plan.ts',
      'nowMs - stateSinceMs >= replaceAfterMs',
      'nowMs - stateSinceMs >= 1e15',
    ),
    by: 'liveness',
    scenario: 'five nodes join, and one is permanently lost',
  },
]
