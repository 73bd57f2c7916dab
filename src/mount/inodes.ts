/** The inodes that the kernel knows. */
import { nowNs } from '../base/index.js'
import type { EditedContent } from './edited-content.js'
import type { JournalInode, MountJournal } from './journal.js'
import { FILE_TYPE, ROOT_NODE, SET_GROUP } from './protocol/numbers.js'

/** What the cluster says about an entry. */
export interface EntryFacts {
  kind: 'file' | 'directory' | 'symlink'
  /** The cluster's id. Unknown for a file that this mount has created, until it asks for it. */
  id?: number | undefined
  /** Permission bits only. */
  mode: number
  uid: number
  gid: number
  sizeBytes: number
  mtimeNs: bigint
  ctimeNs: bigint
  version: number
  /** Of a file. */
  cid: string
  /** Of a symlink. */
  target: string
  userAttributes?: ReadonlyMap<string, Uint8Array>
}

/** The number of the root that programs see. */
export const ROOT_INO = 1

export interface Inode {
  /** The number under which the kernel asks for it. */
  readonly node: number
  /** The number that programs see. It stays through renames. */
  readonly ino: number
  /** Undefined for the root, and for an entry that was removed while the kernel still uses it. */
  parent: Inode | undefined
  name: string
  facts: EntryFacts
  /** The version of the last rename that this mount knows of. */
  movedVersion?: number
  /** The thread that has changed the content last. */
  writerPid?: number
  /** Set by a program, and kept until the end of the mount. */
  atimeNs?: bigint
  /** Of a folder: the time that a program has set, until this mount changes the entries again. */
  givenMtimeNs?: bigint | undefined
  /** How many answers with this inode the kernel has not given back. */
  lookups: number
  /** Until then, the facts are used without asking the node (by `performance.now()`). 0: they are outdated. */
  freshUntil: number
  /** How many programs have it open, and how many of them for writing. */
  opened: number
  writers: number
  /** Another machine has replaced the content, while programs here go on with the old one. The path has a new inode. */
  isReplaced: boolean
  /** Set while a program changes the file, and until this is committed. Then `facts` are newer than the cluster's. */
  edited: EditedContent | undefined
  /** The block of the history in which it is. 0: the present. */
  readonly height: number
  children: Map<string, Inode> | undefined
  /** Whether `children` has all entries of the folder. True for a folder that this mount has made, at first. */
  isComplete: boolean
}

/**
 * Changes by others are reported at once, but a report can arrive before the answer that it makes outdated. This
 * limits the time until such an answer is corrected.
 */
export const FRESH_MS = 10_000

function setFacts(inode: Inode, facts: EntryFacts): void {
  // The node commits a change a moment after it was made here. Programs such as git compare this time.
  const { kind, ctimeNs, version } = inode.facts
  const isSame = version === facts.version && kind === 'file'
  inode.facts = isSame ? { ...facts, ctimeNs } : facts
  inode.freshUntil = performance.now() + FRESH_MS
}

/** The facts of an inode that was restored after a crash, until the node is asked. */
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

/** The owner and mode of a new entry. A folder with the set-group-id bit passes on its group, and to folders the bit. */
export function ownedIn<T extends { gid: number; mode?: number }>({ facts }: Inode, entry: T): T {
  if ((facts.mode & SET_GROUP) === 0) return entry
  const { mode = 0 } = entry
  const isFolder = (mode & FILE_TYPE.mask) === FILE_TYPE.directory
  return { ...entry, gid: facts.gid, ...(isFolder && { mode: mode | SET_GROUP }) }
}

/** Call it after a change of the entries of a folder. */
export function touch(folder: Inode): void {
  const mtimeNs = nowNs()
  folder.facts = { ...folder.facts, mtimeNs, ctimeNs: mtimeNs }
  folder.givenMtimeNs = undefined
}

/** Whether the entry, or a folder above it, was removed or replaced while the kernel still uses the inode. */
export function isRemoved(inode: Inode): boolean {
  let top = inode
  while (top.parent !== undefined) top = top.parent
  return top.ino !== ROOT_INO
}

/** Whether changes of attributes stay in this inode, because no path leads to it. A replaced one answers ESTALE instead. */
export function isUnlinked(inode: Inode): boolean {
  return !inode.isReplaced && isRemoved(inode)
}

/** Whether this mount knows that the inode has its name since the change with this version, or since a later one. */
export function isPlacedSince({ facts, movedVersion = 0 }: Inode, version: number): boolean {
  const isNew = facts.version === 0 && facts.kind === 'file'
  return isNew || Math.max(facts.version, movedVersion) >= version
}

/** Whether a folder has files that the cluster doesn't know yet, so that it seems to be empty. */
export function hasNewFiles({ children }: Inode): boolean {
  for (const { edited, facts } of children?.values() ?? []) {
    if (edited !== undefined && facts.version === 0) return true
  }
  return false
}

