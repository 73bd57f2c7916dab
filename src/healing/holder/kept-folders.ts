/**
 * Keeps local copies of selected cluster folders, so that they can be read without any other node.
 *
 * The user chooses the folders. This worker follows the namespace's change feed, fetches new files,
 * and releases files that are no longer in a kept folder. A file is marked as kept only after all
 * its chunks are durable. These copies do not count towards the cluster's redundancy.
 *
 * There are two kinds of step. An incremental step fetches only the files at changed paths, so new
 * files arrive quickly. A full scan walks all kept folders, and is the only step that recounts and
 * releases files. Because full scans of large folders are expensive, they are limited to a small
 * fraction of the time.
 *
 * The result of a full scan is saved if the folders are large and no file is missing, so that
 * startup only has to read the subfolders that have changed since. A saved scan is used only if the
 * folder still has the same id and the state has not been rolled back. Otherwise startup falls back
 * to a full scan.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DAY_MS,
  DpsError,
  dutyCyclePauseMs,
  forEachConcurrently,
  PacedWorker,
  type Part,
  RunningOperations,
  raceSignal,
  SerialQueue,
  systemTime,
  type Table,
} from '../../base/index.js'
import { cidOfBytes, digestOf, formatCid, type HashPool, SlabPool } from '../../content/index.js'
import { SLAB_BYTES } from '../../ingest/index.js'
import {
  type Change,
  type ChangeFeed,
  type EntryInfo,
  type EpochPosition,
  epochPosition,
  isInHistory,
  listEntries,
  namesOfPath,
  pathOfNames,
  placeOf,
  plainPath,
  type StateReader,
  statEntry,
  type View,
  walkEntries,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { Fetcher, type FilesNetwork } from '../../read/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'
import { CATCH_UP_WINDOW_BYTES, catchUpBytes, catchUpSession } from './catch-up.js'

export interface KeptFoldersComponents {
  metadata: StateReader
  feed: Pick<ChangeFeed, 'read'>
  references: Pick<
    References,
    | 'keep'
    | 'areKept'
    | 'releaseKept'
    | 'openLease'
    | 'leaseWithId'
    | 'suspendedLeases'
    | 'pin'
    | 'arePublic'
  >
  store: Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats'>
  hashes: HashPool
  network: FilesNetwork
  /**
   * Persists the kept folders, keyed by path. Each value is either empty or a {@link SavedScan}
   * encoded as JSON.
   */
  table: Pick<Table, 'put' | 'del' | 'iterator'>
  log: Log
}

export interface KeptFolder {
  path: string
  files: number
  sizeBytes: number
  /** Number of files that have not been fetched to this node yet. */
  missingFiles: number
  /** True while the node is scanning the folder or fetching its files. */
  isBusy: boolean
}

/** Saved result of a full scan of a folder in which no file was missing. */
interface SavedScan {
  /** Time of the scan, in milliseconds since the Unix epoch. */
  atMs: number
  /**
   * Log position at which the scan started. The fields `id` and `version` describe the folder at
   * that position, and are 0 if it did not exist.
   */
  position: EpochPosition
  id: number
  version: number
  /**
   * Ids of the folders that the scan read. They are needed because versions do not reveal that a
   * folder was restored from the trash.
   */
  folders: number[]
  files: number
  sizeBytes: number
}

interface File {
  cid: CID
  sizeBytes: number
}

const SLABS = 2
/** Number of missing files that are collected, across folders, before they are fetched. */
const BATCH_FILES = 1024
const LEASE_TTL_MS = 3600_000
const RETRY_MS = 30_000
/**
 * Delay before a change to a kept folder is processed, so that several changes are handled
 * together.
 */
const QUIET_MS = 200
/** Maximum fraction of time spent on full scans. Between them, only changed paths are checked. */
const SHARE = 0.01
/**
 * Maximum total number of files for which the kept folders are fully rescanned after every change.
 */
