/**
 * A file system in memory. A power cut rolls back the names that no `syncFolder` has made durable,
 * and tears unflushed files.
 */
import {
  type DiskFile,
  type DiskLayout,
  type DiskStat,
  type Pieces,
  REVISION,
  type SyncDisk,
  type WriteOptions,
} from '../../../src/sync/engine/index.js'
import { namesOf, split } from './paths.js'

export interface DiskKind {
  foldsCase: boolean
  /**
   * Like FAT: times in steps of two seconds, no modes, no hard links, and other inode numbers after
   * each mount.
   */
  isFat: boolean
}

export interface DiskNode {
  kind: 'file' | 'symlink' | 'folder'
  inode: number
  /** The bytes of a file as Latin-1, or the target of a symlink. */
  data: string
  mode: number
  mtimeMs: number
  ctimeMs: number
  birthtimeMs: number
  children: Map<string, { name: string; node: DiskNode }>
}

export interface DiskWorld {
  now(): number
  /** Lets others act. */
  pause(): Promise<void> | undefined
}

export function errno(code: string): Error {
  return Object.assign(new Error(`${code}: simulated, call`), { code })
}

export class MemoryDisk implements SyncDisk {
  readonly kind: DiskKind
  root: DiskNode
  isFull = false
  /** Folders that can't be listed. */
  readonly unreadable = new Set<DiskNode>()
  /** Called with each folder whose content changes. */
  onChange: (folder: DiskNode) => void = () => {}
  readonly watched = new Map<DiskNode, string>()
  /** Files whose bytes are only in the page cache. */
  readonly unflushed = new Set<DiskNode>()
  readonly #world: DiskWorld
  #undo: { folder: DiskNode; undo: () => void }[] = []
  #nextInode = 1
  readonly #freeInodes: number[] = []

  constructor(world: DiskWorld, kind: DiskKind) {
    this.#world = world
    this.kind = kind
    this.root = this.newNode('folder', '', 0o755)
  }

