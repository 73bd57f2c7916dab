/**
 * The timeline of a folder: the photos and videos in it and in all its subfolders, newest first.
 *
 * A folder's version changes whenever anything below it does, so the node remembers a summary of
 * each folder under its id and version. A request lists only the folders that have changed since,
 * and a page opens only those whose time range reaches into it. Everything here is derived from the
 * namespace and the capture time cache, and is kept in memory only.
 *
 * Identical photos are shown once. Each timeline has an index of its own for that, which is built
 * from the listings that the caller may see, and follows the folders whose summary has changed.
 */
import { LRUCache } from 'lru-cache'
import {
  captureTimeOf,
  DpsError,
  datedCompanions,
  isHiddenOrSystemName,
  isMediaName,
  itemsOf,
  type MonotonicClock,
  mayBeInItem,
  SerialQueue,
} from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PathInfo } from '../../drive/index.js'
import { isInScope, joinPath, type Scope } from '../../metadata/index.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from './capture-times.js'
import { type DriveTimesComponents, type DriveTimesOptions, timesOf } from './drive-times.js'
import { FileHashes, hashText } from './file-hashes.js'
import {
  IdenticalPhotos,
  type PhotoCopy,
  type TimelineFile,
  type TimelineItem,
} from './identical-photos.js'

/** Maximum number of remembered folder summaries, which take about 300 bytes each. */
const SUMMARIES_MAX = 50_000
/** Maximum number of files and subfolders in remembered listings, at about 300 bytes each. */
const LISTED_MAX = 120_000
/**
 * Number of files after which a timeline's index takes no more folders. Their photos are still
 * shown, but are not compared.
 */
const INDEXED_MAX = 300_000
/** Maximum number of files in all indexes. Each takes up to 450 bytes in addition to its listing. */
const ALL_INDEXED_MAX = 400_000
/** Idle time after which a listing is dropped, so that an unused timeline frees its memory. */
const LISTING_TTL_MS = 3_600_000
/**
 * Time that a request may spend on getting capture times. Listing doesn't count, because the files
 * of a folder that is slow to list would never be read.
 */
const READING_MS = 2_000
/** Time after which a request stops listing folders. The next request continues from there. */
const LISTING_MS = 6_000
/** Delay before files that couldn't be read are tried again, such as cold or unreachable ones. */
const RETRY_MS = 60_000
const ATTEMPTS_MAX = 3
/** Number of identical copies after which a page ends early, which bounds its size. */
const PAGE_COPIES_MAX = 2_000

/** A position in a timeline, which is ordered by descending time and then by path. */
export interface TimelinePlace {
  sortMs: number
  /** The item's path, relative to the timeline's folder. */
  path: string
}

export interface TimelinePage {
  /** `copies` are the identical items that are shown as this one. */
  items: (TimelinePlace & { item: TimelineItem; copies: PhotoCopy[] })[]
  hasMore: boolean
  /** The number of items in the whole timeline. Identical ones count once. */
  count: number
  /** The years that have items, newest first. */
  years: number[]
  /** Whether folders, times or hashes are still missing, so that another request will find more. */
  isPartial: boolean
  /** The folder's version. */
  version: number
}

export interface TimelineOptions extends Omit<DriveTimesOptions, 'readingMs'> {
  /**
   * The folders that the caller may read, or undefined for all. It is not part of `call`, because a
   * scoped `stat` doesn't report that a file is cold.
   */
  scope: Scope | undefined
  after?: TimelinePlace | undefined
  limit: number
}

export interface TimelinesComponents extends DriveTimesComponents {
  namespace: Pick<NamespaceFiles, 'list' | 'open' | 'stat'>
  captureTimes: Pick<CaptureTimes, 'cached' | 'hasFailed' | 'read'>
  clock: MonotonicClock
}

type Folder = Pick<PathInfo, 'id' | 'version' | 'ctimeNs'>

/** Describes the items in a folder and all its subfolders. */
interface Summary extends Folder {
  count: number
  newestMs: number
  oldestMs: number
  years: number[]
  /** The number of files directly in the folder whose capture time couldn't be read. */
  unread: number
  /** When to try again to complete the summary: 0 for the next request, or else monotonic time. */
  retryAtMs: number
}

