/** Metrics for this node's cluster. They are computed on collection and add no cost to commands. */
import type { Metrics } from '../../observability/index.js'
import type { ClusterMembership } from './membership.js'
import { roleOf } from './status.js'

/**
 * Registers the gauges for the number of members, the presence of a leader and the applied log
 * index. Does nothing if `metrics` is undefined.
 */
export function measureCluster(
  metrics: Pick<Metrics, 'gauge'> | undefined,
  membership: ClusterMembership,
): void {
  metrics?.gauge<'role' | 'state'>({
    name: 'dps_cluster_members',
    help: 'Number of members, including this node.',
    labelNames: ['role', 'state'],
    collect: (gauge) => {
      gauge.reset()
      const { voters, learners } = membership.members.configuration
      for (const id of [...voters, ...learners]) {
        // A member without a record has just been admitted, or is being removed.
        const state = membership.members.recordOf(id)?.state ?? 'joining'
        gauge.inc({ role: roleOf(membership, id), state })
      }
    },
  })
  metrics?.gauge({
    name: 'dps_cluster_has_leader',
    help: '1 if this node knows a leader, otherwise 0. Without a leader the metadata is read-only.',
    collect: (gauge) => gauge.set(membership.leader === undefined ? 0 : 1),
  })
  metrics?.gauge({
    name: 'dps_cluster_applied_index',
    help: 'Index of the last log entry that this node has applied.',
    collect: (gauge) => gauge.set(membership.replica?.machine.appliedIndex ?? 0),
  })
}
