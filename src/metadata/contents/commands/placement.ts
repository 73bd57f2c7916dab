/** Adds files to extents and removes them. This module is pure. */

import type {
  ContentRecord,
  ExtentRecord,
  Holder,
  PlacedHolder,
  PolicyReferences,
  PurgeRecord,
  WrittenExtent,
} from '../../../wire/state/types.js'
import { stateError } from '../../state-machine/index.js'
import { NEXT_EXTENT } from '../codec.js'
import { isSameFile, newHolders, storagePolicies, withReferenceCount } from '../extents.js'
import { NEXT_EXTENT_KEY } from '../keys.js'
import { PURGES, purgeKey } from '../purges.js'
import type { ExtentNumber, FileId } from '../types.js'
import { findOpenExtent, rememberOpen } from './open-extents.js'
import type { LedgerTransaction } from './transaction.js'

/** An erasure coded extent whose slices contain several files of one command. */
export type WrittenBundle = WrittenExtent & { isBundle: true }

/**
 * Assigns a file to an extent and returns the extent's number. A file that is stored as full copies
 * is added to one of the writing node's open extents, provided that the extent has enough space and
 * the same policies and holders. The files of a bundle share one extent. Otherwise a new extent is
 * created.
 */
export function placeContent(
  tx: LedgerTransaction,
  fileId: FileId,
  content: Pick<ContentRecord, 'sizeBytes' | 'policies'>,
  written: WrittenExtent | WrittenBundle,
  putter: string,
): ExtentNumber {
  const { sizeBytes } = content
  const policies = countContent([], content, 1)
  const isWhole = written.coding === undefined
  const room = isWhole
    ? findOpenExtent(tx, { sizeBytes, policies }, written.holders, putter)
    : 'isBundle' in written
      ? extentOfBundle(tx, written)
      : undefined
  if (room !== undefined) {
    join(tx, room, fileId, content, written.holders)
    return room
  }
  const next = tx.records.slot(NEXT_EXTENT_KEY, NEXT_EXTENT, 1)
  const extent = next.now!
  tx.records.set(next, extent + 1)
  const stored = storedAsWritten(tx, extent, sizeBytes, written)
  tx.addExtent(extent, { contents: 1, sizeBytes, policies, ...stored })
  tx.setExtentContent(extent, fileId, true)
  if (isWhole) rememberOpen(tx, putter, extent)
  return extent
}

/** Returns the extent that an earlier file of the bundle has created, if there is one. */
function extentOfBundle(
  tx: LedgerTransaction,
  { coding }: WrittenExtent,
): ExtentNumber | undefined {
  const slice = coding?.slices[0]?.fileId
  const extent = slice && tx.content(slice)?.extent
  const first = extent === undefined ? undefined : tx.extent(extent).coding?.slices[0]
  return first && isSameFile(first, slice!) ? extent : undefined
}

/**
 * Marks a bundle's extent for rewriting unless it has all of `fileIds`. Otherwise its slices would keep
 * the bytes of a rejected or duplicate file, where a purge can't find them.
 */
export function markIfIncomplete(
  tx: LedgerTransaction,
  bundle: WrittenExtent,
  fileIds: readonly FileId[],
): void {
  const extent = extentOfBundle(tx, bundle)
  if (extent === undefined || fileIds.every((id) => tx.content(id)?.extent === extent)) return
  const record = tx.extent(extent)
  tx.setExtent(extent, { ...record, coding: { ...record.coding!, isStale: true } })
}

/**
 * Replaces an extent's holders and erasure code with the newly written ones. The previous holders
 * are released immediately.
 */
export function replaceHolders(
  tx: LedgerTransaction,
  extent: ExtentNumber,
  written: WrittenExtent,
): void {
  const { coding, ...record } = tx.extent(extent)
  tx.removeSlices(extent, coding)
  tx.setExtent(extent, {
    ...record,
    ...storedAsWritten(tx, extent, record.sizeBytes, written),
  })
}

/**
 * Returns the holders and coding for a newly written extent, and creates the records of its slices.
 */
