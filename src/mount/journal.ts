/**
 * The mount's crash-recovery journal.
 *
 * The kernel keeps its node IDs, file handles and locks when the mount server crashes. The journal
 * records them, so that the next server (the successor) can restore them, and open files and
 * working directories stay valid. It also holds the content of small files between their `close`
 * and their commit, which lets `close` return without waiting for the cluster. Only these files
 * carry over to the next mount of the same folder.
 *
 * The file is an append-only log with one JSON record per line, and the resulting state is mirrored
 * in memory. When obsolete records pile up, the log is compacted by writing a new file and renaming
 * it over the old one.
 *
 * Invariants:
 * - Records are written before the replies that depend on them, so an incomplete last line can be
 *   ignored.
 * - Nothing is appended after a failed write. The next attempt rewrites the whole file.
 * - A stranded file (closed, uncommitted and without an inode) stays in the journal until the
 *   cluster has stored it.
 *
 * Appends are not fsynced. They have to survive a crash of the process, but not of the machine,
 * because the mount doesn't survive that either.
 */
import { randomUUID } from 'node:crypto'
import { closeSync, existsSync, fstatSync, fsyncSync, rmSync, writeFileSync } from 'node:fs'
import { posix } from 'node:path'
import { deserialize, serialize } from 'node:v8'
import {
  DpsError,
  FORMAT,
  inRealFolder,
  OWN_STAMP,
  parseStamp,
  readOwnedFile,
  renamePathSync,
  replaceOwnedFile,
  unsupportedFormatError,
} from '../base/index.js'
import type { UnsavedChanges } from './content-change.js'
import { ROOT_NODE } from './protocol/numbers.js'

export interface JournalInode {
  node: number
  /** Node ID of the containing folder. Undefined for the root and for a removed entry. */
  parent: number | undefined
  ino: number
  name: string
  kind: 'file' | 'directory' | 'symlink'
  height: number
}

/** A file that a program has open. */
export interface JournalOpen {
  node: number
  handle: number
  writes: boolean
  appends: boolean
  /** The version of the file that the program is reading. */
  content: { cid: string; sizeBytes: number; version: number }
}

/** A file that is open for writing on the node. */
export interface JournalWriting {
  node: number
  /** The node's handle for the file. */
  handle: number
  /**
   * Where the latest changes are stored:
   * - `clean`: all changes are committed.
   * - `buffered`: the node doesn't have all changes, so a crash of the mount server loses some.
   * - `sent`: the node has all changes.
   * - `closed`: the node has all changes, and only has to commit the file.
   * - `kept`: the journal has the entire content.
   */
  state: 'clean' | 'buffered' | 'sent' | 'closed' | 'kept'
  /** True if the mount holds the file's mapping claim. */
  mayMap?: true
}

/** The entire content of a small file at the time a program closed it. */
export interface JournalContent {
  data: Buffer
  attributes: { mode: number; uid: number; gid: number; mtimeNs: bigint }
  /** The entry's version when the file was closed, or 0 if the entry did not exist yet. */
  version: number
  /** When the file was closed, in milliseconds since the epoch. */
  closedAtMs: number
}

/**
 * A closed but uncommitted file that no longer has an inode, because its path was removed or its
 * folder was unmounted.
 */
export interface StrandedFile {
  id: string
  name: string
  /** The file's path in the cluster, or undefined if that path is gone or unknown. */
  path: string | undefined
  /** The path that the file had, if it can't be saved there. */
  formerPath?: string | undefined
  /** The cluster path that was mounted. */
  root: string
  content: JournalContent
}

/** A closed file whose changes could not be committed, and that is too large to be kept whole. */
export interface UnsavedFile extends Omit<StrandedFile, 'content'>, UnsavedChanges {
  /** Describes the conflict that prevents saving the file at its path, if there is one. */
  conflict?: string
}

/** An {@link UnsavedFile} in V8's serialization format, which is backward compatible, as base64. */
interface UnsavedLine {
  id: string
  file: string
}

type StrandedLine = Omit<StrandedFile, 'content'> & { lines: KeptLine[] }

