/**
 * Fills the cache of capture times in the background, so that a folder of photos is in order when it opens.
 *
 * It follows the change feed. Where changes are missing from the feed, as after a restart, it descends only into the
 * folders whose version has grown. It reads only files that this node stores or is about to store, and never cold
 * ones. Whatever it leaves out, or fails to read, is read when a page asks for it.
 */
import { DpsError, PacedWorker, systemClock, systemTimers, WorkerPart } from '../../base/index.js'
import type { PathInfo } from '../../drive/index.js'
import type { FeedPage, FeedPosition } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { NamespaceFiles } from '../services.js'
import { type DriveTimesComponents, timesOf } from './drive-times.js'
import { isMediaName } from './media-file.js'
import type { ThumbnailTable } from './picture-cache.js'

/** The key of the position up to which all changes are indexed. */
const POSITION_KEY = '~indexed'
/** Changes are collected for this long, so that one step handles many. */
const DELAY_MS = 1_000
const FOLLOW_RETRY_MS = 10_000
const FULL_DISK_RETRY_MS = 600_000
/** If more paths are waiting, they are dropped, and found again by their versions. */
const WAITING_MAX = 10_000
/** A step visits one folder, or this many of its entries. */
const ENTRIES_PER_STEP = 64
/** Long enough for each file of a step to reach the decoder's own time limit. */
const READING = { readingMs: 600_000, filesAtOnce: 4 }
/** Names like `notes.txt` are taken for files without a lookup. `2024.07` may be a folder. */
const FILE_NAME = /\.[a-z]\w{0,4}$/i

export interface CaptureTimeIndexerComponents extends DriveTimesComponents {
  namespace: Pick<NamespaceFiles, 'follow' | 'list' | 'open' | 'stat' | 'sync'>
  table: Pick<ThumbnailTable, 'get' | 'put'>
  /** Whether the cache can take more records. */
  hasRoom(): Promise<boolean>
  peerId: string
  log: Log
}

export class CaptureTimeIndexer extends WorkerPart {
  protected readonly worker: PacedWorker
  readonly #components: CaptureTimeIndexerComponents
  /** The paths to visit, each with the version up to which its entries are indexed. */
  #waiting = new Map<string, number>()
  /** The changes up to this position are indexed. Undefined if none are. */
  #indexed: FeedPosition | undefined
  /** The changes up to this position are indexed, or waiting. */
  #seen: FeedPosition | undefined
  #round: { position: FeedPosition; files: AsyncIterator<PathInfo[]> } | undefined
  #isFollowing = false

