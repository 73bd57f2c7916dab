/** Functions that read the ledger from a view of the state. */

import { type AbortOptions, yieldEvery } from '../../base/index.js'
import type { ContentRecord, ExtentRecord, Holder, Segment } from '../../wire/state/types.js'
import {
  bytesOfKey,
  type Getter,
  keyAfter,
  PREFIX,
  rangeOf,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { CONTENTS, EXTENTS, SEGMENTS } from './codec.js'
import type { ExtentGroup, ExtentIndex } from './extent-index.js'
import { copiesOn, hasBytes, isReadableFrom, joinedPages, sliceNumber } from './extents.js'
import {
  ALL_EXTENTS,
  ALL_SEGMENTS,
  contentKey,
  extentKey,
  extentOfKey,
  segmentsKey,
  untidyFileKey,
} from './keys.js'
import { contentsOfExtents, extentsPlacedOn } from './placements.js'
import { SLICE_POLICY } from './policies.js'
import type { ExtentNumber, FileId } from './types.js'

/** Returns a file's content record, or undefined if the cluster doesn't have the file. */
export function contentOf(state: Getter, fileId: FileId): ContentRecord | undefined {
  return state.get(contentKey(fileId))?.record(CONTENTS)
}

/**
 * Returns the name of the vault that holds the only copy of a file, or undefined if the file is not
 * cold.
 */
export function coldVaultOf(state: Getter, fileId: FileId): string | undefined {
  return contentOf(state, fileId)?.vault
}

/**
 * Yields all content records in pages, sorted by file id.
 *
 * @param options.after starts after this file id, to continue an earlier listing
 */
export async function* allContents(
  view: View,
  { after, ...options }: AbortOptions & { after?: FileId | undefined } = {},
): AsyncGenerator<{ fileId: FileId; content: ContentRecord }[]> {
  const all = rangeOf(PREFIX.contents)
  const gte = after ? keyAfter(bytesOfKey(contentKey(after))) : all.gte
  for await (const rows of view.range({ ...all, gte }, options)) {
    yield rows.map(([key, value]) => ({
      fileId: Uint8Array.from(key.subarray(PREFIX.contents.length)),
      content: CONTENTS.decode(value),
    }))
  }
}

/** Returns an extent's record, or undefined if the extent doesn't exist. */
export function extentOf(state: Getter, extent: ExtentNumber): ExtentRecord | undefined {
  return state.get(extentKey(extent))?.record(EXTENTS)
}

/**
 * Returns the extent that contains a file. Returns undefined if the file is segmented, cold or
 * unknown to the cluster.
 */
export function extentWith(state: Getter, fileId: FileId): ExtentRecord | undefined {
  const { extent } = contentOf(state, fileId) ?? {}
  return extent === undefined ? undefined : extentOf(state, extent)
}

/**
 * Returns the segments of a file, starting with its index, or undefined if the file is not
 * segmented.
 */
export function segmentsOf(state: Getter, fileId: FileId): readonly Segment[] | undefined {
  if (contentOf(state, fileId)?.extent !== undefined) return undefined
  return joinedPages((page) => state.get(segmentsKey(fileId, page))?.record(SEGMENTS))
}

/**
 * Returns the id of the object that contains a file's root manifest, which is the first item of
 * {@link storedAs}. Reads at most two records.
 */
export function firstStoredAs(state: Getter, fileId: FileId): FileId {
  if (contentOf(state, fileId)?.extent !== undefined) return fileId
  return state.get(segmentsKey(fileId, 0))?.record(SEGMENTS)[0]?.fileId ?? fileId
}

/**
 * Returns the ids under which a file's blocks are stored: its segments if it is segmented, and
 * otherwise its own id.
 */
export function storedAs(state: Getter, fileId: FileId): FileId[] {
  return segmentsOf(state, fileId)?.map((segment) => segment.fileId) ?? [fileId]
}

/**
 * Returns the cold parts of a file, which are either the file itself or some of its segments. See
 * {@link storedAs}.
 */
export function coldParts(
  state: Getter,
  fileId: FileId,
): (ContentRecord & { fileId: FileId; vault: string })[] {
  return storedAs(state, fileId).flatMap((stored) => {
    const content = contentOf(state, stored)
    return content?.vault === undefined ? [] : { ...content, fileId: stored, vault: content.vault }
  })
}

/**
 * Returns the total size, in bytes, of the parts of a file that are not cold. See {@link storedAs}.
 */
export function localBytesOf(state: Getter, fileId: FileId): number {
  return storedAs(state, fileId).reduce((sum, stored) => {
    const content = contentOf(state, stored)
    return content?.extent === undefined ? sum : sum + content.sizeBytes
  }, 0)
}

/** Yields every segmented file, together with the result of {@link segmentsOf}. */
export async function* segmentedFiles(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<{ fileId: FileId; segments: readonly Segment[] }> {
  for await (const rows of view.range(ALL_SEGMENTS, options)) {
    for (const [key] of rows) {
      const fileId = key.slice(PREFIX.segments.length, -1)
      // The file may have been removed since the page was read.
      const segments = key.at(-1) === 0 ? segmentsOf(view, fileId) : undefined
      if (segments !== undefined) yield { fileId, segments }
    }
  }
}

/**
 * Returns the next batch of segmented files that are flagged for rewriting because they use only
 * part of a segment or may be public. The batch is sorted by file id.
 */
export async function untidyFiles(
  view: View,
  { after, limit, ...options }: AbortOptions & { after?: FileId | undefined; limit: number },
): Promise<FileId[]> {
  const all = rangeOf(PREFIX.untidyFiles)
  const gte = after ? keyAfter(bytesOfKey(untidyFileKey(after))) : all.gte
  const fileIds: FileId[] = []
  for await (const rows of view.range({ ...all, gte, limit }, options))
    for (const [key] of rows) fileIds.push(Uint8Array.from(key.subarray(PREFIX.untidyFiles.length)))
  return fileIds
}

/**
 * Returns the distinct peer ids of the holders that match `isChosen`, across all extents that
 * contain blocks of the file.
 */
function holdersWhere(
  state: Getter,
  fileId: FileId,
  isChosen: (holder: Holder, fileId: FileId) => boolean,
): string[] {
  const found = storedAs(state, fileId).flatMap((stored) => {
    return extentWith(state, stored)?.holders.filter((each) => isChosen(each, stored)) ?? []
  })
  return [...new Set(found.map(({ peerId }) => peerId))]
}

/**
 * Returns the peer ids of the nodes that store any of this file's data. The nodes that store its
 * manifests come first.
 */
export function holdersOf(state: Getter, fileId: FileId): string[] {
  return holdersWhere(state, fileId, hasBytes)
}

/** Returns the peer ids of the holders that don't have their part of the file yet. */
export function pendingHoldersOf(state: Getter, fileId: FileId): string[] {
  return holdersWhere(state, fileId, (holder, stored) => !hasBytes(holder, stored))
}

/**
 * Returns how many nodes must fail to make a file unreadable. For full copies this is the number of
 * copies, and for erasure-coded extents it is the number of redundant slices plus 1. The result is
 * 0 for a cold file. Cold segments are ignored, because they don't depend on any node.
 *
 * @param counts decides whether a node's data is counted, for example only if the node is online
 */
export function copiesCount(
  state: Getter,
  fileId: FileId,
  counts: (peerId: string) => boolean = () => true,
): number {
  return storedAs(state, fileId).reduce((fewest, stored, at) => {
    const record = extentWith(state, stored)
    if (record === undefined && at > 0 && coldVaultOf(state, stored) !== undefined) return fewest
    const holders = record?.holders.filter((each) => hasBytes(each, stored) && counts(each.peerId))
    return Math.min(fewest, record === undefined ? 0 : copiesOn(record, holders!))
  }, Number.POSITIVE_INFINITY)
}

/**
 * Checks whether a file would be unreadable without this node's data. Returns false for a slice,
 * because slices can be reconstructed.
 */
export function isLastHolder(state: Getter, peerId: string, fileId: FileId): boolean {
  if (isSlice(state, fileId) || !holdersOf(state, fileId).includes(peerId)) return false
  return copiesCount(state, fileId, (other) => other !== peerId) === 0
}

/** Checks whether `fileId` identifies a slice of an erasure-coded extent. */
export function isSlice(state: Getter, fileId: FileId): boolean {
  return contentOf(state, fileId)?.policies[0]?.policy === SLICE_POLICY
}

/** Returns the peer ids of the nodes that have a complete copy of a slice. */
export function sliceSourcesOf(state: Getter, fileId: FileId): string[] {
  const record = extentWith(state, fileId)
  const number = record && sliceNumber(record, fileId)
  return holdersWhere(state, fileId, (each) => each.slice === number && hasBytes(each, fileId))
}

/**
 * Returns the extents that contain at least one unreadable file, in ascending order. Without
 * `options.index`, this scans all extents.
 *
 * @param counts decides whether a node's data is counted, for example only if the node is online
 */
export function unreadableExtents(
  view: View,
  counts: (peerId: string) => boolean,
  options: ExtentSearchOptions = {},
): Promise<NumberedExtent[]> {
  const isDoubtful = ({ holders, needed }: ExtentGroup) => {
    const complete = holders.filter(({ peerId, isComplete }) => isComplete && counts(peerId))
    return !isReadableFrom({ coding: { needed } }, complete)
  }
  const isUnreadable = (record: ExtentRecord) => {
    const holders = record.holders.filter(({ peerId }) => counts(peerId))
    const isReadable = (fileId: FileId) =>
      isReadableFrom(
        record,
        holders.filter((each) => hasBytes(each, fileId)),
      )
    const lacking = holders.flatMap(({ missing }) => missing)
    return !isReadableFrom(record, holders) || !lacking.every(isReadable)
  }
  return findExtents(view, { group: isDoubtful, record: isUnreadable }, options)
}

/**
 * Returns the extents that have no redundancy and are waiting for a pending holder. Until that
 * holder has fetched them, it is unknown whether the last copy is intact. The order and the other
 * parameters are the same as for {@link unreadableExtents}.
 *
 * @param except a holder whose extents are omitted
 */
export function extentsAwaitingCopy(
  view: View,
  counts: (peerId: string) => boolean,
  except: string,
  options: ExtentSearchOptions = {},
): Promise<NumberedExtent[]> {
  const awaits = (holders: readonly Pick<Holder, 'peerId' | 'state' | 'slice'>[], needed = 0) =>
    holders.some(({ state }) => state === 'pending') &&
    holders.every(({ peerId }) => peerId !== except) &&
    copiesOn(
      { coding: { needed } },
      holders.filter(({ peerId }) => counts(peerId)),
    ) === 1
  const group = ({ holders, needed }: ExtentGroup) => awaits(holders, needed)
  const record = ({ holders, coding }: ExtentRecord) => awaits(holders, coding?.needed)
  return findExtents(view, { group, record }, options)
}

interface NumberedExtent {
  extent: ExtentNumber
  record: ExtentRecord
}

interface ExtentSearchOptions extends AbortOptions {
  index?: Pick<ExtentIndex, 'groups' | 'extentsIn'> | undefined
}

/**
 * Returns the extents whose records match a filter, in ascending order.
 *
 * @param chooses the filters. With an index, only the records in matching groups are read
 */
async function findExtents(
  view: View,
  chooses: { group(group: ExtentGroup): boolean; record(record: ExtentRecord): boolean },
  { index, ...options }: ExtentSearchOptions,
): Promise<NumberedExtent[]> {
  const found: NumberedExtent[] = []
  const check = (extent: ExtentNumber, record: ExtentRecord | undefined) => {
    if (record !== undefined && chooses.record(record)) found.push({ extent, record })
  }
  if (index !== undefined) {
    const groups = new Set(index.groups().filter(chooses.group))
    if (groups.size === 0) return found
    const turn = yieldEvery(1024)
    for (const extent of index.extentsIn(groups, Number.POSITIVE_INFINITY).sort((a, b) => a - b)) {
      check(extent, extentOf(view, extent))
      await turn()
    }
    return found
  }
  for await (const rows of view.range(ALL_EXTENTS, options)) {
    for (const [key, value] of rows) {
      const extent = extentOfKey(textOfKey(key))
      if (extent !== undefined) check(extent, EXTENTS.decode(value))
    }
  }
  return found
}

/**
 * Checks whether the node is required to store all blocks of this file. Always false for a
 * segmented or erasure-coded file.
 */
export function isPlacedOn(state: Getter, peerId: string, fileId: FileId): boolean {
  const record = extentWith(state, fileId)
  if (record === undefined) return false
  const slice = sliceNumber(record, fileId)
  return record.holders.some((each) => each.peerId === peerId && each.slice === slice)
}

/**
 * Yields the ids of the files and slices in the extents placed on a node, in pages. For an
 * erasure-coded extent, this includes items that are not themselves placed on the node; see
 * {@link isPlacedOn}.
 */
export async function* contentsPlacedOn(
  view: View,
  peerId: string,
  options: AbortOptions = {},
): AsyncGenerator<FileId[]> {
  for await (const page of extentsPlacedOn(view, peerId, options)) {
    const extents = page.map(({ extent }) => extent)
    yield* contentsOfExtents(view, extents, options)
  }
}
