/** Reads and changes the local folder of a pair without losing what a user does meanwhile. */
import { createHash } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError, type WallClock } from '../../base/index.js'
import type { InodeNumber, SyncItem } from '../plan/index.js'
import { STATE_FOLDER } from './filter.js'
import type { DiskFile, DiskStat, Pieces, SyncDisk } from './ports.js'

/** Has the id of the pair. This path and the next ones are relative to the local folder. */
export const MARKER = `${STATE_FOLDER}/marker`
export const REVISION = `${STATE_FOLDER}/revision`
/** Unfinished downloads. */
export const INCOMING = `${STATE_FOLDER}/incoming`
/** Local files that sync has removed or replaced, in one folder for each minute. */
export const TRASH = `${STATE_FOLDER}/trash`
/** Tells for each folder of the trash which of its files the drive has had. */
export const RECEIPTS = `${STATE_FOLDER}/receipts`
/** Files from the trash that may be the last copy of their bytes. They never expire. */
export const RESCUED = `${STATE_FOLDER}/rescued`

/** In `INCOMING`: the beginning of a large download, by the id and mode of its file. It outlasts a restart. */
const PART_NAME = /^part-(\d+)-\d+$/

const PIECE_BYTES = 1024 * 1024
const IGNORE_BYTES_MAX = 1024 * 1024
/** A file is read only when it hasn't changed for this long. So a later change always gives it another time. */
const QUIET_MS = 250
/** The same for file systems that round times to seconds. FAT rounds to two. */
const COARSE_QUIET_MS = 2_500

/** What a file system does with names and modes. */
export interface DiskTraits {
  foldsCase: boolean
  /** It takes the two Unicode forms of a letter (NFC and NFD) for the same. */
  foldsUnicode: boolean
  hasModes: boolean
  /** It refuses the characters that Windows forbids, as FAT and exFAT do on Linux. */
  refusesSymbols: boolean
}

