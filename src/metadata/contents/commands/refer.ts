/** References to contents. Pure. */
import { assert, DpsError } from '../../../base/index.js'
import { readNode } from '../../cluster/records.js'
import {
  areSamePolicies,
  basePolicy,
  counted,
  extentsOf,
  hasBytes,
  isNumbered,
  isPatched,
  isReadableFrom,
  isUnnumbered,
  keepingPolicies,
} from '../extents.js'
import { holderKey } from '../keys.js'
import { HOLDERS_MAX } from '../limits.js'
import type { PatchedParts } from '../patches.js'
import { patchPolicy } from '../policies.js'
import type {
  ContentRecord,
  ExtentNumber,
  FileId,
  Holder,
  NumberedContent,
  PatchedContent,
  PlacedHolder,
  UnnumberedContent,
} from '../types.js'
import { checkSize, type LedgerDraft } from './draft.js'
import { countContent, type Placement, placeContent, takeOut, withoutMissing } from './placement.js'
import { unreferUnnumbered } from './unnumbered.js'

export interface NewReference {
  sizeBytes: number
  policy: string
  /** Peer id of the node that takes the put. It has the bytes on disk. */
  putter: string
  /** Used if the cluster doesn't have the content yet. */
  placement: Placement
  /**
   * If the cluster has the content already, the putter becomes another holder of each extent that fewer online
   * nodes than this have. Otherwise its bytes are not needed.
   */
  copies: number
  /** Set if the putter and the placed holders have only this patch, and not the bytes of the content. */
  parts?: PatchedParts | undefined
  /** True if the putter has no bytes at all, because it expects the cluster to have the content. */
  isKnown?: boolean | undefined
}

/** A content whose policies can be changed. */
type Counted = NumberedContent | PatchedContent

/**
 * Adds a reference to a content, and creates the content if there is none.
 *
 * @throws INVALID_ARGUMENT if the content has another size, ABORTED if it needs a content that is gone
 */
export function refer(draft: LedgerDraft, fileId: FileId, reference: NewReference): void {
  const { sizeBytes, policy, parts, isKnown = false } = reference
  const found = draft.content(fileId)
  draft.countUse(policy, 1)
  if (found === undefined) {
    if (isKnown) throw isGone()
    const content = { sizeBytes, policies: [{ policy, references: 1 }], unmarkedPolicy: '' }
    if (parts !== undefined) {
      addPatched(draft, fileId, { ...content, isPatched: true }, parts, reference)
      return
    }
    const firstExtent = placeContent(draft, fileId, content, reference)
    draft.setContent(fileId, { ...content, firstExtent })
    return
  }
  checkSize(found, sizeBytes)
  const before = countable(draft, fileId, found)
  const after = { ...before, policies: counted(before.policies, policy, 1) }
  setPolicies(draft, fileId, before, after)
  if (isPatched(after) || parts !== undefined || isKnown) return
  if (extentsOf(after).some((extent) => isLost(draft, extent))) {
    for (const extent of extentsOf(after)) takeOut(draft, extent, fileId, after)
    const firstExtent = placeContent(draft, fileId, after, reference)
    draft.setContent(fileId, { ...after, firstExtent })
    return
  }
  addCopies(draft, fileId, after, reference)
}

function addPatched(
  draft: LedgerDraft,
  fileId: FileId,
  content: PatchedContent,
  parts: PatchedParts,
  { putter, copies, placement }: NewReference,
): void {
  const { base, patch } = parts
  const found = draft.content(base.fileId)
  if (found === undefined || !isNumbered(found)) throw isGone()
  checkSize(found, base.sizeBytes)
  const [policy] = keepingPolicies(content) as [string]
  referCopy(draft, base.fileId, basePolicy(policy))
  const where = { putter, copies, placement: () => placement(0) }
  refer(draft, patch.fileId, { sizeBytes: patch.sizeBytes, policy: patchPolicy(policy), ...where })
  draft.setContent(fileId, content)
  draft.setParts(fileId, parts)
}

function isGone(): DpsError {
  return new DpsError('ABORTED', 'the file shares its bytes with one that was removed meanwhile')
}

/**
 * Gives a patched file extents of its own, and releases its parts.
 *
 * @returns the contents that were removed, as {@link unrefer} does
 */
