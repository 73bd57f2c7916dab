/** References to contents. Pure. */

import { assert, DpsError } from '../../../base/index.js'
import type {
  ContentRecord,
  Holder,
  PlacedHolder,
  Segment,
  WrittenContent,
} from '../../../wire/state/types.js'
import { readNode } from '../../members/index.js'
import {
  areSamePolicies,
  copiesOn,
  counted,
  hasBytes,
  isSameFile,
  isSegment,
  isSegmentPolicy,
  keepingPolicies,
  newHolders,
  segmentPolicy,
} from '../extents.js'
import { HOLDERS_MAX } from '../limits.js'
import { SLICE_POLICY } from '../policies.js'
import type { ExtentNumber, FileId } from '../types.js'
import { checkSize, type LedgerDraft } from './draft.js'
import { countContent, placeContent, takeOut, withoutMissing } from './placement.js'

export interface NewReference {
  sizeBytes: number
  policy: string
  /** Peer id of the node that has written the content. */
  putter: string
  /** Undefined if the putter has written nothing, because it expects the cluster to have the content. */
  written: WrittenContent | undefined
  /**
   * If the cluster has the content already, one of the new copies is kept if fewer online nodes than this have one.
   * Otherwise the written bytes are not needed.
   */
  copies: number
}

/**
 * Adds a reference to a content, and creates the content if there is none.
 *
 * @throws INVALID_ARGUMENT if the content has another size or is a slice, UNAVAILABLE (CONTENT_GONE) if it needs a content that is gone,
 * FAILED_PRECONDITION if the written bytes can't replace those that a vault has lost
 */
export function refer(draft: LedgerDraft, fileId: FileId, reference: NewReference): void {
  const { sizeBytes, policy, written, putter } = reference
  const found = draft.content(fileId)
  if (found === undefined) {
    if (written === undefined) throw isGone()
    draft.countUse(policy, 1)
    const content = { sizeBytes, policies: [{ policy, references: 1 }], extent: undefined }
    store(draft, fileId, content, written, putter)
    return
  }
  checkSize(found, sizeBytes)
  // It is removed with its extent, whatever else refers to it.
  if (namesOf(found).includes(SLICE_POLICY)) {
    throw new DpsError('INVALID_ARGUMENT', 'this CID names an erasure coded slice, not a file')
  }
  // A segment can't get segments, so the put would succeed and leave the file lost.
  if (found.fault && written && 'segments' in written && isSegment(found)) {
    const message =
      'a vault has lost this file, and a later version still refers to its bytes there'
    throw new DpsError('FAILED_PRECONDITION', message, {
      hint: 'first put that version again, or purge it; list it with: dps-node repair ls',
    })
  }
  const isNeededAsSegment = isSegmentPolicy(policy) && found.extent === undefined
  if (isNeededAsSegment && written !== undefined) storeAnew(draft, fileId, written, putter)
  else if (written !== undefined) addWritten(draft, fileId, found, { ...reference, written })
  referCopy(draft, fileId, policy)
}

/** Not ABORTED, which callers take for a conflict with the version that they expect. */
function isGone(): DpsError {
  const message = 'the file shares its bytes with one that was removed or rewritten meanwhile'
  return new DpsError('UNAVAILABLE', message, { reason: 'CONTENT_GONE', hint: 'try again' })
}

/** Saves the record of a content that has neither an extent nor segments now. */
function store(
  draft: LedgerDraft,
  fileId: FileId,
  content: ContentRecord,
  written: WrittenContent,
  putter: string,
): void {
  if ('holders' in written) {
    const extent = placeContent(draft, fileId, content, written, putter)
    draft.setContent(fileId, { ...content, extent })
    return
  }
  const { segments } = written
  if (segments.length < 2) throw new DpsError('INVALID_ARGUMENT', 'a file has too few segments')
  for (const segment of segments) {
    const found = draft.content(segment.fileId)
    const isThere = found?.extent !== undefined || (found?.vault !== undefined && !found.fault)
    if (!isThere || isSameFile(segment.fileId, fileId)) throw isGone()
    checkSize(found, segment.sizeBytes)
  }
  passOn(draft, segments, [], namesOf(content))
  draft.setContent(fileId, { ...content, extent: undefined })
  draft.setSegments(fileId, segments)
}

