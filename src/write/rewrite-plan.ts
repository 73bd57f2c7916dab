/** Decides which extents and files need to be rewritten, based only on the replicated state. */
import { DpsError } from '../base/index.js'
import { cidOfBytes, type ErasureCode } from '../content/index.js'
import {
  type ContentRecord,
  codeWanted,
  coldVaultOf,
  contentOf,
  copiesWanted,
  EXTENT_BYTES,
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
  isSlice,
  type PolicyLookup,
  policiesOf,
  purgeOf,
  referencesOf,
  regularHolders,
  type Segment,
  segmentsOf,
  storagePolicies,
  type View,
} from '../metadata/index.js'
import type { WantedCopies } from './wanted-copies.js'

/**
 * Minimum utilization of a segment, in percent. A segment is compacted if the only file that refers
 * to it uses less. A person who runs `gc` accepts more rewriting for the same space.
 */
const USED_PERCENT_MIN = { background: 50, manual: 80 }

/**
 * Checks whether a group of extents must be rewritten to add, change or remove an erasure code.
 * This is the case if their policies call for it, or if their slices still contain data of removed
 * files.
 *
 * @param nodes the number of nodes that can currently store a slice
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

/**
 * Checks whether erasure-coded extents must be rewritten as full copies for a drain to finish,
 * because too few nodes stay for each slice to have its own.
 *
 * @param staying the number of nodes that store files and are not drained, including offline ones
 */
export function isStranded(
  {
    holders,
    needed,
  }: {
    needed: number
    holders: readonly { peerId: string; state: string; isSpare?: boolean | undefined }[]
  },
  isDrained: (peerId: string) => boolean,
  staying: number,
): boolean {
  if (needed === 0 || staying === 0) return false
  const slices = regularHolders(holders)
  return staying < slices.length && slices.some(({ peerId }) => isDrained(peerId))
}

/**
 * Returns the erasure code that these policies call for, or undefined if they have none or there
 * are too few nodes for it.
 */
export function possibleCode(
  policies: readonly string[],
  policyOf: PolicyLookup,
  nodes: number,
): ErasureCode | undefined {
  const code = codeWanted(policies, policyOf)
  return code && nodes >= code.data + code.parity ? code : undefined
}

/**
 * Returns the redundancy that a rewrite must achieve. The new copies replace the old ones, so they
 * must tolerate as many failures, up to what the policies require.
 *
 * @param copiesNow the number of nodes that would currently have to fail to make the data
 *   unreadable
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

/**
 * Checks whether every holder must store the entire file, which is the case for public files that
 * are not erasure-coded.
 */
export function mustBeWhole(view: View, fileId: FileId, content: ContentRecord): boolean {
  const hasCopies = codeWanted(storagePolicies(content), policiesOf(view)) === undefined
  return hasCopies && isPublic(view, cidOfBytes(fileId))
}

/**
 * Checks that enough nodes have the free space to store a segmented file as a whole. Without this
 * check, every attempt to join the segments would fill the disks.
 *
 * @throws RESOURCE_EXHAUSTED if too few nodes have enough free space for the segments that they are
 *   missing
 */
export function checkSpaceToJoin(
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
  const message = `too few nodes have enough free space for a full copy of the public file ${cidOfBytes(fileId)}`
  throw new DpsError('RESOURCE_EXHAUSTED', message, { hint: 'give it a policy that is not public' })
}

/** Checks whether a file that is larger than an extent should be split into segments. */
export function needsSegments(view: View, fileId: FileId): boolean {
  const content = contentOf(view, fileId)
  if (content === undefined || content.sizeBytes <= EXTENT_BYTES) return false
  // The slices of a large extent can be this large too, but they are not files.
  if (!isNamed(content) || isSlice(view, fileId)) return false
  const names = content.policies.map(({ policy }) => policy)
  // Past versions expire on their own, so they are not worth splitting.
  return !names.some(isSegmentPolicy) && !isOnlyPast(names) && !mustBeWhole(view, fileId, content)
}

/**
 * Decides whether a segmented file should be rewritten.
 *
 * @param trigger whether a person has asked for the space
 * @returns undefined if no rewrite is needed. Otherwise `without` lists the segments to stop using,
 *   and `isUrgent` is false if the rewrite would only save space
 */
export function compactionOf(
  view: View,
  fileId: FileId,
  segments: readonly Segment[],
  trigger: keyof typeof USED_PERCENT_MIN = 'background',
): { without: Segment[]; isUrgent: boolean } | undefined {
  const content = contentOf(view, fileId)
  if (content === undefined) return undefined
  // A partly cold file waits for the vault's writer, which either recalls the cold segments or
  // offloads the rest of the file.
  const isPartlyCold = segments.some((each) => coldVaultOf(view, each.fileId) !== undefined)
  if (!isPartlyCold && mustBeWhole(view, fileId, content))
    return { without: [...segments], isUrgent: true }
  const partly = segments.filter(({ usedPercent }) => usedPercent < 100)
  const purged = partly.filter((segment) => purgeOf(view, segment.fileId) !== undefined)
  if (purged.length > 0) return { without: purged, isUrgent: true }
  if (isPartlyCold || isOnlyPast(content.policies.map(({ policy }) => policy))) return undefined
  const wasted = partly.filter((segment) => {
    if (segment.usedPercent >= USED_PERCENT_MIN[trigger]) return false
    // A segment has one reference per policy of each file that uses it.
    const shared = contentOf(view, segment.fileId)
    return shared !== undefined && referencesOf(shared) === content.policies.length
  })
  return wasted.length > 0 ? { without: wasted, isUrgent: false } : undefined
}