interface Listing {
  summary: Summary
  /** The folder's own items, newest first. */
  items: TimelineItem[]
  /** The subfolders that contain items, starting with the one that has the newest. */
  folders: { name: string; summary: Summary }[]
}

/** A folder whose items are in an index. */
interface IndexedFolder {
  /** The summary that its parent had of it, which is replaced whenever the folder changes. */
  summary: Summary
  listing: Listing
  removeItems(): void
  folders: Map<string, IndexedFolder>
  /** False if a request ran out of time before all subfolders were up to date. */
  isComplete: boolean
}

/** What is remembered about the identical photos of one timeline. */
interface TimelineIndex {
  photos: IdenticalPhotos
  top: IndexedFolder | undefined
  /** When to hash the files that need it: 0 for the next request, or else monotonic time. */
  hashAtMs: number
  /** The CIDs that could not be hashed since the last retry. */
  unreadable: Set<string>
  /** Keeps one request from changing the index while another reads it. */
  queue: SerialQueue
}

interface Walk extends TimelineOptions {
  startedMs: number
  /** What is left of {@link READING_MS}. */
  readingMs: number
}

/** Compares the change time too, because version numbers are reused after a rollback. */
const isSame = (a: Folder, b: Folder) => a.version === b.version && a.ctimeNs === b.ctimeNs

const precedes = (a: TimelinePlace, b: TimelinePlace) =>
  a.sortMs === b.sortMs ? a.path < b.path : a.sortMs > b.sortMs

function removeFolder({ removeItems, folders }: IndexedFolder): void {
  removeItems()
  for (const folder of folders.values()) removeFolder(folder)
}