  constructor(components: CaptureTimeIndexerComponents) {
    super()
    this.#components = components
    this.worker = new PacedWorker(
      { clock: systemClock, timers: systemTimers, log: components.log },
      (signal) => this.#step(signal),
      {
        name: 'capture-times',
        share: 0.5,
        delayMs: DELAY_MS,
        retryMinMs: 5_000,
        retryMaxMs: 600_000,
      },
    )
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    if (!this.#isFollowing) await this.#follow(signal)
    if (this.#round === undefined && this.#waiting.size > 0) {
      const files = this.#filesIn(this.#waiting, signal)
      this.#round = { position: this.#seen!, files }
      this.#waiting = new Map()
    }
    if (this.#round === undefined) return undefined
    if (!(await this.#components.hasRoom())) return FULL_DISK_RETRY_MS
    const { position, files } = this.#round
    try {
      const { done, value } = await files.next()
      if (!done) {
        await timesOf(this.#components, value, { ...READING, call: { signal, stale: true } })
        return 0
      }
      await this.#components.table.put(POSITION_KEY, Buffer.from(JSON.stringify(position)))
      this.#indexed = position
    } catch (error) {
      this.#rescan(this.#seen!)
      this.#round = undefined
      throw error
    }
    this.#round = undefined
    return this.#waiting.size > 0 ? DELAY_MS : undefined
  }

  /** Begins to read the feed, until the worker stops. If that fails, a later step begins again. */
  async #follow(signal: AbortSignal): Promise<void> {
    const { namespace, table } = this.#components
    const saved = parsePosition(await table.get(POSITION_KEY))
    this.#indexed = saved && (await this.#isInHistory(saved, signal)) ? saved : undefined
    this.#isFollowing = true
    const read = async () => {
      const options = { signal, since: this.#indexed, onStale: () => {} }
      for await (const page of namespace.follow(options)) this.#note(page)
    }
    read().catch(() => {
      this.#isFollowing = false
      this.worker.wakeWithin(FOLLOW_RETRY_MS)
    })
  }

  /** After a rollback, or in another cluster, the same versions belong to other changes. */
  async #isInHistory({ epoch = '', ...position }: FeedPosition, signal: AbortSignal) {
    const checking = this.#components.namespace.sync.checkFolder('/', {
      seen: { ...position, epoch },
      signal,
    })
    // The check needs a quorum. If a rollback is missed, pages read the missing times when they need them.
    return await checking.then(
      ({ isInPast }) => isInPast,
      () => true,
    )
  }

  #note({ position, isReset, changes }: FeedPage): void {
    this.#seen = position
    for (const { kind, path } of changes) {
      const mayHavePhotos = isMediaName(path) || !FILE_NAME.test(path)
      // A changed folder has only got other attributes. A path without a leading slash is in a bucket of S3.
      const isNews = kind !== 'removed' && (kind !== 'changed' || isMediaName(path))
      if (!mayHavePhotos || !isNews || !path.startsWith('/')) continue
      // The cache knows files by their content, so the older files of a moved folder need no visit.
      this.#waiting.set(path, kind === 'moved' ? (this.#indexed?.index ?? 0) : 0)
    }
    if (isReset || this.#waiting.size > WAITING_MAX) this.#rescan(position)
    if (this.#waiting.size > 0) this.worker.wakeWithin(DELAY_MS)
  }

  /** Replaces the waiting paths by everything that has changed between the indexed position and this one. */
  #rescan({ clusterId, index }: FeedPosition): void {
    const indexed = this.#indexed
    // Otherwise the node has joined another cluster, or was rolled back.
    const isSameHistory = indexed?.clusterId === clusterId && indexed.index <= index
    this.#waiting = new Map([['/', isSameHistory ? indexed.index : 0]])
  }

  /**
   * Yields the photos and videos of this node that are at these paths or below, and newer than the given versions. Each
   * result is the work of one step, and may be empty.
   *
   * @param waiting is emptied. A path that the walk reaches is removed from it, so that no folder is visited twice
   */
  async *#filesIn(waiting: Map<string, number>, signal: AbortSignal): AsyncGenerator<PathInfo[]> {
    // The feed lists a folder before its entries.
    for (const first of waiting) {
      const stack = [first]
      for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
        const [path, since] = next
        const changedSince = Math.min(since, waiting.get(path) ?? since)
        waiting.delete(path)
        for await (const entries of this.#entriesIn(path, changedSince, signal)) {
          const files: PathInfo[] = []
          for (const entry of entries) {
            if (entry.kind === 'directory') stack.push([entry.path, changedSince])
            else if (isMediaName(entry.name) && (await this.#isStoredHere(entry, signal)))
              files.push(entry)
          }
          yield files
        }
      }
    }
  }

  /** Yields the changed entries at a path in parts for one step, and ends with an empty one. */
  async *#entriesIn(
    path: string,
    changedSince: number,
    signal: AbortSignal,
  ): AsyncGenerator<PathInfo[]> {
    const options = { changedSince, copies: true, stale: true, signal }
    try {
      for await (const page of this.#components.namespace.list(path, options)) {
        for (let at = 0; at < page.length; at += ENTRIES_PER_STEP)
          yield page.slice(at, at + ENTRIES_PER_STEP)
      }
    } catch (error) {
      ignoreIfGone(error)
    }
    yield []
  }

  async #isStoredHere({ path, copies }: PathInfo, signal: AbortSignal): Promise<boolean> {
    const { namespace, peerId } = this.#components
    // Only the listing of a folder has the copies, not that of a single file.
    const found =
      copies ?? (await namespace.stat(path, { stale: true, signal }).catch(ignoreIfGone))
    return found !== undefined && [...found.holders, ...found.pendingHolders].includes(peerId)
  }
}

/** Rethrows an error unless its path was moved or removed meanwhile. The feed then reports where it is now. */
function ignoreIfGone(error: unknown): undefined {
  const isGone =
    error instanceof DpsError && ['NOT_FOUND', 'FAILED_PRECONDITION'].includes(error.code)
  if (!isGone) throw error
}

function parsePosition(record: Uint8Array | undefined): FeedPosition | undefined {
  try {
    return record && JSON.parse(Buffer.from(record).toString())
  } catch {
    // After a corrupt record, everything is visited again.
    return undefined
  }
}
