/**
 * Keeps folders of the cluster on this node, so that they can be read without any other node.
 *
 * A person chooses the folders. This worker follows the changes of the namespace: it fetches new files, and releases
 * files that are no longer in such a folder. These copies don't count for the health of the cluster.
 *
 * The last complete look at large folders is saved. So a start reads only the subfolders that have changed since.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DAY_MS,
  DpsError,
  forEachConcurrently,
  PacedWorker,
  type Part,
  RunningOperations,
  raceSignal,
  restAfter,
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
  hasPassed,
  isPublic,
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
  /** Remembers the chosen folders by their paths. The value is empty, or a {@link Look} as JSON. */
  table: Pick<Table, 'put' | 'del' | 'iterator'>
  log: Log
}

export interface KeptFolder {
  path: string
  files: number
  sizeBytes: number
  /** Files that are not here yet. */
  missingFiles: number
  /** True while the node looks for files and fetches them. */
  isBusy: boolean
}

/** What a look has found in a folder of which no file was missing. */
interface Look {
  /** Milliseconds since the epoch. */
  atMs: number
  /** Of the state when it began, with the id and the version of the folder then. Both are 0 if there was none. */
  position: EpochPosition
  id: number
  version: number
  /** The ids of the folders that it has read. Versions don't tell that another one has come out of the trash. */
  folders: number[]
  files: number
  sizeBytes: number
}

interface File {
  cid: CID
  sizeBytes: number
}

const SLABS = 2
const FILES_AT_ONCE = 8
const STALL_MS = 15_000
const LEASE_TTL_MS = 3600_000
const RETRY_MS = 30_000
/** Several changes are looked at together. */
const QUIET_MS = 200
/** Looking at whole folders takes at most this part of the time. In between, only changed paths are looked at. */
const SHARE = 0.01
/** Folders with so few files together are looked at after each change. */
const SMALL_FILES_MAX = 2_000
/** After more changed paths, the whole folders are looked at. */
const CHANGED_MAX = 10_000
/** If saved folders have changed, they are looked at when the start is long over. */
const LOOK_FIRST_MS = 10 * 60_000
/** After this time, unchanged ones are too, as a check. */
const CHECK_MS = 30 * DAY_MS

const NO_LOOK = new Uint8Array(0)
const UNKNOWN = { files: 0, sizeBytes: 0, missingFiles: 0, isBusy: true }

export class KeptFolders implements Part {
  readonly serviceId = 'kept-folders'
  readonly #components: KeptFoldersComponents
  readonly #log: Log
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #fetcher: Fetcher
  readonly #running = new RunningOperations()
  readonly #worker: PacedWorker
  readonly #folders = new Map<string, KeptFolder | undefined>()
  /** As they are saved. */
  readonly #looks = new Map<string, Look>()
  readonly #writes = new SerialQueue()
  readonly #stopping = new AbortController()
  #following: Promise<void> | undefined
  #waiting: (() => void)[] = []
  /** The paths that have changed since the last look. */
  #changed = new Set<string>()
  /** True if changes may have been missed: before the feed was followed. */
  #hasGap = true
  /** The monotonic time from which on the whole folders may be looked at again. Infinity while the saved looks hold. */
  #lookAtMs = 0