export function mergePatch(
  draft: LedgerDraft,
  fileId: FileId,
  holders: readonly PlacedHolder[],
): ContentRecord[] {
  const found = draft.content(fileId)
  if (found === undefined || !isPatched(found)) return []
  const { isPatched: _, ...content } = found
  const where = { placement: () => holders, putter: holders[0]!.peerId }
  draft.setContent(fileId, { ...content, firstExtent: placeContent(draft, fileId, content, where) })
  return releaseParts(draft, fileId, found)
}

function releaseParts(draft: LedgerDraft, fileId: FileId, file: PatchedContent): ContentRecord[] {
  const parts = draft.parts(fileId)!
  draft.setParts(fileId, undefined)
  return keepingPolicies(file).flatMap((policy) => unreferParts(draft, parts, policy))
}

function unreferParts(draft: LedgerDraft, parts: PatchedParts, policy: string): ContentRecord[] {
  return [
    ...unrefer(draft, parts.patch.fileId, patchPolicy(policy)),
    ...unrefer(draft, parts.base.fileId, basePolicy(policy)),
  ]
}

/** Makes the putter another holder of each extent that has too few copies. */
export function addCopies(
  draft: LedgerDraft,
  fileId: FileId,
  content: NumberedContent,
  reference: NewCopy,
): void {
  for (const extent of extentsOf(content)) addCopy(draft, extent, fileId, content, reference)
}

/**
 * Removes a reference to a content. With the last one the content is removed, and its holders may free it.
 *
 * @param policy the policy that the entry stores, if any
 * @returns the removed contents: none if it has other references, and also the parts of a patched file if nothing else
 * needs them
 */
export function unrefer(
  draft: LedgerDraft,
  fileId: FileId,
  policy: string | undefined,
): ContentRecord[] {
  const before = draft.content(fileId)
  assert(before !== undefined, 'an entry names a content that is not there')
  const policies = counted(before.policies, policy ?? before.unmarkedPolicy, -1)
  draft.countUse(policy ?? before.unmarkedPolicy, -1)
  if (isUnnumbered(before))
    return unreferUnnumbered(draft, fileId, before, policies) ? [before] : []
  if (policies.length > 0) {
    setPolicies(draft, fileId, before, { ...before, policies })
    return []
  }
  draft.setContent(fileId, undefined)
  if (isPatched(before)) return [before, ...releaseParts(draft, fileId, before)]
  for (const extent of extentsOf(before)) takeOut(draft, extent, fileId, before)
  return [before]
}

/**
 * Adds a reference with the policy of an existing one. No node needs the bytes for that.
 *
 * @param policy the policy that the existing entry stores, if any
 * @returns the policy
 */
export function referCopy(draft: LedgerDraft, fileId: FileId, policy: string | undefined): string {
  const found = draft.content(fileId)
  assert(found !== undefined, 'an entry names a content that is not there')
  const before = countable(draft, fileId, found)
  const added = policy ?? before.unmarkedPolicy
  draft.countUse(added, 1)
  setPolicies(draft, fileId, before, { ...before, policies: counted(before.policies, added, 1) })
  return added
}

/**
 * Changes the policy of one reference to a content.
 *
 * @param from the policy that the entry stores, if any
 * @returns the policy that the reference had
 */
export function changeReference(
  draft: LedgerDraft,
  fileId: FileId,
  from: string | undefined,
  change: (policy: string) => string,
): string {
  const found = draft.content(fileId)
  assert(found !== undefined, 'an entry names a content that is not there')
  const before = countable(draft, fileId, found)
  const policy = from ?? before.unmarkedPolicy
  const changed = change(policy)
  const policies = counted(counted(before.policies, policy, -1), changed, 1)
  draft.countUse(policy, -1)
  draft.countUse(changed, 1)
  setPolicies(draft, fileId, before, { ...before, policies })
  return policy
}

function countable(draft: LedgerDraft, fileId: FileId, content: ContentRecord): Counted {
  return isUnnumbered(content) ? giveNumberedExtents(draft, fileId, content) : content
}

