/**
 * Provides safe operations on a pair's local folder, which the user may be changing at the same
 * time.
 *
 * Files are never locked. Instead, a file version is identified by its stamp: inode, size, mtime
 * and ctime. Reads check the stamp after every piece and fail with ABORTED if it has changed, so
 * all bytes belong to one version. Timestamps have limited resolution, so a stamp is only trusted
 * once the file has been unmodified for a short quiet period. A file that keeps growing can still
 * be synced as a snapshot, which is verified by reading it twice.
 *
 * Every hash that the tree records must describe durable content, so files are flushed after they
 * are hashed. Otherwise a power failure could roll a file back, and the next pass would upload the
 * old content as an edit.
 *
 * This file also defines the layout of the state folder, `.dps-sync`. New files are written to
 * `incoming` and renamed into place, removed and replaced files go to `trash`, and the marker
 * identifies the folder. Because the state folder is inside the synced folder, those moves are
 * normally plain renames, and an unmounted disk shows up as a missing marker.
 */
import { createHash } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError, type WallClock } from '../../base/index.js'
import type { InodeNumber, SyncItem } from '../plan/index.js'
import { STATE_FOLDER } from './filter.js'
import type { DiskFile, DiskStat, Pieces, SyncDisk } from './ports.js'

/**
 * Path of the marker file, which contains the pair's id. This and the following paths are relative
 * to the local folder.
 */
export const MARKER = `${STATE_FOLDER}/marker`
export const REVISION = `${STATE_FOLDER}/revision`
/** Folder for unfinished downloads. */
export const INCOMING = `${STATE_FOLDER}/incoming`
/** Folder for local files that sync has removed or replaced, with one subfolder per minute. */
export const TRASH = `${STATE_FOLDER}/trash`
/**
 * Folder for trash receipts, which record which files in each trash subfolder were stored in the
 * drive.
 */
export const RECEIPTS = `${STATE_FOLDER}/receipts`
/**
 * Folder for files rescued from the trash because they may be the last copy of their content. They
 * never expire.
 */
export const RESCUED = `${STATE_FOLDER}/rescued`

/**
 * Matches the name of a partial download in `INCOMING`, which consists of the file's id and mode.
 * Such files survive a restart.
 */
const PART_NAME = /^part-(\d+)-\d+$/

const PIECE_BYTES = 1024 * 1024
const IGNORE_BYTES_MAX = 1024 * 1024
/**
 * Time, in milliseconds, for which a file must be unmodified before it is read, so that any later
 * change is guaranteed to get a different timestamp.
 */
const QUIET_MS = 250
/**
 * Replaces `QUIET_MS` on file systems that round timestamps to whole seconds. FAT rounds to two
 * seconds.
 */
const COARSE_QUIET_MS = 2_500

/** Describes how a file system treats names and permission bits. */
export interface DiskTraits {
  foldsCase: boolean
  /** Whether the file system treats the NFC and NFD Unicode forms of a name as equal. */
  foldsUnicode: boolean
  hasModes: boolean
  /**
   * Whether the file system rejects the characters that Windows forbids, as FAT and exFAT do on
   * Linux.
   */
  refusesSymbols: boolean
}

/**
 * Returns a message if a name contains a character that the local file system rejects, or undefined
 * otherwise.
 */
