/**
 * The file handles that local programs have open. They remain valid after a crash of the mount
 * server.
 */
import type { ReadPosition } from './content-reader.js'
import { ErrnoError } from './errors.js'
import type { Inode } from './inodes.js'
import type { MountJournal } from './journal.js'
import { OPEN_FLAG } from './protocol/numbers.js'
import type { Tree } from './tree.js'

export interface MountedFile {
  readonly inode: Inode
  readonly position: ReadPosition
  readonly writes: boolean
  /** Whether the file was opened with `O_APPEND`, as is typical for logs. */
  readonly appends: boolean
}

/** Identifies an open file in the kernel's requests. */
export interface FileReference {
  node: number
  handle: number
}

/**
 * Returns the first handle number for this server, chosen so that it can't collide with the handles
 * of a crashed predecessor. It is the number of microseconds since boot, because the wall clock can
 * go backwards.
 */
export function firstHandle(): number {
  return Number(process.hrtime.bigint() / 1000n)
}

/**
 * The table of open file handles. It is recorded in the journal, and restored from there after a
 * crash.
 */
export class OpenHandles {
  readonly #journal: MountJournal
  readonly #files = new Map<number, MountedFile>()
  /**
   * The lowest valid handle number for each inode that has lost writes. Older handles must fail.
   */
  readonly #corrupt: Map<number, number>
  #next = firstHandle()

  constructor(tree: Tree, journal: MountJournal) {
    this.#journal = journal
    this.#corrupt = new Map(journal.corruptions().map(({ node, before }) => [node, before]))
    for (const { node, handle, writes, appends, content } of journal.opened()) {
      const inode = tree.inodes.get(node)
      if (inode === undefined) continue
      inode.facts = { ...inode.facts, ...content }
      this.#put(handle, { inode, writes, appends })
    }
  }

  #put(handle: number, file: Omit<MountedFile, 'position'>): void {
    this.#files.set(handle, { ...file, position: { next: 0, ahead: 1 } })
    file.inode.opened++
    if (file.writes) file.inode.writers++
  }

  /**
   * Allocates and returns a handle for an inode.
   * @param flags the flags that the program passed to `open`
   */
  add(inode: Inode, flags: number): number {
    const handle = this.#next++
    const file = { inode, writes: writesWith(flags), appends: (flags & OPEN_FLAG.append) !== 0 }
    this.#put(handle, file)
    this.#record(handle, file)
    return handle
  }

  #record(handle: number, { inode, writes, appends }: Omit<MountedFile, 'position'>): void {
    const { cid, sizeBytes, version } = inode.facts
    const content = { cid, sizeBytes, version }
    this.#journal.addOpen({ node: inode.node, handle, writes, appends, content })
  }

  /**
   * Journals the inode's current content for all of its handles, so that they read it after a
   * crash. Call this after each commit.
   */
  recordContent(inode: Inode): void {
    if (inode.opened === 0) return
    for (const [handle, file] of this.#files) if (file.inode === inode) this.#record(handle, file)
  }

  /** Checks whether a handle was opened before its file lost writes. */
  isCorrupt({ node, handle }: FileReference): boolean {
    return handle < (this.#corrupt.get(node) ?? 0)
  }

  /**
   * Returns the open file for a handle.
   * @throws EIO if writes to the file were lost
   * @throws ESTALE if the handle is unknown
   */
  get(open: FileReference): MountedFile {
    const { handle } = open
    if (this.isCorrupt(open)) throw new ErrnoError('EIO')
    const file = this.#files.get(handle)
    if (file === undefined) throw new ErrnoError('ESTALE')
    return file
  }

  /** Removes a handle and returns its inode, or undefined if the handle is unknown. */
  remove(handle: number): Inode | undefined {
    const file = this.#files.get(handle)
    if (file === undefined) return undefined
    this.#files.delete(handle)
    this.#journal.endOpen(handle)
    file.inode.opened--
    if (file.writes) file.inode.writers--
    return file.inode
  }

  /**
   * Invalidates all current handles of a file, because some of the data written to it has been
   * lost.
   */
  markCorrupt({ node }: Pick<Inode, 'node'>): void {
    this.#corrupt.set(node, this.#next)
    this.#journal.addCorruption({ node, before: this.#next })
  }

  /** Returns the handles that have the inode open for writing. */
  writersOf(inode: Inode): number[] {
    const files = [...this.#files].filter(([, file]) => file.inode === inode && file.writes)
    return files.map(([handle]) => handle)
  }

  /**
   * Checks whether a handle was opened with `O_APPEND`, in which case its file is treated as a log.
   */
  isLog(handle: number): boolean {
    return this.#files.get(handle)?.appends ?? false
  }

  /** Yields each open inode that is also open for writing on the node. */
  *edited(): Iterable<Inode> {
    const seen = new Set<Inode>()
    for (const { inode } of this.#files.values()) {
      if (inode.edited === undefined || seen.has(inode)) continue
      seen.add(inode)
      yield inode
    }
  }
}

/** Checks whether the flags passed to `open` request write access. */
export function writesWith(flags: number): boolean {
  return (flags & OPEN_FLAG.accessMode) !== 0
}
