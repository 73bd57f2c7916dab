/**
 * Lists the content that is placed on a node, so that callers don't need to know the state's key
 * layout. A holder reads all of its placements once, and then follows the changes.
 */

import type { AbortOptions } from '../../base/index.js'
import type { ExtentRecord, Holder } from '../../wire/state/types.js'
import { type Getter, type KeyText, readU64, textOfKey, type View } from '../state-machine/index.js'
import { EXTENTS } from './codec.js'
import { holderOn } from './extents.js'
import {
  extentContentOf,
  extentContentRange,
  extentKey,
  placedExtentOf,
  placementKey,
  placementRange,
  unconfirmedRange,
} from './keys.js'
import type { ExtentNumber, FileId } from './types.js'

export interface PlacedExtent {
  extent: ExtentNumber
  record: ExtentRecord
  /** The node's own entry in the record's list of holders. */
  own: Holder
}

/**
 * Yields the extents placed on a node, in pages and in ascending order.
 *
 * @param options.after starts after this extent, to continue an earlier listing
 */
export async function* extentsPlacedOn(
  view: View,
  peerId: string,
  options: AbortOptions & { after?: ExtentNumber; limit?: number } = {},
): AsyncGenerator<PlacedExtent[]> {
  const { after, limit, ...abort } = options
  const range = { ...placementRange(peerId, after), ...(limit && { limit }) }
  for await (const rows of view.range(range, abort)) {
    yield rows.flatMap(([key]) => {
      const extent = readU64(key, key.byteLength - 8)
      // The placement may have been removed since the page was read.
      const record = view.get(extentKey(extent))?.record(EXTENTS)
      const own = record && holderOn(record, peerId)
      return record === undefined || own === undefined ? [] : [{ extent, record, own }]
    })
  }
}

/** Yields the extents that a node has yet to confirm, in pages. */
export async function* unconfirmedExtents(
  view: View,
  peerId: string,
  options: AbortOptions = {},
): AsyncGenerator<ExtentNumber[]> {
  for await (const rows of view.range(unconfirmedRange(peerId), options)) {
    yield rows.map(([key]) => readU64(key, key.byteLength - 8))
  }
}

/**
 * Maximum gap between extent numbers, exclusive, for two extents to be read in the same range scan.
 * The scan also reads the extents in between.
 */
const NEIGHBOURS = 32

/**
 * Yields the ids of the files and slices in the given extents, in pages.
 *
 * @param extents must be in ascending order
 */
export async function* contentsOfExtents(
  view: View,
  extents: readonly ExtentNumber[],
  options: AbortOptions = {},
): AsyncGenerator<FileId[]> {
  const wanted = new Set(extents)
  for (let at = 0; at < extents.length; ) {
    const { gte } = extentContentRange(extents[at]!)
    while (extents[at + 1]! - extents[at]! < NEIGHBOURS) at++
    const { lt } = extentContentRange(extents[at++]!)
    for await (const rows of view.range({ gte, lt }, options)) {
      const page: FileId[] = []
      for (const [key] of rows) {
        const content = extentContentOf(textOfKey(key))
        if (content !== undefined && wanted.has(content.extent)) page.push(content.fileId)
      }
      if (page.length > 0) yield page
    }
  }
}

/** Tracks changes to one node's placements by inspecting the keys that commands write. */
export class PlacementChanges {
  readonly #peerId: string
  /** Extents in which every file must be rechecked. */
  #extents = new Set<ExtentNumber>()
  /** Individual files to recheck, keyed by the string form of their ids. */
  #contents = new Map<string, FileId>()
  /** Extents that `take` has returned and that are still being processed. */
  #taken = new Set<ExtentNumber>()

  constructor(peerId: string) {
    this.#peerId = peerId
  }

  /** The number of changed extents and files that {@link take} has not returned yet. */
  get size(): number {
    return this.#extents.size + this.#contents.size
  }

  /** True if there are no pending changes for {@link take} to return. */
  get isEmpty(): boolean {
    return this.#extents.size === 0 && this.#contents.size === 0
  }

  /**
   * Records the placement changes that the written `keys` imply for this node.
   *
   * @param state the state after applying the commands that wrote these keys
   */
  add(keys: readonly KeyText[], state: Getter): void {
    const changed = new Set<ExtentNumber>()
    const contents = new Map<ExtentNumber, Map<KeyText, FileId>>()
    for (const key of keys) {
      const extent = placedExtentOf(this.#peerId, key)
      if (extent !== undefined) changed.add(extent)
      const content = extentContentOf(key)
      if (content !== undefined) {
        const others = contents.get(content.extent) ?? new Map<KeyText, FileId>()
        contents.set(content.extent, others.set(key, content.fileId))
      }
    }
    for (const [extent, fileIds] of contents) {
      const isOwn = changed.has(extent) || this.#extents.has(extent) || this.#taken.has(extent)
      if (isOwn || state.get(placementKey(this.#peerId, extent)) !== undefined) {
        for (const fileId of fileIds.values()) this.addContent(fileId)
      }
    }
    for (const extent of changed) {
      const record = state.get(extentKey(extent))?.record(EXTENTS)
      if (record === undefined) continue
      // All files of a new extent are already known from the keys. Slice keys are written only when
      // the slices are created.
      const known = [...(contents.get(extent)?.keys() ?? [])].filter(
        (key) => state.get(key) !== undefined,
      )
      if (record.coding !== undefined || record.contents > known.length) this.#extents.add(extent)
    }
  }

  /** Queues a file to be rechecked. */
  addContent(fileId: FileId): void {
    this.#contents.set(textOfKey(fileId), fileId)
  }

  /** Discards the pending change for a file that the caller has already handled. */
  deleteContent(fileId: FileId): void {
    this.#contents.delete(textOfKey(fileId))
  }

  /**
   * Removes and returns the collected changes, with the extents in ascending order. Later changes
   * are collected separately. Call `end(true)` after handling them, or `end(false)` to have the
   * next `take` return them again.
   */
  take(): { extents: ExtentNumber[]; contents: FileId[]; end(isDone: boolean): void } {
    const [extents, contents] = [this.#extents, this.#contents]
    this.#extents = new Set()
    this.#contents = new Map()
    this.#taken = extents
    const end = (isDone: boolean) => {
      this.#taken = new Set()
      if (isDone) return
      for (const extent of extents) this.#extents.add(extent)
      for (const fileId of contents.values()) this.addContent(fileId)
    }
    const ascending = [...extents].sort((a, b) => a - b)
    return { extents: ascending, contents: [...contents.values()], end }
  }
}
