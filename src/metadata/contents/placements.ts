/**
 * Lists the contents that are placed on a node, so that callers need no keys of the state. A holder reads all
 * of its placements once, and then follows the changes.
 */

import type { AbortOptions } from '../../base/index.js'
import type { ExtentRecord, Holder } from '../../wire/state/types.js'
import { type Getter, type KeyText, readU64, textOfKey, type View } from '../machine/index.js'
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
  /** The node's own part of the record. */
  own: Holder
}

/**
 * The extents placed on a node, in pages and in the order of their numbers.
 *
 * @param options.after only extents after this one, to continue an earlier listing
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
      // The placement may have ended since the page was read.
      const record = view.get(extentKey(extent))?.record(EXTENTS)
      const own = record && holderOn(record, peerId)
      return record === undefined || own === undefined ? [] : [{ extent, record, own }]
    })
  }
}

/** The extents that a node must still confirm, in pages. */
export async function* unconfirmedExtents(
  view: View,
  peerId: string,
  options: AbortOptions = {},
): AsyncGenerator<ExtentNumber[]> {
  for await (const rows of view.range(unconfirmedRange(peerId), options)) {
    yield rows.map(([key]) => readU64(key, key.byteLength - 8))
  }
}

/** Extents whose numbers differ by less are read together, with those between them. */
const NEIGHBOURS = 32

/**
 * The contents of extents, in pages.
 *
 * @param extents in ascending order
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

/** Collects the changes of one node's placements from the keys that commands write. */
export class PlacementChanges {
  readonly #peerId: string
  /** Extents whose contents must all be looked at again. */
  #extents = new Set<ExtentNumber>()
  /** Contents to look at again, by the text of their ids. */
  #contents = new Map<string, FileId>()
  /** Extents that were taken and are being looked at. */
  #taken = new Set<ExtentNumber>()

  constructor(peerId: string) {
    this.#peerId = peerId
  }

  /** The number of changed extents and contents. */
  get size(): number {
    return this.#extents.size + this.#contents.size
  }

  get isEmpty(): boolean {
    return this.#extents.size === 0 && this.#contents.size === 0
  }

  /** @param state the state after the commands that wrote these keys */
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
      // All contents of a new extent are known already. The keys of slices are written only when the slices are made.
      const known = [...(contents.get(extent)?.keys() ?? [])].filter(
        (key) => state.get(key) !== undefined,
      )
      if (record.coding !== undefined || record.contents > known.length) this.#extents.add(extent)
    }
  }

  addContent(fileId: FileId): void {
    this.#contents.set(textOfKey(fileId), fileId)
  }

  /** Forgets the change of a content, because the caller has handled it already. */
  deleteContent(fileId: FileId): void {
    this.#contents.delete(textOfKey(fileId))
  }

  /**
   * Takes the collected changes, the extents in ascending order. Later changes are collected separately. Call
   * `end(true)` after handling them, or `end(false)` to get them again from the next `take`.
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
