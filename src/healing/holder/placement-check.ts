/**
 * Checks all placements on this node a few at a time, much as the scrubber checks chunks. It finds
 * inconsistencies that incremental updates cannot detect, such as a row that the node's database
 * has lost, or a stale row left behind by a crash.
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

/**
 * Number of objects checked per call in each of the three lists (extents, placements and incomplete
 * objects).
 */
const PAGE = 256
/**
 * Number of objects checked before yielding to the event loop. Each may need a blocking disk read.
 */
const TURN_CONTENTS = 8
const KEY = 'check'

export interface PlacementCheckComponents {
  references: Pick<References, 'placed' | 'incomplete'>
  table: Pick<Table, 'get' | 'put'>
}

/**
 * The last item checked in each list. A missing cursor starts the list from the beginning, and
 * `null` means that the list is finished for this round.
 */
interface Cursors {
  extent?: ExtentNumber | null | undefined
  placed?: string | null | undefined
  incomplete?: string | null | undefined
}

/**
 * Resumable cursor over the three lists that must agree: the extents that the state places on this
 * node, the local placements, and the incomplete objects.
 */
export class PlacementCheck {
  readonly #components: PlacementCheckComponents
  readonly #peerId: string
  /**
   * The JSON-encoded cursors from the last call, kept in memory even if they could not be saved.
   */
  #text: string | undefined

  constructor(components: PlacementCheckComponents, peerId: string) {
    this.#components = components
    this.#peerId = peerId
  }

  /**
   * Returns the next batch of objects to check, resuming where the last call stopped, even across
   * restarts.
   *
   * @returns `fileIds`, the objects that the caller must check, and `isEnd`, which is true when all
   *   three lists are finished and the next call starts a new round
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
    // Errors are ignored, because a full disk must not stop the node from finding out what it can
    // free.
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

/** Parses the saved cursors. If they are corrupt, the check simply starts over. */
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
