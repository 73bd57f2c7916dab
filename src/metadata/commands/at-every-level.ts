/** Lists the commands that also run while a drive is below `WRITABLE_LEVEL`. */
import { LOCK_COMMANDS } from '../locks/index.js'
import { CLUSTER_COMMANDS } from '../members/index.js'
import { LOGIN_COMMANDS } from '../users/index.js'
import type { CommandType } from './handlers.js'
import { SESSION_COMMANDS } from './sessions.js'

/**
 * The commands that a read-only drive needs in order to be read, to keep its files safe and to
 * become writable. Each of them must be expressible at level 1, or be called only at a level that
 * has it.
 */
export const AT_EVERY_LEVEL: ReadonlySet<string> = new Set<CommandType>([
  // Running the cluster, and raising its level.
  ...[...SESSION_COMMANDS, ...CLUSTER_COMMANDS].map(({ type }) => type),
  'noteSetBack',
  'correctTime',
  'correctDates',
  'bindGrants',
  'raiseLevel',
  // Sealing, with the steps that the schedule takes before each seal.
  'countRunning',
  'releaseBlocks',
  'seal',
  'signBlock',
  // Logging in and reading.
  ...[...LOGIN_COMMANDS, ...LOCK_COMMANDS].map(({ type }) => type),
  'setAuthority',
  'noteDevice',
  // Repairing copies, and moving them off a member.
  'placeExtents',
  'confirmExtents',
  'unconfirmExtents',
  'claimContents',
  'claimSlices',
  // Revoking access, which is also part of removing a member.
  'removeTokens',
  'removeS3Key',
  'removeUser',
  'resetUser',
  'setPublicAccess',
  'finishRevocation',
])
