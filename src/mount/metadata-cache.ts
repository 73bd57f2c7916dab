/**
 * Decides which attributes, listings and missing names are still valid. They have no expiry time,
 * because the change feed invalidates them.
 *
 * The feed and the responses travel separately, so a notification can overtake the response that it
 * invalidates. Each folder therefore remembers when its names last changed, and a response is
 * cached only if its request was sent after that. All times are from `performance.now()`.
 */
import { LRUCache } from 'lru-cache'
import type { FeedWatch } from './feed-watch.js'
import {
  type EntryMetadata,
  historyOf,
  type Inode,
  limitFreshness,
  type NameChange,
} from './inodes.js'

/** Maximum number of changed names, and of missing names, that one folder remembers. */
const NAMES_MAX = 256
/** Maximum total number of entries in cached listings, which take about 400 bytes each. */
const LISTED_MAX = 100_000

/** One entry of a folder's listing. */
export interface ListedEntry {
  name: string
  facts: EntryMetadata
  /** The `performance.now()` time at which `facts` were requested from the node, if they were. */
  requestedMs?: number
}

/** One page of a folder's listing. */
export interface ListedPage {
  entries: readonly ListedEntry[]
  requestedMs: number
}

/** The validity of a mount's cached metadata. Callers must also check that the feed is live. */
export class MetadataCache {
  readonly #feed: Pick<FeedWatch, 'trustedSinceMs'>
  readonly #pages = new LRUCache<string, ListedPage>({
    maxSize: LISTED_MAX,
    sizeCalculation: ({ entries }) => entries.length + 1,
  })

  constructor(feed: Pick<FeedWatch, 'trustedSinceMs'>) {
    this.#feed = feed
  }

  /** Checks whether an inode's attributes are valid. */
  isFresh({ freshUntil, requestedMs, facts }: Inode): boolean {
    const isTrusted = requestedMs > this.#feed.trustedSinceMs && facts.version >= 0
    return isTrusted && performance.now() < freshUntil
  }

  /** Sets the validity of the attributes that an inode has just taken from a response. */
  loaded(inode: Inode, requestedMs: number): void {
    const { parent = inode, name, facts, history } = inode
    inode.requestedMs = requestedMs
    inode.freshUntil = Number.POSITIVE_INFINITY
    if (isOvertaken(parent, name, requestedMs, facts.version)) inode.freshUntil = 0
    // This mount is changing the folder's entries, so the response may have an earlier mtime.
    else if (history !== undefined && history.changedMs >= requestedMs) limitFreshness(inode)
  }

  /** Checks whether a name is known not to exist. */
  isMissing({ history }: Inode, name: string): boolean {
    const requestedMs = history?.missing?.get(name) ?? 0
    return requestedMs > this.#feed.trustedSinceMs
  }

  /** Records the node's response that a name doesn't exist. */
  addMissing(folder: Inode, name: string, requestedMs: number): void {
    const { isRemoval, version } = folder.history?.changes?.get(name) ?? { version: 0 }
    if (folder.children?.has(name)) return
    if (isOvertaken(folder, name, requestedMs, isRemoval ? version : 0)) return
    const history = historyOf(folder)
    history.missing ??= new Map()
    if (history.missing.size >= NAMES_MAX) history.missing.clear()
    history.missing.set(name, requestedMs)
  }

  /** Returns the page of a listing that begins after the name `after`, if it is still valid. */
  page(folder: Inode, after: string): ListedPage | undefined {
    const page = this.#pages.get(`${folder.node}/${after}`)
    const sinceMs = Math.max(this.#feed.trustedSinceMs, folder.history?.changedMs ?? 0)
    return page !== undefined && page.requestedMs > sinceMs ? page : undefined
  }

  /** Stores a page of a listing. */
  addPage(folder: Inode, after: string, page: ListedPage): void {
    this.#pages.set(`${folder.node}/${after}`, page)
  }
}

function isOvertaken({ history }: Inode, name: string, requestedMs: number, version: number) {
  if (history === undefined) return false
  const change = history.changes?.get(name)
  if (change !== undefined && change.atMs >= requestedMs && change.version > version) return true
  return history.clearedMs >= requestedMs
}

/**
 * Records a change to a name, which invalidates earlier responses about it, including those in a
 * cached listing. The root of the mount counts as its own entry, with an empty name.
 */
export function invalidateName(folder: Inode, name: string, change: NameChange): void {
  const history = historyOf(folder)
  const atMs = performance.now()
  if (!change.isRemoval) history.missing?.delete(name)
  history.changes ??= new Map()
  if (history.changes.size >= NAMES_MAX) {
    history.changes.clear()
    history.clearedMs = atMs
    history.changedMs = atMs
  }
  history.changes.set(name, { ...change, atMs })
}

/**
 * Invalidates an entry and everything below it. This is needed after a move, because requests use
 * paths, so a response from before the notification may describe another entry.
 */
export function invalidateTree(top: Inode): void {
  const atMs = performance.now()
  const below = [top]
  for (const inode of below) {
    inode.freshUntil = 0
    if (inode.facts.kind === 'directory') inode.history = { changedMs: atMs, clearedMs: atMs }
    for (const child of inode.children?.values() ?? []) below.push(child)
  }
}
