/**
 * The contents that the cluster has placed on this node, as the disk has them: keeps their chunks,
 * notes which ones are incomplete, and announces the public ones.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, forEachConcurrently } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import { contentOf, isOnlySegment, isPublic, type View } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { type FilesNetwork, missingOf } from '../../read/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'

/** Contents that are looked for at the same time. Their lookups share calls of the database. */
const CONTENTS_AT_ONCE = 64
/** Protects new contents while they are looked for on the disk. */
const LEASE_TTL_MS = 3600 * 1000

export interface PlacedContentsComponents {
  references: Pick<
    References,
    'place' | 'unplace' | 'placements' | 'isPublicRoot' | 'incomplete' | 'openLease'
  >
  store: Pick<ChunkStore, 'get' | 'has' | 'barrier'>
  network: Pick<FilesNetwork, 'announceLater' | 'forget'>
  log: Log
}

interface RecordOptions {
  lease?: Lease
  /** Whether all of their chunks are stored here and durable. @default as before */
  isComplete?: boolean
}

/**
 * Called when contents were placed on this node, also those that it had already.
 *
 * @param complete those of which all chunks are stored here
 * @param isAll false if others were placed too, which are incomplete
 */
export type AddedListener = (view: View, complete: readonly CID[], isAll: boolean) => void

export class PlacedContents {
  readonly #components: PlacedContentsComponents
  readonly #onAdded = new Set<AddedListener>()

  constructor(components: PlacedContentsComponents) {
    this.#components = components
  }

  /** @returns a function that removes the listener */
  onAdded(listener: AddedListener): () => void {
    this.#onAdded.add(listener)
    return () => void this.#onAdded.delete(listener)
  }

  /**
   * Records placements, public or private according to `view`. Looks on the disk for contents that are
   * new here, and tells the listeners which of them are complete.
   */
  async place(view: View, cids: readonly CID[], options: AbortOptions = {}): Promise<void> {
    const { references } = this.#components
    const placements = await references.placements(cids)
    const added = cids.filter((_, i) => placements[i] === undefined)
    if (added.length > 0) await this.#add(view, added, options)
    const known = cids.filter((_, i) => placements[i] !== undefined)
    if (known.length > 0) await this.#report(view, known)
    const changed = cids.filter((cid, i) => {
      const was = placements[i]
      if (was === undefined) return false
      return was.isPublic !== isPublic(view, cid) || was.isSegment !== isSegment(view, cid)
    })
    await this.record(view, changed)
  }

  /**
   * A content that is here already can be placed here again, for example because this node has put equal bytes. The
   * cluster then waits for another confirmation.
   */
  async #report(view: View, cids: readonly CID[]): Promise<void> {
    const isIncomplete = await this.#components.references.incomplete.includes(cids)
    const complete = cids.filter((_, i) => !isIncomplete[i])
    this.reportComplete(view, complete)
  }

  /** Tells the listeners that all chunks of these placed contents are stored here. */
  reportComplete(view: View, cids: readonly CID[]): void {
    for (const listener of this.#onAdded) listener(view, cids, true)
  }

  async #add(view: View, cids: readonly CID[], options: AbortOptions): Promise<void> {
    const { references, store } = this.#components
    const lease = await references.openLease({
      ttlMs: LEASE_TTL_MS,
      purpose: 'placement',
      isVolatile: true,
    })
    try {
      const complete: CID[] = []
      const partial: CID[] = []
      const absent: CID[] = []
      await forEachConcurrently(CONTENTS_AT_ONCE, cids, async (cid) => {
        const missing = await missingOf(cid, store, { ...options, lease })
        if (missing === undefined) complete.push(cid)
        else (missing.isRoot ? absent : partial).push(cid)
      })
      // Chunks that another operation has just stored may not be durable yet.
      if (complete.length > 0) await store.barrier(options)
      await this.record(view, complete, { lease, isComplete: true })
      await this.record(view, partial, { lease, isComplete: false })
      if (absent.length > 0) await references.incomplete.add(absent)
      const isAll = complete.length === cids.length
      for (const listener of this.#onAdded) listener(view, complete, isAll)
    } finally {
      await lease.release()
    }
  }

  /** Records placements without a look at the disk, public or private according to `view`. */
  async record(view: View, cids: readonly CID[], options: RecordOptions = {}): Promise<void> {
    const publicOnes = new Set(cids.filter((cid) => isPublic(view, cid)))
    await this.#recordAs([...publicOnes], { ...options, isPublic: true })
    const others = cids.filter((cid) => !publicOnes.has(cid))
    const segments = new Set(others.filter((cid) => isSegment(view, cid)))
    await this.#recordAs([...segments], { ...options, isPublic: false, isSegment: true })
    const files = others.filter((cid) => !segments.has(cid))
    await this.#recordAs(files, { ...options, isPublic: false })
  }

  /**
   * Public contents are announced once they are complete, whichever node put them. Ones
   * that became private are no longer announced.
   */
  async #recordAs(
    cids: readonly CID[],
    options: RecordOptions & { isPublic: boolean; isSegment?: boolean },
  ): Promise<void> {
    const { references, network } = this.#components
    if (cids.length === 0) return
    const { werePublic } = await references.place(cids, options)
    if (options.isPublic && options.isComplete !== false) network.announceLater(cids)
    if (!options.isPublic) await this.#forget(werePublic)
  }

  /** Ends placements. The chunks stay on the disk until the next collection. */
  async unplace(cids: readonly CID[], options: { former?: string }): Promise<void> {
    const { references, log } = this.#components
    await references.unplace(cids, options)
    for (const cid of cids) {
      log.debug({ cid: formatCid(cid) }, 'the cluster no longer places this content here')
    }
    await this.#forget(cids)
  }

  /** Stops announcing contents, unless another root makes them public. */
  async #forget(cids: readonly CID[]): Promise<void> {
    const { references, network } = this.#components
    const gone: CID[] = []
    for (const cid of cids) if (!(await references.isPublicRoot(cid))) gone.push(cid)
    if (gone.length > 0) await network.forget(gone).catch(() => {})
  }
}

function isSegment(view: View, cid: CID): boolean {
  return isOnlySegment(contentOf(view, cid.bytes))
}
