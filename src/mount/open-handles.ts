/** The handles that programs of this machine have. They stay valid after a crash of the server. */
import type { ReadPosition } from './content-reader.js'
import { Refusal } from './errors.js'
import type { Inode } from './inodes.js'
import type { MountJournal } from './journal.js'
import { OPEN_FLAG } from './protocol/numbers.js'
import type { Tree } from './tree.js'

export interface MountedFile {
  readonly inode: Inode
  readonly position: ReadPosition
  readonly writes: boolean
  /** Each write is added at the end, as programs do that write a log. */
  readonly appends: boolean
}

/** An open file, as the kernel names it in its requests. */
export interface FileReference {
  node: number
  handle: number
}

/**
 * Handles of a server that has crashed must not be confused with those of its successor. Microseconds since the start of
 * the machine, because a clock can be set back.
 */
export function firstHandle(): number {
  return Number(process.hrtime.bigint() / 1000n)
}

export class OpenHandles {
  readonly #journal: MountJournal
  readonly #files = new Map<number, MountedFile>()
  /** By inode: earlier handles than this one must fail, because writes were lost. */
  readonly #damaged: Map<number, number>
  #next = firstHandle()

  constructor(tree: Tree, journal: MountJournal) {
    this.#journal = journal
    this.#damaged = new Map(journal.damages().map(({ node, before }) => [node, before]))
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

  /** @param flags of `open` */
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

  /** Call it when the content is committed: after a crash, the programs that have the file open go on with it. */
  recordContent(inode: Inode): void {
    if (inode.opened === 0) return
    for (const [handle, file] of this.#files) if (file.inode === inode) this.#record(handle, file)
  }

  isDamaged({ node, handle }: FileReference): boolean {
    return handle < (this.#damaged.get(node) ?? 0)
  }

  /** @throws EIO if writes to this file were lost @throws ESTALE for an unknown handle */
  get(open: FileReference): MountedFile {
    const { handle } = open
    if (this.isDamaged(open)) throw new Refusal('EIO')
    const file = this.#files.get(handle)
    if (file === undefined) throw new Refusal('ESTALE')
    return file
  }

  remove(handle: number): Inode | undefined {
    const file = this.#files.get(handle)
    if (file === undefined) return undefined
    this.#files.delete(handle)
    this.#journal.endOpen(handle)
    file.inode.opened--
    if (file.writes) file.inode.writers--
    return file.inode
  }

  /** Lets all handles fail that programs have now, because the file has lost a part of what they have written. */
  damage({ node }: Pick<Inode, 'node'>): void {
    this.#damaged.set(node, this.#next)
    this.#journal.addDamage({ node, before: this.#next })
  }

  writersOf(inode: Inode): number[] {
    const files = [...this.#files].filter(([, file]) => file.inode === inode && file.writes)
    return files.map(([handle]) => handle)
  }

  isLog(handle: number): boolean {
    return this.#files.get(handle)?.appends ?? false
  }

  /** The files that are open for changes. */
  *edited(): Iterable<Inode> {
    const seen = new Set<Inode>()
    for (const { inode } of this.#files.values()) {
      if (inode.edited === undefined || seen.has(inode)) continue
      seen.add(inode)
      yield inode
    }
  }
}

export function writesWith(flags: number): boolean {
  return (flags & OPEN_FLAG.accessMode) !== 0
}