interface KeptLine {
  node: number
  /** True if this record starts the content, false if it continues the file's previous record. */
  isFirst: boolean
  /** The bytes, encoded in base64. */
  data: string
  attributes: [mode: number, uid: number, gid: number, mtimeNs: string]
  version: number
  closedAtMs: number
}

/**
 * Records that writes to a file were lost. Handles that were opened before the loss must fail from
 * then on.
 */
export interface JournalCorruption {
  node: number
  /** Handles below this number are invalid. Later handles are not affected. */
  before: number
}

/** A locked range of a file. `end` is exclusive, or 0 for the end of the file. */
export interface RangeLock {
  owner: string
  flock: boolean
  exclusive: boolean
  start: number
  end: number
}

export interface JournalLock {
  node: number
  owner: string
  isFlock: boolean
  /** The handle through which the owner last locked the file. `pid` is the locking process. */
  handle: number
  pid: number
  /** The locked ranges. Absent in a journal that 0.4.0 wrote. */
  ranges?: RangeLock[]
}

type Line =
  | { inode: JournalInode }
  | { forgotten: number }
  | { client: string; root: string }
  | { kept: KeptLine }
  | { unkept: number }
  | { stranded: StrandedLine }
  | { unsaved: UnsavedLine }
  | { stored: string }
  | { open: JournalOpen }
  | { closed: number }
  | { writing: JournalWriting }
  | { written: number }
  | { damage: JournalCorruption }
  | { lock: JournalLock }
  | { unlocked: Pick<JournalLock, 'node' | 'owner'> }

/**
 * Number of obsolete lines that triggers compaction, provided that they also outnumber the live
 * lines.
 */
const SUPERFLUOUS_MAX = 100_000
/** Amount of obsolete file content, in base64 characters, that triggers compaction. */
const SUPERFLUOUS_DATA_MAX = 64 * 1024 * 1024
const RETRY_MS = 1_000

/**
 * Records a mount's inodes, open files, locks and uncommitted small files. Changes apply in memory
 * immediately, and are written to the file by {@link flush}.
 */
export class MountJournal {
  readonly #path: string
  readonly #inodes = new Map<number, JournalInode>()
  readonly #opened = new Map<number, JournalOpen>()
  readonly #writing = new Map<number, JournalWriting>()
  readonly #corruptions = new Map<number, JournalCorruption>()
  readonly #locks = new Map<string, JournalLock>()
  readonly #kept = new Map<number, KeptLine[]>()
  readonly #stranded = new Map<string, StrandedLine>()
  readonly #unsaved = new Map<string, UnsavedLine>()
  /** Number of lines that could not be parsed, not counting an incomplete last line. */
  corruptLines = 0
  #client = ''
  #root: string
  #superfluousData = 0
  /**
   * Time of the last failed write. While it is set, nothing is appended to the partial file; the
   * next attempt rewrites it.
   */
  #failedAtMs: number | undefined
  #flushing: NodeJS.Immediate | undefined
  /** The journal's file descriptor. Undefined until the first successful write. */
  #fd: number | undefined
  #lines = 0
  #pending: string[] = []

  /**
   * Opens or creates the journal at `path`.
   * @param isSuccessor whether to resume from the state that a previous server of this mount wrote.
   *   If undefined, the journal is only read
   * @param root the cluster path that is mounted
   * @param client identifies the mount, and is the same for all of its servers
   * @throws if this is a successor, and the file can't be written or belongs to another mount
   */
  constructor(path: string, isSuccessor?: boolean, root = '/', client = 'mount') {
    this.#path = path
    this.#root = root
    if (existsSync(path)) this.#read()
    if (isSuccessor === undefined) return
    if (!isSuccessor) {
      this.#endEarlierMount()
      this.#add({ client, root })
      this.flush()
    } else if (this.#client === client) this.#fd = this.#rewrite()
    else throw new DpsError('FAILED_PRECONDITION', `${path} is not the journal of this mount`)
  }

  /**
   * Discards the kernel state of the previous mount, but keeps its closed files as stranded files.
   */
  #endEarlierMount(): void {
    const whole = new Set(
      this.writings().flatMap(({ node, state }) => (state === 'kept' ? node : [])),
    )
    for (const node of this.#kept.keys()) {
      // A corrupt line may have held part of the content, or a rename.
      if (this.corruptLines > 0) this.strand(node, { hasPlace: false })
      else if (whole.has(node)) this.strand(node)
    }
    const known = [
      this.#inodes,
      this.#opened,
      this.#writing,
      this.#corruptions,
      this.#locks,
      this.#kept,
    ]
    for (const each of known) each.clear()
  }

