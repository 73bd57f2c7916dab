/** Calculations with extents and their holders. Pure. */

import { assert } from '../../base/index.js'
import type {
  ContentRecord,
  ExtentCoding,
  ExtentRecord,
  Holder,
  PlacedHolder,
  PolicyReferences,
  Segment,
} from '../../wire/state/types.js'
import { PAGE_SEGMENTS } from './limits.js'
import type { FileId } from './types.js'

/** Joins the records with the segments of a file. Undefined if there are none. */
export function joinedPages(
  pageAt: (page: number) => readonly Segment[] | undefined,
): readonly Segment[] | undefined {
  const first = pageAt(0)
  if (first === undefined || first.length < PAGE_SEGMENTS) return first
  const segments = [...first]
  for (let page = 1; segments.length === page * PAGE_SEGMENTS; page++) {
    segments.push(...(pageAt(page) ?? []))
  }
  return segments
}

/** Changes the number of references of a policy. A policy without references is removed. */
export function counted(
  policies: readonly PolicyReferences[],
  policy: string,
  by: number,
): PolicyReferences[] {
  const before = policies.find((each) => each.policy === policy)?.references ?? 0
  const references = before + by
  assert(references >= 0, `a content has no reference under the policy '${policy}'`)
  const others = policies.filter((each) => each.policy !== policy)
  if (references === 0) return others
  const at = others.findIndex((each) => each.policy > policy)
  others.splice(at < 0 ? others.length : at, 0, { policy, references })
  return others
}

/**
 * The policy under which past versions refer to a content. It keeps the content in the same way, but doesn't decide
 * who may read it.
 */
export function pastPolicy(policy: string): string {
  return `${PAST}${policy}`
}

const PAST = 'past:'

export function isPastPolicy(policy: string): boolean {
  return policy.startsWith(PAST)
}

/** Whether only past versions refer to a content or an extent with these policies, also through segmented files. */
export function isOnlyPast(policies: readonly string[]): boolean {
  return policies.length > 0 && policies.every((policy) => `:${policy}`.includes(`:${PAST}`))
}

/**
 * The policy under which a pin of the cluster refers to a content. The content was published, so everybody may read it
 * unless a path keeps it private.
 */
export function pinPolicy(policy: string): string {
  return `${PIN}${policy}`
}

const PIN = 'pin:'

export function isPinPolicy(policy: string): boolean {
  return policy.startsWith(PIN)
}

/** Whether a pin refers to the content, or to a file of which it is a segment. */
export function isKeptByPin({ policies }: Pick<ContentRecord, 'policies'>): boolean {
  return policies.some(({ policy }) => `:${policy}`.includes(`:${PIN}`))
}

/**
 * The policy under which a file refers to a segment. Like the policy of a past version, it doesn't decide who may read
 * the content.
 *
 * @param reference the policy under which something refers to the file
 */
export function segmentPolicy(reference: string, { isIndex }: { isIndex: boolean }): string {
  return `${isIndex ? INDEX : SEGMENT}${reference}`
}

const SEGMENT = 'segment:'
/** An index is read first and changes with each version of its file, so it has whole copies under every policy. */
export const INDEX = 'index:'

export function isSegmentPolicy(policy: string): boolean {
  return policy.startsWith(SEGMENT) || policy.startsWith(INDEX)
}

/** Whether an entry, a past version or a pin refers to the content. False for one that is only a segment. */
export function isNamed(content: Pick<ContentRecord, 'policies'> | undefined): boolean {
  return content?.policies.some(({ policy }) => !isSegmentPolicy(policy)) ?? false
}

/** Whether a file or a transaction has the content as a segment. Then it can't have segments itself. */
export function isSegment({ policies }: Pick<ContentRecord, 'policies'>): boolean {
  return policies.some(({ policy }) => isSegmentPolicy(policy))
}

/** Whether a content is used only as a segment of other files. False for an index, which stands for its file. */
export function isOnlySegment(content: Pick<ContentRecord, 'policies'> | undefined): boolean {
  return content?.policies.every(({ policy }) => policy.startsWith(SEGMENT)) ?? false
}

/** A policy's name without the prefixes for past versions, pins and segments. The prefix of an index stays. */
export function plainPolicy(policy: string): string {
  if (policy.startsWith(INDEX)) return INDEX + plainPolicy(policy.slice(INDEX.length))
  const prefix = [PAST, PIN, SEGMENT].find((each) => policy.startsWith(each))
  return prefix === undefined ? policy : plainPolicy(policy.slice(prefix.length))
}

/** The names of a content's policies after {@link plainPolicy}, sorted and without duplicates. */
export function keepingPolicies({ policies }: Pick<ContentRecord, 'policies'>): string[] {
  const names = policies.map(({ policy }) => plainPolicy(policy))
  return names.length < 2 ? names : [...new Set(names)].sort()
}

/** Whether both lists have the same policies, however many references each one has. */
export function areSamePolicies(
  some: readonly PolicyReferences[],
  others: readonly PolicyReferences[],
): boolean {
  return (
    some.length === others.length && some.every(({ policy }, i) => policy === others[i]!.policy)
  )
}

