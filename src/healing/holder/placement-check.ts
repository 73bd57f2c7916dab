/**
 * Goes through all placements of this node, a few at a time, as the scrubber goes through the chunks. It finds what
 * following the changes can't: a row that the node's database has lost, or one that a crash has left behind.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, type Table, yieldEvery } from '../../base/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import {
  contentsOfExtents,
  type ExtentNumber,
  extentsPlacedOn,
  type FileId,
  isPlacedOn,
  type View,
} from '../../metadata/index.js'
import type { References } from '../../store/index.js'

/** Contents per call, of each of the three lists. */
const PAGE = 256
/** Each of these contents may need a read from the disk, and that blocks the event loop. */
const TURN_CONTENTS = 8
const KEY = 'check'

export interface PlacementCheckComponents {
  references: Pick<References, 'placed' | 'incomplete'>
  table: Pick<Table, 'get' | 'put'>
}

/** The last item of each list that was looked at. Without one, the list begins again. With null, it has ended in this round. */
interface Cursors {
  extent?: ExtentNumber | null | undefined
  placed?: string | null | undefined
  incomplete?: string | null | undefined
}

export class PlacementCheck {
  readonly #components: PlacementCheckComponents
  readonly #peerId: string
  /** The cursors of the last call, also if they could not be saved. */
  #text: string | undefined

  constructor(components: PlacementCheckComponents, peerId: string) {
    this.#components = components
    this.#peerId = peerId
  }

  /**
   * Continues where the last call has ended, also that of an earlier process.
   *
   * @returns `fileIds`: the contents that the caller must look at. `isEnd`: whether all three lists have ended, so that the next call begins another round
   */
  async next(view: View, options: AbortOptions): Promise<{ fileIds: FileId[]; isEnd: boolean }> {
    const { references, table } = this.#components
    const saved = this.#text ?? Buffer.from((await table.get(KEY)) ?? '{}').toString()
    const before = cursorsOf(saved)
    const { extents, isLast } = await this.#extentsAfter(view, before.extent, options)
    const fileIds: FileId[] = []
    const turn = yieldEvery(TURN_CONTENTS)
    for await (const page of contentsOfExtents(view, extents, options)) {
      for (const fileId of page) {
        if (isPlacedOn(view, this.#peerId, fileId)) fileIds.push(fileId)
        await turn()
      }
    }
    const placed: CID[] = []
    for await (const { cid } of before.placed === null
      ? []
      : references.placed(rangeAfter(before.placed))) {
      if (placed.push(cid) === PAGE) break
    }
    const incomplete =
      before.incomplete === null
        ? []
        : await references.incomplete.list({
            limit: PAGE,
            ...rangeAfter(before.incomplete),
          })
    for (const { bytes } of [...placed, ...incomplete]) {
      if (!isPlacedOn(view, this.#peerId, bytes)) fileIds.push(bytes)
      await turn()
    }
    const cursors: Cursors = {
      extent: isLast ? null : extents.at(-1),
      placed: cursorAfter(placed),
      incomplete: cursorAfter(incomplete),
    }
    const isEnd = Object.values(cursors).every((cursor) => cursor === null)
    const text = JSON.stringify(isEnd ? {} : cursors)
    this.#text = text
    // A full disk must not keep the node from finding out what it may free.
    if (text !== saved) await table.put(KEY, Buffer.from(text)).catch(() => {})
    return { fileIds, isEnd }
  }

  async #extentsAfter(view: View, after: Cursors['extent'], options: AbortOptions) {
    const extents: ExtentNumber[] = []
    if (after === null) return { extents, isLast: true }
    let contents = 0
    const range = { ...options, limit: PAGE + 1, ...(after !== undefined && { after }) }
    for await (const page of extentsPlacedOn(view, this.#peerId, range)) {
      for (const { extent, record } of page) {
        if (contents >= PAGE) return { extents, isLast: false }
        extents.push(extent)
        contents += record.contents
      }
    }
    return { extents, isLast: true }
  }
}

/** Damaged cursors only make the check begin again. */
function cursorsOf(text: string): Cursors {
  try {
    const { extent, placed, incomplete } = JSON.parse(text) as Cursors
    for (const cid of [placed, incomplete]) rangeAfter(cid)
    return Number.isSafeInteger(extent ?? 0) && (extent ?? 0) >= 0
      ? { extent, placed, incomplete }
      : {}
  } catch {
    return {}
  }
}

function rangeAfter(cursor: string | null | undefined): { after?: CID } {
  return cursor === undefined || cursor === null ? {} : { after: parseCid(cursor) }
}

function cursorAfter(page: readonly CID[]): string | null {
  return page.length < PAGE ? null : formatCid(page.at(-1)!)
}
