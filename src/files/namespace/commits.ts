/**
 * Commits the entries of one put. Many entries go into one command: while a command runs, new
 * entries wait and go into the next one.
 */

import type { CID } from 'multiformats/cid'
import { DpsError, type ErrorCode, toDpsError } from '../../base/index.js'
import {
  type Authority,
  type CommandOf,
  canHold,
  contentOf,
  type EntryChange,
  type ExecuteOptions,
  extentCount,
  holdersOf,
  type PlacedHolder,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  type PutItem,
  pathAt,
  putItemBytesMax,
  type ResultOf,
  type View,
} from '../../metadata/index.js'
import type { ChunkStore, Lease } from '../../store/index.js'
import type { PlacementSync, UploadName } from '../placement-sync.js'
import type { CopiesComponents, FileCopies } from './copies.js'
import { checkCopies, type WantedCopies } from './policies.js'

/** With this many entries a commit starts at once, with fewer after a short delay. */
const GATHERED_ENOUGH = 512
/** The default of {@link CommitsInit.gatherMs}. */
const GATHER_MS = 100
/** Longest wait for the path of a committed entry, because the rest of the put waits too. */
const PATH_MS = 2_000
/** With this many waiting entries, callers that add more have to wait. */
const WAITING_MAX = 4 * PUT_ITEMS_MAX

export interface CommitsComponents {
  holderChoice: CopiesComponents['holderChoice']
  authority: Pick<Authority, 'execute' | 'read'>
  placementSync: Pick<PlacementSync, 'place'>
  store: Pick<ChunkStore, 'barrier'>
  /** Peer id of this node, which makes the changes. */
  peerId: string
}

export interface CommitsInit {
  upload: UploadName
  /** Covers all chunks of the contents; undefined if they share chunks that it doesn't cover. */
  lease: Lease | undefined
  wanted: WantedCopies
  signal: AbortSignal
  /** Time for which the first entry of a commit waits for others. 0: not at all. @default 100 */
  gatherMs?: number
}

/**
 * The result for one entry, with its current path: a folder above may have been renamed
 * meanwhile.
 */
export interface Committed extends EntryChange {
  /** Undefined when its folder has been removed since. */
  path: string | undefined
  /** The number of nodes that have the whole file; undefined for other entries. */
  copies: number | undefined
}

type Copied = Pick<FileCopies, 'end' | 'copies' | 'problem'>

/** A file, or the patch of one, whose chunks are stored, but perhaps not durable yet. */
export interface StoredFile {
  cid: CID
  /** The copies that are being made on other nodes. Without this field, only this node has the file. */
  copies?: Copied
  /** Set if only the other nodes have all chunks. */
  isElsewhere?: boolean
}

/** An entry, and the functions that get its outcome. */
export interface PendingEntry {
  item: PutItem
  file: StoredFile | undefined
  done(change: Committed): void
  failed(error: unknown): void
}

export class Commits {
  readonly #components: CommitsComponents
  readonly #init: CommitsInit
  #waiting: PendingEntry[] = []
  #running: Promise<void> | undefined
  #closed = false
  /** True while more entries are expected soon. */
  #gathers = true
  #full: (() => void) | undefined
  #failure: { error: unknown } | undefined

