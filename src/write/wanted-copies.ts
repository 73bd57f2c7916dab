/** How many copies a write makes, and how many it needs. */

import { DpsError, plural } from '../base/index.js'
import type { ErasureCode } from '../content/index.js'
import {
  codeWanted,
  coldRuleOf,
  contentOf,
  copiesWanted,
  type FileId,
  policiesOf,
  policyOf,
  type View,
  vaultNamed,
} from '../metadata/index.js'

/** The default of {@link WantedCopies.copiesMin}. */
const COPIES_MIN = 2

/** The number of copies that a put makes of each file. */
export interface WantedCopies {
  /** The name of the policy. */
  policy: string
  /** The number of whole copies, also of small files under an erasure code. */
  copies: number
  /** A put waits until so many exist, or until all nodes that answer have the file if there are fewer. */
  copiesMin: number
  /** The number of zones among which the copies are spread. */
  zones?: number
  /** Set if the put fails with fewer copies: the name of the policy that says so. */
  strictPolicy?: string
  /** The erasure code of large files. Undefined: whole copies only. */
  code?: ErasureCode
  /** Set if each holder must have a whole file however large it is, because peers of the swarm fetch it from one provider. */
  isWhole?: boolean
  /** Set if the content exists, and its former holders are released for the new ones. */
  isRewrite?: boolean
}

/** The copies that a new file gets under the policy with this name. @throws NOT_FOUND if there is no such policy */
export function copiesOfPut(view: View, policy: string): WantedCopies {
  const { minCopies, zones, announce } = policyOf(view, policy)
  const copies = copiesWanted([policy], policiesOf(view))
  const code = codeWanted([policy], policiesOf(view))
  return {
    policy,
    copies,
    ...(announce && code === undefined && { isWhole: true }),
    ...(code !== undefined && { code }),
    copiesMin: minCopies ?? COPIES_MIN,
    ...(minCopies !== undefined && { strictPolicy: policy }),
    ...(zones !== undefined && { zones }),
  }
}

/**
 * Whether a write may refer to a cold content in place of its bytes: no peer needs them, its policy allows that vault, the vault is not
 * known to lack a part, and no other cluster may be pruning it.
 */
export function mayStayCold(
  view: View,
  fileId: FileId,
  { policy, isWhole }: WantedCopies,
): boolean {
  const { vault, fault, sizeBytes = 0 } = contentOf(view, fileId) ?? {}
  if (isWhole || vault === undefined || fault !== undefined) return false
  const rule = coldRuleOf(view, { sizeBytes, policies: [{ policy, references: 1 }] }, vault)
  return rule?.vault === vault && !vaultNamed(view, vault).settings.isReadOnly
}

/**
 * @param problem the reason why there are no more copies
 * @throws UNAVAILABLE if a policy demands more copies than these
 */
export function checkCopies(
  copies: number,
  { strictPolicy, copiesMin }: WantedCopies,
  problem?: string,
): void {
  if (strictPolicy === undefined || copies >= copiesMin) return
  const why = problem === undefined ? '' : ` (${problem})`
  throw new DpsError(
    'UNAVAILABLE',
    `the policy '${strictPolicy}' needs ${plural(copiesMin, 'copy', 'copies')}, and only ${copies} could be made${why}`,
    { hint: 'see which nodes are online: dps-node node ls' },
  )
}