export function symbolProblem(name: string, { refusesSymbols }: DiskTraits): string | undefined {
  const symbol = refusesSymbols ? /[\\:*?"<>|]/.exec(name)?.[0] : undefined
  return symbol && `its file system does not allow the character ${symbol}`
}

export type Stamp = Pick<DiskStat, 'inode' | 'sizeBytes' | 'mtimeMs' | 'ctimeMs'>

export function isSameStamp(a: Stamp, b: Stamp): boolean {
  return (
    a.inode === b.inode &&
    a.sizeBytes === b.sizeBytes &&
    a.mtimeMs === b.mtimeMs &&
    a.ctimeMs === b.ctimeMs
  )
}

function doubted(stamp: Stamp): Stamp {
  return { ...stamp, ctimeMs: stamp.ctimeMs - 1 }
}

/** A state that a file has had: its stamp, and the SHA-256 of its bytes in base64. A power cut can't roll the file back past it. */
export interface Snapshot {
  stamp: Stamp
  content: string
}

export function localKeyOf({ foldsCase, foldsUnicode }: DiskTraits): (name: string) => string {
  return (name) => {
    const normal = foldsUnicode ? name.normalize('NFC') : name
    // Letter by letter, because no file system takes "ß" for "SS".
    return foldsCase ? normal.replace(/[^\0-@[-\x7f]/gu, foldedLetter) : normal
  }
}

function foldedLetter(letter: string): string {
  const upper = letter.toUpperCase()
  return (upper.length === letter.length ? upper : letter).toLowerCase()
}

/** Only such a file is read by sync itself. */
export function isSmallFile({ kind, sizeBytes }: Pick<DiskStat, 'kind' | 'sizeBytes'>): boolean {
  return kind === 'file' && sizeBytes <= IGNORE_BYTES_MAX
}

/** @throws FAILED_PRECONDITION */
export function checkSmallFile(path: string, stat: Pick<DiskStat, 'kind' | 'sizeBytes'>): void {
  if (isSmallFile(stat)) return
  throw new DpsError('FAILED_PRECONDITION', `${path} must be an ordinary file of at most 1 MiB`)
}

/** The error (ABORTED) for a file that has changed since it was scanned. */
export function changedMeanwhile(): DpsError {
  return new DpsError('ABORTED', 'it keeps changing while it is synced')
}

export const STILL_OPEN = new DpsError('FAILED_PRECONDITION', 'a program has it open for writing')

const CHANGE_ERRNOS = ['ENOENT', 'ENOTDIR', 'EISDIR', 'EEXIST', 'ENOTEMPTY', 'ELOOP']

/** Whether the error says that the disk or the cluster is not as it was last seen. */
export function isOutdated(error: unknown): boolean {
  const { code = '' } = error as { code?: string }
  return ['ABORTED', 'ALREADY_EXISTS', 'NOT_FOUND', ...CHANGE_ERRNOS].includes(code)
}

/** The message without the system call and the path that Node.js adds. */
export function reasonOf(error: unknown): string {
  const text = toDpsError(error).message
  return /^E[A-Z]+: ([^,]+),/.exec(text)?.[1] ?? text
}

export class LocalFolder {
  readonly disk: SyncDisk
  /** The entries of growing files that were hashed, and that the next scan leaves as they are, so that their upload can begin. */
  readonly snapshots = new WeakSet<object>()
  /** For an item whose local file has just become a conflict copy: that copy. */
  readonly conflictCopies = new WeakMap<SyncItem, SyncItem>()
  readonly #clock: WallClock
  #incoming = 0

  constructor(disk: SyncDisk, clock: WallClock) {
    this.disk = disk
    this.#clock = clock
  }

  /**
   * Identifies the local folder: the text of its marker file, which begins with the id of the pair, and the time when
   * that file was created. So a copy of the folder, such as an old backup, has another marker if its file system
   * records that time. Empty without a marker file, for example if the disk is not mounted.
   */
  async marker(): Promise<string> {
    const text = await this.text(MARKER)
    return text && `${text} ${Math.floor(this.disk.stat(MARKER)?.birthtimeMs ?? 0)}`
  }

  async setMarker(pairId: string): Promise<void> {
    this.clearIncoming()
    await this.setText(MARKER, pairId)
    await this.disk.syncFolder('')
  }

  /** Replaces a small file in the state folder, durably. */
  async setText(path: string, text: string): Promise<void> {
    const bytes = Buffer.from(text)
    checkSmallFile(path, { kind: 'file', sizeBytes: bytes.length })
    const source = { pieces: [bytes], mode: 0o644, mtimeMs: this.#clock.now() }
    await this.withIncoming(source, (incoming) => this.disk.rename(incoming, path))
    await this.disk.syncFolder(STATE_FOLDER)
  }

  /** Reads a small file. Empty if there is none; other errors are thrown. */
  async text(path: string): Promise<string> {
    const stat = this.disk.stat(path)
    if (stat === undefined) return ''
    checkSmallFile(path, stat)
    const file = this.disk.open(path)
    try {
      return new TextDecoder().decode(await file.read(0, stat.sizeBytes))
    } finally {
      file.close()
    }
  }

  /** Deletes what a crash has left, except the parts of large downloads. */
  clearIncoming(): void {
    this.#mkdirs(INCOMING)
    for (const name of this.disk.names(INCOMING))
      if (!PART_NAME.test(name)) this.disk.unlink(`${INCOMING}/${name}`)
  }

  /** The path for the download of a large file. Nothing is there, or a file. @param id in the cluster */
  partPath(id: number, mode: number): string {
    const path = `${INCOMING}/part-${id}-${mode}`
    // Somebody may have removed the folder.
    if (this.disk.stat(MARKER)) this.#mkdirs(INCOMING)
    if ((this.disk.stat(path)?.kind ?? 'file') !== 'file') this.disk.unlink(path)
    return path
  }

  /** Deletes parts of downloads. What the disk refuses stays until the next call. */
  dropParts(isUnneeded: (id: number) => boolean): void {
    try {
      if (this.disk.stat(INCOMING)?.kind !== 'folder') return
      for (const name of this.disk.names(INCOMING)) {
        const id = PART_NAME.exec(name)?.[1]
        if (id !== undefined && isUnneeded(Number(id))) this.disk.unlink(`${INCOMING}/${name}`)
      }
    } catch (error) {
      if ((error as { code?: string }).code === undefined) throw error
    }
  }

  /** Finds out by experiment how the file system treats names and modes. */
  async probe(): Promise<DiskTraits> {
    const { disk } = this
    const path = `${INCOMING}/probe-\u00e9`
    this.clearIncoming()
    await disk.write(path, [], { mode: 0o600, mtimeMs: this.#clock.now() })
    const keepsMode = (mode: number) => {
      try {
        disk.setAttributes(path, { mode })
      } catch {
        return false
      }
      return disk.stat(path)?.mode === mode
    }
    const refuses = (other: string) => {
      try {
        disk.rename(path, other)
      } catch (error) {
        // exfat-fuse answers with ENOENT.
        if (['EINVAL', 'ENOENT'].includes((error as { code: string }).code)) return true
        throw error
      }
      disk.rename(other, path)
      return false
    }
    const traits = {
      foldsCase: disk.stat(path.replace('probe', 'PROBE')) !== undefined,
      foldsUnicode: disk.stat(path.normalize('NFD')) !== undefined,
      hasModes: keepsMode(0o700) && keepsMode(0o600),
      refusesSymbols: disk.nameProblem('?') === undefined && refuses(`${path}?`),
    }
    disk.unlink(path)
    return traits
  }

  /** Milliseconds until a file with these times may be read. A time that is far ahead is from a wrong clock. */
  untilQuietMs({ mtimeMs, ctimeMs }: Stamp, times = [mtimeMs, ctimeMs]): number {
    const quietMs = ctimeMs % 1000 === 0 ? COARSE_QUIET_MS : QUIET_MS
    const ages = times.map((timeMs) => this.#clock.now() - timeMs)
    return Math.max(...ages.map((ageMs) => (Math.abs(ageMs) < quietMs ? quietMs - ageMs : 0)))
  }

  /** @throws ABORTED unless the path has this stamp; undefined: unless nothing is there */
  expect(path: string, stamp: Stamp | undefined): void {
    const stat = this.disk.stat(path)
    const isAsExpected = stat && stamp ? isSameStamp(stat, stamp) : !stat && !stamp
    if (!isAsExpected) throw changedMeanwhile()
  }

  /** @throws ABORTED unless the path leads to this folder, so that nothing is written through a new symlink */
  expectFolder(path: string, inode: InodeNumber): void {
    const stat = this.disk.stat(path)
    if (stat?.kind !== 'folder' || stat.inode !== inode) throw changedMeanwhile()
  }

  /**
   * Calls `use` with the open file. Each read fails with ABORTED if the file doesn't have the stamp afterwards, so all
   * bytes that were read belong to one version of it.
   */
  async reading<T>(path: string, stamp: Stamp, use: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = this.disk.open(path)
    const check = () => {
      if (!isSameStamp(file.stat(), stamp)) throw changedMeanwhile()
    }
    const read = async (offset: number, length: number) => {
      const bytes = await file.read(offset, Math.min(length, stamp.sizeBytes - offset))
      check()
      return bytes
    }
    try {
      check()
      return await use({ read, stat: () => file.stat(), flush: () => file.flush(), close() {} })
    } finally {
      file.close()
    }
  }

  /** The SHA-256 of a file, or of its first `sizeBytes`, in base64. It is only for comparisons: see {@link durableHash}. */
  hash(
    path: string,
    stamp: Stamp,
    { signal, sizeBytes }: AbortOptions & { sizeBytes?: number },
  ): Promise<string> {
    return this.reading(path, stamp, (file) => hashOf(piecesOf(file, sizeBytes), signal))
  }

  /** The SHA-256 of a file in base64, for recording it in the tree. See {@link durablePiecesOf}. */
  durableHash(path: string, stamp: Stamp, { signal }: AbortOptions): Promise<string> {
    return this.reading(path, stamp, (file) => hashOf(durablePiecesOf(file), signal))
  }

  /**
   * The stamp under which the bytes that are read from now on may be remembered. If the file is not quiet, another write
   * may keep its times. Then it is a stamp that the file doesn't have, so that a later scan reads it again.
   */
  stampToKeep(stamp: Stamp): Stamp {
    return this.untilQuietMs(stamp) > 0 ? doubted(stamp) : stamp
  }

  /** Whether the path has the file with this stamp, but a longer one, or one that {@link stampToKeep} has doubted. */
  isGrowing(path: string, stamp: Stamp): boolean {
    const stat = this.disk.stat(path)
    if (stat?.kind !== 'file' || stat.inode !== stamp.inode) return false
    return stat.sizeBytes > stamp.sizeBytes || isSameStamp(doubted(stat), stamp)
  }

  /**
   * Hashes a file that may be growing. It reads until it has all bytes, and then reads them again. If they are the same,
   * the file had exactly these bytes in between.
   *
   * @throws ABORTED if the file changes in another way
   */
  async snapshot(path: string, scanned: Stamp, options: AbortOptions): Promise<Snapshot> {
    try {
      const stamp = this.stampToKeep(scanned)
      return { stamp, content: await this.durableHash(path, scanned, options) }
    } catch (error) {
      if (!isOutdated(error) || !this.isGrowing(path, scanned)) throw error
    }
    const file = this.disk.open(path)
    try {
      const hash = createHash('sha256')
      let stamp: Stamp = file.stat()
      for (let offset = 0; offset !== stamp.sizeBytes; stamp = file.stat()) {
        options.signal?.throwIfAborted()
        const piece = await file.read(offset, Math.min(PIECE_BYTES, stamp.sizeBytes - offset))
        if (piece.length === 0) throw changedMeanwhile()
        hash.update(piece)
        offset += piece.length
      }
      if (stamp.inode !== scanned.inode) throw changedMeanwhile()
      const snapshot = { stamp: this.stampToKeep(stamp), content: hash.digest('base64') }
      for await (const _ of piecesOfSnapshot(file, snapshot)) options.signal?.throwIfAborted()
      await file.flush()
      return snapshot
    } finally {
      file.close()
    }
  }

  /** Calls `use` with the bytes of a snapshot. They end with ABORTED unless the file still begins with them. */
  async readingSnapshot<T>(
    path: string,
    snapshot: Snapshot,
    use: (pieces: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const file = this.disk.open(path)
    try {
      return await use(piecesOfSnapshot(file, snapshot))
    } finally {
      file.close()
    }
  }

  /**
   * Writes a new file or symlink under a short name, and calls `use` with its path. Deletes it if it is still there
   * afterwards.
   */
  async withIncoming(
    source: { target: string } | { pieces: Pieces; mode: number; mtimeMs: number },
    use: (path: string) => void,
  ): Promise<void> {
    const path = `${INCOMING}/${this.#incoming++}`
    try {
      if ('target' in source) this.disk.symlink(source.target, path)
      else await this.disk.write(path, source.pieces, source)
      use(path)
    } catch (error) {
      if (this.disk.stat(path)) this.disk.unlink(path)
      // Somebody may have removed the folder. The next attempt needs it.
      else if (this.disk.stat(MARKER)) this.#mkdirs(INCOMING)
      throw error
    }
  }

  /** Gives a file or symlink a second name in the local trash if possible, and otherwise moves it there. @returns that name */
  copyToTrash(path: string): string {
    const to = this.#trashPath(path)
    try {
      // On macOS, a hard link follows a symlink.
      if (this.disk.stat(path)?.kind === 'file') {
        this.disk.link(path, to)
        return to
      }
    } catch {
      // FAT and many network drives have no hard links.
    }
    this.disk.rename(path, to)
    return to
  }

  /** @returns the new path */
  moveToTrash(path: string): string {
    const to = this.#trashPath(path)
    this.disk.rename(path, to)
    return to
  }

  /** Moves a file to the trash, or a folder file by file, because the trash tells by a file's ctime when it has arrived. */
  moveAllToTrash(path: string): void {
    if (this.disk.stat(path)?.kind !== 'folder') {
      this.moveToTrash(path)
      return
    }
    for (const name of this.disk.names(path)) this.moveAllToTrash(`${path}/${name}`)
    this.disk.rmdir(path)
  }

  /** A free path like `.dps-sync/trash/2026-12-26T1405Z/notes/plan.txt`. Its folder exists. */
  #trashPath(path: string): string {
    const minute = `${new Date(this.#clock.now()).toISOString().slice(0, 16).replace(':', '')}Z`
    for (let number = 1; ; number++) {
      const to = `${TRASH}/${minute}${number > 1 ? `-${number}` : ''}/${path}`
      if (this.#mkdirs(to.slice(0, to.lastIndexOf('/'))) && !this.disk.stat(to)) return to
    }
  }

  /** @returns false if a file or symlink in the trash is in the way */
  #mkdirs(path: string): boolean {
    let at = ''
    for (const name of path.split('/')) {
      at = at === '' ? name : `${at}/${name}`
      const stat = this.disk.stat(at)
      if (stat === undefined) this.disk.mkdir(at, 0o700)
      else if (stat.kind === 'folder') continue
      else if (at.startsWith(`${TRASH}/`)) return false
      else throw new DpsError('FAILED_PRECONDITION', `${at} is not a folder`)
    }
    return true
  }
}

/** Reads a file, or its first `sizeBytes`, in pieces of 1 MiB. */
export async function* piecesOf(
  file: DiskFile,
  sizeBytes = file.stat().sizeBytes,
): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < sizeBytes; offset += PIECE_BYTES) {
    yield await file.read(offset, Math.min(PIECE_BYTES, sizeBytes - offset))
  }
}

/**
 * Like {@link piecesOf}, but ends only when the bytes are durable. Every hash that the tree records for a local file must be
 * of durable bytes: otherwise a power cut could roll the file back, and the next pass would upload that as an edit. The flush
 * comes last, so that it also covers a write that has left the file's times unchanged.
 */
export async function* durablePiecesOf(
  file: DiskFile,
  sizeBytes?: number,
): AsyncGenerator<Uint8Array> {
  yield* piecesOf(file, sizeBytes)
  await file.flush()
}

async function hashOf(pieces: Pieces, signal: AbortSignal | undefined): Promise<string> {
  const hash = createHash('sha256')
  for await (const piece of pieces) {
    signal?.throwIfAborted()
    hash.update(piece)
  }
  return hash.digest('base64')
}

async function* piecesOfSnapshot(
  file: DiskFile,
  { stamp, content }: Snapshot,
): AsyncGenerator<Uint8Array> {
  const hash = createHash('sha256')
  for await (const piece of piecesOf(file, stamp.sizeBytes)) {
    hash.update(piece)
    yield piece
  }
  if (hash.digest('base64') !== content) throw changedMeanwhile()
}

/**
 * The time in the name of a trash folder, like `2026-12-26T1405Z`, in milliseconds since the epoch. NaN for other
 * names.
 */
export function trashTimeOf(name: string): number {
  const [, hour, minute] = /^(\d{4}-\d\d-\d\dT\d\d)(\d\d)Z(?:-\d+)?$/.exec(name) ?? []
  return minute === undefined ? Number.NaN : Date.parse(`${hour}:${minute}Z`)
}
