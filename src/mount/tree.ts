/** Maps the kernel's inodes to entries in the cluster's namespace. */

import type { PathEntry } from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import type { ReadContent } from './content-source.js'
import { ErrnoError } from './errors.js'
import { FeedWatch } from './feed-watch.js'
import { type EntryMetadata, FRESH_MS, type Inode, Inodes, isRemoved } from './inodes.js'
import type { MountJournal } from './journal.js'
import { invalidateName, MetadataCache } from './metadata-cache.js'
import type { NodeLink } from './node-link.js'
import { FILE_TYPE } from './protocol/numbers.js'
import { type EntryReply, encodeEntry, type InodeAttributes } from './protocol/replies.js'

/** Time, in milliseconds, for which the kernel may cache historical entries, which never change. */
const PAST_TTL_MS = 3_600_000
/** Maximum length of a file name, in bytes (Linux's NAME_MAX). */
export const NAME_BYTES_MAX = 255
/** Name of the virtual folder that contains earlier states of the mounted folder. */
export const HISTORY_NAME = '.history'

export interface TreeInit {
  link: NodeLink
  /** The cluster path that is mounted. */
  path: string
  root: PathEntry
  journal: MountJournal
  /** Height of the history block to show, or 0 for the current state. */
  height: number
  /**
   * If true, every access queries the node, so that changes from other machines are visible
   * immediately.
   */
  isStrict: boolean
  /** If set, all entries appear to be owned by this user and group. */
  owner?: { uid?: number; gid?: number } | undefined
}

/**
 * The mounted part of the namespace. Translates between inodes and cluster paths, and decides when
 * cached metadata must be refreshed.
 */
export class Tree {
  readonly inodes: Inodes
  readonly #init: TreeInit
  readonly isStrict: boolean
  readonly link: NodeLink
  readonly feed: FeedWatch
  readonly cache: MetadataCache
  /**
   * Paths that this mount is currently creating. The change feed may report them before the call
   * returns.
   */
  readonly creating = new Set<string>()
  /**
   * Destination paths of this mount's renames in progress. The change feed may report them before
   * the call returns.
   */
  readonly moving = new Set<string>()
  /** The folder in which this mount last created an entry, until its attributes are reloaded. */
  #lastWritten: Inode | undefined

  constructor(init: TreeInit) {
    this.#init = init
    this.isStrict = init.isStrict
    this.link = init.link
    this.inodes = new Inodes(factsOf(init.root), init.height, init.journal)
    this.feed = new FeedWatch(init.link, () => {
      for (const inode of this.inodes.values()) inode.isComplete = false
    })
    this.cache = new MetadataCache(this.feed)
  }

  /**
   * Returns the inode with the given FUSE node ID.
   * @throws ESTALE if the kernel refers to an inode that it has already forgotten
   */
  inode(node: number): Inode {
    const inode = this.inodes.get(node)
    if (inode === undefined) throw new ErrnoError('ESTALE')
    return inode
  }

