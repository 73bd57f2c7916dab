/**
 * Confirms to the cluster which extents this node has completely.
 *
 * The replicated state names the holders of each extent. A new holder is pending, and a confirmed one
 * may lack files that were added. When all files of an extent are complete here, one command reports
 * many extents. A crash before that loses nothing, because the state lists the unconfirmed extents of each node.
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

/** One call of `send` reads about this much. Then its progress is recorded, and fetches get their turn. */
const READ_BYTES_MAX = 2 ** 30

export class Confirmations {
  readonly #components: ConfirmationsComponents
  readonly #peerId: string
  /** Extents that may be complete now. */
  readonly #extents = new Set<ExtentNumber>()
  /**
   * Extents that lacked a content at their last check, with the one that is fetched last. A check reads all contents of the
   * extent, so the next one waits for this content.
   */
  readonly #lacking = new Map<ExtentNumber, FileId>()
  #isFirst = true

  constructor(components: ConfirmationsComponents, peerId: string) {
    this.#components = components
    this.#peerId = peerId
  }

  /** False when there is nothing to confirm. */
  get isWaiting(): boolean {
    return this.#extents.size > 0
  }

  /** Call it when contents have become complete on this node. */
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

  /** Call it now and then. An extent also becomes complete when the content that it lacked is removed. */
  checkAgain(): void {
    for (const extent of this.#lacking.keys()) this.#extents.add(extent)
    this.#lacking.clear()
  }

  /**
   * Reports that chunks of these contents are missing here, unless the cluster knows it. Otherwise it
   * would count this node as a copy.
   */
  async withdraw(view: View, cids: readonly CID[], options: AbortOptions): Promise<void> {
    const lost = new Set<ExtentNumber>()
    for (const { bytes } of cids) {
      const record = extentWith(view, bytes)
      const own = record && ownOf(record, this.#peerId, bytes)
      if (own !== undefined && hasBytes(own, bytes)) lost.add(contentOf(view, bytes)!.extent!)
    }
    const extents = [...lost]
    while (extents.length > 0) {
      const some = extents.splice(0, CHANGED_EXTENTS_MAX)
      const command = { type: 'unconfirmExtents' as const, peerId: this.#peerId, extents: some }
      await this.#components.metadata.execute(command, options)
      // They may be complete by now.
      for (const extent of some) this.#extents.add(extent)
    }
  }

  /** Whether other nodes take the place of this one in the extent of the content. */
  isLeaving(view: View, { bytes }: CID): boolean {
    const record = extentWith(view, bytes)
    return record !== undefined && !this.#mustKeep(record, bytes)
  }

  /**
   * Confirms what is complete. Extents that change meanwhile are skipped, and wait for the next call;
   * so does everything if it fails.
   */
  async send(options: AbortOptions): Promise<void> {
    const { metadata } = this.#components
    if (this.#isFirst) await this.#findAll(options)
    const candidates = [...this.#extents]
    let readBytes = 0
    while (candidates.length > 0 && readBytes < READ_BYTES_MAX) {
      // Linearizable, so that it includes what this node has withdrawn.
      const view = await metadata.read(options)
      const extents: { extent: ExtentNumber; version: number }[] = []
      for (const extent of candidates.splice(0, CHANGED_EXTENTS_MAX)) {
        if (readBytes >= READ_BYTES_MAX) break
        const record = extentOf(view, extent)
        // Removed before the check, because a file that becomes complete meanwhile adds it again.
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

  /** Nobody fetches what a leaving holder lacks, so its other record must not wait for that. */
  #mustKeep(record: ExtentRecord, fileId: Uint8Array): boolean {
    const own = ownOf(record, this.#peerId, fileId)
    return own !== undefined && own.state !== 'leaving'
  }

  /** Of the contents that are incomplete here, the last in the order of their ids. They are fetched in this order. */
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
      // A damaged row of one extent must not hold up the others. Health reports it.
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

/** The node's record for this content: that of its slice if the content is a slice, else that of its whole copy. */
function ownOf(record: ExtentRecord, peerId: string, fileId: Uint8Array): Holder | undefined {
  const slice = sliceNumber(record, fileId)
  return record.holders.find((each) => each.peerId === peerId && each.slice === slice)
}

/** Whether a member may delete its bytes after this confirmation. Then the index is no proof, and the chunks are read. */
function releasesCopy(view: View, { holders }: ExtentRecord): boolean {
  return holders.some(
    ({ peerId, state }) => state === 'leaving' && readNode(view, peerId)?.state !== 'removed',
  )
}
