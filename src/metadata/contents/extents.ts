/**
 * Pure functions for the ledger's policy references, redundancy calculations and holder state
 * transitions. They perform no I/O and return new lists instead of modifying their arguments,
 * because commands use them while being applied, and every replica must compute the same result.
 *
 * A content record counts its references per policy name. References from earlier versions, pins
 * and segmented files are distinguished by a prefix on that name (`past:`, `pin:`, `segment:`,
 * `index:`), and prefixes can be nested. One sorted list thus records both how the data must be
 * stored and why it is being kept.
 *
 * A holder is `pending` until it has the data, `confirmed` once it does, and `leaving` while other
 * nodes replace it. The transitions are designed so that moving an extent never reduces its
 * redundancy: a leaving holder still counts as a copy, and is normally released only after all
 * regular holders have all of their data.
 *
 * Redundancy is measured as the number of nodes that must fail to make an extent unreadable. It
 * counts nodes rather than slices, because one node may hold several slices of the same extent.
 */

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

/**
 * Concatenates the pages of a file's segment list. Returns undefined if the file has no segments.
 */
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

/**
 * Returns `policies` with the reference count of one policy changed by `by`. A policy whose count
 * drops to zero is removed.
 */
export function withReferenceCount(
  policies: readonly PolicyReferences[],
  policy: string,
  by: number,
): PolicyReferences[] {
  const before = policies.find((each) => each.policy === policy)?.references ?? 0
  const references = before + by
  assert(references >= 0, `the content has no reference under the policy '${policy}'`)
  const others = policies.filter((each) => each.policy !== policy)
  if (references === 0) return others
  const at = others.findIndex((each) => each.policy > policy)
  others.splice(at < 0 ? others.length : at, 0, { policy, references })
  return others
}

/**
 * Returns the policy name under which earlier versions reference content. The content is stored as
 * `policy` specifies, but the reference has no effect on who may read it.
 */
export function pastPolicy(policy: string): string {
  return `${PAST}${policy}`
}

const PAST = 'past:'

/**
 * Checks whether a policy name denotes a reference from an earlier version. See {@link pastPolicy}.
 */
export function isPastPolicy(policy: string): boolean {
  return policy.startsWith(PAST)
}

/**
 * Checks whether content or an extent with these policies is referenced only by earlier versions,
 * either directly or through segmented files.
 */
export function isOnlyPast(policies: readonly string[]): boolean {
  return policies.length > 0 && policies.every((policy) => `:${policy}`.includes(`:${PAST}`))
}

/**
 * Returns the policy name that a cluster pin uses to reference content. Pinned content was
 * published, so anyone may read it unless a path keeps it private.
 */
export function pinPolicy(policy: string): string {
  return `${PIN}${policy}`
}

const PIN = 'pin:'

/** Checks whether a policy name denotes a reference from a cluster pin. See {@link pinPolicy}. */
export function isPinPolicy(policy: string): boolean {
  return policy.startsWith(PIN)
}

/** Checks whether the content is pinned, either directly or as a segment of a pinned file. */
export function isKeptByPin({ policies }: Pick<ContentRecord, 'policies'>): boolean {
  return policies.some(({ policy }) => `:${policy}`.includes(`:${PIN}`))
}

/**
 * Returns the policy name that a file uses to reference one of its segments. Like the policy of an
 * earlier version, it has no effect on who may read the content.
 *
 * @param reference the policy name under which the file itself is referenced
 */
export function segmentPolicy(reference: string, { isIndex }: { isIndex: boolean }): string {
  return `${isIndex ? INDEX : SEGMENT}${reference}`
}

const SEGMENT = 'segment:'
/**
 * Policy prefix for a file's index. An index is read first and changes with every version of its
 * file, so it is stored as full copies under every policy.
 */
export const INDEX = 'index:'

/**
 * Checks whether a policy name denotes a file's reference to one of its segments or to its index.
 */
export function isSegmentPolicy(policy: string): boolean {
  return policy.startsWith(SEGMENT) || policy.startsWith(INDEX)
}

/**
 * Checks whether an entry, an earlier version or a pin references the content. Returns false if it
 * is only used as a segment.
 */
export function isNamed(content: Pick<ContentRecord, 'policies'> | undefined): boolean {
  return content?.policies.some(({ policy }) => !isSegmentPolicy(policy)) ?? false
}

/** Returns the number of files, earlier versions and pins that refer to the content. */
export function namedReferences(content: Pick<ContentRecord, 'policies'> | undefined): number {
  const policies = content?.policies.filter(({ policy }) => !isSegmentPolicy(policy)) ?? []
  return referencesOf({ policies })
}

