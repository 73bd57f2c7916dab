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
} from '../machine/index.js'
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

export function contentOf(state: Getter, fileId: FileId): ContentRecord | undefined {
  return state.get(contentKey(fileId))?.record(CONTENTS)
}

/** The name of the vault that has the only copy of a content. Undefined unless the content is cold. */
export function coldVaultOf(state: Getter, fileId: FileId): string | undefined {
  return contentOf(state, fileId)?.vault
}

/** All contents, in pages and in byte order. @param options.after continues an earlier listing */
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

export function extentOf(state: Getter, extent: ExtentNumber): ExtentRecord | undefined {
  return state.get(extentKey(extent))?.record(EXTENTS)
}

/** The extent that has the content. Undefined for a segmented file, and for a content that the cluster doesn't have. */
export function extentWith(state: Getter, fileId: FileId): ExtentRecord | undefined {
  const { extent } = contentOf(state, fileId) ?? {}
  return extent === undefined ? undefined : extentOf(state, extent)
}

/** The index of a segmented file, then its other segments. Undefined for any other content. */
export function segmentsOf(state: Getter, fileId: FileId): readonly Segment[] | undefined {
  if (contentOf(state, fileId)?.extent !== undefined) return undefined
  return joinedPages((page) => state.get(segmentsKey(fileId, page))?.record(SEGMENTS))
}

/** The first of {@link storedAs}: the content that has the root. Reads at most two records. */
export function firstStoredAs(state: Getter, fileId: FileId): FileId {
  if (contentOf(state, fileId)?.extent !== undefined) return fileId
  return state.get(segmentsKey(fileId, 0))?.record(SEGMENTS)[0]?.fileId ?? fileId
}

/** The contents that have the blocks of this one: the segments of a segmented file, and otherwise the content itself. */
export function storedAs(state: Getter, fileId: FileId): FileId[] {
  return segmentsOf(state, fileId)?.map((segment) => segment.fileId) ?? [fileId]
}

/** Those of {@link storedAs} that are cold: the content itself, or some of its segments. */
export function coldParts(
  state: Getter,
  fileId: FileId,
): (ContentRecord & { fileId: FileId; vault: string })[] {
  return storedAs(state, fileId).flatMap((stored) => {
    const content = contentOf(state, stored)
    return content?.vault === undefined ? [] : { ...content, fileId: stored, vault: content.vault }
  })
}

/** The size of those of {@link storedAs} that are not cold. */
export function localBytesOf(state: Getter, fileId: FileId): number {
  return storedAs(state, fileId).reduce((sum, stored) => {
    const content = contentOf(state, stored)
    return content?.extent === undefined ? sum : sum + content.sizeBytes
  }, 0)
}

/** All files that are stored as segments, each with the result of {@link segmentsOf}. */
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

/** The next of those {@link segmentedFiles} that need only a part of some segment, or may be public. In byte order. */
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

/** The peer ids of the chosen holders of all extents with blocks of the content, each once. */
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

/** Peer ids of the nodes that have bytes of this content, beginning with those that have its manifests. */
export function holdersOf(state: Getter, fileId: FileId): string[] {
  return holdersWhere(state, fileId, hasBytes)
}

/** Returns the peer ids of the nodes that don't have their part of the content yet. */
export function pendingHoldersOf(state: Getter, fileId: FileId): string[] {
  return holdersWhere(state, fileId, (holder, stored) => !hasBytes(holder, stored))
}

/**
 * Returns the number of nodes that must fail before the content can't be read. For whole copies this is their
 * number, and for erasure coded extents the number of spare slices plus 1. It is 0 for a cold content. Cold segments
 * don't count, because they depend on no node.
 *
 * @param counts whether the bytes on a node count, for example because it is online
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

/** Whether the node has bytes of a content that can't be read without it. False for a slice, which can be calculated. */
export function isLastHolder(state: Getter, peerId: string, fileId: FileId): boolean {
  if (isSlice(state, fileId) || !holdersOf(state, fileId).includes(peerId)) return false
  return copiesCount(state, fileId, (other) => other !== peerId) === 0
}

/** Whether this content is a slice of an erasure coded extent. */
export function isSlice(state: Getter, fileId: FileId): boolean {
  return contentOf(state, fileId)?.policies[0]?.policy === SLICE_POLICY
}

/** Returns the peer ids of the nodes that have all of a slice. */
export function sliceSourcesOf(state: Getter, fileId: FileId): string[] {
  const record = extentWith(state, fileId)
  const number = record && sliceNumber(record, fileId)
  return holdersWhere(state, fileId, (each) => each.slice === number && hasBytes(each, fileId))
}

/**
 * The extents of which at least one file can't be read, in ascending order. Without `options.index`, it reads all extents.
 *
 * @param counts whether the bytes on a node count, for example because it is online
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
 * The extents that tolerate no failure, and wait for a pending holder. Until that has fetched them, nobody knows whether the
 * last copy is intact. Otherwise like {@link unreadableExtents}.
 *
 * @param except leaves out the extents of this holder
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

/** @param chooses with an index, only the records of the chosen groups are read */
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

/** Whether the node must have all blocks of this content. Never true for a segmented or erasure coded file. */
export function isPlacedOn(state: Getter, peerId: string, fileId: FileId): boolean {
  const record = extentWith(state, fileId)
  if (record === undefined) return false
  const slice = sliceNumber(record, fileId)
  return record.holders.some((each) => each.peerId === peerId && each.slice === slice)
}

/**
 * The contents in the extents placed on a node, in pages. Not all
 * contents of an erasure coded extent are placed on the node: see {@link isPlacedOn}.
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
