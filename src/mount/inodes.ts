/**
 * The table of inodes that the kernel holds references to.
 *
 * FUSE requests refer to files by node ID, while the node's API uses paths. The table bridges the
 * two by linking each inode to its parent and name, so that renaming a folder only updates one
 * inode. Each inode also caches its entry's metadata (see metadata-cache.ts).
 *
 * An inode has two numbers. The node ID (`node`) is the kernel's reference, and is allocated from a
 * counter. The inode number (`ino`) is what programs see, and is a hash, so that it is the same on
 * every machine and after a remount.
 *
 * Invariants:
 * - An inode stays in the table while the kernel references it, a program has it open, it has
 *   uncommitted changes, or it has cached children.
 * - A removed or replaced inode is detached from its folder, but remains usable through open
 *   handles.
 * - Metadata from the cluster never overwrites a newer version or uncommitted local changes.
 * - Creating, moving, detaching and dropping an inode are recorded in the journal, so that node IDs
 *   stay valid after a crash of the mount server.
 */
import { nowNs } from '../base/index.js'
import type { EditedContent } from './edited-content.js'
import type { JournalInode, MountJournal } from './journal.js'
import { FILE_TYPE, ROOT_NODE, SET_GROUP } from './protocol/numbers.js'

/** An entry's metadata, as reported by the cluster. */
export interface EntryMetadata {
  kind: 'file' | 'directory' | 'symlink'
  /**
   * The entry's ID in the cluster. For a file that this mount created, it is unknown until the
   * mount next queries the entry.
   */
  id?: number | undefined
  /** The permission bits, without the file type. */
  mode: number
  uid: number
  gid: number
  sizeBytes: number
  mtimeNs: bigint
  ctimeNs: bigint
  version: number
  /** The CID of the content, if the entry is a file. */
  cid: string
  /** The link target, if the entry is a symlink. */
  target: string
  userAttributes?: ReadonlyMap<string, Uint8Array>
}

/** A change to one name in a folder. */
export interface NameChange {
  /** The version of the change. A response that already has it stays valid. */
  version: number
  isRemoval?: boolean
}

/** What a folder remembers about its names. */
export interface FolderHistory {
  /** When any entry of the folder last changed. */
  changedMs: number
  /** When all names were last invalidated at once. */
  clearedMs: number
  /** The latest change of each name, unless this mount already knew about it. */
  changes?: Map<string, NameChange & { atMs: number }>
  /** The names that don't exist, each with the time at which it was requested. */
  missing?: Map<string, number>
}

/** The inode number that programs see for the root of the mount. */
export const ROOT_INO = 1

export interface Inode {
  /** The FUSE node ID, by which the kernel refers to this inode. */
  readonly node: number
  /** The inode number that programs see. It is stable across renames. */
  readonly ino: number
  /**
   * The containing folder. Undefined for the root, and for a removed entry that the kernel still
   * uses.
   */
  parent: Inode | undefined
  /** The folder from which the entry was detached, where its earlier versions are listed. */
  formerParent?: Inode | undefined
  name: string
  facts: EntryMetadata
  /** The version of the most recent rename that this mount has seen. */
  movedVersion?: number
  /** The `performance.now()` time at which this mount created the file, if it did. */
  createdMs?: number
  /** ID of the thread that last modified the content. */
  writerPid?: number
  /** The access time, if a program has set one. It is kept only in this mount's memory. */
  atimeNs?: bigint
  /**
   * The mtime that a program explicitly set on this folder. Cleared when this mount next changes
   * the folder's entries.
   */
  givenMtimeNs?: bigint | undefined
  /** When this mount last changed a folder's entries, in nanoseconds since the epoch. */
  touchedNs?: bigint
  /**
   * The FUSE lookup count: the number of references that the kernel has received and not yet
   * forgotten.
   */
  lookups: number
  /**
   * The `performance.now()` time until which `facts` may be used without asking the node. 0 means
   * that they are stale, and infinity that only the change feed can invalidate them.
   */
  freshUntil: number
  /** The `performance.now()` time at which `facts` were requested or created. */
  requestedMs: number
  /** For a folder, its recently changed and missing names. */
  history?: FolderHistory
  /** Number of open handles for this inode. `writers` counts those that are open for writing. */
  opened: number
  writers: number
  /**
   * Whether another machine has replaced the content while local programs keep using the old
   * version. The path then has a new inode.
   */
  isReplaced: boolean
  /**
   * Set while a program is modifying the file, until the changes are committed. During that time,
   * `facts` are newer than the cluster's.
   */
  edited: EditedContent | undefined
  /** Height of the history block that this inode belongs to, or 0 for the current state. */
  readonly height: number
  children: Map<string, Inode> | undefined
  /**
   * Whether `children` contains all of the folder's entries. Initially true for a folder that this
   * mount created.
   */
  isComplete: boolean
}

