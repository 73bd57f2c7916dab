/**
 * The timeline of a folder: the photos and videos in it and in all its subfolders, newest first.
 *
 * A folder's version changes whenever anything below it does, so the node remembers a summary of
 * each folder under its id and version. A request lists only the folders that have changed since,
 * and a page opens only those whose time range reaches into it. Everything here is derived from the
 * namespace and the capture time cache, and is kept in memory only.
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
} from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { PathInfo } from '../../drive/index.js'
import { isInScope, joinPath, type Scope } from '../../metadata/index.js'
import type { NamespaceFiles } from '../services.js'
import type { CaptureTimes } from './capture-times.js'
import { type DriveTimesComponents, type DriveTimesOptions, timesOf } from './drive-times.js'

/** Maximum number of remembered folder summaries, which take about 300 bytes each. */
const SUMMARIES_MAX = 50_000
/** Maximum number of files and subfolders in remembered listings, at about 300 bytes each. */
const LISTED_MAX = 120_000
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

export interface TimelineFile {
  name: string
  sizeBytes: number
  mtimeMs: number
  cid: string
  version: number
}

export interface TimelineItem extends TimelineFile {
  /** The capture time, or '' if it is unknown. */
  time: string
  /** The sort key: the capture time read as UTC, or else the modification time. */
  sortMs: number
  companions: TimelineFile[] | undefined
}

/** A position in a timeline, which is ordered by descending time and then by path. */
export interface TimelinePlace {
  sortMs: number
  /** The item's path, relative to the timeline's folder. */
  path: string
}

export interface TimelinePage {
  items: (TimelinePlace & { item: TimelineItem })[]
  hasMore: boolean
  /** The number of items in the whole timeline. */
  count: number
  /** The years that have items, newest first. */
  years: number[]
  /** Whether folders or capture times are still missing, so that another request will find more. */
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

interface Walk extends TimelineOptions {
  startedMs: number
  /** What is left of {@link READING_MS}. */
  readingMs: number
}

/** Compares the change time too, because version numbers are reused after a rollback. */
const isSame = (a: Folder, b: Folder) => a.version === b.version && a.ctimeNs === b.ctimeNs

const precedes = (a: TimelinePlace, b: TimelinePlace) =>
  a.sortMs === b.sortMs ? a.path < b.path : a.sortMs > b.sortMs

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

  constructor(components: TimelinesComponents) {
    this.#components = components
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
    const { after, limit } = walk
    // One item more than the limit shows whether there is another page.
    const found: TimelinePage['items'] = []
    const isTooOld = (sortMs: number) => found.length > limit && sortMs < found[limit]!.sortMs
    const collect = async ({ items, folders }: Listing, prefix: string): Promise<void> => {
      for (const item of items) {
        const { sortMs } = item
        if (isTooOld(sortMs)) break
        if (after !== undefined && sortMs > after.sortMs) continue
        const placed = { sortMs, path: prefix + item.name, item }
        if (after !== undefined && !precedes(after, placed)) continue
        let at = found.length
        while (at > 0 && precedes(placed, found[at - 1]!)) at--
        found.splice(at, 0, placed)
        if (found.length > limit + 1) found.pop()
      }
      for (const { name, summary } of folders) {
        if (isTooOld(summary.newestMs)) break
        if (after !== undefined && summary.oldestMs > after.sortMs) continue
        const path = joinPath(top.path, prefix + name)
        const listing = this.#listed(path, summary, walk) ?? (await this.#list(path, summary, walk))
        await collect(listing, `${prefix}${name}/`)
      }
    }
    const known = this.#listed(top.path, top, walk)
    const isCurrent = known !== undefined && !this.#isDue(known.summary, walk)
    const listing = isCurrent ? known : await this.#list(top.path, top, walk)
    await collect(listing, '')
    const { count, years, retryAtMs, version } = listing.summary
    const page = { items: found.slice(0, limit), hasMore: found.length > limit }
    return { ...page, count, years, isPartial: retryAtMs === 0, version }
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
      for (const { name, kind, cid, sizeBytes, attributes, id, version, ctimeNs } of page) {
        if (isHiddenOrSystemName(name)) continue
        if (kind === 'directory') subfolders.push({ name, id, version, ctimeNs })
        if (cid === undefined || !mayBeInItem(name)) continue
        const mtimeMs = Number(attributes.mtimeNs / 1_000_000n)
        files.push({ name, sizeBytes, mtimeMs, cid: formatCid(cid), version })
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
      const { name, sizeBytes, mtimeMs, cid, version } = group.main
      const time = captureTimeOf(group, recorded, nowMs)
      const sortMs = time === '' ? mtimeMs : Date.parse(`${time.slice(0, 19)}Z`)
      const companions = group.companions.length > 0 ? group.companions : undefined
      return { name, sizeBytes, mtimeMs, cid, version, time, sortMs, companions }
    })
    return { items: items.sort((a, b) => b.sortMs - a.sortMs), unread }
  }
}
