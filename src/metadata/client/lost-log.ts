import { DpsError } from '../../base/index.js'
import type { RunnerStatus } from '../../raft/index.js'

/** A log that was reset has the first configuration of its cluster, in which the founder is alone. */
function mayHaveOthers({ id, leader, lastIndex, configuration }: RunnerStatus): boolean {
  const { voters, learners } = configuration
  return (
    leader !== undefined || lastIndex === 0 || [...voters, ...learners].some((each) => each !== id)
  )
}

/**
 * Returns the error of a node that has no other member, and may have lost the end of its log. No leader will ever confirm
 * that log, so a person must accept the loss. Undefined for any other node.
 */
export function lostLogError(status: RunnerStatus, hasOthers?: boolean): DpsError | undefined {
  if (!status.healing || (hasOthers ?? mayHaveOthers(status))) return undefined
  return new DpsError(
    'UNAVAILABLE',
    'the log of recent changes is corrupt, so the last changes before this node stopped may be lost. The drive is read-only until you accept that',
    { hint: 'continue with everything that is intact: dps-node cluster recover --force' },
  )
}