/**
 * Time, in milliseconds, for which metadata is trusted without proof. It applies to the kernel's
 * cache, to attributes that this mount has changed itself, and to a quiet change feed.
 */
export const FRESH_MS = 10_000

/**
 * Lets an inode's attributes expire after {@link FRESH_MS}. Call this when this mount changes them,
 * because the feed's report of that change is ignored, although the node's values may differ.
 */
export function limitFreshness(inode: Inode): void {
  inode.freshUntil = Math.min(inode.freshUntil, performance.now() + FRESH_MS)
}

function setFacts(inode: Inode, facts: EntryMetadata): void {
  // Keep the local ctime. The node commits a change slightly after it was made here, and programs
  // such as git and tar compare ctimes. A folder's version also covers its subfolders, so only the
  // change feed can tell that somebody else has changed it.
  const { kind, ctimeNs, version } = inode.facts
  const isSame =
    kind === 'file'
      ? version === facts.version
      : ctimeNs === inode.touchedNs && inode.freshUntil > 0
  inode.facts = isSame ? { ...facts, ctimeNs } : facts
  inode.requestedMs = performance.now()
  inode.freshUntil = inode.requestedMs + FRESH_MS
}

/** Returns a folder's record of changed and missing names, creating it if necessary. */
export function historyOf(folder: Inode): FolderHistory {
  folder.history ??= { changedMs: 0, clearedMs: 0 }
  return folder.history
}

/** Invalidates a folder's cached listing. */
export function invalidateListing(folder: Inode): void {
  historyOf(folder).changedMs = performance.now()
}

/**
 * Placeholder metadata for an inode that was restored after a crash, used until the node has been
 * queried.
 */
const UNKNOWN = {
  mode: 0,
  uid: 0,
  gid: 0,
  sizeBytes: 0,
  mtimeNs: 0n,
  ctimeNs: 0n,
  version: -1,
  cid: '',
  target: '',
}

/**
 * Applies set-group-ID inheritance to a new entry. If the parent folder has that bit, the entry
 * gets the parent's group, and a new folder gets the bit too.
 */
export function ownedIn<T extends { gid: number; mode?: number }>({ facts }: Inode, entry: T): T {
  if ((facts.mode & SET_GROUP) === 0) return entry
  const { mode = 0 } = entry
  const isFolder = (mode & FILE_TYPE.mask) === FILE_TYPE.directory
  return { ...entry, gid: facts.gid, ...(isFolder && { mode: mode | SET_GROUP }) }
}

/**
 * Sets a folder's cached mtime and ctime to now, and invalidates its listing. Call this after
 * changing the folder's entries.
 */
export function touch(folder: Inode): void {
  invalidateListing(folder)
  limitFreshness(folder)
  const mtimeNs = nowNs()
  folder.facts = { ...folder.facts, mtimeNs, ctimeNs: mtimeNs }
  folder.touchedNs = mtimeNs
  folder.givenMtimeNs = undefined
}

/**
 * Checks whether the entry or one of its ancestors was removed or replaced while the kernel still
 * uses the inode.
 */
export function isRemoved(inode: Inode): boolean {
  let top = inode
  while (top.parent !== undefined) top = top.parent
  return top.ino !== ROOT_INO
}

/**
 * Checks whether the inode is no longer reachable by any path, in which case attribute changes are
 * only applied locally. Returns false for a replaced inode, which fails with ESTALE instead.
 */
export function isUnlinked(inode: Inode): boolean {
  return !inode.isReplaced && isRemoved(inode)
}

/** Checks whether the inode is known to have received its current name at or after `version`. */
export function isPlacedSince({ facts, movedVersion = 0 }: Inode, version: number): boolean {
  const isNew = facts.version === 0 && facts.kind === 'file'
  return isNew || Math.max(facts.version, movedVersion) >= version
}

/**
 * Checks whether a folder contains new files that are not committed yet. To the cluster, such a
 * folder may look empty.
 */
export function hasNewFiles({ children }: Inode): boolean {
  for (const { edited, facts } of children?.values() ?? []) {
    if (edited !== undefined && facts.version === 0) return true
  }
  return false
}

/**
 * The mount's inode table. Maps FUSE node IDs to inodes, tracks their parents and lookup counts,
 * and records them in the journal.
 */
export class Inodes {
  readonly root: Inode
  readonly #byNode = new Map<number, Inode>()
  readonly #inos = new Set<number>()
  readonly #journal: MountJournal
  #nextNode = ROOT_NODE