/** The number of the slice with this file_id, or undefined if it is a file. */
export function sliceNumber({ coding }: ExtentRecord, fileId: FileId): number | undefined {
  const number = coding?.slices.findIndex((each) => isSameFile(each, fileId)) ?? -1
  return number < 0 ? undefined : number
}

/**
 * The record of a node among the holders of an extent. A node has one for each of its slices.
 * This prefers a record that is pending, then one that stays.
 */
export function holderOn(
  { holders }: Pick<ExtentRecord, 'holders'>,
  peerId: string,
): Holder | undefined {
  const own = holders.filter((each) => each.peerId === peerId)
  const pending = own.find(({ state }) => state === 'pending')
  return pending ?? own.find(({ state }) => state !== 'leaving') ?? own[0]
}

/** The number of these holders' nodes that must fail before the extent can't be read. Pending holders don't count. */
export function copiesOn(
  { coding }: { coding?: Pick<ExtentCoding, 'needed'> | undefined },
  holders: readonly Pick<Holder, 'peerId' | 'state' | 'slice'>[],
): number {
  const complete = holders.filter(({ state }) => state !== 'pending')
  return lossesToDestroy(complete, coding?.needed ?? 0)
}

/** Whether an extent can be read from these of its holders. */
export function isReadableFrom(...extent: Parameters<typeof copiesOn>): boolean {
  return copiesOn(...extent) > 0
}

/**
 * The smallest number of nodes whose loss makes an extent unreadable: 0 if it can't be read from these holders. If
 * several nodes have the same slice, the result may be too small, but never too large.
 *
 * @param holders those that have their bytes. A slice without a number differs from all others
 * @param needed the number of slices from which the extent can be read; 0 for whole copies
 */
export function lossesToDestroy(
  holders: readonly { peerId: string; slice?: number }[],
  needed: number,
): number {
  if (needed === 0) return new Set(holders.map(({ peerId }) => peerId)).size
  const nodesOfSlices = new Map<unknown, string[]>()
  for (const each of holders) {
    const slice = each.slice ?? each
    nodesOfSlices.set(slice, [...(nodesOfSlices.get(slice) ?? []), each.peerId])
  }
  // Each slice counts for one of its nodes: the one with the fewest so far.
  const counts = new Map<string, number>()
  const countOf = (peerId: string) => counts.get(peerId) ?? 0
  for (const nodes of [...nodesOfSlices.values()].sort((a, b) => a.length - b.length)) {
    const [emptiest] = nodes.sort((a, b) => countOf(a) - countOf(b)) as [string]
    counts.set(emptiest, countOf(emptiest) + 1)
  }
  return lossesOfSlices([...counts.values()], needed)
}

/** The smallest number of nodes whose loss leaves fewer than `needed` slices, if they have these numbers of slices. */
export function lossesOfSlices(counts: readonly number[], needed: number): number {
  let left = counts.reduce((sum, count) => sum + count, 0)
  let losses = 0
  for (const count of [...counts].sort((a, b) => b - a)) {
    if (left < needed) break
    left -= count
    losses++
  }
  return losses
}

/** Whether the holder has all bytes of this content in the extent. */
export function hasBytes({ state, missing }: Holder, fileId: FileId): boolean {
  return state !== 'pending' && !missing.some((each) => isSameFile(each, fileId))
}

export function isSameFile(a: FileId, b: FileId): boolean {
  return Buffer.compare(a, b) === 0
}

export function newHolders(placed: readonly PlacedHolder[], { isCoded = false } = {}): Holder[] {
  return placed.map(({ peerId, state }, slice) => {
    return { peerId, state, missing: [], ...(isCoded && { slice }) }
  })
}

/** Whether a node is in the list more than once. */
export function hasRepeatedNode(peerIds: readonly string[]): boolean {
  return new Set(peerIds).size < peerIds.length
}

/**
 * Releases the leaving holders if all others have everything. While a node has several slices, they stay: a former
 * holder that returns may then be the one that saves the extent.
 */
function settled(holders: readonly Holder[]): readonly Holder[] {
  const regular = regularHolders(holders)
  const isSpread = !hasRepeatedNode(regular.map(({ peerId }) => peerId))
  const isSettled = regular.every(hasEverything) && isSpread
  return isSettled ? holders.filter(({ state }) => state !== 'leaving') : holders
}

/** The holders that stay, without the extra slices of spares. An erasure coded extent has one for each slice. */
export function regularHolders<T extends { state: string; isSpare?: boolean | undefined }>(
  holders: readonly T[],
): T[] {
  return holders.filter(({ state, isSpare }) => state !== 'leaving' && !isSpare)
}

/** The peer ids of the spares that hold extra slices, each once. */
export function sparesAmong(holders: readonly Pick<Holder, 'peerId' | 'isSpare'>[]): string[] {
  return [...new Set(holders.flatMap(({ peerId, isSpare }) => (isSpare ? peerId : [])))]
}

function hasEverything({ state, missing }: Holder): boolean {
  return state === 'confirmed' && missing.length === 0
}