/** Gives numbered extents to a content that an older program wrote. */
export function giveNumberedExtents(
  draft: LedgerDraft,
  fileId: FileId,
  { sizeBytes, policies, unmarkedPolicy, holders }: UnnumberedContent,
): NumberedContent {
  for (const peerId of holders) draft.records.flag(holderKey(peerId, fileId), false)
  const placed = holders.map((peerId): PlacedHolder => ({ peerId, state: 'confirmed' }))
  const content = { sizeBytes, policies, unmarkedPolicy }
  const where = { placement: () => placed, putter: holders[0]! }
  const numbered = { ...content, firstExtent: placeContent(draft, fileId, content, where) }
  draft.setContent(fileId, numbered)
  return numbered
}

/** Notifies the holders if the set of policies changed, because it determines how they treat the content. */
function setPolicies(draft: LedgerDraft, fileId: FileId, before: Counted, after: Counted): void {
  draft.setContent(fileId, after)
  if (areSamePolicies(before.policies, after.policies)) return
  if (isPatched(after)) {
    passOnPolicies(draft, draft.parts(fileId)!, keepingPolicies(before), keepingPolicies(after))
    return
  }
  const isKeptAlike = keepingPolicies(before).join('\0') === keepingPolicies(after).join('\0')
  for (const extent of extentsOf(after)) {
    draft.setExtentContent(extent, fileId, true)
    if (isKeptAlike) continue
    const record = draft.extent(extent)
    const policies = countContent(countContent(record.policies, after, 1), before, -1)
    draft.setExtent(extent, { ...record, policies })
  }
}

/** The parts of a patched file have one reference for each of its policies. */
function passOnPolicies(
  draft: LedgerDraft,
  parts: PatchedParts,
  before: readonly string[],
  after: readonly string[],
): void {
  for (const policy of after.filter((each) => !before.includes(each))) {
    referCopy(draft, parts.base.fileId, basePolicy(policy))
    referCopy(draft, parts.patch.fileId, patchPolicy(policy))
  }
  for (const policy of before) if (!after.includes(policy)) unreferParts(draft, parts, policy)
}

/** Whether this is a patched file that can't be read from the nodes that are online. */
export function isPatchedLost(draft: LedgerDraft, fileId: FileId): boolean {
  const content = draft.content(fileId)
  if (content === undefined || !isPatched(content)) return false
  const { base, patch } = draft.parts(fileId)!
  return [base, patch].some((part) => {
    const found = draft.content(part.fileId)!
    return isNumbered(found) && extentsOf(found).some((extent) => !isReadable(draft, extent))
  })
}

/** Whether too few slices are left to read an erasure coded extent. */
function isLost(draft: LedgerDraft, extent: ExtentNumber): boolean {
  return draft.extent(extent).coding !== undefined && !isReadable(draft, extent)
}

function isReadable(draft: LedgerDraft, extent: ExtentNumber): boolean {
  const record = draft.extent(extent)
  return isReadableFrom(
    record,
    record.holders.filter((each) => isOnline(draft, each)),
  )
}

interface NewCopy extends Pick<NewReference, 'putter' | 'copies'> {
  /** True: a pending holder doesn't wait for the other files of the extent if no online node has this one. */
  isRescue?: boolean
}

/** Makes the putter of bytes that the cluster has already another holder, if copies are lacking. */
function addCopy(
  draft: LedgerDraft,
  extent: ExtentNumber,
  fileId: FileId,
  content: NumberedContent,
  { putter, copies, isRescue = false }: NewCopy,
): void {
  const record = draft.extent(extent)
  // An erasure coded extent needs no whole copy, because its slices can be read.
  if (record.coding !== undefined) return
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
  const placed = [...others.filter(({ state }) => state !== 'leaving'), added].map(
    (each): PlacedHolder => ({
      peerId: each.peerId,
      state: hasBytes(each, fileId) ? 'confirmed' : 'pending',
    }),
  )
  takeOut(draft, extent, fileId, content)
  const firstExtent = placeContent(draft, fileId, content, { placement: () => placed, putter })
  draft.setContent(fileId, { ...content, firstExtent })
}

/** A node without a record counts as online: that happens only before the cluster has its own record. */
function isOnline({ view }: LedgerDraft, { peerId }: Holder): boolean {
  return (readNode(view, peerId)?.state ?? 'online') === 'online'
}
