/**
 * Finds the slices on this node that are missing chunks.
 *
 * There is no way to look up which slice a corrupt chunk belongs to, so the manifests of all slices
 * are read, a limited number per check.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import { type ExtentNumber, extentsPlacedOn, type View } from '../../metadata/index.js'
import { missingOf } from '../../read/index.js'
import type { ChunkStore, References } from '../../store/index.js'

/**
 * Maximum number of extents per check. The limit exists because the manifests of their slices have
 * to be read from disk.
 */
const EXTENTS_MAX = 1_000

export interface SliceCheckComponents {
  references: Pick<References, 'placements'>
  store: Pick<ChunkStore, 'get' | 'has'>
}

/** Scans this node's slices for missing chunks, one batch per call. */
export class SliceCheck {
  readonly #components: SliceCheckComponents
  readonly #peerId: string
  /** The last extent that was checked. */
  #after: ExtentNumber | undefined

  constructor(components: SliceCheckComponents, peerId: string) {
    this.#components = components
    this.#peerId = peerId
  }

  /**
   * Checks the next batch of slices and returns those that are missing chunks. Wraps around after
   * the last slice.
   */
  async next(view: View, options: AbortOptions): Promise<CID[]> {
    const { references, store } = this.#components
    const slices = await this.#nextSlices(view, options)
    // Slices without a local placement are new, and `PlacementSync` checks their chunks.
    const placements = await references.placements(slices)
    const incomplete: CID[] = []
    for (const [i, cid] of slices.entries()) {
      if (placements[i] === undefined) continue
      if ((await missingOf(cid, store, options)) !== undefined) incomplete.push(cid)
    }
    return incomplete
  }

  async #nextSlices(view: View, options: AbortOptions): Promise<CID[]> {
    const after = this.#after
    const range = { ...options, ...(after !== undefined && { after }) }
    const slices: CID[] = []
    let visited = 0
    for await (const page of extentsPlacedOn(view, this.#peerId, range)) {
      for (const { extent, record } of page) {
        for (const { peerId, slice } of record.holders) {
          if (peerId !== this.#peerId || slice === undefined) continue
          slices.push(cidOfBytes(record.coding!.slices[slice]!))
        }
        this.#after = extent
        if (++visited === EXTENTS_MAX) return slices
      }
    }
    this.#after = undefined
    return slices
  }
}