  constructor(components: CommitsComponents, init: CommitsInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * Adds an entry. Entries are committed in the order of the calls. `outcome` rejects if this
   * entry was refused, which doesn't affect the others.
   */
  async add(item: PutItem, file?: StoredFile): Promise<{ outcome: Promise<Committed> }> {
    const outcome = new Promise<Committed>((done, failed) => {
      this.#waiting.push({ item, file, done, failed })
    })
    outcome.catch(() => {})
    this.#run()
    if (this.#waiting.length >= GATHERED_ENOUGH) this.#full?.()
    if (this.#waiting.length >= WAITING_MAX) await this.#running
    this.#throwFailure()
    return { outcome }
  }

  /** Whether a whole commit has failed. Then all further entries fail too. */
  get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  /**
   * Resolves when everything added so far is committed. Stops waiting for more entries to join a
   * commit.
   */
  async drain(): Promise<void> {
    this.#gathers = false
    this.#full?.()
    while (this.#running !== undefined) await this.#running
    this.#throwFailure()
  }

  /** Resolves when everything is committed and the upload is closed. */
  async finish(): Promise<void> {
    await this.drain()
    if (!this.#closed) await this.#commit([], true)
  }

  /** Commits a put of a single entry. The same command closes the upload. */
  async only(item: PutItem, file: StoredFile): Promise<Committed> {
    return new Promise((done, failed) => {
      this.#commit([{ item, file, done, failed }], true).catch(failed)
    })
  }

  /** Commits these entries with one command. It can also close the upload. */
  together(batch: readonly PendingEntry[], { closes }: { closes: boolean }): Promise<void> {
    return this.#commit(batch, closes)
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  #run(): void {
    this.#running ??= this.#commitAll()
  }

  async #commitAll(): Promise<void> {
    // Entries that are added in the same event-loop turn go into the same commit.
    await Promise.resolve()
    while (this.#waiting.length > 0) {
      await this.#gather()
      const batch = this.#take()
      try {
        if (this.#failure === undefined) await this.#commit(batch, false)
      } catch (error) {
        this.#failure = { error }
      }
      if (this.#failure !== undefined) for (const { failed } of batch) failed(this.#failure.error)
    }
    // In the same turn as the last look at the queue, so that no entry is left there.
    this.#running = undefined
  }

  /**
   * Waits for more entries, because a commit costs three disk syncs, for one file as for a
   * thousand.
   */
  async #gather(): Promise<void> {
    const { gatherMs = GATHER_MS } = this.#init
    const isEnough = gatherMs === 0 || this.#waiting.length >= GATHERED_ENOUGH
    if (!this.#gathers || isEnough || this.#failure !== undefined) return
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, gatherMs)
      this.#full = () => {
        clearTimeout(timer)
        resolve()
      }
    })
    this.#full = undefined
  }

  #take(): PendingEntry[] {
    let bytes = 0
    let count = 0
    for (const { item } of this.#waiting) {
      bytes += putItemBytesMax(item)
      if (count === PUT_ITEMS_MAX || (count > 0 && bytes > PUT_BYTES_MAX)) break
      count++
    }
    return this.#waiting.splice(0, count)
  }

  async #commit(batch: readonly PendingEntry[], closes: boolean): Promise<void> {
    const { placementSync, store, peerId: by } = this.#components
    const { upload, lease, wanted, signal } = this.#init
    const { uploadId, clusterId } = upload
    // The content must be durable before anyone can see its entry, even after a power cut.
    const isDurable = batch.some(({ file }) => file !== undefined) ? store.barrier({ signal }) : []
    const [placed] = await Promise.all([placeAll(batch), isDurable])
    await this.#checkCopies(batch)
    const put = { type: commandFor(batch), uploadId, ...placed, closes, copies: wanted.copies, by }
    const result = await this.#put(put, { signal, clusterId })
    if (closes) this.#closed = true
    let index = 0
    const committed = batch.flatMap(({ file }, i) => {
      const change = result.items[i]
      if (file === undefined || change === undefined || 'code' in change) return []
      index = change.version
      return file.isElsewhere ? [] : [file.cid]
    })
    await placementSync.place(committed, lease, index)
    const view = await this.#viewAt(index)
    const copiesOnline = this.#components.holderChoice.onlineCounter()
    for (const [i, { item, file, done, failed }] of batch.entries()) {
      const change = result.items[i]
      if (change === undefined)
        failed(new DpsError('INTERNAL', 'the cluster returned no result for a put'))
      else if ('code' in change) failed(refusal(change))
      else {
        const copies = file && view && copiesOnline(view, file.cid.bytes)
        done({ ...change, path: view && pathAt(view, item.place), copies })
      }
    }
  }

