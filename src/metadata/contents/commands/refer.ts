/** Reference counting for content records. This module is pure. */

import { assert, type DpsError } from '../../../base/index.js'
import type {
  ContentRecord,
  Holder,
  PlacedHolder,
  Segment,
  WrittenContent,
} from '../../../wire/state/types.js'
import { readNode } from '../../members/index.js'
import { stateError } from '../../state-machine/index.js'
import {
  areSamePolicies,
  copiesOn,
  hasBytes,
  isSameFile,
  isSegment,
  isSegmentPolicy,
  newHolders,
  segmentPolicy,
  storagePolicies,
  withReferenceCount,
} from '../extents.js'
import { HOLDERS_MAX } from '../limits.js'
import { SLICE_POLICY } from '../policies.js'
import type { ExtentNumber, FileId } from '../types.js'
import {
  countContent,
  placeContent,
  removeFromExtent,
  type WrittenBundle,
  withoutMissing,
} from './placement.js'
import { checkSize, type LedgerTransaction } from './transaction.js'

export interface NewReference {
  sizeBytes: number
  policy: string
  /** Peer id of the node that wrote the data. */
  putter: string
  /**
   * Where the data was written. Undefined if the node wrote nothing because it expects the cluster
   * to have the data already.
   */
  written: WrittenContent | WrittenBundle | undefined
  /**
   * The desired number of copies. If the cluster already has the content, one of the newly written
   * copies is kept only if fewer than this many online nodes have it. Otherwise the new data is not
   * needed.
   */
  copies: number
}

/**
 * Adds a reference to a content record, creating the record if it doesn't exist.
 *
 * @throws INVALID_ARGUMENT if the existing record has a different size or is a slice
 * @throws UNAVAILABLE (CONTENT_GONE) if the reference depends on content that no longer exists
 * @throws FAILED_PRECONDITION if the written data can't replace the data that a vault has lost
 */
export function refer(tx: LedgerTransaction, fileId: FileId, reference: NewReference): void {
  const { sizeBytes, policy, written, putter } = reference
  const found = tx.content(fileId)
  if (found === undefined) {
    if (written === undefined) throw isGone()
    tx.countUse(policy, 1)
    const content = { sizeBytes, policies: [{ policy, references: 1 }], extent: undefined }
    store(tx, fileId, content, written, putter)
    return
  }
  checkSize(found, sizeBytes)
  // A slice is deleted together with its extent, regardless of any other references to it.
  if (namesOf(found).includes(SLICE_POLICY)) {
    throw stateError('sliceAsFile')
  }
  // A segment can't itself be segmented, so the put would succeed while the file remained lost.
  if (found.fault && written && 'segments' in written && isSegment(found)) {
    throw stateError('lostInVault')
  }
  const isNeededAsSegment = isSegmentPolicy(policy) && found.extent === undefined
  if (isNeededAsSegment && written !== undefined) replaceStorage(tx, fileId, written, putter)
  else if (written !== undefined) addWritten(tx, fileId, found, { ...reference, written })
  referCopy(tx, fileId, policy)
}

/**
 * Returns the CONTENT_GONE error. Its code is not ABORTED, because callers interpret that as a
 * version conflict.
 */
function isGone(): DpsError {
  return stateError('contentGone')
}

/**
 * Records where a content record's data is stored, as described by `written`. The record must not
 * have an extent or segments yet.
 */
function store(
  tx: LedgerTransaction,
  fileId: FileId,
  content: ContentRecord,
  written: WrittenContent,
  putter: string,
): void {
  if ('holders' in written) {
    const extent = placeContent(tx, fileId, content, written, putter)
    tx.setContent(fileId, { ...content, extent })
    return
  }
  const { segments } = written
  if (segments.length < 2) throw stateError('tooFewSegments')
  for (const segment of segments) {
    const found = tx.content(segment.fileId)
    const isThere = found?.extent !== undefined || (found?.vault !== undefined && !found.fault)
    if (!isThere || isSameFile(segment.fileId, fileId)) throw isGone()
    checkSize(found, segment.sizeBytes)
  }
  passOn(tx, segments, [], namesOf(content))
  tx.setContent(fileId, { ...content, extent: undefined })
  tx.setSegments(fileId, segments)
}

/**
 * Switches existing content to a newly written copy, and releases its previous extent or segments.
 *
 * @returns false if nothing changed because the content is a segment, which can't itself be
 *   segmented
 * @throws UNAVAILABLE (CONTENT_GONE) if one of the new segments no longer exists
 */
