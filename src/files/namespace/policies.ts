/** Finds the policy of a put, and decides whether peers outside of the cluster may read a content. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import type { ErasureCode } from '../../content/index.js'
import {
  codeWanted,
  contentOf,
  copiesWanted,
  DEFAULT_POLICY,
  type DirectoryId,
  type EntryInfo,
  folderPolicy,
  isPastPolicy,
  isPinPolicy,
  isSegmentPolicy,
  listEntries,
  type Place,
  type Policy,
  policiesOf,
  policyNamed,
  statEntry,
  unknownPolicy,
  type View,
} from '../../metadata/index.js'

/** The default of {@link WantedCopies.copiesMin}. */
const COPIES_MIN = 2

/** @throws NOT_FOUND */
export function policyOf(view: View, name: string): Policy {
  const policy = policyNamed(view, name)
  if (policy !== undefined) return policy
  throw unknownPolicy(name)
}

/** The policy that a new file in this folder gets. @param policy as the caller has named it */
export function policyOfNew(view: View, place: Place, policy = DEFAULT_POLICY): string {
  if (policy !== DEFAULT_POLICY) return policy
  const folder = nearestFolder(view, { ...place, names: place.names.slice(0, -1) })
  return folderPolicy(view, folder.directoryId ?? place.directoryId).policy
}

/** The folder at a place, or the nearest one above it that exists. */
export function nearestFolder(view: View, { directoryId, names }: Place): EntryInfo {
  for (let depth = names.length; depth > 0; depth--) {
    try {
      return statEntry(view, { directoryId, names: names.slice(0, depth) })
    } catch (error) {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    }
  }
  return statEntry(view, { directoryId, names: [] })
}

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
  code?: ErasureCode
  /** Set if each holder must have a whole file however large it is, because peers of the swarm fetch it from one provider. */
  isWhole?: boolean
  /** Set if the content exists, and its former holders are released for the new ones. */
  isRewrite?: boolean
}

/** @throws NOT_FOUND if there is no such policy */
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
    `the policy '${strictPolicy}' needs ${copiesMin} copies, and only ${copies} could be made${why}`,
    { hint: 'see which nodes are online: dps-node node ls' },
  )
}

/** Whether the content is at a path now, not only among the past versions. */
export function hasPath(view: View, cid: CID): boolean {
  return currentPolicies(view, cid).some((policy) => !isPinPolicy(policy))
}

/** The policies of the paths and pins that the content has now. */
function currentPolicies(view: View, cid: CID): string[] {
  const policies = contentOf(view, cid.bytes)?.policies ?? []
  return policies
    .map(({ policy }) => policy)
    .filter((policy) => !isPastPolicy(policy) && !isSegmentPolicy(policy))
}

/** Whether the cluster has this content and peers outside of it must not learn about it. */
export function isPrivate(view: View, cid: CID): boolean {
  return contentOf(view, cid.bytes) !== undefined && !isPublic(view, cid)
}

/**
 * Whether the cluster has this content and everybody may read it. Each path of a content has its
 * own policy, and the strictest one applies. So a public path never reveals what another one
 * keeps private. What the cluster has pinned was published. A content that only past versions have is private.
 */
export function isPublic(view: View, cid: CID): boolean {
  const policies = currentPolicies(view, cid)
  const isOpen = (policy: string) =>
    isPinPolicy(policy) || policyNamed(view, policy)?.announce === true
  return policies.length > 0 && policies.every(isOpen)
}

/** Whether a file below this folder has a policy that makes it public. Reads all entries. */
export async function hasPublicFiles(
  view: View,
  folder: DirectoryId | undefined,
  options: AbortOptions,
): Promise<boolean> {
  const folders = [folder]
  for (let id = folders.pop(); id !== undefined; id = folders.pop()) {
    for await (const page of listEntries(view, id, options)) {
      for (const entry of page) {
        if (entry.directoryId !== undefined) folders.push(entry.directoryId)
        else if (policyNamed(view, entry.policy ?? '')?.announce) return true
      }
    }
  }
  return false
}
