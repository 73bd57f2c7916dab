/**
 * Confirms to the cluster which extents this node has stored completely.
 *
 * The replicated state lists the holders of each extent. A new holder is pending, and even a
 * confirmed one may be missing files that were added later. Once all files of an extent are
 * complete on this node, the extent is confirmed, together with many others in one command. A crash
 * before that loses nothing, because the state lists each node's unconfirmed extents.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  CHANGED_EXTENTS_MAX,
  contentOf,
  contentsOfExtents,
  type ExtentNumber,
  type ExtentRecord,
  extentOf,
  extentWith,
  type FileId,
  type Holder,
  hasBytes,
  isSameFile,
  mustConfirm,
  readNode,
  type StateClient,
  sliceNumber,
  unconfirmedExtents,
  type View,
} from '../../metadata/index.js'
import { missingOf } from '../../read/index.js'
import type { ChunkStore, References } from '../../store/index.js'

export interface ConfirmationsComponents {
  metadata: StateClient
  references: Pick<References, 'areComplete'>
  store: Pick<ChunkStore, 'get' | 'has'>
}

/**
 * Approximate limit on the bytes read by one call to `send`. At the limit, the call returns, so
 * that its progress is recorded and fetches can run.
 */
const READ_BYTES_MAX = 2 ** 30

/**
 * Tracks the extents that may have become complete on this node, and confirms or withdraws them in
 * the replicated state.
 */
export class Confirmations {
  readonly #components: ConfirmationsComponents
  readonly #peerId: string
  /** Extents that may be complete now and need to be checked. */
  readonly #extents = new Set<ExtentNumber>()
  /**
   * Maps each extent that was incomplete at its last check to the last missing object in fetch
   * order. The extent is not checked again until that object arrives, because a check reads all of
   * its objects.
   */
  readonly #lacking = new Map<ExtentNumber, FileId>()
  #isFirst = true

  constructor(components: ConfirmationsComponents, peerId: string) {
    this.#components = components
    this.#peerId = peerId
  }

  /** Whether any extents are waiting to be checked and confirmed. */
  get isWaiting(): boolean {
    return this.#extents.size > 0
  }