/**
 * Keeps an existing content as it was written anew, and releases the former extent or segments.
 *
 * @returns false if nothing has changed, because the content is a segment, which can't have segments
 * @throws UNAVAILABLE (CONTENT_GONE) if one of the segments is gone
 */
export function storeAnew(
  draft: LedgerDraft,
  fileId: FileId,
  written: WrittenContent,
  putter: string,
): boolean {
  const { vault: _, fault: __, ...content } = draft.content(fileId)!
  if ('segments' in written && isSegment(content)) return false
  const former = content.extent === undefined ? draft.segments(fileId) : undefined
  if (content.extent === undefined) draft.setSegments(fileId, undefined)
  else takeOut(draft, content.extent, fileId, content)
  // First, because the former and the new segments may be partly the same.
  store(draft, fileId, content, written, putter)
  if (former !== undefined) passOn(draft, former, namesOf(content), [])
  return true
}

/** Releases the extent or the segments of a content, because a vault has its bytes. */
export function cool(draft: LedgerDraft, fileId: FileId, vault: string): void {
  const { usedAtMs: _, ...content } = existing(draft, fileId)
  draft.setContent(fileId, { ...content, extent: undefined, vault })
  release(draft, fileId, content)
}

function release(draft: LedgerDraft, fileId: FileId, content: ContentRecord): void {
  if (content.extent !== undefined) {
    takeOut(draft, content.extent, fileId, content)
    return
  }
  passOn(draft, draft.segments(fileId) ?? [], namesOf(content), [])
  draft.setSegments(fileId, undefined)
}

interface NewCopy extends Pick<NewReference, 'putter' | 'copies'> {
  written: WrittenContent
  /** True: a pending holder doesn't wait for the other files of the extent if no online node has this one. */
  isRescue?: boolean
}

/** Uses bytes that were written for a content that the cluster has already, if copies are lacking or it is lost. */
export function addWritten(
  draft: LedgerDraft,
  fileId: FileId,
  content: ContentRecord,
  copy: NewCopy,
): void {
  const { written, putter } = copy
  const { extent } = content
  const hasCopies = extent !== undefined && draft.extent(extent).coding === undefined
  if (hasCopies && 'holders' in written && written.coding === undefined) {
    const { peerId } = written.holders.find(({ state }) => state === 'confirmed') ?? {}
    if (peerId !== undefined) addCopy(draft, extent, fileId, { ...copy, putter: peerId })
    return
  }
  const stored = draft.segments(fileId) ?? [{ fileId }]
  const online = fewestCopies(draft, stored, (holder) => isOnline(draft, holder))
  const made =
    'segments' in written
      ? fewestCopies(draft, written.segments, (holder) => isOnline(draft, holder))
      : copiesOn(written, newHolders(written.holders, { isCoded: written.coding !== undefined }))
  // Holders that are away may return, so they are only given up for at least as many.
  const isBetter = made > online && online < copy.copies && made >= fewestCopies(draft, stored)
  if (online === 0 || isBetter) storeAnew(draft, fileId, written, putter)
}

/** Removes a reference to a content. With the last one the content is removed, and its holders may free it. */
export function unrefer(draft: LedgerDraft, fileId: FileId, policy: string): void {
  const before = existing(draft, fileId)
  const policies = counted(before.policies, policy, -1)
  draft.countUse(policy, -1)
  if (policies.length > 0) {
    setPolicies(draft, fileId, before, { ...before, policies })
    return
  }
  draft.setContent(fileId, undefined)
  release(draft, fileId, before)
}

/** Adds a reference to an existing content. No node needs the bytes for that. */
export function referCopy(draft: LedgerDraft, fileId: FileId, policy: string): void {
  const before = existing(draft, fileId)
  draft.countUse(policy, 1)
  setPolicies(draft, fileId, before, { ...before, policies: counted(before.policies, policy, 1) })
}

/** Changes the policy of one reference to a content. */
export function changeReference(
  draft: LedgerDraft,
  fileId: FileId,
  from: string,
  to: string,
): void {
  const before = existing(draft, fileId)
  const policies = counted(counted(before.policies, from, -1), to, 1)
  draft.countUse(from, -1)
  draft.countUse(to, 1)
  setPolicies(draft, fileId, before, { ...before, policies })
}

