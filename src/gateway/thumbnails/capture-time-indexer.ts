/**
 * Fills the capture time cache in the background, so that a folder of photos is already sorted when
 * it is opened.
 *
 * The indexer follows the change feed. If the feed has a gap, for example after a restart, it
 * rescans only the folders whose version has increased. It only reads files that this node stores
 * or is about to store, and never files in cold storage. Any file that it skips or fails to read is
 * read on demand when the web app asks for it.
 */
import {
  DpsError,
  isMediaName,
  PacedWorker,
  systemClock,
  systemTimers,
  WorkerPart,
} from '../../base/index.js'
import type { PathInfo } from '../../drive/index.js'
import type { FeedPage, FeedPosition } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { NamespaceFiles } from '../services.js'
import { type DriveTimesComponents, driveFiles, timesOf } from './drive-times.js'
import type { ThumbnailTable } from './picture-cache.js'

/**
 * Cache key for the indexer's progress: the change feed position up to which all changes are
 * indexed.
 */
const POSITION_KEY = '~indexed'
/**
 * Saved with the position. Increase it when more capture times become readable, so that the indexer
 * starts over. Files whose time is cached are not read again.
 */
const GENERATION = 2
/** Delay before changes are indexed, so that one worker step handles many of them in a batch. */
const DELAY_MS = 1_000
const FOLLOW_RETRY_MS = 10_000
const FULL_DISK_RETRY_MS = 600_000
/**
 * Maximum number of queued paths. Beyond this, the queue is dropped and the changes are found again
 * by a rescan.
 */
const WAITING_MAX = 10_000
/**
 * Maximum number of entries that one worker step processes. A step never covers more than one
 * folder.
 */
const ENTRIES_PER_STEP = 64
/**
 * Time budget and concurrency for reading files in one worker step. The budget is long enough for
 * every file in the step to reach the decoder's own timeout.
 */
const READING = { readingMs: 600_000, filesAtOnce: 4 }
/**
 * Matches names like `notes.txt`, which are assumed to be files without a lookup. A name like
 * `2024.07` may be a folder.
 */
const FILE_NAME = /\.[a-z]\w{0,4}$/i

export interface CaptureTimeIndexerComponents extends DriveTimesComponents {
  namespace: Pick<NamespaceFiles, 'follow' | 'list' | 'open' | 'stat' | 'sync'>
  table: Pick<ThumbnailTable, 'get' | 'put'>
  /** Checks whether there is enough free space for more cache records. */
  hasFreeSpace(): Promise<boolean>
  peerId: string
  log: Log
}

/** Background worker that reads the capture times of new photos and videos stored on this node. */
export class CaptureTimeIndexer extends WorkerPart {
  protected readonly worker: PacedWorker
  readonly #components: CaptureTimeIndexerComponents
  /** Queue of paths to visit, each with the version up to which its entries are already indexed. */
  #waiting = new Map<string, number>()
  /**
   * Feed position up to which all changes are indexed, or undefined if nothing has been indexed
   * yet.
   */
  #indexed: FeedPosition | undefined
  /** Feed position up to which all changes are either indexed or queued. */
  #seen: FeedPosition | undefined
  #round:
    | { position: FeedPosition; files: AsyncIterator<PathInfo[]>; hasSpace?: boolean }
    | undefined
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
    this.#round.hasSpace ||= await this.#components.hasFreeSpace()
    if (!this.#round.hasSpace) return FULL_DISK_RETRY_MS
    const { position, files } = this.#round
    try {
      const { done, value } = await files.next()
      if (!done) {
        // Most steps find no photo, and measuring the disks would be their main cost.
        if (value.length > 0) this.#round.hasSpace = false
        await timesOf(this.#components, driveFiles(value), {
          ...READING,
          call: { signal, stale: true },
        })
        return 0
      }
      const record = JSON.stringify({ ...position, generation: GENERATION })
      await this.#components.table.put(POSITION_KEY, Buffer.from(record))
      this.#indexed = position
    } catch (error) {
      this.#rescan(this.#seen!)
      this.#round = undefined
      throw error
    }
    this.#round = undefined
    return this.#waiting.size > 0 ? DELAY_MS : undefined
  }

  /**
   * Starts following the change feed until the worker stops. If the feed fails, a later step
   * restarts it.
   */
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

  /**
   * Checks whether a saved position is part of the cluster's current history. After a rollback, or
   * in another cluster, the same version numbers refer to different changes.
   */
  async #isInHistory({ epoch = '', ...position }: FeedPosition, signal: AbortSignal) {
    const checking = this.#components.namespace.sync.checkFolder('/', {
      seen: { ...position, epoch },
      signal,
    })
    // The check needs a quorum. If a rollback goes unnoticed, the missing times are simply read on
    // demand.
    return await checking.then(
      ({ isInPast }) => isInPast,
      () => true,
    )
  }

  #note({ position, isReset, changes }: FeedPage): void {
    this.#seen = position
    for (const { kind, path } of changes) {
      const mayHavePhotos = isMediaName(path) || !FILE_NAME.test(path)
      // For a folder, `changed` only means that its attributes changed. A path without a leading
      // slash is in an S3 bucket.
      const isNews = kind !== 'removed' && (kind !== 'changed' || isMediaName(path))
      if (!mayHavePhotos || !isNews || !path.startsWith('/')) continue
      // The cache is keyed by CID, so already indexed files in a moved folder don't need another
      // visit.
      this.#waiting.set(path, kind === 'moved' ? (this.#indexed?.index ?? 0) : 0)
    }
    if (isReset || this.#waiting.size > WAITING_MAX) this.#rescan(position)
    if (this.#waiting.size > 0) this.worker.wakeWithin(DELAY_MS)
  }

  /**
   * Replaces the queue with a scan for everything that has changed between the indexed position and
   * the given one.
   */
  #rescan({ clusterId, index }: FeedPosition): void {
    const indexed = this.#indexed
    // If this is false, the node has joined another cluster or was rolled back.
    const isSameHistory = indexed?.clusterId === clusterId && indexed.index <= index
    this.#waiting = new Map([['/', isSameHistory ? indexed.index : 0]])
  }

  /**
   * Yields the photos and videos stored on this node that are at or under the queued paths and
   * newer than the queued versions. Each batch is the work of one step, and may be empty.
   *
   * @param waiting the queue, which is consumed. A path is removed as soon as the walk reaches it,
   *   so that no folder is visited twice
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

  /**
   * Yields the changed entries at a path, one batch per worker step, followed by an empty batch.
   */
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
    // `copies` is only filled in when a folder is listed, not when a single file is.
    const found =
      copies ?? (await namespace.stat(path, { stale: true, signal }).catch(ignoreIfGone))
    return found !== undefined && [...found.holders, ...found.pendingHolders].includes(peerId)
  }
}

/**
 * Ignores an error caused by the path having been moved or removed, and rethrows all other errors.
 * The change feed will report the new location.
 */
function ignoreIfGone(error: unknown): undefined {
  const isGone =
    error instanceof DpsError && ['NOT_FOUND', 'FAILED_PRECONDITION'].includes(error.code)
  if (!isGone) throw error
}

function parsePosition(record: Uint8Array | undefined): FeedPosition | undefined {
  try {
    const { generation, ...position } = JSON.parse(Buffer.from(record ?? []).toString())
    return generation === GENERATION ? position : undefined
  } catch {
    // If the record is missing or corrupt, everything is indexed again.
    return undefined
  }
}