/**
 * Checks whether a file or a transaction uses the content as a segment. A segment can't itself be
 * segmented.
 */
export function isSegment({ policies }: Pick<ContentRecord, 'policies'>): boolean {
  return policies.some(({ policy }) => isSegmentPolicy(policy))
}

/**
 * Checks whether the content is used only as a segment of other files. Returns false for an index,
 * which represents its file.
 */
export function isOnlySegment(content: Pick<ContentRecord, 'policies'> | undefined): boolean {
  return content?.policies.every(({ policy }) => policy.startsWith(SEGMENT)) ?? false
}

/**
 * Strips the prefixes for earlier versions, pins and segments from a policy name. The index prefix
 * is kept.
 */
export function plainPolicy(policy: string): string {
  if (policy.startsWith(INDEX)) return INDEX + plainPolicy(policy.slice(INDEX.length))
  const prefix = [PAST, PIN, SEGMENT].find((each) => policy.startsWith(each))
  return prefix === undefined ? policy : plainPolicy(policy.slice(prefix.length))
}

/**
 * Returns the names of the policies that determine how content is stored: normalized with
 * {@link plainPolicy}, sorted and deduplicated.
 */
export function storagePolicies({ policies }: Pick<ContentRecord, 'policies'>): string[] {
  const names = policies.map(({ policy }) => plainPolicy(policy))
  return names.length < 2 ? names : [...new Set(names)].sort()
}

/** Checks whether two lists contain the same policies, ignoring their reference counts. */
export function areSamePolicies(
  some: readonly PolicyReferences[],
  others: readonly PolicyReferences[],
): boolean {
  return (
    some.length === others.length && some.every(({ policy }, i) => policy === others[i]!.policy)
  )
}

/**
 * Returns the position of `fileId` among the extent's slices, or undefined if it is not a slice.
 */
export function sliceNumber({ coding }: ExtentRecord, fileId: FileId): number | undefined {
  const number = coding?.slices.findIndex((each) => isSameFile(each, fileId)) ?? -1
  return number < 0 ? undefined : number
}

/**
 * Returns a node's entry in an extent's list of holders. A node has one entry per slice; if there
 * are several, a pending entry is preferred, followed by one that is not leaving.
 */
export function holderOn(
  { holders }: Pick<ExtentRecord, 'holders'>,
  peerId: string,
): Holder | undefined {
  const own = holders.filter((each) => each.peerId === peerId)
  const pending = own.find(({ state }) => state === 'pending')
  return pending ?? own.find(({ state }) => state !== 'leaving') ?? own[0]
}

/**
 * Returns the number of nodes among `holders` that must fail to make the extent unreadable. Pending
 * holders are not counted.
 */
export function copiesOn(
  { coding }: { coding?: Pick<ExtentCoding, 'needed'> | undefined },
  holders: readonly Pick<Holder, 'peerId' | 'state' | 'slice'>[],
): number {
  const complete = holders.filter(({ state }) => state !== 'pending')
  return lossesToDestroy(complete, coding?.needed ?? 0)
}

/** Checks whether an extent can be read from the given holders. */
export function isReadableFrom(...extent: Parameters<typeof copiesOn>): boolean {
  return copiesOn(...extent) > 0
}

/**
 * Returns the smallest number of nodes whose loss makes an extent unreadable, or 0 if it already
 * can't be read from these holders. If several nodes have the same slice, the result may be an
 * underestimate, but never an overestimate.
 *
 * @param holders the holders that have their data. A slice without a number is assumed to differ
 *   from all others
 * @param needed the number of slices needed to read the extent, or 0 for full copies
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
  // Attribute each slice to just one of its nodes: the one with the fewest slices so far.
  const counts = new Map<string, number>()
  const countOf = (peerId: string) => counts.get(peerId) ?? 0
  for (const nodes of [...nodesOfSlices.values()].sort((a, b) => a.length - b.length)) {
    const [emptiest] = nodes.sort((a, b) => countOf(a) - countOf(b)) as [string]
    counts.set(emptiest, countOf(emptiest) + 1)
  }
  return lossesOfSlices([...counts.values()], needed)
}

/**
 * Returns the smallest number of nodes whose loss leaves fewer than `needed` slices, given the
 * number of slices on each node.
 */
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

/** Checks whether a holder of an extent has all of its data for the given file. */
export function hasBytes({ state, missing }: Holder, fileId: FileId): boolean {
  return state !== 'pending' && !missing.some((each) => isSameFile(each, fileId))
}