  /**
   * Creates the table with its root inode.
   * @param journal supplies the inodes to restore if the previous server crashed
   */
  constructor(root: EntryMetadata, height: number, journal: MountJournal) {
    this.#journal = journal
    const known = journal.inodes()
    this.root = this.#create(undefined, '', root, height)
    // The kernel never forgets the root.
    this.root.lookups = 1
    for (const inode of known) this.#restore(inode)
    for (const { node, parent, name } of known) this.#link(node, parent, name)
  }

  /**
   * Restores an inode from the journal. Its lookup count is unknown, so it is kept until the folder
   * is unmounted.
   */
  #restore({ node, ino, name, kind, height }: JournalInode): void {
    if (node === ROOT_NODE) return
    this.#nextNode = Math.max(this.#nextNode, node + 1)
    this.#inos.add(ino)
    const facts = { ...UNKNOWN, kind }
    const rest = {
      parent: undefined,
      opened: 0,
      writers: 0,
      isReplaced: false,
      edited: undefined,
      children: undefined,
      isComplete: false,
      requestedMs: 0,
    }
    const lookups = Number.POSITIVE_INFINITY
    this.#byNode.set(node, { node, ino, name, facts, height, lookups, freshUntil: 0, ...rest })
  }

  #link(node: number, parentNode: number | undefined, name: string): void {
    const inode = this.#byNode.get(node)
    const parent = parentNode === undefined ? undefined : this.#byNode.get(parentNode)
    if (inode === undefined || parent === undefined) return
    inode.parent = parent
    parent.children ??= new Map()
    parent.children.set(name, inode)
  }

  #record({ node, parent, ino, name, facts: { kind }, height }: Inode): void {
    this.#journal.addInode({ node, parent: parent?.node, ino, name, kind, height })
  }

  /** Number of inodes in the table. */
  get size(): number {
    return this.#byNode.size
  }

  /** Returns the inode with the given FUSE node ID, or undefined if there is none. */
  get(node: number): Inode | undefined {
    return this.#byNode.get(node)
  }

  /** Returns the cached child of `parent` with the given name, if any. Doesn't query the node. */
  child(parent: Inode, name: string): Inode | undefined {
    return parent.children?.get(name)
  }

  /**
   * Updates or creates the inode for an entry, and returns it. Metadata older than the cached
   * version is ignored. If the entry's type has changed, it gets a new inode.
   */
  put(parent: Inode, name: string, facts: EntryMetadata, height = parent.height): Inode {
    const known = parent.children?.get(name)
    const isSame = known?.facts.kind === facts.kind && known.height === height
    if (known !== undefined && isSame && this.update(known, facts)) return known
    if (known !== undefined) this.detach(known)
    const inode = this.#create(parent, name, facts, height)
    parent.children ??= new Map()
    parent.children.set(name, inode)
    parent.history?.missing?.delete(name)
    return inode
  }

  /**
   * Updates an inode with metadata from the cluster, unless that metadata is stale.
   *
   * Detaches the inode and returns false if its name now belongs to a different entry. The same
   * happens to an open file whose content another machine has replaced, because its handles keep
   * the old content.
   */
  update(inode: Inode, facts: EntryMetadata): boolean {
    const { id = facts.id, kind, version, cid, sizeBytes } = inode.facts
    if (facts.version < version || inode.edited !== undefined) return true
    if ((facts.id !== id || facts.kind !== kind) && inode.parent?.height === inode.height) {
      this.#detachReplaced(inode)
      return false
    }
    if (inode.opened === 0 || facts.cid === cid || version < 0) {
      setFacts(inode, facts)
      return true
    }
    inode.facts = { ...facts, version, cid, sizeBytes }
    inode.isReplaced = true
    this.#detachReplaced(inode)
    return false
  }

  /** Detaches an inode whose name still exists, so that the name doesn't count as missing. */
  #detachReplaced(inode: Inode): void {
    if (inode.parent !== undefined) inode.parent.isComplete = false
    this.detach(inode)
  }

  /** Removes an inode from its folder. The kernel may continue to use the inode. */
  detach(inode: Inode): void {
    const { parent, name } = inode
    if (parent?.children?.get(name) === inode) parent.children.delete(name)
    inode.formerParent ??= parent
    inode.parent = undefined
    this.#record(inode)
    this.dropUnused(inode)
    if (parent !== undefined) this.dropUnused(parent)
  }

  /** Gives an inode a new parent and name, detaching any inode that had that name. */
  move(inode: Inode, parent: Inode, name: string): void {
    const replaced = parent.children?.get(name)
    if (replaced === inode) return
    if (replaced !== undefined) this.detach(replaced)
    inode.parent?.children?.delete(inode.name)
    inode.parent = parent
    inode.formerParent = undefined
    inode.name = name
    parent.children ??= new Map()
    parent.children.set(name, inode)
    parent.history?.missing?.delete(name)
    this.#record(inode)
  }

  /**
   * Decreases an inode's lookup count by `count` (FUSE `forget`), and drops the inode if it is no
   * longer in use.
   */
  forget(node: number, count: number): void {
    const inode = this.#byNode.get(node)
    if (inode === undefined || inode === this.root) return
    inode.lookups = Math.max(0, inode.lookups - count)
    this.dropUnused(inode)
  }

  /** Finds a cached inode by its path components, relative to the root of the mount. */
  find(names: readonly string[]): Inode | undefined {
    let at: Inode | undefined = this.root
    for (const name of names) at = at?.children?.get(name)
    return at
  }

  /**
   * Returns an inode's path components, relative to the root of the mount or of the historical
   * state that contains it. Returns undefined if the entry or one of its ancestors was removed.
   */
  namesOf(inode: Inode): string[] | undefined {
    if (isRemoved(inode)) return undefined
    const names: string[] = []
    for (let at = inode; at.parent?.height === at.height; at = at.parent) names.push(at.name)
    return names.reverse()
  }

  /** Iterates over all inodes, including detached ones. */
  values(): IterableIterator<Inode> {
    return this.#byNode.values()
  }

  /**
   * Drops an inode if the kernel has forgotten it and it is not in use. Then does the same for each
   * ancestor that has no cached children left.
   */
  dropUnused(inode: Inode): void {
    for (let at: Inode | undefined = inode; at !== undefined && at !== this.root; ) {
      const isUsed = at.lookups > 0 || at.opened > 0 || at.edited !== undefined
      if (isUsed || (at.children?.size ?? 0) > 0) return
      this.#byNode.delete(at.node)
      this.#journal.forget(at.node)
      this.#inos.delete(at.ino)
      const { parent, name }: Inode = at
      if (parent?.children?.get(name) === at) {
        parent.children.delete(name)
        parent.isComplete = false
        // The inode may have had newer attributes than the listing.
        invalidateListing(parent)
      }
      at = parent
    }
  }

  #create(parent: Inode | undefined, name: string, facts: EntryMetadata, height: number): Inode {
    const inode: Inode = {
      node: this.#nextNode++,
      ino: this.#inoOf(parent, name, facts, height),
      parent,
      name,
      facts,
      lookups: 0,
      opened: 0,
      writers: 0,
      isReplaced: false,
      edited: undefined,
      freshUntil: performance.now() + FRESH_MS,
      requestedMs: performance.now(),
      height,
      children: undefined,
      isComplete: false,
    }
    this.#byNode.set(inode.node, inode)
    this.#record(inode)
    return inode
  }

  /**
   * Assigns the inode number that programs see. It is the same on all machines and across remounts,
   * so that programs that remember inode numbers (git, backup tools) recognize their files.
   *
   * The number is a hash of the entry's ID. Files use their folder and name instead, because a new
   * file needs a number before it has an ID. A renamed file keeps its number for as long as the
   * kernel knows it, so the number for a name may already be taken.
   */
  #inoOf(
    parent: Inode | undefined,
    name: string,
    { kind, id }: EntryMetadata,
    height: number,
  ): number {
    if (parent === undefined) {
      this.#inos.add(ROOT_INO)
      return ROOT_INO
    }
    const source = kind === 'file' || !id ? `${parent.ino}/${name}` : `${id} at ${height}`
    for (let attempt = 0; ; attempt++) {
      // Never 0 or 1.
      const ino = hash52(`${source}/${attempt}`) + 2
      if (this.#inos.has(ino)) continue
      this.#inos.add(ino)
      return ino
    }
  }
}

/**
 * Computes a 52-bit hash (based on cyrb53), which a JavaScript number can represent exactly. The
 * hashes in `node:crypto` are too slow for short strings.
 */
function hash52(text: string): number {
  let a = 0xdeadbeef
  let b = 0x41c6ce57
  for (let i = 0; i < text.length; i++) {
    a = Math.imul(a ^ text.charCodeAt(i), 2654435761)
    b = Math.imul(b ^ text.charCodeAt(i), 1597334677)
  }
  a = Math.imul(a ^ (a >>> 16), 2246822507) ^ Math.imul(b ^ (b >>> 13), 3266489909)
  b = Math.imul(b ^ (b >>> 16), 2246822507) ^ Math.imul(a ^ (a >>> 13), 3266489909)
  return (b & 0xf_ffff) * 0x1_0000_0000 + (a >>> 0)
}