function storedAsWritten(
  tx: LedgerTransaction,
  extent: ExtentNumber,
  sizeBytes: number,
  { holders, coding }: WrittenExtent,
): Pick<ExtentRecord, 'holders' | 'coding'> {
  if (coding === undefined) return { holders: newHolders(holders) }
  for (const slice of coding.slices) {
    if (tx.content(slice.fileId) !== undefined) {
      throw stateError('sliceOfOtherExtent')
    }
    tx.addSlice(extent, slice.fileId, slice.sizeBytes)
  }
  const slices = coding.slices.map(({ fileId }) => fileId)
  return {
    holders: newHolders(holders, { isCoded: true }),
    coding: { needed: coding.needed, slices, sizeBytes, isStale: false },
  }
}

function join(
  tx: LedgerTransaction,
  extent: ExtentNumber,
  fileId: FileId,
  content: Pick<ContentRecord, 'sizeBytes' | 'policies'>,
  placed: readonly PlacedHolder[],
): void {
  const record = tx.extent(extent)
  const isLacking = ({ state }: Holder, i: number) =>
    state === 'confirmed' && placed[i]!.state === 'pending'
  const holders = record.holders.some(isLacking)
    ? record.holders.map((holder, i) =>
        isLacking(holder, i) ? { ...holder, missing: [...holder.missing, fileId] } : holder,
      )
    : record.holders
  const { coding } = record
  tx.setExtent(extent, {
    ...(coding && { coding: { ...coding, sizeBytes: coding.sizeBytes + content.sizeBytes } }),
    contents: record.contents + 1,
    sizeBytes: record.sizeBytes + content.sizeBytes,
    policies: countContent(record.policies, content, 1),
    holders,
  })
  tx.setExtentContent(extent, fileId, true)
}

/** Removes a file from its extent, and deletes the extent if it is now empty. */
export function removeFromExtent(
  tx: LedgerTransaction,
  extent: ExtentNumber,
  fileId: FileId,
  content: ContentRecord,
): void {
  const record = tx.extent(extent)
  tx.setExtentContent(extent, fileId, false)
  if (record.contents === 1) {
    tx.removeExtent(extent)
    return
  }
  const { coding } = record
  const sizeBytes = record.sizeBytes - content.sizeBytes
  tx.setExtent(extent, {
    ...record,
    ...(coding && 2 * sizeBytes < coding.sizeBytes && { coding: { ...coding, isStale: true } }),
    contents: record.contents - 1,
    sizeBytes,
    policies: countContent(record.policies, content, -1),
    holders: withoutMissing(record.holders, fileId),
  })
  const purge = coding && tx.records.slot(purgeKey(fileId), PURGES).now
  if (purge !== undefined) markSlices(tx, extent, purge)
}

/**
 * Records that a segment or slice contains purged data, so that it is rewritten and then erased
 * once it is no longer referenced.
 */
export function markPurged(
  { records }: LedgerTransaction,
  fileId: FileId,
  purge: PurgeRecord,
): void {
  const slot = records.slot(purgeKey(fileId), PURGES)
  if (slot.now === undefined) records.set(slot, { ...purge, isPart: true })
}

/**
 * Applies {@link markPurged} to all slices of an extent and marks the extent for rewriting. Does
 * nothing if the extent is not erasure coded.
 */
export function markSlices(tx: LedgerTransaction, extent: ExtentNumber, purge: PurgeRecord): void {
  const record = tx.findExtent(extent)
  if (record?.coding === undefined) return
  for (const fileId of record.coding.slices) markPurged(tx, fileId, purge)
  tx.setExtent(extent, { ...record, coding: { ...record.coding, isStale: true } })
}

/** Returns the holders with `fileId` removed from their lists of missing files. */
export function withoutMissing(holders: readonly Holder[], fileId: FileId): readonly Holder[] {
  const isMissing = (each: FileId) => isSameFile(each, fileId)
  if (!holders.some(({ missing }) => missing.some(isMissing))) return holders
  return holders.map((holder) =>
    holder.missing.some(isMissing)
      ? { ...holder, missing: holder.missing.filter((each) => !isMissing(each)) }
      : holder,
  )
}

/**
 * Returns an extent's policy reference counts after adding (`by` is 1) or removing (`by` is -1) one
 * file.
 */
export function countContent(
  policies: readonly PolicyReferences[],
  content: Pick<ContentRecord, 'policies'>,
  by: 1 | -1,
): readonly PolicyReferences[] {
  let sum = policies
  for (const policy of storagePolicies(content)) sum = withReferenceCount(sum, policy, by)
  return sum
}
