/**
 * Limits how large users can make the grants of tokens, links and devices, by creating them or by
 * moving their folders. Otherwise they could reach the cost at which a shared folder can no longer
 * be removed or moved (see `grant-cost.ts`). The proposer checks this, and the node's owner has no
 * limit. This module is pure.
 */

import { type AbortOptions, DpsError } from '../../base/index.js'
import { type Credential, type Getter, PREFIX, type View } from '../state-machine/index.js'
import {
  type AffectedGrants,
  BYTES_PER_STORED_BYTE,
  COST_BYTES_MAX,
  costOfPath,
  costOfToken,
  RECORD_BYTES,
} from './grant-cost.js'
import { chainOf, readGrants } from './grants.js'
import { credentialKey, listTokens, TOKENS, USERS } from './records.js'

/** What it may cost to move all of one user's tokens. */
const USER_BYTES_MAX = COST_BYTES_MAX / 4
/** What it may cost to move everybody's tokens. The rest is left for users and S3 keys. */
const TOTAL_BYTES_MAX = COST_BYTES_MAX * 0.7
/** Moves may exceed the limits by this factor, so that they still work once creating has stopped. */
const MOVE_ALLOWANCE = 1.25

/** The cost that a user's command adds. */
export interface GrantGrowth {
  user: string
  /** Added to the cost of moving all of that user's tokens. */
  userBytes: number
  /** Added to the cost of moving everybody's tokens. */
  totalBytes: number
  isMove: boolean
}

/** Returns the cost that a new token adds. */
export function growthByToken(token: { user: string; paths: readonly string[] }): GrantGrowth {
  let bytes = 2 * RECORD_BYTES
  for (const path of token.paths) {
    bytes += RECORD_BYTES + 2 * BYTES_PER_STORED_BYTE * Buffer.byteLength(path)
    bytes += 2 * costOfPath(path)
  }
  return { user: token.user, userBytes: bytes, totalBytes: bytes, isMove: false }
}

/** Returns the cost that a user adds by moving grants, or undefined if no token's path changes. */
export function growthByMove(
  state: Getter,
  { holders, pathAfter }: AffectedGrants,
  caller: Pick<Credential, 'kind' | 'id'>,
): GrantGrowth | undefined {
  const userKey = chainOf(state, credentialKey(caller)).at(-1)
  if (!userKey?.startsWith(PREFIX.users)) return undefined
  const { name: user } = state.get(userKey)!.record(USERS)
  const growth = { user, userBytes: 0, totalBytes: 0, isMove: false }
  for (const holder of holders) {
    if (!holder.startsWith(PREFIX.tokens)) continue
    const isOwn = state.get(holder)?.record(TOKENS).user === user
    for (const grant of readGrants(state, holder) ?? []) {
      const after = pathAfter(grant)
      if (after === grant.path) continue
      // The new path is stored twice, and one of the two copies of the old path is kept.
      const stored = 2 * Buffer.byteLength(after) - Buffer.byteLength(grant.path)
      const bytes =
        BYTES_PER_STORED_BYTE * stored + 2 * (costOfPath(after) - costOfPath(grant.path))
      growth.isMove = true
      growth.totalBytes += bytes
      if (isOwn) growth.userBytes += bytes
    }
  }
  return growth.isMove ? growth : undefined
}

/**
 * Checks that a command keeps the tokens within the limits.
 *
 * @param pending the growth by earlier commands that `view` may not contain yet
 * @throws RESOURCE_EXHAUSTED
 */
export async function checkGrowth(
  view: View,
  growth: GrantGrowth,
  pending: readonly GrantGrowth[],
  options: AbortOptions,
): Promise<void> {
  let { userBytes, totalBytes } = growth
  for (const other of pending) {
    totalBytes += Math.max(0, other.totalBytes)
    if (other.user === growth.user) userBytes += Math.max(0, other.userBytes)
  }
  for (const { id, user } of await listTokens(view, options)) {
    const bytes = costOfToken(view, id)
    totalBytes += bytes
    if (user === growth.user) userBytes += bytes
  }
  const factor = growth.isMove ? MOVE_ALLOWANCE : 1
  const isOwn = growth.userBytes > 0 && userBytes > USER_BYTES_MAX * factor
  if (!isOwn && (growth.totalBytes <= 0 || totalBytes <= TOTAL_BYTES_MAX * factor)) return
  const whose = isOwn ? 'your' : "the drive's"
  throw new DpsError(
    'RESOURCE_EXHAUSTED',
    `nothing was changed: the paths of ${whose} tokens, links and devices would be too many or too long`,
    {
      hint: `${isOwn ? 'remove' : 'ask an admin to remove'} the ones that are no longer needed; to list them, run: dps-node token ls`,
    },
  )
}