export function replaceStorage(
  tx: LedgerTransaction,
  fileId: FileId,
  written: WrittenContent,
  putter: string,
): boolean {
  const { vault: _, fault: __, ...content } = tx.content(fileId)!
  if ('segments' in written && isSegment(content)) return false
  const former = content.extent === undefined ? tx.segments(fileId) : undefined
  if (content.extent === undefined) tx.setSegments(fileId, undefined)
  else removeFromExtent(tx, content.extent, fileId, content)
  // Reference the new segments before releasing the old ones, because the two sets may overlap.
  store(tx, fileId, content, written, putter)
  if (former !== undefined) passOn(tx, former, namesOf(content), [])
  return true
}

/**
 * Marks content as cold and releases its extent or segments, because `vault` now stores its data.
 */
export function markCold(tx: LedgerTransaction, fileId: FileId, vault: string): void {
  const { usedAtMs: _, ...content } = existing(tx, fileId)
  tx.setContent(fileId, { ...content, extent: undefined, vault })
  release(tx, fileId, content)
}

function release(tx: LedgerTransaction, fileId: FileId, content: ContentRecord): void {
  if (content.extent !== undefined) {
    removeFromExtent(tx, content.extent, fileId, content)
    return
  }
  passOn(tx, tx.segments(fileId) ?? [], namesOf(content), [])
  tx.setSegments(fileId, undefined)
}

interface NewCopy extends Pick<NewReference, 'putter' | 'copies'> {
  written: WrittenContent
  /**
   * If true and no online node has this file, a pending holder's copy counts immediately, even if
   * that holder doesn't have the extent's other files yet.
   */
  isRescue?: boolean
}

/**
 * Adopts a newly written copy of content that the cluster already has, if that content is
 * under-replicated or lost.
 */
export function addWritten(
  tx: LedgerTransaction,
  fileId: FileId,
  content: ContentRecord,
  copy: NewCopy,
): void {
  const { written, putter } = copy
  const { extent } = content
  const hasCopies = extent !== undefined && tx.extent(extent).coding === undefined
  if (hasCopies && 'holders' in written && written.coding === undefined) {
    const { peerId } = written.holders.find(({ state }) => state === 'confirmed') ?? {}
    if (peerId !== undefined) addCopy(tx, extent, fileId, { ...copy, putter: peerId })
    return
  }
  const stored = tx.segments(fileId) ?? [{ fileId }]
  const online = fewestCopies(tx, stored, (holder) => isOnline(tx, holder))
  const made =
    'segments' in written
      ? fewestCopies(tx, written.segments, (holder) => isOnline(tx, holder))
      : copiesOn(written, newHolders(written.holders, { isCoded: written.coding !== undefined }))
  // Offline holders may come back, so they are only given up for at least as many new copies.
  const isBetter = made > online && online < copy.copies && made >= fewestCopies(tx, stored)
  if (online === 0 || isBetter) replaceStorage(tx, fileId, written, putter)
}

/**
 * Removes a reference to a content record. Removing the last reference deletes the record, and its
 * holders may then free the data.
 */
export function unrefer(tx: LedgerTransaction, fileId: FileId, policy: string): void {
  const before = existing(tx, fileId)
  const policies = withReferenceCount(before.policies, policy, -1)
  tx.countUse(policy, -1)
  if (policies.length > 0) {
    setPolicies(tx, fileId, before, { ...before, policies })
    return
  }
  tx.setContent(fileId, undefined)
  release(tx, fileId, before)
}

/** Adds a reference to an existing content record. No data needs to be transferred. */
export function referCopy(tx: LedgerTransaction, fileId: FileId, policy: string): void {
  const before = existing(tx, fileId)
  tx.countUse(policy, 1)
  setPolicies(tx, fileId, before, {
    ...before,
    policies: withReferenceCount(before.policies, policy, 1),
  })
}

/** Moves one reference to a content record from the policy `from` to the policy `to`. */
export function changeReference(
  tx: LedgerTransaction,
  fileId: FileId,
  from: string,
  to: string,
): void {
  const before = existing(tx, fileId)
  const policies = withReferenceCount(withReferenceCount(before.policies, from, -1), to, 1)
  tx.countUse(from, -1)
  tx.countUse(to, 1)
  setPolicies(tx, fileId, before, { ...before, policies })
}

