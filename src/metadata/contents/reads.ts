/** Functions that read the ledger from a view of the state. They also read contents without numbered extents. */
import type { AbortOptions } from '../../base/index.js'
import { textOfKey } from '../machine/keys.js'
import type { Getter, View } from '../machine/view.js'
import { CONTENTS, EXTENTS } from './codec.js'
import {
  extentsOf,
  hasBytes,
  isNumbered,
  isReadableFrom,
  isUnnumbered,
  lossesToDestroy,
  sliceNumber,
} from './extents.js'
import {
  ALL_EXTENTS,
  ALL_HOLDERS,
  contentKey,
  contentOfHolderKey,
  contentOfOwnHolderKey,
  extentKey,
  extentOfKey,
  holderRange,
  placementKey,
} from './keys.js'
import { partsOf, storedAs } from './patches.js'
import { contentsOfExtents, extentsPlacedOn } from './placements.js'
import { SLICE_POLICY } from './policies.js'
import type { ContentRecord, ExtentNumber, ExtentRecord, FileId, NumberedContent } from './types.js'

export function contentOf(state: Getter, fileId: FileId): ContentRecord | undefined {
  return state.get(contentKey(fileId))?.record(CONTENTS)
}

export function extentOf(state: Getter, extent: ExtentNumber): ExtentRecord | undefined {
  return state.get(extentKey(extent))?.record(EXTENTS)
}

/** For each extent of a content, its record. */
function extentRecords(state: Getter, content: NumberedContent): ExtentRecord[] {
  return extentsOf(content).flatMap((extent) => extentOf(state, extent) ?? [])
}

/** The nodes that `find` returns for the parts of a patched file, each once. */
function ofParts(state: Getter, fileId: FileId, find: typeof holdersOf): string[] {
  return [...new Set(storedAs(state, fileId).flatMap((part) => find(state, part)))]
}

/** Peer ids of the nodes that have bytes of this content, beginning with those that have its first extent. */
export function holdersOf(state: Getter, fileId: FileId): string[] {
  const content = contentOf(state, fileId)
  if (content === undefined) return []
  if (isUnnumbered(content)) return [...content.holders]
  if (!isNumbered(content)) return ofParts(state, fileId, holdersOf)
  const found = extentRecords(state, content).flatMap(({ holders }) =>
    // Each slice contains bytes of all files in the extent, so holders of slices are included.
    holders.filter((each) => hasBytes(each, fileId)),
  )
  return [...new Set(found.map(({ peerId }) => peerId))]
}

/** Returns the peer ids of the nodes that have a whole copy of all extents of the content. */
export function wholeHoldersOf(state: Getter, fileId: FileId): string[] {
  const content = contentOf(state, fileId)
  if (content === undefined) return []
  if (!isNumbered(content)) return isUnnumbered(content) ? [...content.holders] : []
  const [first = [], ...others] = extentRecords(state, content).map(({ holders }) =>
    holders
      .filter((each) => each.slice === undefined && hasBytes(each, fileId))
      .map(({ peerId }) => peerId),
  )
  return first.filter((peerId) => others.every((holders) => holders.includes(peerId)))
}

/** Returns the peer ids of the nodes that don't have the content yet, or lack a part of it. */
export function pendingHoldersOf(state: Getter, fileId: FileId): string[] {
  if (partsOf(state, fileId) !== undefined) return ofParts(state, fileId, pendingHoldersOf)
  const content = contentOf(state, fileId)
  if (content === undefined || !isNumbered(content)) return []
  const found = extentRecords(state, content).flatMap(({ holders }) =>
    holders.filter((each) => !hasBytes(each, fileId)),
  )
  return [...new Set(found.map(({ peerId }) => peerId))]
}

/**
 * Returns the number of nodes that must fail before the content can't be read. For whole files this is the
 * number of copies, and for erasure coded extents the number of spare slices plus 1.
 *
 * @param counts whether the bytes on a node count, for example because it is online
 */
