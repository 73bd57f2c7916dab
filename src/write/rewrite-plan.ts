/** Decides what must be written anew. Reads only the state. */
import { DpsError } from '../base/index.js'
import { cidOfBytes, type ErasureCode } from '../content/index.js'
import {
  type ContentRecord,
  codeWanted,
  coldVaultOf,
  contentOf,
  copiesWanted,
  type ExtentGroup,
  extentWith,
  type FileId,
  failuresToleratedByPolicy,
  holdersOf,
  isCodeWanted,
  isNamed,
  isOnlyPast,
  isPublic,
  isSegmentPolicy,
  keepingPolicies,
  type PolicyLookup,
  policiesOf,
  purgeOf,
  referencesOf,
  regularHolders,
  type Segment,
  segmentsOf,
  type View,
} from '../metadata/index.js'
import type { WantedCopies } from './wanted-copies.js'

/** A segment is rewritten if its only file needs less of it. */
const USED_PERCENT_MIN = 50

/**
 * Whether extents should get an erasure code, or lose theirs: because of their policies, or because their slices have
 * bytes of removed files.
 *
 * @param nodes the number of nodes that can take a slice now
 */
export function needsRewrite(
  {
    holders,
    needed,
    isStale,
    policies,
  }: Pick<ExtentGroup, 'needed' | 'isStale' | 'policies'> & {
    holders: readonly { state: string; isSpare?: boolean | undefined }[]
  },
  policyOf: PolicyLookup,
  nodes: number,
): boolean {
  if (needed === 0) return possibleCode(policies, policyOf, nodes) !== undefined
  const shards = regularHolders(holders).length
  return isStale === true || !isCodeWanted(policies, { needed, shards }, policyOf)
}

/** The erasure code of these policies, if there are enough nodes for it. */
export function possibleCode(
  policies: readonly string[],
  policyOf: PolicyLookup,
  nodes: number,
): ErasureCode | undefined {
  const code = codeWanted(policies, policyOf)
  return code && nodes >= code.data + code.parity ? code : undefined
}

/**
 * The copies of a rewrite. The former holders are released for them, so they must survive as many failures.
 *
 * @param copiesNow the number of nodes that must fail before the bytes can't be read now
 */
export function copiesOfRewrite(
  view: View,
  policies: readonly string[],
  copiesNow: number,
): WantedCopies {
  const policyOf = policiesOf(view)
  const strictness = (name: string) =>
    failuresToleratedByPolicy(policyOf(name)) - policyOf(name).needed / 256
  const [policy = ''] = [...policies].sort((a, b) => strictness(b) - strictness(a))
  const code = codeWanted(policies, policyOf)
  const copies = copiesWanted(policies, policyOf)
  const { zones } = policyOf(policy)
  return {
    policy,
    copies,
    copiesMin: Math.max(1, Math.min(copiesNow, code === undefined ? copies : code.parity + 1)),
    strictPolicy: policy,
    isRewrite: true,
    ...(code !== undefined && { code }),
    ...(zones !== undefined && { zones }),
  }
}

/** Whether each holder must have all of the content, because it is public and has whole copies. */
export function mustBeWhole(view: View, fileId: FileId, content: ContentRecord): boolean {
  const hasCopies = codeWanted(keepingPolicies(content), policiesOf(view)) === undefined
  return hasCopies && isPublic(view, cidOfBytes(fileId))
}

/**
 * A file is only joined if it fits. Otherwise each attempt would fill the disks.
 *
 * @throws RESOURCE_EXHAUSTED if too few nodes have room for the segments that they lack
 */
export function checkRoomToJoin(
  view: View,
  fileId: FileId,
  nodes: readonly { peerId: string; isOnline: boolean; freeBytes: number }[],
  { copiesMin }: WantedCopies,
): void {
  const segments = (segmentsOf(view, fileId) ?? []).map(({ fileId, sizeBytes, usedPercent }) => ({
    usedBytes: (sizeBytes * usedPercent) / 100,
    holders: extentWith(view, fileId)?.coding === undefined ? holdersOf(view, fileId) : [],
  }))
  const able = nodes.filter(({ peerId, isOnline, freeBytes }) => {
    const lacking = segments.filter(({ holders }) => !holders.includes(peerId))
    return isOnline && freeBytes >= lacking.reduce((sum, { usedBytes }) => sum + usedBytes, 0)
  })
  if (able.length >= copiesMin) return
  const message = `too few nodes have room for all of the public file ${cidOfBytes(fileId)}`
  throw new DpsError('RESOURCE_EXHAUSTED', message, { hint: 'give it a policy that is not public' })
}

/** Whether a content that is larger than an extent should be divided into segments. */
export function needsSegments(view: View, fileId: FileId): boolean {
  const content = contentOf(view, fileId)
  if (content === undefined || !isNamed(content)) return false
  const names = content.policies.map(({ policy }) => policy)
  // Past versions end by themselves.
  return !names.some(isSegmentPolicy) && !isOnlyPast(names) && !mustBeWhole(view, fileId, content)
}

/**
 * Why a segmented file should be written anew.
 *
 * @returns `without`: the segments that it gives up. `isUrgent`: false if that only saves space
 */
export function compactionOf(
  view: View,
  fileId: FileId,
  segments: readonly Segment[],
): { without: Segment[]; isUrgent: boolean } | undefined {
  const content = contentOf(view, fileId)
  if (content === undefined) return undefined
  // It waits for the vault's writer, which brings these segments back or moves the rest of the file out.
  const isPartlyCold = segments.some((each) => coldVaultOf(view, each.fileId) !== undefined)
  if (!isPartlyCold && mustBeWhole(view, fileId, content))
    return { without: [...segments], isUrgent: true }
  const partly = segments.filter(({ usedPercent }) => usedPercent < 100)
  const purged = partly.filter((segment) => purgeOf(view, segment.fileId) !== undefined)
  if (purged.length > 0) return { without: purged, isUrgent: true }
  if (isPartlyCold || isOnlyPast(content.policies.map(({ policy }) => policy))) return undefined
  const wasted = partly.filter((segment) => {
    if (segment.usedPercent >= USED_PERCENT_MIN) return false
    // A segment has one reference for each policy of each of its files.
    const shared = contentOf(view, segment.fileId)
    return shared !== undefined && referencesOf(shared) === content.policies.length
  })
  return wasted.length > 0 ? { without: wasted, isUrgent: false } : undefined
}
