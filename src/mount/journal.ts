/**
 * Remembers what the kernel knows: inodes, open files and locks. After a crash of the server, its successor reads this file, so
 * that open files and working directories stay valid. It also has the contents of small files from their `close` until their commit.
 * Only these pass on to the next mount of the folder.
 *
 * The lines are written before the answers that depend on them. They survive a crash of the process. They needn't
 * survive one of the machine, because the mount doesn't either.
 */
import { randomUUID } from 'node:crypto'
import {
  closeSync,
  existsSync,
  fstatSync,
  fsyncSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { posix } from 'node:path'
import {
  DpsError,
  FORMAT,
  OWN_STAMP,
  otherFormat,
  parseStamp,
  renamePathSync,
} from '../base/index.js'
import { ROOT_NODE } from './protocol/numbers.js'

export interface JournalInode {
  node: number
  /** Undefined for an entry that was removed. */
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
  /** The content that the program reads. */
  content: { cid: string; sizeBytes: number; version: number }
}

/** A file that the node has open for changes. */
export interface JournalWriting {
  node: number
  /** The handle of the node. */
  handle: number
  /**
   * `clean`: all changes are committed. `buffered`: the node doesn't have all of them, so a crash of the server loses a part.
   * `sent`: it does. `closed`: it only has to commit the file. `kept`: the journal has the whole content.
   */
  state: 'clean' | 'buffered' | 'sent' | 'closed' | 'kept'
}

/** The whole content of a small file, as a program has closed it. */
export interface JournalContent {
  data: Buffer
  attributes: { mode: number; uid: number; gid: number; mtimeNs: bigint }
  /** The version of the entry then; 0 if there was none. */
  version: number
  /** Milliseconds since the epoch. */
  closedAtMs: number
}

/** A closed file that is not committed, and has no inode any more: it has lost its place, or its mount has ended. */
export interface StrandedFile {
  id: string
  name: string
  /** In the cluster. Undefined if it has lost its place. */
  path: string | undefined
  /** The folder of the cluster that was mounted. */
  root: string
  content: JournalContent
}

type StrandedLine = Omit<StrandedFile, 'content'> & { lines: KeptLine[] }

interface KeptLine {
  node: number
  /** False: the data continues that of the line before. */
  isFirst: boolean
  /** In base64. */
  data: string
  attributes: [mode: number, uid: number, gid: number, mtimeNs: string]
  version: number
  closedAtMs: number
}

/** Programs that opened a file before its writes were lost must not go on with it. */
export interface JournalDamage {
  node: number
  /** Later handles are good. */
  before: number
}

export interface JournalLock {
  node: number
  owner: string
  isFlock: boolean
  /** The open file with which the owner has locked last, and its process. */
  handle: number
  pid: number
}

type Line =
  | { inode: JournalInode }
  | { forgotten: number }
  | { client: string; root: string }
  | { kept: KeptLine }
  | { unkept: number }
  | { stranded: StrandedLine }
  | { stored: string }
  | { open: JournalOpen }
  | { closed: number }
  | { writing: JournalWriting }
  | { written: number }
  | { damage: JournalDamage }
  | { lock: JournalLock }
  | { unlocked: Pick<JournalLock, 'node' | 'owner'> }

/** Lines that are no longer needed are removed when there are more than this, and more than needed ones. */
const SUPERFLUOUS_MAX = 100_000
/** The same for the characters of contents. */
const SUPERFLUOUS_DATA_MAX = 64 * 1024 * 1024
const RETRY_MS = 1_000

export class MountJournal {
  readonly #path: string
  readonly #inodes = new Map<number, JournalInode>()
  readonly #opened = new Map<number, JournalOpen>()
  readonly #writing = new Map<number, JournalWriting>()
  readonly #damages = new Map<number, JournalDamage>()
  readonly #locks = new Map<string, JournalLock>()
  readonly #kept = new Map<number, KeptLine[]>()
  readonly #stranded = new Map<string, StrandedLine>()
  /** The lines that could not be read, apart from an incomplete last one. */
  damagedLines = 0
  #client = ''
  #root: string
  #superfluousData = 0
  /** Set after a failed write. Nothing is appended to its remains: the next attempt writes the whole file. */
  #failedAtMs: number | undefined
  #flushing: NodeJS.Immediate | undefined
  /** Undefined until the file could be written. */
  #fd: number | undefined
  #lines = 0
  #pending: string[] = []

  /**
   * @param isSuccessor whether to continue with what an earlier server has written
   * @param root the folder of the cluster that is mounted
   * @param client names the mount, and is the same for all its servers
   * @throws for a successor, if the file can't be written or is that of another mount
   */
  constructor(path: string, isSuccessor: boolean, root = '/', client = 'mount') {
    this.#path = path
    this.#root = root
    if (existsSync(path)) this.#read()
    if (!isSuccessor) {
      this.#endEarlierMount()
      this.#add({ client, root })
      this.flush()
    } else if (this.#client === client) this.#fd = this.#rewrite()
    else throw new DpsError('FAILED_PRECONDITION', `${path} is not the journal of this mount`)
  }

  /** Keeps the files that programs have closed, and forgets what the kernel knew. */
  #endEarlierMount(): void {
    const whole = new Set(
      this.writings().flatMap(({ node, state }) => (state === 'kept' ? node : [])),
    )
    for (const node of this.#kept.keys()) {
      // A lost line may have had a part of the content, or a new name.
      if (this.damagedLines > 0) this.strand(node, { hasPlace: false })
      else if (whole.has(node)) this.strand(node)
    }
    const known = [
      this.#inodes,
      this.#opened,
      this.#writing,
      this.#damages,
      this.#locks,
      this.#kept,
    ]
    for (const each of known) each.clear()
  }

  inodes(): JournalInode[] {
    return [...this.#inodes.values()]
  }

  /** Names this mount among the clients of the node. A successor has the same name. */
  get client(): string {
    return this.#client
  }

  opened(): JournalOpen[] {
    return [...this.#opened.values()]
  }

  addOpen(open: JournalOpen): void {
    this.#add({ open })
  }

  endOpen(handle: number): void {
    this.#add({ closed: handle })
  }

  writings(): JournalWriting[] {
    return [...this.#writing.values()]
  }

  damages(): JournalDamage[] {
    return [...this.#damages.values()]
  }

  addDamage(damage: JournalDamage): void {
    this.#add({ damage })
  }

  locks(): JournalLock[] {
    return [...this.#locks.values()]
  }

  addLock(lock: JournalLock): void {
    this.#add({ lock })
  }

  dropLock(node: number, owner: string): void {
    this.#add({ unlocked: { node, owner } })
  }

  addInode(inode: JournalInode): void {
    this.#add({ inode })
  }

  forget(node: number): void {
    this.#add({ forgotten: node })
  }

  addWriting(writing: JournalWriting): void {
    this.#add({ writing })
  }

  endWriting(handle: number): void {
    this.#add({ written: handle })
  }

  /** @param added the bytes since the last call, or all if `isFirst` */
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

  kept(node: number): JournalContent | undefined {
    const lines = this.#kept.get(node)
    return lines && contentOf(lines)
  }

  /** Is written soon, also without a request: a later mount must not save the file again. */
  dropKept(node: number): void {
    if (!this.#kept.has(node)) return
    this.#add({ unkept: node })
    this.#flushing ??= setImmediate(() => {
      this.#flushing = undefined
      this.flush()
    })
  }

  /** Takes the kept content from an inode, if it has one. The journal has it until {@link dropStranded}. */
  strand(node: number, { hasPlace = true } = {}): void {
    const lines = this.#kept.get(node)
    if (lines === undefined) return
    // A shell closes a duplicate before its command writes anything.
    const isEmpty = lines.every(({ data }) => data === '')
    if (isEmpty && this.opened().some((open) => open.node === node && open.writes)) return
    const { name = 'file' } = this.#inodes.get(node) ?? {}
    const path = hasPlace ? this.#pathOf(node) : undefined
    this.#add({ stranded: { id: randomUUID().slice(0, 8), name, path, root: this.#root, lines } })
  }

  /** The newest first, so that it gets a path which several have. */
  *stranded(): Iterable<StrandedFile> {
    for (const { lines, ...file } of [...this.#stranded.values()].reverse()) {
      yield { ...file, content: contentOf(lines) }
    }
  }

  /** Call it only when the cluster has the file. */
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

  close(): void {
    clearImmediate(this.#flushing)
    this.flush()
    if (this.#fd !== undefined) closeSync(this.#fd)
  }

  /**
   * Call it before each answer to the kernel.
   *
   * @returns false while the file can't be written, as on a full disk. It then stays at an earlier state
   */
  flush(): boolean {
    if (this.#pending.length === 0) return this.#failedAtMs === undefined
    const text = this.#pending.join('')
    this.#pending = []
    const needed = this.#inodes.size + this.#opened.size + this.#writing.size + this.#locks.size
    const isShort =
      this.#lines - needed < Math.max(SUPERFLUOUS_MAX, needed) &&
      this.#superfluousData < SUPERFLUOUS_DATA_MAX
    if (performance.now() < (this.#failedAtMs ?? -Infinity) + RETRY_MS) return false
    try {
      const before = this.#fd
      // After a lazy unmount, the next mount of the folder may have taken the file over.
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
      this.#damages.delete(line.forgotten)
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
    } else if ('stored' in line) this.#stranded.delete(line.stored)
    else if ('open' in line) this.#opened.set(line.open.handle, line.open)
    else if ('closed' in line) this.#opened.delete(line.closed)
    else if ('damage' in line) this.#damages.set(line.damage.node, line.damage)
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
    // The last line is empty or incomplete. No answer depends on it.
    const texts = readFileSync(this.#path, 'utf8').split('\n').slice(0, -1)
    checkFormat(this.#path, texts[0] ?? '')
    for (const text of texts) {
      try {
        this.#apply(JSON.parse(text))
      } catch {
        this.damagedLines++
      }
    }
  }

  /** Writes only what is needed. Returns the descriptor to which the next lines are appended. */
  #rewrite(): number {
    const lines: Line[] = [{ ...OWN_STAMP, client: this.#client, root: this.#root }]
    for (const inode of this.#inodes.values()) lines.push({ inode })
    for (const open of this.#opened.values()) lines.push({ open })
    for (const writing of this.#writing.values()) lines.push({ writing })
    for (const damage of this.#damages.values()) lines.push({ damage })
    for (const lock of this.#locks.values()) lines.push({ lock })
    // Before the kept files, because such a line ends the one with its former inode number.
    for (const stranded of this.#stranded.values()) lines.push({ stranded })
    for (const kept of [...this.#kept.values()].flat()) lines.push({ kept })
    this.#superfluousData = 0
    const fd = openSync(`${this.#path}.new`, 'w', 0o600)
    try {
      writeFileSync(fd, lines.map(textOf).join(''))
      // These may wait for days, and the file that this one replaces has reached the disk.
      if (this.#stranded.size > 0) fsyncSync(fd)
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

/** A damaged line passes. @throws FAILED_PRECONDITION with the reason OTHER_FORMAT */
function checkFormat(path: string, firstLine: string): void {
  // Journals of format 1 had no stamp.
  const stamp = firstLine.startsWith('{"client":') ? { format: 1 } : parseStamp(firstLine)
  if (stamp === undefined || stamp.format === FORMAT) return
  const goal = 'move it back to its data directory, and store its files by mounting the folder'
  throw otherFormat(path, stamp, { goal, args: 'mount FOLDER --data-dir DIR' })
}

function textOf(line: Line): string {
  return `${JSON.stringify(line)}\n`
}
