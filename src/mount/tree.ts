/** Maps the kernel's inodes to entries in the cluster's namespace. */

import type { PathEntry } from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import type { ReadContent } from './content-source.js'
import { ErrnoError } from './errors.js'
import { type EntryMetadata, FRESH_MS, type Inode, Inodes, isRemoved } from './inodes.js'
import type { MountJournal } from './journal.js'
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
  /**
   * Whether the change feed is connected. If it isn't, cached metadata can't be trusted and every
   * access queries the node.
   */
  isFollowed = false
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

  constructor(init: TreeInit) {
    this.#init = init
    this.isStrict = init.isStrict
    this.link = init.link
    this.inodes = new Inodes(factsOf(init.root), init.height, init.journal)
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
   * Looks up a name in a folder, querying the node unless the result is known locally.
   * @throws ENOENT if there is no such entry
   */
  async lookUp(parent: Inode, name: string): Promise<Inode> {
    checkName(name)
    const known = this.inodes.child(parent, name)
    if (known?.edited !== undefined) return known
    const isKnownMissing = known === undefined && parent.isComplete && this.isFollowed
    if (isKnownMissing && !this.isStrict) throw new ErrnoError('ENOENT')
    return await this.load(parent, name)
  }

  /** Looks up a name in a folder. Unlike {@link lookUp}, this always queries the node. */
  async load(parent: Inode, name: string): Promise<Inode> {
    const entry = await this.#stat(this.childPath(parent, name), parent.height)
    return this.inodes.put(parent, name, factsOf(entry))
  }

  /** Returns the inode, refreshing its metadata first if that may be stale. */
  current(inode: Inode): Inode | Promise<Inode> {
    const isFresh = this.isFollowed && performance.now() < inode.freshUntil
    const isKnown = isFresh && !this.isStrict
    const isPast = inode.height > 0 && inode.facts.version >= 0
    // An inode that was removed while open keeps its last known metadata.
    return isKnown || isPast || inode.edited || isRemoved(inode) ? inode : this.refresh(inode)
  }

  /**
   * Reloads an inode's metadata from the node, bypassing the cache.
   * @throws ESTALE if its name now belongs to a different entry. The kernel then looks the name up
   *   again
   */
  async refresh(inode: Inode): Promise<Inode> {
    const entry = await this.#stat(this.pathOf(inode), inode.height)
    if (!this.inodes.update(inode, factsOf(entry)) && inode.opened === 0)
      throw new ErrnoError('ESTALE')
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

  /** Returns how long the kernel may cache an inode's name and attributes, in milliseconds. */
  ttlMs(inode: Inode): number {
    if (inode.height > 0) return PAST_TTL_MS
    return this.isFollowed && !this.isStrict ? FRESH_MS : 0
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
