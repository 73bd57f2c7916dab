/**
 * Bugs in the handling of damaged logs and of the votes that depend on them. See
 * docs/decisions/0031-votes-of-damaged-logs.md.
 */
import { type Bug, patch } from './bug.js'

export const DIVERGENCE = [
  'asserts',
  'state-machine-safety',
  'apply-order',
  'monotonicity',
  'read-index',
  'liveness',
  'durable-majority',
  'log-matching',
  'configuration',
] as const

export const DAMAGE_BUGS: readonly Bug[] = [
  {
    name: 'uncompared votes count like all others',
    story: 'A node without committed entries is elected by the vote of a log that lost them.',
    patches: patch(
      'raft/core/tracker.ts',
      "count(configuration, (vote) => vote === 'compared')",
      "count(configuration, (vote) => vote !== 'refused')",
    ),
    by: 'leader-completeness',
    also: DIVERGENCE,
    core: true,
  },
  {
    name: 'a damaged log forgets that a change is in effect',
    story:
      'With two changes of members that are not yet in the durable state, the replica could not start. (A real bug, found by runs of the core.)',
    patches: patch(
      'raft/runner/start.ts',
      'Math.max(applied, changes.at(-2)?.index ?? 0)',
      'applied',
    ),
    by: 'asserts',
    core: true,
  },
]