const SMALL_FILES_MAX = 2_000
/** Number of changed paths above which a full scan replaces the incremental update. */
const CHANGED_MAX = 10_000
/**
 * Delay before the full scan of folders that have changed since their saved scan, so that it does
 * not slow down startup.
 */
const FIRST_CHECK_MS = 10 * 60_000
/** Age after which a saved scan is repeated as a check, even if the folder has not changed. */
const CHECK_MS = 30 * DAY_MS

const NO_LOOK = new Uint8Array(0)
const UNKNOWN = { files: 0, sizeBytes: 0, missingFiles: 0, isBusy: true }

/** Service that keeps complete local copies of the cluster folders that the user has chosen. */
export class KeptFolders implements Part {
  readonly serviceId = 'kept-folders'
  readonly #components: KeptFoldersComponents
  readonly #log: Log
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #fetcher: Fetcher
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  readonly #folders = new Map<string, KeptFolder | undefined>()
  /** In-memory copy of the saved scans, keyed by folder path. */
  readonly #scans = new Map<string, SavedScan>()
  readonly #writes = new SerialQueue()
  readonly #stopping = new AbortController()
  #following: Promise<void> | undefined
  #waiting: (() => void)[] = []
  /** Paths that have changed since the worker last ran. */
  #changed = new Set<string>()
  /**
   * True if changes may have been missed because they happened before this service subscribed to
   * the change feed.
   */
  #hasGap = true
  /**
   * Earliest monotonic time for the next full scan. Infinity while the saved scans are still valid.
   */
  #checkAtMs = 0