  /**
   * Queues the extents of the given objects for confirmation. Call it when objects have become
   * complete on this node.
   */
  add(view: View, cids: readonly CID[]): void {
    for (const cid of cids) {
      const { extent } = contentOf(view, cid.bytes) ?? {}
      const record = extent === undefined ? undefined : extentOf(view, extent)
      if (extent === undefined || !this.#isOpen(record)) continue
      const awaited = this.#lacking.get(extent)
      const lacksAnother =
        awaited !== undefined &&
        !isSameFile(awaited, cid.bytes) &&
        contentOf(view, awaited)?.extent === extent &&
        this.#mustKeep(record, awaited)
      if (!lacksAnother) this.#extents.add(extent)
    }
  }

  /**
   * Queues all incomplete extents for another check. Call it periodically, because an extent also
   * becomes complete when the object that it was missing is deleted.
   */
  requeueIncomplete(): void {
    for (const extent of this.#lacking.keys()) this.#extents.add(extent)
    this.#lacking.clear()
  }

  /**
   * Withdraws the confirmation of the extents whose objects are missing chunks on this node, unless
   * the cluster already knows. Otherwise the cluster would keep counting this node as a copy.
   */
  async withdraw(view: View, cids: readonly CID[], options: AbortOptions): Promise<void> {
    const lost = new Set<ExtentNumber>()
    for (const { bytes } of cids) {
      if (this.isCounted(view, bytes)) lost.add(contentOf(view, bytes)!.extent!)
    }
    const extents = [...lost]
    while (extents.length > 0) {
      const some = extents.splice(0, CHANGED_EXTENTS_MAX)
      const command = { type: 'unconfirmExtents' as const, peerId: this.#peerId, extents: some }
      await this.#components.metadata.execute(command, options)
      // Check them again, because they may have become complete in the meantime.
      for (const extent of some) this.#extents.add(extent)
    }
  }

  /** Checks whether the cluster counts on this node to have all of the given object. */
  isCounted(view: View, fileId: FileId): boolean {
    const record = extentWith(view, fileId)
    const own = record && ownOf(record, this.#peerId, fileId)
    return own !== undefined && hasBytes(own, fileId)
  }

  /** Checks whether this node is being replaced as a holder of the given object. */
  isLeaving(view: View, { bytes }: CID): boolean {
    const record = extentWith(view, bytes)
    return record !== undefined && !this.#mustKeep(record, bytes)
  }

  /**
   * Confirms the queued extents that are complete. An extent that changes concurrently is skipped
   * until the next call, and after a failure all remaining extents stay queued.
   */
  async send(options: AbortOptions): Promise<void> {
    const { metadata } = this.#components
    if (this.#isFirst) await this.#findAll(options)
    const candidates = [...this.#extents]
    let readBytes = 0
    while (candidates.length > 0 && readBytes < READ_BYTES_MAX) {
      // The read is linearizable, so that it reflects this node's own withdrawals.
      const view = await metadata.read(options)
      const extents: { extent: ExtentNumber; version: number }[] = []
      for (const extent of candidates.splice(0, CHANGED_EXTENTS_MAX)) {
        if (readBytes >= READ_BYTES_MAX) break
        const record = extentOf(view, extent)
        // The extent is dequeued before the check, so that a file completed in the meantime can
        // queue it again.
        this.#extents.delete(extent)
        this.#lacking.delete(extent)
        if (!this.#isOpen(record)) continue
        const lacking = await this.#lastLacking(view, extent, record, options).catch((error) => {
          this.#extents.add(extent)
          throw error
        })
        if (lacking !== undefined) {
          this.#lacking.set(extent, lacking)
          continue
        }
        if (releasesCopy(view, record)) readBytes += record.sizeBytes
        this.#extents.add(extent)
        extents.push({ extent, version: record.version })
      }
      if (extents.length === 0) continue
      const confirm = { type: 'confirmExtents' as const, peerId: this.#peerId, extents }
      await metadata.execute(confirm, options)
    }
  }

  #isOpen(record: ExtentRecord | undefined): record is ExtentRecord {
    return record !== undefined && mustConfirm(record.holders, this.#peerId)
  }

  async #findAll(options: AbortOptions): Promise<void> {
    const view = await this.#components.metadata.read(options)
    for await (const page of unconfirmedExtents(view, this.#peerId, options)) {
      for (const extent of page) this.#extents.add(extent)
    }
    this.#isFirst = false
  }

  /**
   * Checks whether this node has to keep an object. A leaving holder does not fetch what it is
   * missing, so this node's other holder record for the extent must not wait for such objects.
   */
  #mustKeep(record: ExtentRecord, fileId: Uint8Array): boolean {
    const own = ownOf(record, this.#peerId, fileId)
    return own !== undefined && own.state !== 'leaving'
  }

  /**
   * Returns the last object of the extent that is incomplete on this node, or undefined if all are
   * complete. Objects are ordered by id, which is also the order in which they are fetched.
   */
  async #lastLacking(
    view: View,
    extent: ExtentNumber,
    record: ExtentRecord,
    options: AbortOptions,
  ): Promise<FileId | undefined> {
    const { references, store } = this.#components
    const cids: CID[] = []
    for await (const fileIds of contentsOfExtents(view, [extent], options)) {
      cids.push(...fileIds.filter((fileId) => this.#mustKeep(record, fileId)).map(cidOfBytes))
    }
    const areComplete = await references.areComplete(cids).catch((error) => {
      // A corrupt row in one extent must not block the others. The health check reports the
      // corruption.
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      return cids.map(() => false)
    })
    const last = areComplete.lastIndexOf(false)
    if (last !== -1) return cids[last]!.bytes
    for (const cid of releasesCopy(view, record) ? cids : []) {
      const missing = await missingOf(cid, store, { ...options, reads: true })
      if (missing !== undefined) return cid.bytes
    }
    return undefined
  }
}

/**
 * Returns a node's holder record for an object: the record for that slice if the object is a slice,
 * or otherwise the record for its full copy.
 */
function ownOf(record: ExtentRecord, peerId: string, fileId: Uint8Array): Holder | undefined {
  const slice = sliceNumber(record, fileId)
  return record.holders.find((each) => each.peerId === peerId && each.slice === slice)
}

/**
 * Checks whether confirming an extent would allow another member to delete its copy. If so, the
 * chunks must be read first, because their presence in the chunk index is not sufficient proof.
 */
function releasesCopy(view: View, { holders }: ExtentRecord): boolean {
  return holders.some(
    ({ peerId, state }) => state === 'leaving' && readNode(view, peerId)?.state !== 'removed',
  )
}