  #time(timeMs = this.#world.now()): number {
    // Linux reads its clock for files every few milliseconds.
    return this.kind.isFat ? timeMs - (timeMs % 2000) : timeMs - (timeMs % 4) + 0.5
  }

  newNode(kind: DiskNode['kind'], data: string, mode: number): DiskNode {
    const [timeMs, inode] = [this.#time(), this.#freeInodes.pop() ?? this.#nextInode++]
    const birthtimeMs = this.kind.isFat ? 0 : timeMs
    return {
      kind,
      inode,
      data,
      mode,
      mtimeMs: timeMs,
      ctimeMs: timeMs,
      birthtimeMs,
      children: new Map(),
    }
  }

  #key(name: string): string {
    return this.kind.foldsCase ? name.toLowerCase() : name
  }

  find(path: string, root = this.root): DiskNode | undefined {
    let node: DiskNode | undefined = root
    for (const name of namesOf(this.#key(path))) node = node?.children.get(name)?.node
    return node
  }

  #get(path: string): DiskNode {
    const node = this.find(path)
    if (node === undefined) throw errno('ENOENT')
    return node
  }

  #place(path: string): [folder: DiskNode, name: string] {
    const [above, name] = split(path)
    const folder = this.#get(above)
    if (folder.kind !== 'folder') throw errno('ENOTDIR')
    return [folder, name]
  }

  #set(path: string, node: DiskNode | undefined): void {
    const [folder, name] = this.#place(path)
    const key = this.#key(name)
    const before = folder.children.get(key)
    if (node) folder.children.set(key, { name, node })
    else folder.children.delete(key)
    const undo = () => (before ? folder.children.set(key, before) : folder.children.delete(key))
    this.#undo.push({ folder, undo })
    for (const each of [node, before?.node])
      if (each && !this.kind.isFat) each.ctimeMs = this.#time()
    this.onChange(folder)
  }

  create(path: string, node: DiskNode): void {
    if (this.find(path)) throw errno('EEXIST')
    this.#set(path, node)
  }

  /** Creates a file as most programs do, without flushing it. */
  createFile(path: string, data: string): void {
    this.create(path, this.newNode('file', data, 0o644))
    this.unflushed.add(this.#get(path))
  }

  /** Writes in place, without flushing. */
  overwrite(path: string, data: string, keepsTime = false): void {
    const node = this.#get(path)
    Object.assign(node, { data, ctimeMs: this.#time() }, !keepsTime && { mtimeMs: this.#time() })
    this.unflushed.add(node)
    this.onChange(this.#place(path)[0])
  }

  /** Removes an entry with everything below it. Its inode number is used again, as on ext4. */
  removeAll(path: string): void {
    const node = this.#get(path)
    this.#set(path, undefined)
    if (!this.entries(true).some(([, each]) => each === node)) this.#freeInodes.push(node.inode)
  }

  /** All entries, parents first. */
  entries(withState = false): [path: string, node: DiskNode][] {
    const found: [string, DiskNode][] = [['', this.root]]
    for (const [path, { children }] of found) {
      for (const { name, node } of children.values()) {
        if (withState || name !== '.dps-sync')
          found.push([path === '' ? name : `${path}/${name}`, node])
      }
    }
    return found.slice(1)
  }

  commit(): void {
    this.#undo = []
  }

  /**
   * @param tear returns what is left of the bytes of an unflushed file. Its times stay, as they are
   *   in the journal
   */
  losePower(tear: (data: string) => string): void {
    for (const node of this.unflushed) node.data = tear(node.data)
    this.unflushed.clear()
    for (const { undo } of this.#undo.reverse()) undo()
    this.commit()
    if (!this.kind.isFat) return
    this.#freeInodes.length = 0
    this.#nextInode = 1
    for (const node of [this.root, ...this.entries(true).map(([, node]) => node)])
      node.inode = this.#nextInode++
  }

  #statOf({ kind, inode, data, mode, mtimeMs, ctimeMs, birthtimeMs }: DiskNode): DiskStat {
    const sizeBytes = kind === 'file' ? data.length : 0
    if (this.kind.isFat)
      return {
        kind,
        device: 1,
        inode,
        sizeBytes,
        mode: 0o777,
        mtimeMs,
        ctimeMs: mtimeMs,
        birthtimeMs,
      }
    return { kind, device: 1, inode, sizeBytes, mode, mtimeMs, ctimeMs, birthtimeMs }
  }

  stat(path: string): DiskStat | undefined {
    const node = this.find(path)
    return node && this.#statOf(node)
  }

  names(path: string): string[] {
    const node = this.#get(path)
    if (this.unreadable.has(node)) throw errno('EACCES')
    const names: string[] = []
    for (const { name } of node.children.values()) names.push(name)
    return names
  }

  readLink(path: string): string {
    return this.#get(path).data
  }

  open(path: string): DiskFile {
    const node = this.#get(path)
    if (node.kind !== 'file') throw errno('ELOOP')
    return {
      stat: () => this.#statOf(node),
      read: async (offset, length) => {
        await this.#world.pause()
        return Buffer.from(node.data.slice(offset, offset + length), 'latin1')
      },
      flush: async () => {
        await this.#world.pause()
        this.unflushed.delete(node)
      },
      close() {},
    }
  }

  async write(path: string, pieces: Pieces, attributes: WriteOptions): Promise<void> {
    const { mode, keptBytes } = attributes
    if (keptBytes === undefined) this.create(path, this.newNode('file', '', mode))
    const node = this.#get(path)
    node.data = node.data.slice(0, keptBytes)
    for await (const piece of pieces) {
      if (this.isFull) throw errno('ENOSPC')
      node.data += Buffer.from(piece).toString('latin1')
    }
    node.mtimeMs = this.kind.isFat ? this.#time(attributes.mtimeMs) : attributes.mtimeMs
    await this.#world.pause()
  }

  setAttributes(path: string, { mode, mtimeMs }: { mode?: number; mtimeMs?: number }): void {
    const node = this.#get(path)
    if (mode !== undefined) node.mode = mode
    if (mtimeMs !== undefined) node.mtimeMs = this.kind.isFat ? this.#time(mtimeMs) : mtimeMs
    node.ctimeMs = this.#time()
    this.onChange(this.#place(path)[0])
  }

  mkdir(path: string, mode: number): void {
    this.create(path, this.newNode('folder', '', mode))
  }

  symlink(target: string, path: string): void {
    this.create(path, this.newNode('symlink', target, 0o777))
  }

  link(from: string, to: string): void {
    if (this.kind.isFat) throw errno('EPERM')
    this.create(to, this.#get(from))
  }

  rename(from: string, to: string): void {
    const [node, there] = [this.#get(from), this.find(to)]
    this.#place(to)
    if (this.#key(to).startsWith(this.#key(`${from}/`))) throw errno('EINVAL')
    if (there && there !== node) {
      if ((there.kind === 'folder') !== (node.kind === 'folder')) throw errno('EISDIR')
      if (there.children.size > 0) throw errno('ENOTEMPTY')
    }
    this.#set(from, undefined)
    this.#set(to, node)
  }

  unlink(path: string): void {
    if (this.#get(path).kind === 'folder') throw errno('EISDIR')
    this.#set(path, undefined)
  }

  rmdir(path: string): void {
    if (this.#get(path).children.size > 0) throw errno('ENOTEMPTY')
    this.#set(path, undefined)
  }

  async syncFolder(path: string): Promise<void> {
    await this.#world.pause()
    const synced = this.#get(path)
    // Each save syncs this folder. That must not make up for the folders that the engine forgets.
    if (path === REVISION) this.#undo = this.#undo.filter(({ folder }) => folder !== synced)
    else this.commit()
  }

  freeBytes(): number {
    return this.isFull ? 0 : 2 ** 40
  }

  openFiles(): (path: string) => boolean {
    return () => false
  }

  layout(): DiskLayout {
    return { type: 0, blocks: 0, branches: [] }
  }

  mountPoints(): ReadonlySet<string> {
    return new Set()
  }

  nameProblem(): string | undefined {
    return undefined
  }

  watch(path: string): void {
    this.watched.set(this.#get(path), path)
  }
}
