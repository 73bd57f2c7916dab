/** Finds entries of the cluster for the inodes of the kernel. */
import { DpsError } from '../base/index.js'
import type { PathEntry } from '../contract/index.js'
import { Refusal } from './errors.js'
import { type EntryFacts, FRESH_MS, type Inode, Inodes, isRemoved } from './inodes.js'
import type { MountJournal } from './journal.js'
import type { NodeLink } from './node-link.js'
import { type EntryAnswer, encodeEntry, type InodeAttributes } from './protocol/answers.js'
import { FILE_TYPE } from './protocol/numbers.js'

/** Entries of the past never change. */
const PAST_TTL_MS = 3_600_000
/** Linux's NAME_MAX. */
export const NAME_BYTES_MAX = 255
/** The folder with the past states of the mounted folder. */
export const HISTORY_NAME = '.history'

export interface TreeInit {
  link: NodeLink
  /** The path of the cluster that is mounted. */
  path: string
  root: PathEntry
  journal: MountJournal
  /** The block whose state is shown. 0: the present. */
  height: number
  /** Asks the node each time, so that each change of another machine is seen at once. */
  isStrict: boolean
  /** If set, programs see all entries as belonging to this user. */
  owner?: { uid: number; gid: number } | undefined
}

export class Tree {
  readonly inodes: Inodes
  readonly #init: TreeInit
  readonly isStrict: boolean
  readonly link: NodeLink
  /** Whether changes by others are reported. Otherwise the node is asked each time. */
  isFollowed = false
  /** Paths that this mount is creating. The change may be reported before the call returns. */
  readonly creating = new Set<string>()
  /** The same for the paths to which it is moving entries. */
  readonly moving = new Set<string>()

  constructor(init: TreeInit) {
    this.#init = init
    this.isStrict = init.isStrict
    this.link = init.link
    this.inodes = new Inodes(factsOf(init.root), init.height, init.journal)
  }

  /** @throws ESTALE if the kernel asks for an inode that it has given back */
  inode(node: number): Inode {
    const inode = this.inodes.get(node)
    if (inode === undefined) throw new Refusal('ESTALE')
    return inode
  }

  /** Returns the path of an inode in the cluster. @throws ENOENT if it was removed, ESTALE if it was replaced */
  pathOf(inode: Inode): string {
    const names = this.inodes.namesOf(inode)
    if (names === undefined) throw new Refusal(inode.isReplaced ? 'ESTALE' : 'ENOENT')
    return joined(this.#init.path, names)
  }

  childPath(parent: Inode, name: string): string {
    checkName(name)
    return joined(this.pathOf(parent), [name])
  }

  /** The names of a path below the mounted folder. Undefined if the path is outside. */
  namesBelow(path: string): string[] | undefined {
    const { path: above } = this.#init
    if (above === '/') return path === '/' ? [] : path.slice(1).split('/')
    if (path === above) return []
    return path.startsWith(`${above}/`) ? path.slice(above.length + 1).split('/') : undefined
  }

  /** @throws ENOENT */
  async lookUp(parent: Inode, name: string): Promise<Inode> {
    checkName(name)
    const known = this.inodes.child(parent, name)
    if (known?.edited !== undefined) return known
    const isKnownMissing = known === undefined && parent.isComplete && this.isFollowed
    if (isKnownMissing && !this.isStrict) throw new Refusal('ENOENT')
    return await this.load(parent, name)
  }

  /** As {@link lookUp}, but always asks the node. */
  async load(parent: Inode, name: string): Promise<Inode> {
    const entry = await this.#stat(this.childPath(parent, name), parent.height)
    return this.inodes.put(parent, name, factsOf(entry))
  }

  /** Returns the inode with facts that are up to date. */
  current(inode: Inode): Inode | Promise<Inode> {
    const isFresh = this.isFollowed && performance.now() < inode.freshUntil
    const isKnown = isFresh && !this.isStrict
    const isPast = inode.height > 0 && inode.facts.version >= 0
    // An inode that was removed while it is open keeps its last facts.
    return isKnown || isPast || inode.edited || isRemoved(inode) ? inode : this.refresh(inode)
  }

  /** Asks the node, whatever is known. @throws ESTALE if another entry has its name: the kernel then looks that up */
  async refresh(inode: Inode): Promise<Inode> {
    const entry = await this.#stat(this.pathOf(inode), inode.height)
    if (!this.inodes.update(inode, factsOf(entry)) && inode.opened === 0)
      throw new Refusal('ESTALE')
    return inode
  }

  attributesOf(inode: Inode): InodeAttributes {
    return Object.assign(attributesOf(inode), this.#init.owner)
  }

  entryAnswer(inode: Inode): EntryAnswer {
    return { node: inode.node, attributes: this.attributesOf(inode), ttlMs: this.ttlMs(inode) }
  }

  /** The answer to a lookup. The kernel gives the inode back later. */
  give(inode: Inode): Buffer {
    inode.lookups++
    return encodeEntry(this.entryAnswer(inode))
  }

  ttlMs(inode: Inode): number {
    if (inode.height > 0) return PAST_TTL_MS
    return this.isFollowed && !this.isStrict ? FRESH_MS : 0
  }

  #stat(path: string, height: number): Promise<PathEntry> {
    return this.link.call(async (client, { signal, timeoutMs }) => {
      const request = { path, at: height, stale: height > 0 }
      const { entry } = await client.namespace.statPath(request, { signal, timeoutMs })
      if (entry === undefined) throw new DpsError('INTERNAL', `no answer for ${path}`)
      return entry
    })
  }
}

function checkName(name: string): void {
  const isLong = name.length * 3 > NAME_BYTES_MAX && Buffer.byteLength(name) > NAME_BYTES_MAX
  if (isLong) throw new Refusal('ENAMETOOLONG')
}

function joined(path: string, names: readonly string[]): string {
  if (names.length === 0) return path
  return `${path === '/' ? '' : path}/${names.join('/')}`
}

export function factsOf(entry: PathEntry): EntryFacts {
  const { id, mode, uid, gid, sizeBytes, mtimeNs, ctimeNs, version, cid, target } = entry
  const known = entry.kind === 'directory' || entry.kind === 'symlink' ? entry.kind : 'file'
  const facts: EntryFacts = {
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

export function modeOf({ kind, mode }: Pick<EntryFacts, 'kind' | 'mode'>): number {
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
    // 1 for folders says that the number of their folders is not counted.
    links: isRemoved(inode) ? 0 : 1,
    uid,
    gid,
    // The cluster doesn't record when a file was read.
    atimeNs: atimeNs ?? mtimeNs,
    mtimeNs,
    ctimeNs,
  }
}