function existing(tx: LedgerTransaction, fileId: FileId): ContentRecord {
  const content = tx.content(fileId)
  assert(content !== undefined, 'an entry refers to a missing content record')
  return content
}

function namesOf({ policies }: ContentRecord): string[] {
  return policies.map(({ policy }) => policy)
}

/**
 * Stores a content record's new policy references. If the set of policies changed, it notifies the
 * holders, because the policies determine how they treat the content.
 */
function setPolicies(
  tx: LedgerTransaction,
  fileId: FileId,
  before: ContentRecord,
  after: ContentRecord,
): void {
  tx.setContent(fileId, after)
  if (areSamePolicies(before.policies, after.policies)) return
  const { extent } = after
  if (extent === undefined) {
    passOn(tx, tx.segments(fileId) ?? [], namesOf(before), namesOf(after))
    return
  }
  tx.setExtentContent(extent, fileId, true)
  if (storagePolicies(before).join('\0') === storagePolicies(after).join('\0')) return
  const record = tx.extent(extent)
  const policies = countContent(countContent(record.policies, after, 1), before, -1)
  tx.setExtent(extent, { ...record, policies })
}

/**
 * Propagates a change in a file's policies to its segments. Each segment has one reference per
 * policy of the file.
 */
function passOn(
  tx: LedgerTransaction,
  segments: readonly Segment[],
  before: readonly string[],
  after: readonly string[],
): void {
  const added = after.filter((each) => !before.includes(each))
  const removed = before.filter((each) => !after.includes(each))
  for (const [at, { fileId }] of segments.entries()) {
    const role = { isIndex: at === 0 }
    for (const policy of added) referCopy(tx, fileId, segmentPolicy(policy, role))
    for (const policy of removed) unrefer(tx, fileId, segmentPolicy(policy, role))
  }
}

/**
 * Returns the smallest number of node failures that would make any of the `stored` items
 * unreadable, or 0 if one of them has no extent.
 */
function fewestCopies(
  tx: LedgerTransaction,
  stored: readonly { fileId: FileId }[],
  counts: (holder: Holder) => boolean = () => true,
): number {
  return stored.reduce((fewest, { fileId }) => {
    const { extent } = tx.content(fileId) ?? {}
    if (extent === undefined) return 0
    const record = tx.extent(extent)
    const holders = record.holders.filter((each) => hasBytes(each, fileId) && counts(each))
    return Math.min(fewest, copiesOn(record, holders))
  }, Number.POSITIVE_INFINITY)
}

/** Adds the writing node as another holder of a full copy, if the file is under-replicated. */
function addCopy(
  tx: LedgerTransaction,
  extent: ExtentNumber,
  fileId: FileId,
  { putter, copies, isRescue = false }: NewCopy,
): void {
  const record = tx.extent(extent)
  const own = record.holders.find(({ peerId }) => peerId === putter)
  const others = record.holders.filter((each) => each !== own)
  const complete = others.filter((each) => hasBytes(each, fileId) && isOnline(tx, each))
  const isStuck = isRescue && own?.state === 'pending' && complete.length === 0
  if (own !== undefined && own.state !== 'leaving' && !isStuck) {
    // A pending holder confirms the extent itself once it has all of the data.
    const isLacking = own.state === 'confirmed' && !hasBytes(own, fileId)
    if (!isLacking) return
    const [found] = withoutMissing([own], fileId)
    const holders = record.holders.map((each) => (each === own ? found! : each))
    tx.setExtent(extent, { ...record, holders })
    return
  }
  if (complete.length >= copies || others.length >= HOLDERS_MAX) return
  const added: Holder = { peerId: putter, state: 'confirmed', missing: [] }
  if (record.contents === 1) {
    tx.setExtent(extent, { ...record, holders: [...others, added] })
    return
  }
  // The writing node doesn't have this extent's other files, so move the file to a different
  // extent.
  const holders = [...others.filter(({ state }) => state !== 'leaving'), added].map(
    (each): PlacedHolder => ({
      peerId: each.peerId,
      state: hasBytes(each, fileId) ? 'confirmed' : 'pending',
    }),
  )
  replaceStorage(tx, fileId, { holders }, putter)
}

/**
 * Checks whether a holder is online. A node without a record counts as online, which only happens
 * before the cluster record exists.
 */
function isOnline({ view }: LedgerTransaction, { peerId }: Holder): boolean {
  return (readNode(view, peerId)?.state ?? 'online') === 'online'
}