  constructor(components: KeptFoldersComponents) {
    this.#components = components
    this.#log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#fetcher = new Fetcher({ ...components, slabs: this.#slabs, running: this.#running })
    const context = { ...systemTime, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#step(signal), {
      name: 'kept-folders',
      retryMinMs: RETRY_MS,
      onError: (err) => this.#log.debug({ err }, 'could not scan the kept folders'),
    })
  }

  /**
   * Loads the kept folders and their saved scans, and starts following changes if there are any
   * folders.
   */
  async start(): Promise<void> {
    for await (const [path, value] of this.#components.table.iterator({})) {
      this.#folders.set(path, undefined)
      const scan = decodeScan(value)
      if (scan !== undefined) this.#scans.set(path, scan)
    }
    if (this.#folders.size > 0) this.#begin(Infinity)
  }

  /**
   * Starts following the change feed and starts the worker. It is not called until a folder is
   * kept, so nodes without kept folders do no background work.
   */
  #begin(checkAtMs = 0): void {
    this.#following ??= this.#follow(this.#stopping.signal).catch((err) => {
      if (!this.#stopping.signal.aborted) this.#log.warn({ err }, 'stopped following changes')
    })
    this.#checkAtMs = checkAtMs
    this.#worker.start()
    this.#worker.wake()
  }

  /** Stops following changes and cancels running fetches. */
  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#following
    await this.#worker.stop()
    await this.#running.stop()
    this.#slabs.close()
  }

  /**
   * Starts keeping a folder, and yields the progress until this node has tried to fetch all its
   * files. Fetching continues if the caller stops listening, and files that could not be fetched
   * are retried later.
   *
   * @throws NOT_FOUND if the path doesn't exist
   */
  async *add(path: string, { signal }: AbortOptions = {}): AsyncGenerator<KeptFolder> {
    statEntry(await this.#components.metadata.read({ ...(signal && { signal }) }), placeOf(path))
    await this.#writes.run(async () => {
      await this.#components.table.put(path, NO_LOOK)
      this.#scans.delete(path)
      this.#folders.set(path, undefined)
    })
    this.#begin()
    for (let shown: KeptFolder | undefined; this.#folders.has(path); ) {
      const folder = this.#folders.get(path)
      if (folder === shown || folder === undefined) {
        await raceSignal(new Promise<void>((resolve) => this.#waiting.push(resolve)), signal)
        continue
      }
      shown = folder
      yield folder
      if (!folder.isBusy) return
    }
  }

  /**
   * Stops keeping a folder. Its files stay on disk until the next garbage collection.
   *
   * @returns false if the folder was not being kept
   */
  async remove(path: string, { signal }: AbortOptions = {}): Promise<boolean> {
    signal?.throwIfAborted()
    const wasKept = await this.#writes.run(async () => {
      // Discarding the saved scans ensures that the folder's files are released even after a crash.
      if (this.#folders.has(path)) await this.#forgetScans()
      await this.#components.table.del(path)
      return this.#folders.delete(path)
    })
    if (wasKept) this.#begin()
    for (const resolve of this.#waiting.splice(0)) resolve()
    return wasKept
  }

  /**
   * Lists the kept folders with their progress. A folder that has not been scanned yet is reported
   * as busy.
   */
  async list({ signal }: AbortOptions = {}): Promise<KeptFolder[]> {
    signal?.throwIfAborted()
    return [...this.#folders].map(([path, folder]) => {
      return folder ?? { path, ...UNKNOWN }
    })
  }

  async #follow(signal: AbortSignal): Promise<void> {
    let isFirst = true
    const seenAs = (change: Change) => (this.#folders.size > 0 ? change : undefined)
    for await (const { isReset, changes } of this.#components.feed.read({ signal, seenAs })) {
      const paths = changes.flatMap((change) => this.#keptPathsOf(change))
      if (!isReset && paths.length === 0) continue
      // Any later reset forces a full scan, because a corrupt state may have been replaced by one
      // with the same versions.
      if (isReset && isFirst) this.#hasGap = true
      else if (isReset || this.#changed.size >= CHANGED_MAX) this.#checkAtMs = 0
      else for (const path of paths) this.#changed.add(path)
      isFirst = false
      this.#worker.wakeWithin(QUIET_MS)
    }
  }

  /** Returns the paths within kept folders that are affected by a change. */
  #keptPathsOf({ path, from = path }: Change): string[] {
    return [...this.#folders.keys()].flatMap((folder) =>
      [path, from].flatMap((each) => {
        if (isWithin(each, folder)) return each
        return isWithin(folder, each) ? folder : []
      }),
    )
  }

  /**
   * Fetches new files immediately. Counting and releasing files require a full scan, so they may be
   * deferred.
   */
  async #step(signal: AbortSignal): Promise<number | undefined> {
    if (this.#hasGap) await this.#closeGap(signal)
    if (this.#checkAtMs === Infinity) {
      if (this.#changed.size === 0) return undefined
      this.#checkAtMs = performance.now() + FIRST_CHECK_MS
    }
    const changed = this.#changed
    this.#changed = new Set()
    if (performance.now() >= this.#checkAtMs) return this.#scanAll(signal)
    const { metadata, references } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'keep' })
    let isComplete = false
    try {
      isComplete = await this.#fetchChanged(view, changed, { lease, signal })
    } finally {
      // Schedule a full scan, which retries the files that failed.
      if (!isComplete) this.#checkAtMs = Math.min(this.#checkAtMs, performance.now() + RETRY_MS)
      await lease.release()
    }
    return Math.max(1, this.#checkAtMs - performance.now())
  }

  /**
   * Finds the paths that have changed since the saved scans, or requests a full scan if that is not
   * possible.
   */
  async #closeGap(signal: AbortSignal): Promise<void> {
    const view = await this.#components.metadata.read({ stale: true, signal })
    this.#hasGap = false
    let isDue = [...this.#scans.values()].some(({ atMs }) => Math.abs(Date.now() - atMs) > CHECK_MS)
    try {
      for (const path of [...this.#folders.keys()]) {
        const scan = this.#scans.get(path)
        const entry = entryAt(view, path)
        const { id = 0, version = 0 } = entry ?? {}
        if (scan?.id !== id || version < scan.version || !isInHistory(view, scan.position))
          this.#checkAtMs = 0
        else if (entry !== undefined && version > scan.version) {
          isDue = true
          const since = { version: scan.version, folders: new Set(scan.folders) }
          for await (const each of changedBelow(view, path, entry, since, { signal }))
            if (this.#changed.add(each).size >= CHANGED_MAX) break
          if (this.#changed.size >= CHANGED_MAX) this.#checkAtMs = 0
        }
        if (this.#checkAtMs === 0) return
      }
    } catch {
      // Fall back to a full scan. This happens, for example, if a folder is deleted while it is
      // being listed.
      signal.throwIfAborted()
      this.#checkAtMs = 0
      return
    }
    for (const [path, { files, sizeBytes }] of this.#scans) {
      if (this.#folders.get(path) === undefined)
        this.#report({ path, files, sizeBytes, missingFiles: 0, isBusy: isDue })
    }
    if (isDue) this.#checkAtMs = Math.min(this.#checkAtMs, performance.now() + FIRST_CHECK_MS)
  }

  /**
   * Fetches the files at the changed paths, and reports them as missing until they have arrived.
   * @returns whether all of them were fetched
   */
  async #fetchChanged(
    view: View,
    changed: ReadonlySet<string>,
    options: { lease: Lease; signal: AbortSignal },
  ): Promise<boolean> {
    const report = (path: string, more: number, isBusy: boolean) => {
      const folder = this.#folders.get(path)
      // A folder that was just added has no counts until its first full scan.
      if (folder === undefined) return
      const missingFiles = Math.max(0, folder.missingFiles + more)
      this.#report({ ...folder, files: Math.max(folder.files, missingFiles), missingFiles, isBusy })
    }
    const work: { folder: string; paths: string[]; missing: number }[] = []
    for (const folder of [...this.#folders.keys()]) {
      const paths = outermost([...changed].filter((path) => isWithin(path, folder)))
      let missing = 0
      for (const path of paths) {
        for await (const files of filesBelow(view, path, { signal: options.signal }))
          missing += (await this.#lacking(files)).length
      }
      if (missing > 0) work.push({ folder, paths, missing })
      report(folder, missing, missing > 0)
    }
    let isComplete = true
    for (let { folder, paths, missing } of work) {
      const failed = await this.#fetchBelow(view, paths, options, () => {
        missing--
        report(folder, -1, true)
      })
      // Corrects the count, because identical files were counted separately but fetched only once.
      report(folder, failed - missing, false)
      isComplete &&= failed === 0
    }
    return isComplete
  }

  /**
   * Fetches the files at or below the paths that are not kept yet.
   * @returns the number of files that are still missing
   */
  async #fetchBelow(
    view: View,
    paths: readonly string[],
    options: { lease: Lease; signal: AbortSignal },
    onFetched: (cid: CID) => void,
  ): Promise<number> {
    let missing = 0
    /** The files to fetch next, each with the number of entries that have this content. */
    const batch = new Map<string, { cid: CID; entries: number }>()
    const fetchBatch = async () => {
      await forEachConcurrently(
        CATCH_UP_WINDOW_BYTES,
        [...batch.values()],
        async ({ cid, entries }) => {
          if (await this.#fetch(view, cid, options)) onFetched(cid)
          else missing += entries
        },
        ({ cid }) => catchUpBytes(view, cid),
      )
      batch.clear()
    }
    for (const path of paths) {
      for await (const files of filesBelow(view, path, { signal: options.signal })) {
        for (const { cid } of await this.#lacking(files)) {
          const key = formatCid(cid)
          batch.set(key, { cid, entries: (batch.get(key)?.entries ?? 0) + 1 })
        }
        if (batch.size >= BATCH_FILES) await fetchBatch()
      }
    }
    await fetchBatch()
    return missing
  }

  async #lacking(files: readonly File[]): Promise<File[]> {
    const areKept = await this.#components.references.areKept(files.map(({ cid }) => cid))
    return files.filter((_, i) => !areKept[i])
  }

  async #scanAll(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, references } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const wanted = new Set<number>()
    const scans = new Map<string, SavedScan>()
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'keep' })
    let missing = 0
    let walkedMs = 0
    // A request for another scan during this one resets the field to 0.
    this.#checkAtMs = performance.now()
    try {
      for (const path of [...this.#folders.keys()]) {
        const folder: KeptFolder = { path, ...UNKNOWN }
        const { id = 0, version = 0 } = entryAt(view, path) ?? {}
        const position = epochPosition(view)
        const folders: number[] = []
        const startedMs = performance.now()
        for await (const files of filesBelow(view, path, { signal, folders })) {
          for (const { cid } of files) wanted.add(keyOf(cid))
          folder.files += files.length
          folder.sizeBytes += files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
          folder.missingFiles += (await this.#lacking(files)).length
        }
        walkedMs += performance.now() - startedMs
        this.#report(folder)
        if (folder.missingFiles > 0) {
          folder.missingFiles = await this.#fetchBelow(view, [path], { lease, signal }, (cid) => {
            // The file may have been added after the folder was counted.
            wanted.add(keyOf(cid))
            folder.missingFiles = Math.max(0, folder.missingFiles - 1)
            this.#report(folder)
          })
          // A subfolder may have been moved away before its files were fetched, so none of them
          // count as read.
          if (entryAt(view, path)?.version !== version) folders.length = 0
        }
        missing += folder.missingFiles
        const { files, sizeBytes } = folder
        scans.set(path, { atMs: Date.now(), position, id, version, folders, files, sizeBytes })
        this.#report({ ...folder, isBusy: false })
      }
      const select = async (cids: CID[]) => cids.filter((cid) => !wanted.has(keyOf(cid)))
      // The saved scans are discarded because a rolled-back state could contain the files that are
      // about to be released. Errors are ignored, because releasing matters most when the disk is
      // full.
      await this.#writes.run(() => this.#forgetScans()).catch(() => {})
      await references.releaseKept({ signal, select })
      if (missing === 0 && wanted.size > SMALL_FILES_MAX) await this.#saveScans(scans)
    } finally {
      await lease.release()
    }
    const restMs = wanted.size > SMALL_FILES_MAX ? dutyCyclePauseMs(walkedMs, SHARE) : 0
    if (this.#checkAtMs !== 0) this.#checkAtMs = performance.now() + restMs
    return missing > 0 ? Math.max(RETRY_MS, restMs) : undefined
  }

  async #forgetScans(): Promise<void> {
    const paths = [...this.#scans.keys()]
    this.#scans.clear()
    for (const path of paths) await this.#components.table.put(path, NO_LOOK)
  }

  /**
   * Saves the results of a full scan. Errors are ignored, because a failed save only means more
   * reading at the next startup.
   */
  async #saveScans(scans: ReadonlyMap<string, SavedScan>): Promise<void> {
    const save = async () => {
      // If a folder was removed during the scan, its files have not been released yet, so nothing
      // is saved.
      if ([...scans.keys()].some((path) => !this.#folders.has(path))) return
      for (const [path, scan] of scans) {
        this.#scans.set(path, scan)
        await this.#components.table.put(path, Buffer.from(JSON.stringify(scan)))
      }
    }
    await this.#writes.run(save).catch(() => {})
  }

  #report(folder: KeptFolder): void {
    // The folder may have been removed in the meantime.
    if (this.#folders.has(folder.path)) this.#folders.set(folder.path, { ...folder })
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  /**
   * Fetches a file and marks it as kept.
   * @returns whether the whole file is now stored on this node
   */
  async #fetch(
    view: View,
    cid: CID,
    { lease, signal }: { lease: Lease; signal: AbortSignal },
  ): Promise<boolean> {
    const { network, references, store } = this.#components
    const session = network.openSession(cid, catchUpSession(view, cid))
    try {
      await this.#fetcher.complete(cid, session, { lease, signal })
      await store.barrier({ signal })
      await references.keep([cid], lease)
      return true
    } catch (err) {
      signal.throwIfAborted()
      this.#log.debug({ err, cid: formatCid(cid) }, 'could not fetch a file of a kept folder')
      return false
    } finally {
      session.close()
    }
  }
}

function isWithin(path: string, folder: string): boolean {
  const plain = plainPath(folder)
  // The root also contains the buckets, whose paths start with `s3://`.
  return plain === '/' || `${plainPath(path)}/`.startsWith(`${plain}/`)
}

/** Returns the paths that are not nested below any of the other paths. */
function outermost(paths: readonly string[]): string[] {
  const all = new Set(paths)
  return paths.filter((path) => {
    const names = namesOfPath(path)
    return !names.some((_, at) => all.has(pathOfNames(names.slice(0, at))))
  })
}

/**
 * Returns the first six bytes of a CID's digest as a compact key. A collision can only cause a file
 * to be kept for too long, which is harmless.
 */
function keyOf(cid: CID): number {
  return Buffer.from(digestOf(cid)).readUIntBE(0, 6)
}

/** Parses a saved scan. Returns undefined if the value is empty or corrupt. */
function decodeScan(value: Uint8Array): SavedScan | undefined {
  try {
    const scan = JSON.parse(Buffer.from(value).toString()) as SavedScan
    const numbers = [
      scan.atMs,
      scan.position.index,
      scan.id,
      scan.version,
      scan.files,
      scan.sizeBytes,
      ...scan.folders,
    ]
    return numbers.every(Number.isFinite) ? scan : undefined
  } catch {
    return undefined
  }
}

/**
 * Returns the entry at a path, or undefined if it was deleted or renamed. The path remains kept, in
 * case an entry appears there again.
 */
function entryAt(view: View, path: string): EntryInfo | undefined {
  try {
    return statEntry(view, placeOf(path))
  } catch {
    return undefined
  }
}

/**
 * Yields the paths of the files that are newer than a saved scan, and of the folders that the scan
 * did not read.
 */
async function* changedBelow(
  view: View,
  path: string,
  { directoryId }: EntryInfo,
  since: { version: number; folders: ReadonlySet<number> },
  options: AbortOptions,
): AsyncGenerator<string> {
  if (directoryId === undefined || !since.folders.has(directoryId)) return yield path
  for await (const entries of listEntries(view, directoryId, options)) {
    for (const entry of entries.filter(({ version }) => version > since.version)) {
      const own = pathOfNames([...namesOfPath(path), entry.name])
      yield* changedBelow(view, own, entry, since, options)
    }
  }
}

/**
 * Yields the files at or below a path, in batches.
 * @param options.folders receives the ids of all folders that are read
 */
async function* filesBelow(
  view: View,
  path: string,
  { folders, ...options }: AbortOptions & { folders?: number[] },
): AsyncGenerator<File[]> {
  const entry = entryAt(view, path)
  if (entry === undefined) return
  if (entry.directoryId === undefined) return yield filesOf([entry])
  folders?.push(entry.directoryId)
  for await (const { entries } of walkEntries(view, entry.directoryId, options)) {
    folders?.push(...entries.flatMap(({ directoryId }) => directoryId ?? []))
    yield filesOf(entries)
  }
}

function filesOf(entries: readonly EntryInfo[]): File[] {
  return entries.flatMap(({ fileId, sizeBytes }) => {
    return fileId === undefined ? [] : [{ cid: cidOfBytes(fileId), sizeBytes }]
  })
}