/** Checks whether two file ids are equal. */
export function isSameFile(a: FileId, b: FileId): boolean {
  return Buffer.compare(a, b) === 0
}

/**
 * Creates the holder entries for a newly written extent. With `isCoded`, each holder's position in
 * `placed` becomes its slice number.
 */
export function newHolders(placed: readonly PlacedHolder[], { isCoded = false } = {}): Holder[] {
  return placed.map(({ peerId, state }, slice) => {
    return { peerId, state, missing: [], ...(isCoded && { slice }) }
  })
}

/** Checks whether any node appears in the list more than once. */
export function hasRepeatedNode(peerIds: readonly string[]): boolean {
  return new Set(peerIds).size < peerIds.length
}

/**
 * Releases the leaving holders once all regular holders have all of their data. Leaving holders are
 * not released while any node holds several slices, because a former holder that comes back may
 * then be needed to save the extent.
 */
function settled(holders: readonly Holder[]): readonly Holder[] {
  const regular = regularHolders(holders)
  const isSpread = !hasRepeatedNode(regular.map(({ peerId }) => peerId))
  const isSettled = regular.every(hasEverything) && isSpread
  return isSettled ? holders.filter(({ state }) => state !== 'leaving') : holders
}

/**
 * Returns an extent's regular holders, which excludes leaving holders and the extra slices on
 * spares. An erasure-coded extent has one regular holder per slice.
 */
export function regularHolders<T extends { state: string; isSpare?: boolean | undefined }>(
  holders: readonly T[],
): T[] {
  return holders.filter(({ state, isSpare }) => state !== 'leaving' && !isSpare)
}

/** Returns the distinct peer ids of the spares that hold extra slices. */
export function sparesAmong(holders: readonly Pick<Holder, 'peerId' | 'isSpare'>[]): string[] {
  return [...new Set(holders.flatMap(({ peerId, isSpare }) => (isSpare ? peerId : [])))]
}

function hasEverything({ state, missing }: Holder): boolean {
  return state === 'confirmed' && missing.length === 0
}

/**
 * Returns the holder that must reconfirm its full copy before the leaving holders are released.
 * Returns undefined if no holder is leaving or another confirmation is outstanding. The holder
 * first reads its entire copy, because otherwise a chunk with undetected corruption could be lost
 * when the others leave.
 */
export function verifyingHolder(holders: readonly Holder[]): Holder | undefined {
  const staying = holders.filter(({ state }) => state !== 'leaving')
  const isWhole = staying.every((each) => hasEverything(each) && each.slice === undefined)
  return isWhole && staying.length < holders.length ? staying[0] : undefined
}

/** Checks whether the cluster is waiting for this node to confirm the extent. */
export function mustConfirm(holders: readonly Holder[], peerId: string): boolean {
  const own = holderOn({ holders }, peerId)
  if (own === undefined) return false
  return (own.state !== 'leaving' && !hasEverything(own)) || own === verifyingHolder(holders)
}

/** Returns the holders with every leaving holder reverted to confirmed. */
export function withLeavingCancelled(holders: readonly Holder[]): readonly Holder[] {
  return holders.map((each) => (each.state === 'leaving' ? { ...each, state: 'confirmed' } : each))
}

/** Returns the new list of holders after `peerId` has confirmed the extent. */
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
 * Returns the new list of holders after `peerId` has lost data. The node becomes pending again,
 * unless it is the last holder of a full copy, in which case it stays confirmed. The last holder of
 * a slice does become pending, because a slice can be reconstructed from the others.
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
 * Returns the new list of holders after `peerId` has lost data. Unlike {@link afterLosing}, this
 * also removes the node if it is a leaving holder, because its lost copy would otherwise count
 * until all new holders are confirmed. The node remains a holder if the extent can't be read from
 * the others.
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
 * Returns the new list of holders after the slices of an erasure-coded extent have been reassigned.
 * This is the counterpart of `afterPlacing`.
 *
 * @param peerIds one node per slice, in slice order
 * @param extra the spares that also hold the first `needed` slices. Any other spares are released
 *   immediately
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
 * Returns the new list of holders after an extent's full copies have been reassigned to `peerIds`.
 * Remaining holders keep their state, and new ones are pending. Former holders that have the data
 * are released only by a confirmation; see {@link verifyingHolder}.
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

/**
 * Returns the total number of references to the content from entries, earlier versions, pins and
 * segmented files.
 */
export function referencesOf({ policies }: Pick<ContentRecord, 'policies'>): number {
  return policies.reduce((sum, { references }) => sum + references, 0)
}