  /** @throws UNAVAILABLE if a file has fewer copies than its policy demands */
  async #checkCopies(batch: readonly PendingEntry[]): Promise<void> {
    const { wanted, signal } = this.#init
    if (wanted.strictPolicy === undefined) return
    const { authority, holderChoice, peerId } = this.#components
    const view = await authority.read({ stale: true, signal })
    const copiesOnline = holderChoice.onlineCounter()
    for (const { file } of batch) {
      if (file === undefined) continue
      const { bytes } = file.cid
      // A content that the cluster has already stays where it is, and this node becomes another holder.
      const isKnown = contentOf(view, bytes) !== undefined
      const isNew = isKnown && !file.isElsewhere && !holdersOf(view, bytes).includes(peerId)
      const made = file.copies?.copies ?? 1
      const count = isKnown ? copiesOnline(view, bytes) + (isNew ? 1 : 0) : made
      checkCopies(count, wanted, isKnown ? undefined : file.copies?.problem)
    }
  }

  /**
   * Executes the command. If a holder was removed from the cluster meanwhile, it tries again without this
   * holder.
   */
  async #put(put: CommandOf<PutType>, options: ExecuteOptions): Promise<ResultOf<'put'>> {
    const { authority } = this.#components
    try {
      return await authority.execute(put, options)
    } catch (error) {
      const { placements = [] } = put
      if (placements.length === 0 || toDpsError(error).code !== 'FAILED_PRECONDITION') throw error
      const view = await authority.read(options)
      const left = placements.map((holders) => holders.filter((each) => canHold(view, each.peerId)))
      if (left.every((holders, i) => holders.length === placements[i]!.length)) throw error
      return await authority.execute({ ...put, placements: left }, options)
    }
  }

  /**
   * Returns this node's state once it includes the commit, or undefined when that takes too long.
   */
  async #viewAt(index: number): Promise<View | undefined> {
    const { authority } = this.#components
    try {
      const view = await authority.read({ stale: true })
      return view.appliedIndex >= index ? view : await authority.read({ timeoutMs: PATH_MS })
    } catch {
      // The entry is committed, so a failure to find its path must not fail the put.
      return undefined
    }
  }
}

type PutType = 'put' | 'putPatched'

function commandFor(batch: readonly PendingEntry[]): PutType {
  const files = batch.flatMap(({ item: { content } }) => (content.kind === 'file' ? content : []))
  return files.some(({ parts, isKnown }) => parts || isKnown) ? 'putPatched' : 'put'
}

/** Waits for the copies of all files, and returns their holders in the form that the command `put` needs. */
async function placeAll(
  batch: readonly PendingEntry[],
): Promise<Pick<CommandOf<'put'>, 'items' | 'placements'>> {
  const placements = new Map<string, { index: number; holders: readonly PlacedHolder[] }>()
  const placed = await endCopies(batch)
  const items = batch.map(({ item, file }) => {
    const holders = file?.copies && placed.get(file.copies)
    if (holders === undefined || item.content.kind !== 'file') return item
    const key = holders.map(({ peerId, state }) => `${state} ${peerId}`).join()
    const { index } = placements.get(key) ?? { index: placements.size }
    placements.set(key, { index, holders })
    const { content } = item
    // The first placement is used for files that name none.
    if (index === 0) return item
    const extents = Array.from({ length: extentCount(content.sizeBytes) }, () => index)
    return { ...item, content: { ...content, extents } }
  })
  if (placements.size === 0) return { items }
  return { items, placements: [...placements.values()].map(({ holders }) => holders) }
}

/** Returns the holders of the files. Several small files may share their copies. */
async function endCopies(batch: readonly PendingEntry[]): Promise<Map<Copied, PlacedHolder[]>> {
  const cidsOf = new Map<Copied, CID[]>()
  for (const { file } of batch) {
    if (file?.copies === undefined) continue
    if (!cidsOf.has(file.copies)) cidsOf.set(file.copies, [])
    if (!file.isElsewhere) cidsOf.get(file.copies)!.push(file.cid)
  }
  const ended = [...cidsOf].map(async ([copies, cids]) => [copies, await copies.end(cids)] as const)
  return new Map(await Promise.all(ended))
}

/** Puts one entry that needs no upload: a folder, a symlink, or a file that is stored already. */
export async function putOne(
  {
    authority,
    peerId: by,
  }: Pick<CommitsComponents, 'peerId'> & { authority: Pick<Authority, 'execute'> },
  item: PutItem,
  options: ExecuteOptions,
): Promise<EntryChange> {
  const put = { type: 'put' as const, items: [item], closes: false, by }
  const [change] = (await authority.execute(put, options)).items
  if (change === undefined) {
    throw new DpsError('INTERNAL', 'the cluster returned no result for a put')
  }
  if ('code' in change) throw refusal(change)
  return change
}

/** Converts the refusal of one entry into an error. */
export function refusal({
  code,
  message,
  hint,
}: {
  code: ErrorCode
  message: string
  hint: string
}) {
  return new DpsError(code, message, hint === '' ? {} : { hint })
}
