import { DpsError } from '../../base/index.js'
import type { RunnerStatus } from '../../raft/index.js'

/**
 * Returns the error of a node that has no other member, and may have lost the end of its log. No leader will ever confirm
 * that log, so a person must accept the loss. Undefined for any other node.
 */
export function lostLogError({ healing, configuration }: RunnerStatus): DpsError | undefined {
  if (!healing || configuration.voters.length + configuration.learners.length > 1) return undefined
  return new DpsError(
    'FAILED_PRECONDITION',
    'the log of recent changes is corrupt, so the last changes before this node stopped may be lost. The drive is read-only until you accept that',
    { hint: 'continue with everything that is intact: dps-node cluster recover --force' },
  )
}