/**
 * The holder that must confirm its whole copy again, because others are leaving and no confirmation is to come. It reads
 * all of that copy first: a damaged chunk that nobody has read yet could otherwise be lost.
 */
export function verifyingHolder(holders: readonly Holder[]): Holder | undefined {
  const staying = holders.filter(({ state }) => state !== 'leaving')
  const isWhole = staying.every((each) => hasEverything(each) && each.slice === undefined)
  return isWhole && staying.length < holders.length ? staying[0] : undefined
}

/** Whether the cluster waits for this node to confirm the extent. */
export function mustConfirm(holders: readonly Holder[], peerId: string): boolean {
  const own = holderOn({ holders }, peerId)
  if (own === undefined) return false
  return (own.state !== 'leaving' && !hasEverything(own)) || own === verifyingHolder(holders)
}

/** The same holders, none of which leaves. */
export function recalled(holders: readonly Holder[]): readonly Holder[] {
  return holders.map((each) => (each.state === 'leaving' ? { ...each, state: 'confirmed' } : each))
}

/** The holders after one of them has confirmed the extent. */
export function afterConfirming(holders: readonly Holder[], peerId: string): readonly Holder[] {
  return settled(
    holders.map((each) =>
      each.peerId === peerId && each.state !== 'leaving'
        ? { ...each, state: 'confirmed', missing: [] }
        : each,
    ),
  )
}

/**
 * The holders after one of them has lost bytes. The last one that had them stays confirmed, unless it had a slice: a
 * slice can be calculated from the others.
 */
function afterLosing(holders: readonly Holder[], peerId: string): readonly Holder[] {
  const isOwn = (each: Holder) => each.peerId === peerId && each.state === 'confirmed'
  const own = holders.find(isOwn)
  if (own === undefined) return holders
  const isLast = holders.every((each) => each === own || each.state === 'pending')
  if (isLast && own.slice === undefined) return holders
  return holders.map((each) => (isOwn(each) ? { ...each, state: 'pending', missing: [] } : each))
}

/**
 * Like {@link afterLosing}, but also removes the node if it is a leaving holder. Otherwise its lost copy would count
 * until all new holders are confirmed. The node stays a holder if the extent can't be read from the others.
 */
export function afterLosingAll(
  { holders, coding }: Pick<ExtentRecord, 'holders' | 'coding'>,
  peerId: string,
): readonly Holder[] {
  const others = holders.filter((each) => each.peerId !== peerId || each.state !== 'leaving')
  const isReleased = others.length < holders.length && isReadableFrom({ coding }, others)
  return afterLosing(isReleased ? others : holders, peerId)
}

/**
 * Like `afterPlacing`, for an erasure coded extent.
 *
 * @param peerIds one for each slice, in their order
 * @param extra the spares that also hold the first `needed` slices. Other spares are released at once
 */
export function afterPlacingSlices(
  holders: readonly Holder[],
  peerIds: readonly string[],
  { spares, needed }: { spares: readonly string[]; needed: number } = { spares: [], needed: 0 },
): readonly Holder[] {
  const holderOf = (peerId: string, slice: number): Holder => {
    const before = holders.find((each) => each.peerId === peerId && each.slice === slice)
    if (before === undefined) return { peerId, state: 'pending', missing: [], slice }
    const state = before.state === 'leaving' ? 'confirmed' : before.state
    return { peerId, state, missing: before.missing, slice }
  }
  const extra = spares.flatMap((peerId) =>
    Array.from({ length: needed }, (_, slice) => slice)
      .filter((slice) => peerIds[slice] !== peerId)
      .map((slice): Holder => ({ ...holderOf(peerId, slice), isSpare: true })),
  )
  const staying = [...peerIds.map(holderOf), ...extra]
  const isStaying = ({ peerId, slice }: Holder) =>
    staying.some((each) => each.peerId === peerId && each.slice === slice)
  const leaving = holders
    .filter((each) => each.state !== 'pending' && !each.isSpare && !isStaying(each))
    .map((each): Holder => ({ ...each, state: 'leaving' }))
  return settled([...staying, ...leaving])
}

/**
 * The holders after whole copies were placed on other nodes. Those that stay keep their state, new ones are pending.
 * Former ones that have the bytes are released only by a confirmation: see {@link verifyingHolder}.
 */
export function afterPlacing(
  holders: readonly Holder[],
  peerIds: readonly string[],
): readonly Holder[] {
  const staying = peerIds.map((peerId): Holder => {
    const before = holders.find((each) => each.peerId === peerId)
    if (before === undefined) return { peerId, state: 'pending', missing: [] }
    return before.state === 'leaving' ? { ...before, state: 'confirmed' } : before
  })
  const leaving = holders
    .filter((each) => each.state !== 'pending' && !peerIds.includes(each.peerId))
    .map((each): Holder => ({ ...each, state: 'leaving' }))
  return [...staying, ...leaving]
}

/** The number of references to the content: from entries, past versions, pins and segmented files. */
export function referencesOf({ policies }: Pick<ContentRecord, 'policies'>): number {
  return policies.reduce((sum, { references }) => sum + references, 0)
}