function existing(draft: LedgerDraft, fileId: FileId): ContentRecord {
  const content = draft.content(fileId)
  assert(content !== undefined, 'an entry names a content that is not there')
  return content
}

function namesOf({ policies }: ContentRecord): string[] {
  return policies.map(({ policy }) => policy)
}

/** Notifies the holders if the set of policies changed, because it determines how they treat the content. */
function setPolicies(
  draft: LedgerDraft,
  fileId: FileId,
  before: ContentRecord,
  after: ContentRecord,
): void {
  draft.setContent(fileId, after)
  if (areSamePolicies(before.policies, after.policies)) return
  const { extent } = after
  if (extent === undefined) {
    passOn(draft, draft.segments(fileId) ?? [], namesOf(before), namesOf(after))
    return
  }
  draft.setExtentContent(extent, fileId, true)
  if (keepingPolicies(before).join('\0') === keepingPolicies(after).join('\0')) return
  const record = draft.extent(extent)
  const policies = countContent(countContent(record.policies, after, 1), before, -1)
  draft.setExtent(extent, { ...record, policies })
}

/** Each segment has one reference for each policy of its file. */
function passOn(
  draft: LedgerDraft,
  segments: readonly Segment[],
  before: readonly string[],
  after: readonly string[],
): void {
  const added = after.filter((each) => !before.includes(each))
  const removed = before.filter((each) => !after.includes(each))
  for (const [at, { fileId }] of segments.entries()) {
    const role = { isIndex: at === 0 }
    for (const policy of added) referCopy(draft, fileId, segmentPolicy(policy, role))
    for (const policy of removed) unrefer(draft, fileId, segmentPolicy(policy, role))
  }
}

/** The number of nodes that must fail before one of these contents can't be read. 0 if one has no extent. */
function fewestCopies(
  draft: LedgerDraft,
  stored: readonly { fileId: FileId }[],
  counts: (holder: Holder) => boolean = () => true,
): number {
  return stored.reduce((fewest, { fileId }) => {
    const { extent } = draft.content(fileId) ?? {}
    if (extent === undefined) return 0
    const record = draft.extent(extent)
    const holders = record.holders.filter((each) => hasBytes(each, fileId) && counts(each))
    return Math.min(fewest, copiesOn(record, holders))
  }, Number.POSITIVE_INFINITY)
}

/** Makes the putter another holder of a whole copy, if copies are lacking. */
function addCopy(
  draft: LedgerDraft,
  extent: ExtentNumber,
  fileId: FileId,
  { putter, copies, isRescue = false }: NewCopy,
): void {
  const record = draft.extent(extent)
  const own = record.holders.find(({ peerId }) => peerId === putter)
  const others = record.holders.filter((each) => each !== own)
  const complete = others.filter((each) => hasBytes(each, fileId) && isOnline(draft, each))
  const isStuck = isRescue && own?.state === 'pending' && complete.length === 0
  if (own !== undefined && own.state !== 'leaving' && !isStuck) {
    // A pending holder confirms the extent itself, when it has all of it.
    const isLacking = own.state === 'confirmed' && !hasBytes(own, fileId)
    if (!isLacking) return
    const [found] = withoutMissing([own], fileId)
    const holders = record.holders.map((each) => (each === own ? found! : each))
    draft.setExtent(extent, { ...record, holders })
    return
  }
  if (complete.length >= copies || others.length >= HOLDERS_MAX) return
  const added: Holder = { peerId: putter, state: 'confirmed', missing: [] }
  if (record.contents === 1) {
    draft.setExtent(extent, { ...record, holders: [...others, added] })
    return
  }
  // The putter doesn't have the other files of this extent, so the content moves to another extent.
  const holders = [...others.filter(({ state }) => state !== 'leaving'), added].map(
    (each): PlacedHolder => ({
      peerId: each.peerId,
      state: hasBytes(each, fileId) ? 'confirmed' : 'pending',
    }),
  )
  storeAnew(draft, fileId, { holders }, putter)
}

/** A node without a record counts as online: that happens only before the cluster has its own record. */
function isOnline({ view }: LedgerDraft, { peerId }: Holder): boolean {
  return (readNode(view, peerId)?.state ?? 'online') === 'online'
}