  /**
   * Returns the cluster path of an inode.
   * @throws ENOENT if the inode was removed, or ESTALE if it was replaced
   */
  pathOf(inode: Inode): string {
    const names = this.inodes.namesOf(inode)
    if (names === undefined) throw new ErrnoError(inode.isReplaced ? 'ESTALE' : 'ENOENT')
    return joined(this.#init.path, names)
  }

  /** Returns the committed version of a file that its open handles read. */
  contentOf(inode: Inode): ReadContent {
    const { cid, sizeBytes } = inode.facts
    const locate = () => {
      const { formerParent, name, height } = inode
      const names = this.inodes.namesOf(formerParent ?? inode)
      if (formerParent !== undefined) names?.push(name)
      return names && { path: joined(this.#init.path, names), at: height }
    }
    return { cid, sizeBytes, locate }
  }

  /**
   * Returns the cluster path of `name` in the folder `parent`.
   * @throws ENAMETOOLONG if the name is longer than 255 bytes
   */
  childPath(parent: Inode, name: string): string {
    checkName(name)
    return joined(this.pathOf(parent), [name])
  }

  /**
   * Splits a cluster path into its components relative to the mounted folder. Returns undefined if
   * the path is outside that folder.
   */
  namesBelow(path: string): string[] | undefined {
    const { path: above } = this.#init
    if (above === '/') return path === '/' ? [] : path.slice(1).split('/')
    if (path === above) return []
    return path.startsWith(`${above}/`) ? path.slice(above.length + 1).split('/') : undefined
  }

  /**
   * Returns the top folders of the mount whose changes a caller sees.
   * @param granted the folders that the caller can access
   */
  topFolders(granted: readonly string[]): string[] {
    const { path } = this.#init
    if (granted.some((folder) => isWithin(path, folder))) return [path]
    return granted.filter((folder) => isWithin(folder, path))
  }

  /** Checks whether a cluster path is the mounted folder or one of its ancestors. */
  leadsToRoot(path: string): boolean {
    return isWithin(this.#init.path, path)
  }

  /**
   * Returns the result of `cached`, or undefined if the cache can't be trusted.
   * @param thread the ID of the requesting thread
   * @param options.isOwnCheck whether the result must include everything that happened before that
   *   thread was started
   */
  async fromCache<T>(
    cached: () => T | undefined,
    thread: number,
    { isOwnCheck = false } = {},
  ): Promise<T | undefined> {
    if (this.isStrict || !this.feed.isConnected) return undefined
    const found = cached()
    if (found === undefined || this.feed.isLive(isOwnCheck ? thread : undefined)) return found
    await Promise.all([this.feed.confirm(thread), this.#refreshLastWritten()])
    return this.feed.isConnected ? cached() : undefined
  }

  /**
   * Reloads the folder that was last written to, if that has made its attributes stale. Programs
   * such as git return to the folder of their lock file, and this saves them a round trip.
   */
  async #refreshLastWritten(): Promise<void> {
    const folder = this.#lastWritten
    if (folder === undefined || this.cache.isFresh(folder)) return
    this.#lastWritten = undefined
    await this.refresh(folder).catch(() => {})
  }

  /**
   * Looks up a name in a folder, querying the node unless the result is cached.
   * @param thread the ID of the requesting thread
   * @throws ENOENT if there is no such entry
   */
  async lookUp(parent: Inode, name: string, thread = 0): Promise<Inode> {
    checkName(name)
    const { inodes, cache } = this
    const known = inodes.child(parent, name)
    if (known?.edited !== undefined) return known
    const cached = () => {
      if (isRemoved(parent)) return undefined
      const inode = inodes.child(parent, name)
      if (inode !== undefined) return cache.isFresh(inode) ? inode : undefined
      return parent.isComplete || cache.isMissing(parent, name) ? 'missing' : undefined
    }
    // The lookup may be for an `open`. If the name exists, that checks with the node by itself.
    const isOwnCheck = known === undefined && !parent.isComplete
    const found = await this.fromCache(cached, thread, { isOwnCheck })
    if (found === 'missing') throw new ErrnoError('ENOENT')
    return found ?? (await this.load(parent, name))
  }

  /** Looks up a name in a folder. Unlike {@link lookUp}, this always queries the node. */
  async load(parent: Inode, name: string): Promise<Inode> {
    const requestedMs = performance.now()
    try {
      const entry = await this.#stat(this.childPath(parent, name), parent.height)
      return this.put(parent, name, factsOf(entry), requestedMs)
    } catch (error) {
      if (isNotFound(error)) this.cache.addMissing(parent, name, requestedMs)
      throw error
    }
  }

  /**
   * Updates or creates the inode for an entry in a response, and returns it.
   * @param requestedMs the `performance.now()` time at which the request was sent
   */
  put(parent: Inode, name: string, facts: EntryMetadata, requestedMs: number): Inode {
    const known = this.inodes.child(parent, name)
    // A cached listing must not overwrite what was learned after it.
    const isNewer = known !== undefined && known.requestedMs >= requestedMs
    if (isNewer && facts.version <= known.facts.version) return known
    const inode = this.inodes.put(parent, name, facts)
    this.#loaded(inode, facts, requestedMs)
    return inode
  }

  /** Runs `create`, which creates the entry `name`, so that the feed's report counts as known. */
  async whileCreating<T>(
    parent: Inode,
    name: string,
    create: (path: string) => Promise<T>,
  ): Promise<T> {
    const path = this.childPath(parent, name)
    this.creating.add(path)
    this.#lastWritten = parent
    try {
      return await create(path)
    } catch (error) {
      // The entry may exist anyway, for example because another machine created it first.
      parent.isComplete = false
      invalidateName(parent, name, { version: Number.POSITIVE_INFINITY })
      throw error
    } finally {
      this.creating.delete(path)
    }
  }

  #loaded(inode: Inode, facts: EntryMetadata, requestedMs: number): void {
    const isTaken = inode.facts.version === facts.version && inode.edited === undefined
    if (isTaken) this.cache.loaded(inode, requestedMs)
  }

  /** Returns the inode, refreshing its metadata first if that may be stale. */
  async current(inode: Inode, thread = 0): Promise<Inode> {
    const isPast = inode.height > 0 && inode.facts.version >= 0
    // An inode that was removed while open keeps its last known metadata.
    const isFinal = () => isPast || inode.edited !== undefined || isRemoved(inode)
    if (isFinal()) return inode
    const isCached = await this.fromCache(() => this.cache.isFresh(inode) || undefined, thread)
    return isCached || isFinal() ? inode : await this.refresh(inode)
  }

  /**
   * Reloads an inode's metadata from the node, bypassing the cache.
   * @throws ESTALE if its name now belongs to a different entry. The kernel then looks the name up
   *   again
   */
  async refresh(inode: Inode): Promise<Inode> {
    const requestedMs = performance.now()
    const entry = await this.#stat(this.pathOf(inode), inode.height).catch((error) => {
      if (isNotFound(error)) inode.freshUntil = 0
      throw error
    })
    const facts = factsOf(entry)
    if (this.inodes.update(inode, facts)) this.#loaded(inode, facts, requestedMs)
    else if (inode.opened === 0) throw new ErrnoError('ESTALE')
    return inode
  }

  /**
   * Returns the attributes that programs see for an inode, with the mount's owner override applied.
   */
  attributesOf(inode: Inode): InodeAttributes {
    return Object.assign(attributesOf(inode), this.#init.owner)
  }

  /** Builds the lookup result for an inode, without incrementing its lookup count. */
  entryAnswer(inode: Inode): EntryReply {
    return { node: inode.node, attributes: this.attributesOf(inode), ttlMs: this.ttlMs(inode) }
  }

  /**
   * Encodes the reply to a lookup and increments the inode's lookup count, which the kernel later
   * decrements with `forget`.
   */
  encodeLookup(inode: Inode): Buffer {
    inode.lookups++
    return encodeEntry(this.entryAnswer(inode))
  }

  /**
   * Returns how long the kernel may cache an inode's name and attributes, in milliseconds. The time
   * is short because the kernel can't know whether the feed is live, and asking again is cheap.
   */
  ttlMs(inode: Inode): number {
    if (inode.height > 0) return PAST_TTL_MS
    const isValid = inode.edited !== undefined || this.cache.isFresh(inode)
    return isValid && this.feed.isConnected && !this.isStrict ? FRESH_MS : 0
  }

  #stat(path: string, height: number): Promise<PathEntry> {
    return this.link.call(async (client, { signal, timeoutMs }) => {
      const request = { path, at: height, stale: height > 0 }
      const { entry } = await client.namespace.statPath(request, { signal, timeoutMs })
      if (entry === undefined)
        throw new DpsError('INTERNAL', `the node returned no entry for ${path}`)
      return entry
    })
  }
}

function isNotFound(error: unknown): boolean {
  return error instanceof DpsError && error.code === 'NOT_FOUND'
}

function isWithin(path: string, folder: string): boolean {
  return path === folder || path.startsWith(folder === '/' ? '/' : `${folder}/`)
}

function checkName(name: string): void {
  const isLong = name.length * 3 > NAME_BYTES_MAX && Buffer.byteLength(name) > NAME_BYTES_MAX
  if (isLong) throw new ErrnoError('ENAMETOOLONG')
}

function joined(path: string, names: readonly string[]): string {
  if (names.length === 0) return path
  return `${path === '/' ? '' : path}/${names.join('/')}`
}

/** Converts a namespace entry from the node into inode metadata. */
export function factsOf(entry: PathEntry): EntryMetadata {
  const { id, mode, uid, gid, sizeBytes, mtimeNs, ctimeNs, version, cid, target } = entry
  const known = entry.kind === 'directory' || entry.kind === 'symlink' ? entry.kind : 'file'
  const facts: EntryMetadata = {
    kind: known,
    id,
    mode,
    uid,
    gid,
    sizeBytes,
    mtimeNs,
    ctimeNs,
    version,
    cid,
    target,
  }
  if (entry.userAttributes.length === 0) return facts
  const userAttributes = new Map(entry.userAttributes.map(({ name, value }) => [name, value]))
  return { ...facts, userAttributes }
}

const TYPE_OF = {
  file: FILE_TYPE.file,
  directory: FILE_TYPE.directory,
  symlink: FILE_TYPE.symlink,
}

/** Returns an entry's full mode: its file type bits combined with its permission bits. */
export function modeOf({ kind, mode }: Pick<EntryMetadata, 'kind' | 'mode'>): number {
  return TYPE_OF[kind] | (mode & 0o7777)
}

function attributesOf(inode: Inode): InodeAttributes {
  const { ino, facts, atimeNs } = inode
  const { kind, uid, gid, mtimeNs, ctimeNs, target } = facts
  const size = kind === 'symlink' ? Buffer.byteLength(target) : facts.sizeBytes
  return {
    ino,
    size: kind === 'directory' ? 0 : size,
    mode: modeOf(facts),
    // For a folder, a link count of 1 means that its subfolders are not counted.
    links: isRemoved(inode) ? 0 : 1,
    uid,
    gid,
    // The cluster doesn't record when a file was read.
    atimeNs: atimeNs ?? mtimeNs,
    mtimeNs,
    ctimeNs,
  }
}