export function copiesCount(
  state: Getter,
  fileId: FileId,
  counts: (peerId: string) => boolean = () => true,
): number {
  const content = contentOf(state, fileId)
  if (content === undefined) return 0
  if (isUnnumbered(content)) return content.holders.filter(counts).length
  if (!isNumbered(content)) {
    return Math.min(...storedAs(state, fileId).map((part) => copiesCount(state, part, counts)))
  }
  const ofExtents = extentRecords(state, content).map(({ holders, coding }) => {
    const complete = holders.filter((each) => hasBytes(each, fileId) && counts(each.peerId))
    const slices = complete.filter(({ slice }) => slice !== undefined)
    const ofSlices = lossesToDestroy(
      slices.map((each) => ({ ...each, hasSlice: true })),
      coding?.needed ?? 0,
    )
    return Math.max(complete.length - slices.length, ofSlices)
  })
  return Math.min(...ofExtents)
}

/** Whether this content is a slice of an erasure coded extent. */
export function isSlice(state: Getter, fileId: FileId): boolean {
  return contentOf(state, fileId)?.policies[0]?.policy === SLICE_POLICY
}

/**
 * Returns the peer ids of the nodes that may have all of a slice: its holders, then those with whole copies, one of
 * which has calculated it.
 */
export function sliceSourcesOf(state: Getter, fileId: FileId): string[] {
  const content = contentOf(state, fileId)
  if (content === undefined || !isNumbered(content)) return []
  return extentRecords(state, content).flatMap((record) => {
    const complete = record.holders.filter((each) => hasBytes(each, fileId))
    const ofSlice = complete.filter(({ slice }) => slice === sliceNumber(record, fileId))
    const whole = complete.filter(({ slice }) => slice === undefined)
    return [...ofSlice, ...whole].map(({ peerId }) => peerId)
  })
}

/** Whether this is a file in an erasure coded extent, and not a slice. */
export function isSliced(state: Getter, fileId: FileId): boolean {
  const content = contentOf(state, fileId)
  if (content === undefined || !isNumbered(content)) return false
  return extentRecords(state, content).some((record) => {
    return record.coding !== undefined && sliceNumber(record, fileId) === undefined
  })
}

/**
 * The extents of which at least one file can't be read, in ascending order. Reads all extents.
 *
 * @param counts whether the bytes on a node count, for example because it is online
 */
export async function unreadableExtents(
  view: View,
  counts: (peerId: string) => boolean,
  options: AbortOptions = {},
): Promise<{ extent: ExtentNumber; record: ExtentRecord }[]> {
  const found: { extent: ExtentNumber; record: ExtentRecord }[] = []
  for await (const rows of view.range(ALL_EXTENTS, options)) {
    for (const [key, value] of rows) {
      const extent = extentOfKey(textOfKey(key))
      if (extent === undefined) continue
      const record = EXTENTS.decode(value)
      const holders = record.holders.filter(({ peerId }) => counts(peerId))
      const isReadable = (fileId: FileId) =>
        isReadableFrom(
          record,
          holders.filter((each) => hasBytes(each, fileId)),
        )
      const lacking = holders.flatMap(({ missing }) => missing)
      if (!isReadableFrom(record, holders) || !lacking.every(isReadable))
        found.push({ extent, record })
    }
  }
  return found
}

/** Whether this content, or an extent of it, is placed on the node. */
export function isPlacedOn(state: Getter, peerId: string, fileId: FileId): boolean {
  const content = contentOf(state, fileId)
  if (content === undefined) return false
  if (!isNumbered(content)) return isUnnumbered(content) && content.holders.includes(peerId)
  return extentsOf(content).some((extent) => {
    if (state.get(placementKey(peerId, extent)) === undefined) return false
    const record = extentOf(state, extent)
    if (record?.coding === undefined) return true
    const slice = sliceNumber(record, fileId)
    return record.holders.some((each) => each.peerId === peerId && each.slice === slice)
  })
}

/**
 * The contents in the extents placed on a node, in pages and in no particular order. Some may be repeated. Not all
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
  for await (const rows of view.range(holderRange(peerId), options)) {
    yield rows.flatMap(([key]) => contentOfOwnHolderKey(peerId, textOfKey(key)) ?? [])
  }
}

/** Some of the contents that have no numbered extents yet, at most `limit`. */
export async function unnumberedContents(
  view: View,
  limit: number,
  options: AbortOptions = {},
): Promise<FileId[]> {
  const found = new Map<string, FileId>()
  for await (const rows of view.range({ ...ALL_HOLDERS, limit }, options)) {
    for (const [key] of rows) {
      const fileId = contentOfHolderKey(key)
      found.set(textOfKey(fileId), fileId)
    }
  }
  return [...found.values()]
}