/** Serves the timelines of all folders, within a fixed amount of memory. */
export class Timelines {
  readonly #components: TimelinesComponents
  readonly #summaries = new LRUCache<number, Summary>({
    maxSize: SUMMARIES_MAX,
    sizeCalculation: () => 1,
  })
  readonly #listings = new LRUCache<number, Listing>({
    maxSize: LISTED_MAX,
    sizeCalculation: ({ items, folders }) =>
      items.reduce((sum, item) => sum + 1 + (item.companions?.length ?? 0), 1 + folders.length),
    ttl: LISTING_TTL_MS,
    ttlAutopurge: true,
    updateAgeOnGet: true,
    perf: { now: () => this.#now() },
  })
  readonly #indexes = new LRUCache<string, TimelineIndex>({
    maxSize: ALL_INDEXED_MAX,
    sizeCalculation: ({ photos }) => Math.min(INDEXED_MAX, 10 + photos.files),
    ttl: LISTING_TTL_MS,
    ttlAutopurge: true,
    perf: { now: () => this.#now() },
  })
  readonly #hashes: FileHashes
  readonly #indexedMax: number

  constructor(components: TimelinesComponents, { indexedMax = INDEXED_MAX } = {}) {
    this.#components = components
    this.#hashes = new FileHashes(components.namespace)
    this.#indexedMax = indexedMax
  }

  /**
   * Returns one page of a folder's timeline, limited to the caller's scope. Files in cold storage
   * are never downloaded.
   *
   * @throws NOT_FOUND if the caller can't see the folder; FAILED_PRECONDITION if it is a file
   */
  async page(path: string, options: TimelineOptions): Promise<TimelinePage> {
    const startedMs = this.#now()
    for (let attempt = 1; ; attempt++) {
      const top = await this.#components.namespace.stat(path, {
        ...options.call,
        scope: options.scope,
      })
      if (top.kind !== 'directory')
        throw new DpsError('FAILED_PRECONDITION', 'only a folder has a timeline')
      // The `stat` has brought the local replica up to date.
      const call = { ...options.call, stale: true }
      const walk = { ...options, call, startedMs, readingMs: READING_MS }
      try {
        return await this.#pageOf(top, walk)
      } catch (error) {
        const wasMoved = error instanceof DpsError && ['NOT_FOUND', 'ABORTED'].includes(error.code)
        if (!wasMoved || attempt === ATTEMPTS_MAX) throw error
      }
    }
  }

  async #pageOf(top: PathInfo, walk: Walk): Promise<TimelinePage> {
    const known = this.#listed(top.path, top, walk)
    const isCurrent = known !== undefined && !this.#isDue(known.summary, walk)
    const listing = isCurrent ? known : await this.#list(top.path, top, walk)
    const key = JSON.stringify([top.id, isInScope(walk.scope, top.path) || walk.scope])
    const index = this.#indexes.get(key) ?? {
      photos: new IdenticalPhotos(),
      top: undefined,
      queue: new SerialQueue(),
      hashAtMs: 0,
      unreadable: new Set<string>(),
    }
    this.#indexes.set(key, index)
    return await index.queue.run(async () => {
      const { photos } = index
      const { summary } = listing
      try {
        index.top = this.#withListing(index, index.top, '', summary, listing)
        await this.#update(index, index.top, top.path, '', walk)
      } finally {
        photos.settle()
        // The cache measures a value only when it is added.
        this.#indexes.delete(key)
        this.#indexes.set(key, index)
      }
      await this.#hashFiles(index, top.path, walk)
      const found = await this.#collect(index, top.path, walk)
      const years = [...photos.years, ...(photos.items < summary.count ? summary.years : [])]
      const items: TimelinePage['items'] = []
      let listed = 0
      for (const { isIndexed, ...placed } of found.slice(0, walk.limit)) {
        const copies = isIndexed ? photos.copiesOf(placed.item) : []
        items.push({ ...placed, copies })
        listed += copies.length
        if (listed >= PAGE_COPIES_MAX) break
      }
      return {
        items,
        hasMore: found.length > items.length,
        count: photos.tiles + Math.max(0, summary.count - photos.items),
        years: [...new Set(years)].sort((a, b) => b - a),
        isPartial: summary.retryAtMs === 0 || !index.top.isComplete || index.hashAtMs === 0,
        version: summary.version,
      }
    })
  }

  /** Returns the items of a page, and one more if there is another page. */
  async #collect({ photos, top }: TimelineIndex, topPath: string, walk: Walk) {
    const { after, limit } = walk
    const found: (TimelinePlace & { item: TimelineItem; isIndexed: boolean })[] = []
    const isTooOld = (sortMs: number) => found.length > limit && sortMs < found[limit]!.sortMs
    const collect = async (
      { items, folders }: Listing,
      prefix: string,
      indexed: IndexedFolder | undefined,
    ): Promise<void> => {
      for (const item of items) {
        const { sortMs } = item
        if (isTooOld(sortMs)) break
        if (after !== undefined && sortMs > after.sortMs) continue
        if (indexed !== undefined && photos.isCovered(item)) continue
        const placed = { sortMs, path: prefix + item.name, item, isIndexed: indexed !== undefined }
        if (after !== undefined && !precedes(after, placed)) continue
        let at = found.length
        while (at > 0 && precedes(placed, found[at - 1]!)) at--
        found.splice(at, 0, placed)
        if (found.length > limit + 1) found.pop()
      }
      for (const { name, summary } of folders) {
        if (isTooOld(summary.newestMs)) break
        if (after !== undefined && summary.oldestMs > after.sortMs) continue
        const path = joinPath(topPath, prefix + name)
        const below = indexed?.folders.get(name)
        const listing =
          below?.listing ??
          this.#listed(path, summary, walk) ??
          (await this.#list(path, summary, walk))
        await collect(listing, `${prefix}${name}/`, below)
      }
    }
    await collect(top!.listing, '', top)
    return found
  }

  /** Puts a folder's own items into an index, in place of those that it had before. */
  #withListing(
    index: TimelineIndex,
    known: IndexedFolder | undefined,
    prefix: string,
    summary: Summary,
    listing: Listing,
  ): IndexedFolder {
    if (known?.listing === listing) return { ...known, summary }
    known?.removeItems()
    const removeItems = index.photos.add(prefix, listing.items)
    if (listing.items.length > 0) index.hashAtMs = 0
    const folders = known?.folders ?? new Map()
    return { summary, listing, removeItems, folders, isComplete: false }
  }

  /** Brings the subfolders of an indexed folder up to date, and skips those that are unchanged. */
  async #update(
    index: TimelineIndex,
    folder: IndexedFolder,
    topPath: string,
    prefix: string,
    walk: Walk,
  ): Promise<void> {
    if (folder.isComplete) return
    const { folders, listing } = folder
    const remove = (name: string) => {
      if (folders.has(name)) removeFolder(folders.get(name)!)
      folders.delete(name)
    }
    const names = new Set(listing.folders.map(({ name }) => name))
    for (const name of folders.keys()) if (!names.has(name)) remove(name)
    let isComplete = true
    for (const { name, summary } of listing.folders) {
      let below = folders.get(name)
      if (below === undefined && index.photos.files >= this.#indexedMax) continue
      if (below?.summary !== summary) {
        const path = joinPath(topPath, prefix + name)
        const known = this.#listed(path, summary, walk)
        if (known === undefined && this.#now() > walk.startedMs + LISTING_MS) {
          remove(name)
          isComplete = false
          continue
        }
        const current = known ?? (await this.#list(path, summary, walk))
        below = this.#withListing(index, below, `${prefix}${name}/`, summary, current)
        folders.set(name, below)
      }
      if (!below.isComplete) await this.#update(index, below, topPath, `${prefix}${name}/`, walk)
      isComplete &&= below.isComplete
    }
    folder.isComplete = isComplete
  }

  /** Hashes the files that may be identical although their CIDs differ, while there is time. */
  async #hashFiles(index: TimelineIndex, topPath: string, walk: Walk): Promise<void> {
    const { photos, unreadable, hashAtMs } = index
    if (hashAtMs > walk.startedMs) return
    if (hashAtMs > 0) unreadable.clear()
    index.hashAtMs = 0
    try {
      for (const { path, cid } of photos.unhashed()) {
        if (unreadable.has(cid)) continue
        const fromMs = this.#now()
        if (walk.readingMs < READING_MS / 2 || fromMs > walk.startedMs + LISTING_MS) return
        const file = { path: joinPath(topPath, path), cid }
        const { sha256, hasAdvanced } = await this.#hashes.of(file, walk)
        walk.readingMs -= this.#now() - fromMs
        if (hasAdvanced) return
        if (sha256 === undefined) unreadable.add(cid)
        else photos.setHash(cid, sha256)
      }
      index.hashAtMs = unreadable.size > 0 ? this.#now() + RETRY_MS : Number.POSITIVE_INFINITY
    } finally {
      photos.settle()
    }
  }

  #now(): number {
    return this.#components.clock.monotonicMs()
  }

  /** Returns the remembered listing of a folder, provided that the caller may see all of it. */
  #listed(path: string, folder: Folder, { scope }: Walk): Listing | undefined {
    const listing = isInScope(scope, path) ? this.#listings.get(folder.id) : undefined
    return listing && isSame(listing.summary, folder) ? listing : undefined
  }

  /** Checks whether a summary is incomplete and this request has time left to improve it. */
  #isDue({ retryAtMs }: Summary, { startedMs, readingMs }: Walk): boolean {
    return retryAtMs <= startedMs && readingMs > 0 && this.#now() < startedMs + LISTING_MS
  }

  /** Returns the summary of a folder, or undefined if the request has no time left to list it. */
  async #summaryOf(path: string, folder: Folder, walk: Walk): Promise<Summary | undefined> {
    const known = isInScope(walk.scope, path) ? this.#summaries.get(folder.id) : undefined
    if (known && isSame(known, folder) && !this.#isDue(known, walk)) return known
    if (this.#now() > walk.startedMs + LISTING_MS) return undefined
    return (await this.#list(path, folder, walk)).summary
  }

  /** Lists a folder, summarises it with its subfolders, and remembers the result. */
  async #list(path: string, { id, version, ctimeNs }: Folder, walk: Walk): Promise<Listing> {
    const files: TimelineFile[] = []
    const subfolders: (Folder & { name: string })[] = []
    // With the id, the listing fails if another folder has taken this path.
    const listed = { ...walk.call, scope: walk.scope, id }
    for await (const page of this.#components.namespace.list(path, listed)) {
      for (const info of page) {
        const { name, kind, cid, sizeBytes, attributes, id, version, ctimeNs } = info
        if (isHiddenOrSystemName(name)) continue
        if (kind === 'directory') subfolders.push({ name, id, version, ctimeNs })
        if (cid === undefined || !mayBeInItem(name)) continue
        const mtimeMs = Number(attributes.mtimeNs / 1_000_000n)
        const sha256 = info.sha256 && hashText(info.sha256)
        files.push({ name, sizeBytes, mtimeMs, cid: formatCid(cid), sha256, version })
      }
    }
    const isWhole = isInScope(walk.scope, path)
    const hadTime = walk.readingMs > READING_MS / 2
    const { items, unread } = await this.#itemsOf(path, files, walk)
    // Files that had their turn without any progress are not tried again at once.
    const isStuck = hadTime && unread === this.#summaries.get(id)?.unread
    const wasCutShort = walk.readingMs <= 0 && !isStuck
    const retryAtMs = wasCutShort ? 0 : this.#now() + RETRY_MS
    const years = new Set(items.map(({ sortMs }) => new Date(sortMs).getUTCFullYear()))
    const summary: Summary = {
      id,
      version,
      ctimeNs,
      unread,
      count: items.length,
      years: [],
      newestMs: items[0]?.sortMs ?? Number.NEGATIVE_INFINITY,
      oldestMs: items.at(-1)?.sortMs ?? Number.POSITIVE_INFINITY,
      retryAtMs: unread === 0 ? Number.POSITIVE_INFINITY : retryAtMs,
    }
    const folders: Listing['folders'] = []
    for (const { name, ...folder } of subfolders) {
      const below = await this.#summaryOf(joinPath(path, name), folder, walk)
      summary.retryAtMs = Math.min(summary.retryAtMs, below?.retryAtMs ?? 0)
      if (below === undefined || below.count === 0) continue
      folders.push({ name, summary: below })
      summary.count += below.count
      summary.newestMs = Math.max(summary.newestMs, below.newestMs)
      summary.oldestMs = Math.min(summary.oldestMs, below.oldestMs)
      for (const year of below.years) years.add(year)
    }
    summary.years = [...years].sort((a, b) => b - a)
    folders.sort((a, b) => b.summary.newestMs - a.summary.newestMs)
    const listing = { summary, items, folders }
    // A folder that only leads to the caller's scope looks different to each caller.
    if (isWhole) {
      this.#summaries.set(id, summary)
      if (summary.count > 0) this.#listings.set(id, listing)
      else this.#listings.delete(id)
    }
    return listing
  }

  /** Groups and dates the files of one folder. Sidecars are read only for photos without a date. */
  async #itemsOf(folder: string, files: TimelineFile[], walk: Walk) {
    const times = new Map<string, string>()
    let unread = 0
    const read = async (wanted: TimelineFile[]) => {
      if (wanted.length === 0) return
      const paths = wanted.map(({ name, cid }) => ({ path: joinPath(folder, name), cid }))
      const fromMs = this.#now()
      for (const [cid, time] of await timesOf(this.#components, paths, walk)) times.set(cid, time)
      walk.readingMs -= this.#now() - fromMs
      const { captureTimes } = this.#components
      unread += wanted.filter(({ cid }) => !times.has(cid) || captureTimes.hasFailed(cid)).length
    }
    const recorded = ({ cid }: TimelineFile) => times.get(cid)
    await read(files.filter(({ name }) => isMediaName(name)))
    const groups = itemsOf(files, recorded).filter(({ main }) => isMediaName(main.name))
    const undated = groups.filter(({ main }) => !times.get(main.cid))
    const dated = undated.flatMap(({ companions }) => datedCompanions(companions))
    await read(dated.filter(({ name }) => !isMediaName(name)))
    const nowMs = Date.now()
    const items = groups.map((group): TimelineItem => {
      const { name, sizeBytes, mtimeMs, cid, sha256, version } = group.main
      const time = captureTimeOf(group, recorded, nowMs)
      const sortMs = time === '' ? mtimeMs : Date.parse(`${time.slice(0, 19)}Z`)
      const companions = group.companions.length > 0 ? group.companions : undefined
      const isRecorded =
        time !== '' && [group.main, ...group.companions].map(recorded).includes(time)
      return {
        name,
        sizeBytes,
        mtimeMs,
        cid,
        sha256,
        version,
        time,
        isRecorded,
        sortMs,
        companions,
      }
    })
    return { items: items.sort((a, b) => b.sortMs - a.sortMs), unread }
  }
}