  constructor(components: KeptFoldersComponents) {
    this.#components = components
    this.#log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#fetcher = new Fetcher({ ...components, slabs: this.#slabs, running: this.#running })
    const context = { ...systemTime, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#step(signal), {
      name: 'kept-folders',
      retryMinMs: RETRY_MS,
      onError: (err) => this.#log.debug({ err }, 'could not look at the kept folders'),
    })
  }

  async start(): Promise<void> {
    for await (const [path, value] of this.#components.table.iterator({})) {
      this.#folders.set(path, undefined)
      const look = lookOf(value)
      if (look !== undefined) this.#looks.set(path, look)
    }
    if (this.#folders.size > 0) this.#begin(Infinity)
  }

  /** Without a chosen folder, nothing runs. */
  #begin(lookAtMs = 0): void {
    this.#following ??= this.#follow(this.#stopping.signal).catch((err) => {
      if (!this.#stopping.signal.aborted) this.#log.warn({ err }, 'stopped following changes')
    })
    this.#lookAtMs = lookAtMs
    this.#worker.start()
    this.#worker.wake()
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#following
    await this.#worker.stop()
    await this.#running.stop()
    this.#slabs.close()
  }

  /**
   * Yields the progress until this node has tried to fetch all files of the folder. It goes on if the caller stops,
   * and tries again later what could not be fetched.
   *
   * @throws NOT_FOUND if there is no such path
   */
  async *add(path: string, { signal }: AbortOptions = {}): AsyncGenerator<KeptFolder> {
    statEntry(await this.#components.metadata.read({ ...(signal && { signal }) }), placeOf(path))
    await this.#writes.run(async () => {
      await this.#components.table.put(path, NO_LOOK)
      this.#looks.delete(path)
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
   * Stops keeping a folder. Its files stay on the disk until the next garbage collection.
   *
   * @returns false if the folder was not kept
   */
  async remove(path: string, { signal }: AbortOptions = {}): Promise<boolean> {
    signal?.throwIfAborted()
    const wasKept = await this.#writes.run(async () => {
      // So that its files are released also after a crash.
      if (this.#folders.has(path)) await this.#forgetLooks()
      await this.#components.table.del(path)
      return this.#folders.delete(path)
    })
    if (wasKept) this.#begin()
    for (const resolve of this.#waiting.splice(0)) resolve()
    return wasKept
  }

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
      // After a later reset, a damaged state may have been replaced by one with the same versions.
      if (isReset && isFirst) this.#hasGap = true
      else if (isReset || this.#changed.size >= CHANGED_MAX) this.#lookAtMs = 0
      else for (const path of paths) this.#changed.add(path)
      isFirst = false
      this.#worker.wakeWithin(QUIET_MS)
    }
  }

  /** The paths in kept folders that a change concerns. */
  #keptPathsOf({ path, from = path }: Change): string[] {
    return [...this.#folders.keys()].flatMap((folder) =>
      [path, from].flatMap((each) => {
        if (isWithin(each, folder)) return each
        return isWithin(folder, each) ? folder : []
      }),
    )
  }

  /** New files are fetched at once. Counting and releasing need a look at the whole folders, so they may have to wait. */
  async #step(signal: AbortSignal): Promise<number | undefined> {
    if (this.#hasGap) await this.#closeGap(signal)
    if (this.#lookAtMs === Infinity) {
      if (this.#changed.size === 0) return undefined
      this.#lookAtMs = performance.now() + LOOK_FIRST_MS
    }
    const changed = this.#changed
    this.#changed = new Set()
    if (performance.now() >= this.#lookAtMs) return this.#look(signal)
    const { metadata, references } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'keep' })
    let isComplete = false
    try {
      isComplete = await this.#fetchChanged(view, changed, { lease, signal })
    } finally {
      // That look tries them again.
      if (!isComplete) this.#lookAtMs = Math.min(this.#lookAtMs, performance.now() + RETRY_MS)
      await lease.release()
    }
    return Math.max(1, this.#lookAtMs - performance.now())
  }

  /** Finds the paths that have changed since the saved looks, or asks for a new look. */
  async #closeGap(signal: AbortSignal): Promise<void> {
    const view = await this.#components.metadata.read({ stale: true, signal })
    this.#hasGap = false
    let isDue = [...this.#looks.values()].some(({ atMs }) => Math.abs(Date.now() - atMs) > CHECK_MS)
    try {
      for (const path of [...this.#folders.keys()]) {
        const look = this.#looks.get(path)
        const entry = entryAt(view, path)
        const { id = 0, version = 0 } = entry ?? {}
        if (look?.id !== id || version < look.version || !hasPassed(view, look.position))
          this.#lookAtMs = 0
        else if (entry !== undefined && version > look.version) {
          isDue = true
          const since = { version: look.version, folders: new Set(look.folders) }
          for await (const each of changedBelow(view, path, entry, since, { signal }))
            if (this.#changed.add(each).size >= CHANGED_MAX) break
          if (this.#changed.size >= CHANGED_MAX) this.#lookAtMs = 0
        }
        if (this.#lookAtMs === 0) return
      }
    } catch {
      // For example, a folder was removed while it was listed.
      signal.throwIfAborted()
      this.#lookAtMs = 0
      return
    }
    for (const [path, { files, sizeBytes }] of this.#looks) {
      if (this.#folders.get(path) === undefined)
        this.#report({ path, files, sizeBytes, missingFiles: 0, isBusy: isDue })
    }
    if (isDue) this.#lookAtMs = Math.min(this.#lookAtMs, performance.now() + LOOK_FIRST_MS)
  }

  /** The files at these paths are reported as missing until they are here. @returns whether all of them are */
  async #fetchChanged(
    view: View,
    changed: ReadonlySet<string>,
    options: { lease: Lease; signal: AbortSignal },
  ): Promise<boolean> {
    const report = (path: string, more: number, isBusy: boolean) => {
      const folder = this.#folders.get(path)
      // A folder that was just added waits for a look.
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
      let failed = 0
      for (const path of paths) {
        failed += await this.#fetchBelow(view, path, options, () => {
          missing--
          report(folder, -1, true)
        })
      }
      // Equal files were counted each, and fetched once.
      report(folder, failed - missing, false)
      isComplete &&= failed === 0
    }
    return isComplete
  }

  /** @returns the number of files that are still missing */
  async #fetchBelow(
    view: View,
    path: string,
    options: { lease: Lease; signal: AbortSignal },
    onFetched: (cid: CID) => void,
  ): Promise<number> {
    let missing = 0
    for await (const files of filesBelow(view, path, { signal: options.signal })) {
      await forEachConcurrently(FILES_AT_ONCE, await this.#lacking(files), async ({ cid }) => {
        if (await this.#fetch(view, cid, options)) onFetched(cid)
        else missing++
      })
    }
    return missing
  }

  async #lacking(files: readonly File[]): Promise<File[]> {
    const areKept = await this.#components.references.areKept(files.map(({ cid }) => cid))
    return files.filter((_, i) => !areKept[i])
  }

  async #look(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, references } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const wanted = new Set<number>()
    const looks = new Map<string, Look>()
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: 'keep' })
    let missing = 0
    let walkedMs = 0
    // A later request for another look sets it to 0.
    this.#lookAtMs = performance.now()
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
          folder.missingFiles = await this.#fetchBelow(view, path, { lease, signal }, (cid) => {
            // It may be newer than the count.
            wanted.add(keyOf(cid))
            folder.missingFiles = Math.max(0, folder.missingFiles - 1)
            this.#report(folder)
          })
          // A folder may have left before its files were fetched.
          if (entryAt(view, path)?.version !== version) folders.length = 0
        }
        missing += folder.missingFiles
        const { files, sizeBytes } = folder
        looks.set(path, { atMs: Date.now(), position, id, version, folders, files, sizeBytes })
        this.#report({ ...folder, isBusy: false })
      }
      const select = async (cids: CID[]) => cids.filter((cid) => !wanted.has(keyOf(cid)))
      // A state that is set back may have files again that are released now. But a full disk needs the release most.
      await this.#writes.run(() => this.#forgetLooks()).catch(() => {})
      await references.releaseKept({ signal, select })
      if (missing === 0 && wanted.size > SMALL_FILES_MAX) await this.#saveLooks(looks)
    } finally {
      await lease.release()
    }
    const restMs = wanted.size > SMALL_FILES_MAX ? restAfter(walkedMs, SHARE) : 0
    if (this.#lookAtMs !== 0) this.#lookAtMs = performance.now() + restMs
    return missing > 0 ? Math.max(RETRY_MS, restMs) : undefined
  }

  async #forgetLooks(): Promise<void> {
    const paths = [...this.#looks.keys()]
    this.#looks.clear()
    for (const path of paths) await this.#components.table.put(path, NO_LOOK)
  }

  /** If this fails, the next start only has more to read. */
  async #saveLooks(looks: ReadonlyMap<string, Look>): Promise<void> {
    const save = async () => {
      // The files of a folder that was removed meanwhile are not released yet.
      if ([...looks.keys()].some((path) => !this.#folders.has(path))) return
      for (const [path, look] of looks) {
        this.#looks.set(path, look)
        await this.#components.table.put(path, Buffer.from(JSON.stringify(look)))
      }
    }
    await this.#writes.run(save).catch(() => {})
  }

  #report(folder: KeptFolder): void {
    // It may have been removed meanwhile.
    if (this.#folders.has(folder.path)) this.#folders.set(folder.path, { ...folder })
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  /** @returns whether the whole file is here now */
  async #fetch(
    view: View,
    cid: CID,
    { lease, signal }: { lease: Lease; signal: AbortSignal },
  ): Promise<boolean> {
    const { network, references, store } = this.#components
    const membersOnly = !isPublic(view, cid)
    const session = network.openSession(cid, { timeoutMs: STALL_MS, membersOnly })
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
  // The root also has the buckets, whose paths begin with `s3://`.
  return plain === '/' || `${plainPath(path)}/`.startsWith(`${plain}/`)
}

/** The paths that are not below another one of them. */
function outermost(paths: readonly string[]): string[] {
  const all = new Set(paths)
  return paths.filter((path) => {
    const names = namesOfPath(path)
    return !names.some((_, at) => all.has(pathOfNames(names.slice(0, at))))
  })
}

/** Some bytes of the hash. If two contents have the same ones, one may be kept for too long, which is harmless. */
function keyOf(cid: CID): number {
  return Buffer.from(digestOf(cid)).readUIntBE(0, 6)
}

/** Undefined if the value is empty or damaged. */
function lookOf(value: Uint8Array): Look | undefined {
  try {
    const look = JSON.parse(Buffer.from(value).toString()) as Look
    const numbers = [
      look.atMs,
      look.position.index,
      look.id,
      look.version,
      look.files,
      look.sizeBytes,
      ...look.folders,
    ]
    return numbers.every(Number.isFinite) ? look : undefined
  } catch {
    return undefined
  }
}

/** Undefined if it was removed or renamed. If something is at this path again, it is kept. */
function entryAt(view: View, path: string): EntryInfo | undefined {
  try {
    return statEntry(view, placeOf(path))
  } catch {
    return undefined
  }
}

/** The files that are newer than a look, and the folders that it has not read. */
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

/** @param options.folders gets the ids of the folders that are read */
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
