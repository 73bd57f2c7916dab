import { DpsError } from '../../base/index.js'
import type { RunnerStatus } from '../../raft/index.js'

/**
 * Checks whether the cluster may have other members. The configuration alone can't rule that out,
 * because a log that was reset reverts to the cluster's initial configuration, which contains only
 * the founder.
 */
function mayHaveOthers({ id, leader, lastIndex, configuration }: RunnerStatus): boolean {
  const { voters, learners } = configuration
  return (
    leader !== undefined || lastIndex === 0 || [...voters, ...learners].some((each) => each !== id)
  )
}

/**
 * Returns the error to report if this node is the only member and may have lost the end of its log,
 * or undefined otherwise. No leader can ever repair such a log, so the user has to accept the loss
 * explicitly.
 */
export function lostLogError(status: RunnerStatus, hasOthers?: boolean): DpsError | undefined {
  if (!status.healing || (hasOthers ?? mayHaveOthers(status))) return undefined
  return new DpsError(
    'UNAVAILABLE',
    'the log of recent changes is damaged, so the last changes made before this node stopped may be lost. The drive is read-only until you accept the loss',
    { hint: 'to continue with the data that is intact, run: dps-node recover --force' },
  )
}
