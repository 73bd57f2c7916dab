/**
 * The local record of the objects that the cluster has placed on this node. It protects their
 * chunks from garbage collection, tracks which objects are incomplete, and announces the public
 * ones.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, forEachConcurrently } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import { contentOf, isOnlySegment, isPublic, type View } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { type FilesNetwork, missingOf } from '../../read/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'

/** Number of objects looked up concurrently, so that their lookups can share database calls. */
const CONTENTS_AT_ONCE = 64
/**
 * Lifetime of the lease that protects newly placed objects while their chunks are looked up on
 * disk.
 */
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
  /**
   * Whether all chunks of the objects are durably stored on this node.
   * @default the previously recorded value
   */
  isComplete?: boolean
}

/**
 * Called when objects have been placed on this node, including objects that it already had.
 *
 * @param complete the objects whose chunks are all stored on this node
 * @param isAll false if incomplete objects were placed as well
 */
export type AddedListener = (view: View, complete: readonly CID[], isAll: boolean) => void

/**
 * Records and removes local placements, and notifies listeners about placed objects that are
 * complete.
 */
export class PlacedContents {
  readonly #components: PlacedContentsComponents
  readonly #onAdded = new Set<AddedListener>()

  constructor(components: PlacedContentsComponents) {
    this.#components = components
  }

  /**
   * Registers a listener for objects that are placed on this node.
   * @returns a function that removes the listener
   */
  onAdded(listener: AddedListener): () => void {
    this.#onAdded.add(listener)
    return () => void this.#onAdded.delete(listener)
  }

  /**
   * Records placements as public or private according to `view`. Checks the disk for the chunks of
   * newly placed objects, and tells the listeners which objects are complete.
   *
   * @returns whether there were new objects, and a write had already stored all of them here
   */
  async place(view: View, cids: readonly CID[], options: AbortOptions = {}): Promise<boolean> {
    const { references } = this.#components
    const placements = await references.placements(cids)
    const added = cids.filter((_, i) => placements[i] === undefined)
    const wereWritten = added.length > 0 && (await this.#add(view, added, options))
    const known = cids.filter((_, i) => placements[i] !== undefined)
    if (known.length > 0) await this.#report(view, known)
    const changed = cids.filter((cid, i) => {
      const was = placements[i]
      if (was === undefined) return false
      return roleOf(view, cid) !== (was.isPublic ? 'public' : was.isSegment ? 'segment' : 'file')
    })
    await this.record(view, changed)
    return wereWritten
  }

  /**
   * Notifies the listeners about complete objects that were already placed on this node. This is
   * needed because an object can be placed again, for example when this node stores identical data,
   * and the cluster then waits for another confirmation.
   */
  async #report(view: View, cids: readonly CID[]): Promise<void> {
    const isIncomplete = await this.#components.references.incomplete.includes(cids)
    const complete = cids.filter((_, i) => !isIncomplete[i])
    this.reportComplete(view, complete)
  }

  /** Notifies the listeners that all chunks of the given placed objects are stored on this node. */
  reportComplete(view: View, cids: readonly CID[]): void {
    for (const listener of this.#onAdded) listener(view, cids, true)
  }

  /** Returns whether all of the objects are complete. */
  async #add(view: View, cids: readonly CID[], options: AbortOptions): Promise<boolean> {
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
      return isAll
    } finally {
      await lease.release()
    }
  }

  /** Records placements as public or private according to `view`, without checking the disk. */
  async record(view: View, cids: readonly CID[], options: RecordOptions = {}): Promise<void> {
    const roles = cids.map((cid) => roleOf(view, cid))
    const those = (role: Role) => cids.filter((_, at) => roles[at] === role)
    await this.#recordAs(those('public'), { ...options, isPublic: true })
    await this.#recordAs(those('segment'), { ...options, isPublic: false, isSegment: true })
    await this.#recordAs(those('file'), { ...options, isPublic: false })
  }

  /**
   * Records placements with the given visibility. Public objects are announced once they are
   * complete, regardless of which node stored them. Announcements stop for objects that have become
   * private.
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

  /** Returns the objects that are recorded on this node, whether or not it has their chunks. */
  async recordedAmong(cids: readonly CID[]): Promise<CID[]> {
    const { references } = this.#components
    const [placements, isIncomplete] = await Promise.all([
      references.placements(cids),
      references.incomplete.includes(cids),
    ])
    return cids.filter((_, i) => placements[i] !== undefined || isIncomplete[i])
  }

  /**
   * Removes the placements of the given objects. Their chunks stay on disk until the next garbage
   * collection.
   */
  async unplace(cids: readonly CID[], options: { former?: string }): Promise<void> {
    const { references, log } = this.#components
    await references.unplace(cids, options)
    for (const cid of cids) {
      log.debug({ cid: formatCid(cid) }, 'the cluster no longer places this object on this node')
    }
    await this.#forget(cids)
  }

  /** Stops announcing the given objects, unless another root keeps them public. */
  async #forget(cids: readonly CID[]): Promise<void> {
    const { references, network } = this.#components
    const gone: CID[] = []
    for (const cid of cids) if (!(await references.isPublicRoot(cid))) gone.push(cid)
    if (gone.length > 0) await network.forget(gone).catch(() => {})
  }
}

type Role = 'public' | 'segment' | 'file'

/** Returns how an object is recorded: as public, as a mere segment of a file, or as a private file. */
export function roleOf(view: View, cid: CID): Role {
  if (isPublic(view, cid)) return 'public'
  return isOnlySegment(contentOf(view, cid.bytes)) ? 'segment' : 'file'
}