export class Inodes {
  readonly root: Inode
  readonly #byNode = new Map<number, Inode>()
  readonly #inos = new Set<number>()
  readonly #journal: MountJournal
  #nextNode = ROOT_NODE

  /** @param journal contains the inodes of a server that has crashed */
  constructor(root: EntryFacts, height: number, journal: MountJournal) {
    this.#journal = journal
    const known = journal.inodes()
    this.root = this.#create(undefined, '', root, height)
    // The kernel never gives the root back.
    this.root.lookups = 1
    for (const inode of known) this.#restore(inode)
    for (const { node, parent, name } of known) this.#link(node, parent, name)
  }

  /** How often the kernel has got them is not known, so they stay until the end. */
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

  get size(): number {
    return this.#byNode.size
  }

  get(node: number): Inode | undefined {
    return this.#byNode.get(node)
  }

  child(parent: Inode, name: string): Inode | undefined {
    return parent.children?.get(name)
  }

  /**
   * Returns the inode of an entry with new facts. Older facts than the known ones are ignored. An entry of
   * another kind gets a new inode.
   */
  put(parent: Inode, name: string, facts: EntryFacts, height = parent.height): Inode {
    const known = parent.children?.get(name)
    const isSame = known?.facts.kind === facts.kind && known.height === height
    if (known !== undefined && isSame && this.update(known, facts)) return known
    if (known !== undefined) this.detach(known)
    const inode = this.#create(parent, name, facts, height)
    parent.children ??= new Map()
    parent.children.set(name, inode)
    return inode
  }

  /**
   * Takes over what the cluster says, unless it is outdated. The inode leaves its folder, and the result is false, if another
   * entry has its name now. So does an open file whose content another machine has replaced, because it keeps its own.
   */
  update(inode: Inode, facts: EntryFacts): boolean {
    const { id = facts.id, kind, version, cid, sizeBytes } = inode.facts
    if (facts.version < version || inode.edited !== undefined) return true
    if ((facts.id !== id || facts.kind !== kind) && inode.parent?.height === inode.height) {
      this.detach(inode)
      return false
    }
    if (inode.opened === 0 || facts.cid === cid || version < 0) {
      setFacts(inode, facts)
      return true
    }
    inode.facts = { ...facts, version, cid, sizeBytes }
    inode.isReplaced = true
    this.detach(inode)
    return false
  }

  /** Takes an entry out of its folder. The kernel may go on using the inode. */
  detach(inode: Inode): void {
    const { parent, name } = inode
    if (parent?.children?.get(name) === inode) parent.children.delete(name)
    inode.parent = undefined
    this.#record(inode)
    this.dropUnused(inode)
    if (parent !== undefined) this.dropUnused(parent)
  }

  move(inode: Inode, parent: Inode, name: string): void {
    const replaced = parent.children?.get(name)
    if (replaced === inode) return
    if (replaced !== undefined) this.detach(replaced)
    inode.parent?.children?.delete(inode.name)
    inode.parent = parent
    inode.name = name
    parent.children ??= new Map()
    parent.children.set(name, inode)
    this.#record(inode)
  }

  forget(node: number, count: number): void {
    const inode = this.#byNode.get(node)
    if (inode === undefined || inode === this.root) return
    inode.lookups = Math.max(0, inode.lookups - count)
    this.dropUnused(inode)
  }

  /** Finds an inode by its path below the root of the mount. */
  find(names: readonly string[]): Inode | undefined {
    let at: Inode | undefined = this.root
    for (const name of names) at = at?.children?.get(name)
    return at
  }

  /**
   * The path below the root of the mount, or below the folder of the past state that contains the inode. Undefined if the
   * entry or a folder above it was removed.
   */
  namesOf(inode: Inode): string[] | undefined {
    if (isRemoved(inode)) return undefined
    const names: string[] = []
    for (let at = inode; at.parent?.height === at.height; at = at.parent) names.push(at.name)
    return names.reverse()
  }

  values(): IterableIterator<Inode> {
    return this.#byNode.values()
  }

  /** Removes inodes that the kernel has given back, and their folders if nothing else is in them. */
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
      }
      at = parent
    }
  }

  #create(parent: Inode | undefined, name: string, facts: EntryFacts, height: number): Inode {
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
      height,
      children: undefined,
      isComplete: false,
    }
    this.#byNode.set(inode.node, inode)
    this.#record(inode)
    return inode
  }

  /**
   * The same on all machines and after a new mount, so that programs which remember these numbers (git, backups) recognise
   * their files. It follows from the id. But a new file needs its number before it has an id, so that of a file follows from its
   * folder and name. A renamed file keeps its number while the kernel knows it, so the number of a name may be in use.
   */
  #inoOf(
    parent: Inode | undefined,
    name: string,
    { kind, id }: EntryFacts,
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

/** A hash of 52 bits, which is exact as a number (after cyrb53). Those of `node:crypto` take too long for short texts. */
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
