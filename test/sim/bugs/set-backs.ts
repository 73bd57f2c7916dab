/**
 * Bugs in the handling of members that were set back, and of messages that no correct member sends.
 * See docs/internals/cluster.md#rollback-and-divergence.
 */
import { type Bug, patch } from './bug.js'
import { DIVERGENCE } from './damage.js'

export const SET_BACK_BUGS: readonly Bug[] = [
  {
    name: 'a member that was set back votes as before',
    story: 'It catches up, but meanwhile helps to elect a leader that lacks what it has forgotten.',
    patches: patch(
      'raft/core/election.ts',
      'const compared = state.healing === undefined',
      'const compared = state.healing === undefined || state.rollbacks > 0',
    ),
    by: 'set-back',
    also: ['leader-completeness', ...DIVERGENCE],
    core: true,
  },
  {
    name: 'a leader trusts that acknowledged entries are its own',
    story: 'A resumed snapshot of a leader stops at the first answer. (A real bug.)',
    patches: patch('raft/core/leader.ts', 'if (index > log.last) {', 'if (index < 0) {'),
    by: 'no-stop',
    core: true,
  },
  {
    name: 'changes of members in an append are not checked',
    story: 'An entry that removes the last voter stops the node, again after each restart.',
    patches: patch('raft/core/follower.ts', 'if (defect !== undefined) return defect', ''),
    by: 'no-stop',
    core: true,
  },
]