  /** Returns all recorded inodes. */
  inodes(): JournalInode[] {
    return [...this.#inodes.values()]
  }

  /**
   * The name that identifies this mount among the node's clients. A successor uses the same name.
   */
  get client(): string {
    return this.#client
  }

  /** Returns all handles that programs have open. */
  opened(): JournalOpen[] {
    return [...this.#opened.values()]
  }

  /** Records an open handle, replacing any earlier record for it. */
  addOpen(open: JournalOpen): void {
    this.#add({ open })
  }

  /** Records that a program's handle was closed. */
  endOpen(handle: number): void {
    this.#add({ closed: handle })
  }

  /** Returns all files that are open for writing on the node. */
  writings(): JournalWriting[] {
    return [...this.#writing.values()]
  }

  /** Returns the records of files that have lost writes. */
  corruptions(): JournalCorruption[] {
    return [...this.#corruptions.values()]
  }

  /** Records that a file has lost writes, so that its older handles also fail after a crash. */
  addCorruption(damage: JournalCorruption): void {
    this.#add({ damage })
  }

  /** Returns the recorded lock owners of all files. */
  locks(): JournalLock[] {
    return [...this.#locks.values()]
  }

  /** Records that an owner holds a lock on a file. */
  addLock(lock: JournalLock): void {
    this.#add({ lock })
  }

  /** Records that `owner` no longer holds any lock on the inode `node`. */
  dropLock(node: number, owner: string): void {
    this.#add({ unlocked: { node, owner } })
  }

  /** Records a new inode, or the new parent and name of an existing one. */
  addInode(inode: JournalInode): void {
    this.#add({ inode })
  }

  /** Removes an inode and its record of lost writes, if any. */
  forget(node: number): void {
    this.#add({ forgotten: node })
  }

  /** Records the write state of an open file, which says where its latest changes are stored. */
  addWriting(writing: JournalWriting): void {
    this.#add({ writing })
  }

  /** Records that the node's write handle was closed. */
  endWriting(handle: number): void {
    this.#add({ written: handle })
  }

  /**
   * Records the content and attributes of a small file that is closed but not yet committed.
   *
   * @param added the bytes appended since the last call, or the entire content if `isFirst`
   */
  keep(
    node: number,
    added: Buffer,
    isFirst: boolean,
    facts: JournalContent['attributes'] & { version: number },
  ): void {
    const { mode, uid, gid, mtimeNs, version } = facts
    const data = added.toString('base64')
    const rest = { isFirst, data, version, closedAtMs: Date.now() }
    this.#add({ kept: { node, attributes: [mode, uid, gid, String(mtimeNs)], ...rest } })
  }

  /** Returns the content that the journal holds for an inode, if any. */
  kept(node: number): JournalContent | undefined {
    const lines = this.#kept.get(node)
    return lines && contentOf(lines)
  }

  /** Returns the paths or, if those are gone, the names of the files with uncommitted changes. */
  unsavedNames(): string[] {
    const changed = this.writings().filter(({ state }) => state !== 'clean')
    const closed = [...this.#stranded.values(), ...this.unsaved()]
    const names = closed.map(({ path, name }) => path ?? name)
    return [...new Set([...names, ...changed.flatMap(({ node }) => this.#pathOf(node) ?? [])])]
  }

  /**
   * Discards the content held for an inode. Schedules a flush even if no request follows, because a
   * later mount must not save the file again.
   */
  dropKept(node: number): void {
    if (!this.#kept.has(node)) return
    this.#add({ unkept: node })
    this.#flushing ??= setImmediate(() => {
      this.#flushing = undefined
      this.flush()
    })
  }

  /**
   * Turns the content held for an inode, if any, into a stranded file. It stays in the journal
   * until {@link dropStranded} is called.
   */
  strand(node: number, { hasPlace = true } = {}): void {
    const lines = this.#kept.get(node)
    if (lines === undefined) return
    // A shell closes a duplicate descriptor before its command has written anything.
    const isEmpty = lines.every(({ data }) => data === '')
    if (isEmpty && this.opened().some((open) => open.node === node && open.writes)) return
    const { name = 'file' } = this.#inodes.get(node) ?? {}
    const known = this.#pathOf(node)
    const place = hasPlace ? { path: known } : { path: undefined, formerPath: known }
    this.#add({
      stranded: { id: randomUUID().slice(0, 8), name, ...place, root: this.#root, lines },
    })
  }

  /**
   * Yields the stranded (closed but uncommitted) files, newest first, so that the newest wins if
   * several have the same path.
   */
  *stranded(): Iterable<StrandedFile> {
    for (const { lines, ...file } of [...this.#stranded.values()].reverse()) {
      yield { ...file, content: contentOf(lines) }
    }
  }

  /** Records the changes to a file until {@link dropStranded} is called. */
  addUnsaved(file: Omit<UnsavedFile, 'id' | 'root'>): void {
    const id = randomUUID().slice(0, 8)
    const bytes = serialize({ ...file, id, root: this.#root })
    this.#add({ unsaved: { id, file: bytes.toString('base64') } })
    // Rewriting the file also syncs it, and these changes may wait for days.
    this.#superfluousData = Infinity
  }

  /** Yields the files with unsaved changes, oldest first. */
  *unsaved(): Iterable<UnsavedFile> {
    for (const { file } of [...this.#unsaved.values()])
      yield deserialize(Buffer.from(file, 'base64'))
  }

  /**
   * Removes a stranded or unsaved file from the journal. Call this only after the cluster has stored the file.
   */
  dropStranded(id: string): void {
    this.#add({ stored: id })
    this.flush()
  }

  #pathOf(node: number): string | undefined {
    if (node === ROOT_NODE) return this.#root
    const { parent, name = '' } = this.#inodes.get(node) ?? {}
    const above = parent === undefined ? undefined : this.#pathOf(parent)
    return above && posix.join(above, name)
  }

  /** Writes any pending records and closes the file. */
  close(): void {
    clearImmediate(this.#flushing)
    this.flush()
    if (this.#fd !== undefined) closeSync(this.#fd)
  }

  /**
   * Writes the pending records, compacting the file if necessary. Must be called before each reply
   * to the kernel.
   *
   * @returns false if the file can't be written, for example because the disk is full. The file
   *   then keeps an earlier state
   */
  flush(): boolean {
    if (this.#pending.length === 0 && this.#failedAtMs === undefined) return true
    const text = this.#pending.join('')
    this.#pending = []
    const needed = this.#inodes.size + this.#opened.size + this.#writing.size + this.#locks.size
    const isShort =
      this.#lines - needed < Math.max(SUPERFLUOUS_MAX, needed) &&
      this.#superfluousData < SUPERFLUOUS_DATA_MAX
    if (performance.now() < (this.#failedAtMs ?? -Infinity) + RETRY_MS) return false
    try {
      const before = this.#fd
      // After a lazy unmount, the next mount of the folder may have replaced the file.
      if (before !== undefined && fstatSync(before).nlink === 0) return false
      if (before !== undefined && isShort && this.#failedAtMs === undefined)
        writeFileSync(before, text)
      else {
        this.#fd = this.#rewrite()
        if (before !== undefined) closeSync(before)
      }
      this.#failedAtMs = undefined
    } catch {
      this.#failedAtMs = performance.now()
    }
    return this.#failedAtMs === undefined
  }

  #add(line: Line): void {
    this.#apply(line)
    this.#pending.push(textOf(line))
    this.#lines++
  }

  #apply(line: Line): void {
    if ('inode' in line) this.#inodes.set(line.inode.node, line.inode)
    else if ('forgotten' in line) {
      this.#inodes.delete(line.forgotten)
      this.#corruptions.delete(line.forgotten)
    } else if ('client' in line) {
      this.#client = line.client
      this.#root = line.root
    } else if ('kept' in line) {
      const { node, isFirst } = line.kept
      if (isFirst) this.#unkeep(node)
      if (isFirst) this.#kept.set(node, [])
      this.#kept.get(node)?.push(line.kept)
    } else if ('unkept' in line) this.#unkeep(line.unkept)
    else if ('stranded' in line) {
      this.#unkeep(line.stranded.lines[0]!.node)
      this.#stranded.set(line.stranded.id, line.stranded)
    } else if ('unsaved' in line) this.#unsaved.set(line.unsaved.id, line.unsaved)
    else if ('stored' in line) {
      this.#superfluousData += this.#unsaved.get(line.stored)?.file.length ?? 0
      this.#unsaved.delete(line.stored)
      this.#stranded.delete(line.stored)
    } else if ('open' in line) this.#opened.set(line.open.handle, line.open)
    else if ('closed' in line) this.#opened.delete(line.closed)
    else if ('damage' in line) this.#corruptions.set(line.damage.node, line.damage)
    else if ('writing' in line) this.#writing.set(line.writing.handle, line.writing)
    else if ('written' in line) this.#writing.delete(line.written)
    else if ('lock' in line) this.#locks.set(`${line.lock.node}/${line.lock.owner}`, line.lock)
    else this.#locks.delete(`${line.unlocked.node}/${line.unlocked.owner}`)
  }

  #unkeep(node: number): void {
    for (const { data } of this.#kept.get(node) ?? []) this.#superfluousData += data.length
    this.#kept.delete(node)
  }

  #read(): void {
    // The last line is empty or incomplete, and no reply depends on it.
    const texts = inRealFolder(this.#path, readOwnedFile).split('\n').slice(0, -1)
    checkFormat(this.#path, texts[0] ?? '')
    for (const text of texts) {
      try {
        this.#apply(JSON.parse(text))
      } catch {
        this.corruptLines++
      }
    }
  }

  /**
   * Atomically replaces the file with one that has only the live records. Returns the descriptor
   * for subsequent appends.
   */
  #rewrite(): number {
    const lines: Line[] = [{ ...OWN_STAMP, client: this.#client, root: this.#root }]
    for (const inode of this.#inodes.values()) lines.push({ inode })
    for (const open of this.#opened.values()) lines.push({ open })
    for (const writing of this.#writing.values()) lines.push({ writing })
    for (const damage of this.#corruptions.values()) lines.push({ damage })
    for (const lock of this.#locks.values()) lines.push({ lock })
    // Stranded files go first, because replaying one drops any kept content under its former node
    // ID.
    for (const stranded of this.#stranded.values()) lines.push({ stranded })
    for (const unsaved of this.#unsaved.values()) lines.push({ unsaved })
    for (const kept of [...this.#kept.values()].flat()) lines.push({ kept })
    this.#superfluousData = 0
    const fd = replaceOwnedFile(`${this.#path}.new`)
    try {
      writeFileSync(fd, lines.map(textOf).join(''))
      // Stranded files may wait for days, and the file being replaced has already reached the disk.
      if (this.#stranded.size + this.#unsaved.size > 0) fsyncSync(fd)
      renamePathSync(`${this.#path}.new`, this.#path)
    } catch (error) {
      closeSync(fd)
      rmSync(`${this.#path}.new`, { force: true })
      throw error
    }
    this.#lines = lines.length
    return fd
  }
}

function contentOf(lines: readonly KeptLine[]): JournalContent {
  const { attributes, version, closedAtMs } = lines.at(-1)!
  const [mode, uid, gid, mtimeNs] = attributes
  const data = Buffer.concat(lines.map((line) => Buffer.from(line.data, 'base64')))
  return { data, attributes: { mode, uid, gid, mtimeNs: BigInt(mtimeNs) }, version, closedAtMs }
}

/**
 * Checks the format stamp in the journal's first line. A corrupt line is accepted.
 * @throws FAILED_PRECONDITION with the reason OTHER_FORMAT if the journal has a different format
 */
function checkFormat(path: string, firstLine: string): void {
  // Journals of format 1 had no stamp.
  const stamp = firstLine.startsWith('{"client":') ? { format: 1 } : parseStamp(firstLine)
  if (stamp === undefined || stamp.format === FORMAT) return
  const goal = 'move it back to its data directory, and store its files by mounting the folder'
  throw unsupportedFormatError(path, stamp, { goal, args: 'mount FOLDER --data-dir DIR' })
}

function textOf(line: Line): string {
  return `${JSON.stringify(line)}\n`
}