export function symbolProblem(name: string, { refusesSymbols }: DiskTraits): string | undefined {
  const symbol = refusesSymbols ? /[\\:*?"<>|]/.exec(name)?.[0] : undefined
  return symbol && `the file system does not allow the character ${symbol}`
}

export type Stamp = Pick<DiskStat, 'inode' | 'sizeBytes' | 'mtimeMs' | 'ctimeMs'>

/** Checks whether two stamps have the same inode, size, mtime and ctime. */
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

/**
 * A consistent version of a file, given by its stamp and the base64 SHA-256 of its content. It is
 * durable, so a power failure cannot roll the file back to an older version.
 */
export interface Snapshot {
  stamp: Stamp
  content: string
}

/**
 * Returns a function that maps names to equal keys if the file system treats them as the same name.
 */
export function localKeyOf({ foldsCase, foldsUnicode }: DiskTraits): (name: string) => string {
  return (name) => {
    const normal = foldsUnicode ? name.normalize('NFC') : name
    // Fold letter by letter, because no file system treats "ß" and "SS" as equal.
    return foldsCase ? normal.replace(/[^\0-@[-\x7f]/gu, foldedLetter) : normal
  }
}

function foldedLetter(letter: string): string {
  const upper = letter.toUpperCase()
  return (upper.length === letter.length ? upper : letter).toLowerCase()
}

/**
 * Checks whether an entry is a regular file of at most 1 MiB, the limit for control files such as
 * `.dpsignore` that sync itself parses.
 */
export function isSmallFile({ kind, sizeBytes }: Pick<DiskStat, 'kind' | 'sizeBytes'>): boolean {
  return kind === 'file' && sizeBytes <= IGNORE_BYTES_MAX
}

/**
 * Checks that a control file is a regular file of at most 1 MiB.
 *
 * @throws FAILED_PRECONDITION if it is not
 */
export function checkSmallFile(path: string, stat: Pick<DiskStat, 'kind' | 'sizeBytes'>): void {
  if (isSmallFile(stat)) return
  throw new DpsError('FAILED_PRECONDITION', `${path} must be a regular file of at most 1 MiB`)
}

/** Returns the ABORTED error for a file that has changed since it was scanned. */
export function concurrentChangeError(): DpsError {
  return new DpsError('ABORTED', 'it keeps changing while it is being synced')
}

export const STILL_OPEN = new DpsError('FAILED_PRECONDITION', 'a program has it open for writing')

const CHANGE_ERRNOS = ['ENOENT', 'ENOTDIR', 'EISDIR', 'EEXIST', 'ENOTEMPTY', 'ELOOP']

/**
 * Checks whether an error means that the local disk or the cluster has changed since it was last
 * scanned.
 */
export function isOutdated(error: unknown): boolean {
  const { code = '' } = error as { code?: string }
  return ['ABORTED', 'ALREADY_EXISTS', 'NOT_FOUND', ...CHANGE_ERRNOS].includes(code)
}

/** Returns an error's message without the system call and path that Node.js adds. */
export function reasonOf(error: unknown): string {
  const text = toDpsError(error).message
  return /^E[A-Z]+: ([^,]+),/.exec(text)?.[1] ?? text
}

/**
 * Reads and writes a pair's local folder and its state folder, and detects concurrent changes by
 * other programs.
 */
export class LocalFolder {
  readonly disk: SyncDisk
  /**
   * Tree entries of growing files that have just been hashed. The next scan leaves them unchanged
   * so that their upload can start.
   */
  readonly snapshots = new WeakSet<object>()
  /**
   * Maps each item whose local file has just been renamed because of a conflict to its conflict
   * copy.
   */
  readonly conflictCopies = new WeakMap<SyncItem, SyncItem>()
  readonly #clock: WallClock
  #incoming = 0

  constructor(disk: SyncDisk, clock: WallClock) {
    this.disk = disk
    this.#clock = clock
  }

  /**
   * Returns a string that identifies the local folder: the text of its marker file, which starts
   * with the pair's id, and the file's creation time. A copy of the folder, such as an old backup,
   * therefore has a different marker if its file system records creation times. Returns '' if there
   * is no marker file, for example because the disk is not mounted.
   */
  async marker(): Promise<string> {
    const text = await this.text(MARKER)
    return text && `${text} ${Math.floor(this.disk.stat(MARKER)?.birthtimeMs ?? 0)}`
  }

  /** Durably writes the marker file, creating the state folder if necessary. */
  async setMarker(pairId: string): Promise<void> {
    this.clearIncoming()
    await this.setText(MARKER, pairId)
    await this.disk.syncFolder('')
  }

  /** Atomically and durably replaces a small file in the state folder. */
  async setText(path: string, text: string): Promise<void> {
    const bytes = Buffer.from(text)
    checkSmallFile(path, { kind: 'file', sizeBytes: bytes.length })
    const source = { pieces: [bytes], mode: 0o644, mtimeMs: this.#clock.now() }
    await this.withIncoming(source, (incoming) => this.disk.rename(incoming, path))
    await this.disk.syncFolder(STATE_FOLDER)
  }

  /** Reads a small text file. Returns '' if it does not exist, and throws on any other error. */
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

  /**
   * Deletes the files that a crash has left in the incoming folder, except for resumable partial
   * downloads.
   */
  clearIncoming(): void {
    this.#mkdirs(INCOMING)
    for (const name of this.disk.names(INCOMING))
      if (!PART_NAME.test(name)) this.disk.unlink(`${INCOMING}/${name}`)
  }

  /**
   * Returns the path for the partial download of a large file, after making sure that it is either
   * unused or a regular file.
   * @param id the file's id in the cluster
   */
  partPath(id: number, mode: number): string {
    const path = `${INCOMING}/part-${id}-${mode}`
    // Someone may have removed the folder.
    if (this.disk.stat(MARKER)) this.#mkdirs(INCOMING)
    if ((this.disk.stat(path)?.kind ?? 'file') !== 'file') this.disk.unlink(path)
    return path
  }

  /**
   * Deletes the partial downloads that are no longer needed. File system errors are ignored, and
   * the next call retries.
   */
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

  /**
   * Detects how the file system treats names and permission bits by experimenting with a temporary
   * file.
   */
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
        // exfat-fuse returns ENOENT.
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

  /**
   * Returns the milliseconds until a file with these times has been unmodified for long enough to
   * be read. A time far in the future is attributed to a wrong clock and ignored.
   */
  untilQuietMs({ mtimeMs, ctimeMs }: Stamp, times = [mtimeMs, ctimeMs]): number {
    const quietMs = ctimeMs % 1000 === 0 ? COARSE_QUIET_MS : QUIET_MS
    const ages = times.map((timeMs) => this.#clock.now() - timeMs)
    return Math.max(...ages.map((ageMs) => (Math.abs(ageMs) < quietMs ? quietMs - ageMs : 0)))
  }

  /**
   * Checks that the entry at `path` has the given stamp or, if `stamp` is undefined, that nothing
   * exists there.
   * @throws ABORTED otherwise
   */
  expect(path: string, stamp: Stamp | undefined): void {
    const stat = this.disk.stat(path)
    const isAsExpected = stat && stamp ? isSameStamp(stat, stamp) : !stat && !stamp
    if (!isAsExpected) throw concurrentChangeError()
  }

  /**
   * Checks that `path` is still the folder with this inode, so that nothing is written through a
   * new symlink.
   * @throws ABORTED otherwise
   */
  expectFolder(path: string, inode: InodeNumber): void {
    const stat = this.disk.stat(path)
    if (stat?.kind !== 'folder' || stat.inode !== inode) throw concurrentChangeError()
  }

  /**
   * Opens a file and passes it to `use`. The stamp is checked after each read, which fails with
   * ABORTED on a mismatch, so all bytes read belong to one version of the file.
   */
  async reading<T>(path: string, stamp: Stamp, use: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = this.disk.open(path)
    const check = () => {
      if (!isSameStamp(file.stat(), stamp)) throw concurrentChangeError()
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

  /**
   * Returns the base64 SHA-256 of a file, or of its first `sizeBytes`. Use it only for comparisons;
   * use {@link durableHash} for a hash that is recorded.
   */
  hash(
    path: string,
    stamp: Stamp,
    { signal, sizeBytes }: AbortOptions & { sizeBytes?: number },
  ): Promise<string> {
    return this.reading(path, stamp, (file) => hashOf(piecesOf(file, sizeBytes), signal))
  }

  /**
   * Returns the base64 SHA-256 of a file and flushes the file, so that the hash can be recorded in
   * the tree. See {@link durablePiecesOf}.
   */
  durableHash(path: string, stamp: Stamp, { signal }: AbortOptions): Promise<string> {
    return this.reading(path, stamp, (file) => hashOf(durablePiecesOf(file), signal))
  }

  /**
   * Returns the stamp to record for content that is about to be read. If the file was modified very
   * recently, another write might not change its times. In that case the result deliberately does
   * not match the file, so that a later scan reads it again.
   */
  stampToKeep(stamp: Stamp): Stamp {
    return this.untilQuietMs(stamp) > 0 ? doubted(stamp) : stamp
  }

  /**
   * Checks whether the file at `path` may still be growing. This is the case if it has the same
   * inode as `stamp` and is larger, or differs only because {@link stampToKeep} altered the stamp.
   */
  isGrowing(path: string, stamp: Stamp): boolean {
    const stat = this.disk.stat(path)
    if (stat?.kind !== 'file' || stat.inode !== stamp.inode) return false
    return stat.sizeBytes > stamp.sizeBytes || isSameStamp(doubted(stat), stamp)
  }

  /**
   * Hashes a file that may be growing. It reads until it catches up with the end of the file, and
   * then reads the same range again. If both reads match, the file had exactly this content at some
   * point between them.
   *
   * @throws ABORTED if the file changes in any other way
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
        if (piece.length === 0) throw concurrentChangeError()
        hash.update(piece)
        offset += piece.length
      }
      if (stamp.inode !== scanned.inode) throw concurrentChangeError()
      const snapshot = { stamp: this.stampToKeep(stamp), content: hash.digest('base64') }
      for await (const _ of piecesOfSnapshot(file, snapshot)) options.signal?.throwIfAborted()
      await file.flush()
      return snapshot
    } finally {
      file.close()
    }
  }

  /**
   * Calls `use` with a stream of a snapshot's content. The stream fails at its end with ABORTED if
   * the file no longer starts with that content.
   */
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
   * Writes a new file or symlink under a temporary name in the incoming folder, and calls `use` to
   * move it into place. The temporary entry is deleted if either step fails.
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
      // Someone may have removed the folder, and the next attempt needs it.
      else if (this.disk.stat(MARKER)) this.#mkdirs(INCOMING)
      throw error
    }
  }

  /**
   * Hard-links a file into the local trash. Symlinks, and files on a disk without hard links, are
   * moved there instead.
   * @returns the path in the trash
   */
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

  /** Moves an entry to the local trash and returns its new path. */
  moveToTrash(path: string): string {
    const to = this.#trashPath(path)
    this.disk.rename(path, to)
    return to
  }

  /**
   * Moves a file or a whole folder to the trash. A folder is moved file by file, because the trash
   * uses each file's ctime as its arrival time.
   */
  moveAllToTrash(path: string): void {
    if (this.disk.stat(path)?.kind !== 'folder') {
      this.moveToTrash(path)
      return
    }
    for (const name of this.disk.names(path)) this.moveAllToTrash(`${path}/${name}`)
    this.disk.rmdir(path)
  }

  /**
   * Returns an unused path in the trash, such as `.dps-sync/trash/2026-12-26T1405Z/notes/plan.txt`,
   * and creates its parent folders.
   */
  #trashPath(path: string): string {
    const minute = `${new Date(this.#clock.now()).toISOString().slice(0, 16).replace(':', '')}Z`
    for (let number = 1; ; number++) {
      const to = `${TRASH}/${minute}${number > 1 ? `-${number}` : ''}/${path}`
      if (this.#mkdirs(to.slice(0, to.lastIndexOf('/'))) && !this.disk.stat(to)) return to
    }
  }

  /**
   * Creates a folder and its missing parents.
   * @returns false if a file or symlink in the trash is in the way
   */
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
 * Reads a file like {@link piecesOf}, and flushes it before finishing. Every hash that the tree
 * records for a local file must describe durable content. Otherwise a power failure could roll the
 * file back, and the next pass would upload that as an edit. The flush comes last so that it also
 * covers a write that left the file's times unchanged.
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
  if (hash.digest('base64') !== content) throw concurrentChangeError()
}

/**
 * Parses the name of a trash folder, such as `2026-12-26T1405Z`, into milliseconds since the epoch.
 * Returns NaN for any other name.
 */
export function trashTimeOf(name: string): number {
  const [, hour, minute] = /^(\d{4}-\d\d-\d\dT\d\d)(\d\d)Z(?:-\d+)?$/.exec(name) ?? []
  return minute === undefined ? Number.NaN : Date.parse(`${hour}:${minute}Z`)
}
