/**
 * Stores small files with a checksummed second copy, so that they survive a bad sector. See
 * docs/internals/store.md#small-files.
 */
// Avoid importing `node:fs/promises` or `node:crypto`: every command loads this module, and most
// need neither.
import { existsSync, promises as fs, readFileSync, rmSync } from 'node:fs'
import { DpsError, shellWord } from './errors.js'
import { writeFileDurably } from './write-file.js'

/**
 * Length, in bytes, of the header line of a copy: the hexadecimal SHA-256 of the content, followed
 * by a newline.
 */
const HEADER_BYTES = 65

/**
 * Minimum number of differing bytes at which a valid file is considered deliberately replaced
 * rather than corrupt, when compared with a copy of the same length. A new ID, token or key changes
 * more bytes than this, and a file with that much corruption almost never parses.
 */
const REPLACED_BYTES_MIN = 20

/** Error codes that don't indicate a problem with the file's contents. */
const NOT_CORRUPTION = ['EACCES', 'EPERM', 'EMFILE', 'ENFILE', 'ENOMEM']

/**
 * Checks whether a read error means that the file exists but is corrupt. File systems report
 * corruption as EIO, EBADMSG and various other codes.
 */
export function isCorruptionError(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code !== undefined && !isMissing(error) && !NOT_CORRUPTION.includes(code)
}

/** Returns a shell command that overwrites a file with a single line, for use in a hint. */
export function writeCommand(path: string, line: string): string {
  if (process.platform !== 'win32') return `echo ${shellWord(line)} > ${shellWord(path)}`
  // PowerShell's `>` redirection would write UTF-16.
  return `Set-Content ${shellWord(path)} ${shellWord(line)}`
}

type Stored = Buffer | 'missing' | 'unreadable'

/** The result of reading a {@link MirroredFile}. */
export interface MirroredContent<T> {
  /** The parsed content, or undefined if neither the file nor its copy is usable. */
  value: T | undefined
  /** True if the file or its copy exists, but neither is usable. */
  isCorrupt: boolean
  /**
   * Rewrites the file or its copy if either doesn't match `value`. Only the process that holds the
   * data directory's lock may call this. It never fails, because the good file remains usable even
   * on a full or read-only disk.
   *
   * @param options.createsFiles whether to recreate a missing file. Pass false while polling,
   *   because another process may be in the middle of deleting both files
   * @returns a warning to log if either file was corrupt
   */
  repair(options?: { createsFiles?: boolean }): Promise<string | undefined>
}

/**
 * A small file that is stored together with a copy, `<path>.copy`, both with mode 0600. The copy
 * consists of a line with the SHA-256 of the content, followed by the content. The file itself has
 * no checksum, so that people and other programs can read and edit it.
 */
export class MirroredFile<T> {
  readonly path: string
  readonly copyPath: string
  readonly #parse: (bytes: Buffer) => T | undefined

  /**
   * Creates a handle without accessing the disk.
   * @param parse parses the content. It returns undefined or throws if the content is invalid
   */
  constructor(path: string, parse: (bytes: Buffer) => T | undefined) {
    this.path = path
    this.copyPath = `${path}.copy`
    this.#parse = parse
  }

  /** Checks whether the file or its copy exists. */
  exists(): boolean {
    return existsSync(this.path) || existsSync(this.copyPath)
  }

  /**
   * Reads the content from the file, or from its copy if the file is corrupt or missing. Doesn't
   * modify either.
   * @throws read errors that don't indicate corruption, such as EACCES
   */
  async read(): Promise<MirroredContent<T>> {
    const primary = await fs.readFile(this.path).catch(failedRead)
    return this.#choose(primary, await fs.readFile(this.copyPath).catch(failedCopyRead))
  }

  /** Synchronous version of {@link read}. */
  readSync(): MirroredContent<T> {
    return this.#choose(readOr(this.path, failedRead), readOr(this.copyPath, failedCopyRead))
  }

  /**
   * Durably replaces the content of the file and its copy. After a crash between the two writes, a
   * reader sees either the old or the new content. The file is written first, because a copy
   * without its file would be reported as corruption.
   */
  async write(content: string | Uint8Array): Promise<void> {
    const bytes = Buffer.from(content)
    await writeFileDurably(this.path, bytes)
    // Delete a stale copy, because it could take precedence over the file. The next repair
    // recreates it.
    await this.#writeCopy(bytes).catch(() => fs.rm(this.copyPath, { force: true }))
  }

  /**
   * Deletes the file and its copy. The copy is deleted first, because otherwise it could resurrect
   * the file after a crash.
   */
  remove(): void {
    rmSync(this.copyPath, { force: true })
    rmSync(this.path, { force: true })
  }

  /** Creates the DATA_LOSS error to throw when {@link MirroredContent.isCorrupt} is true. */
  corruptError(hint: string): DpsError {
    return new DpsError('DATA_LOSS', `${this.path} is damaged and has no intact copy`, { hint })
  }

  /**
   * Returns a shell command that moves the file and its copy aside, so that they are treated as
   * missing.
   */
  setAsideCommand(): string {
    const move = process.platform === 'win32' ? 'move' : 'mv'
    return [this.copyPath, this.path]
      .filter((path) => existsSync(path))
      .map((path) => `${move} ${shellWord(path)} ${shellWord(`${path}.corrupt`)}`)
      .join(' && ')
  }

  #choose(primary: Stored, copy: Stored): MirroredContent<T> {
    const own = this.#valid(primary)
    // If the two are identical, defer hashing to `repair`, which keeps command startup fast.
    const isEqual = typeof copy !== 'string' && own?.bytes.equals(copy.subarray(HEADER_BYTES))
    const saved = isEqual ? undefined : this.#valid(verifiedContent(copy))
    const usesCopy = saved !== undefined && !(own && isDeliberateChange(own.bytes, saved.bytes))
    const chosen = usesCopy ? saved : own
    const repair: MirroredContent<T>['repair'] = async ({ createsFiles = true } = {}) => {
      if (chosen === undefined) return undefined
      const mayWrite = createsFiles || (usesCopy ? primary : copy) !== 'missing'
      if (usesCopy) {
        const isRestored = mayWrite && (await succeeds(writeFileDurably(this.path, chosen.bytes)))
        const fault = primary === 'missing' ? 'is corrupt or was deleted' : 'is corrupt'
        const outcome = isRestored ? 'it was restored from its copy' : 'its copy is used instead'
        return `${this.path} ${fault}; ${outcome}`
      }
      const isIntact = verifiedContent(copy) !== undefined
      if (isIntact && isEqual) return undefined
      const isWritten = mayWrite && (await succeeds(this.#writeCopy(chosen.bytes)))
      // A file that was stored without a copy, or has been edited since, is not corrupt.
      if (isIntact || copy === 'missing') return undefined
      return `${this.copyPath} is corrupt; it ${isWritten ? 'was' : 'could not be'} rewritten`
    }
    const isCorrupt = chosen === undefined && (primary !== 'missing' || copy !== 'missing')
    return { value: chosen?.value, isCorrupt, repair }
  }

  #valid(bytes: Stored | undefined): { bytes: Buffer; value: T } | undefined {
    if (bytes === undefined || typeof bytes === 'string') return undefined
    try {
      const value = this.#parse(bytes)
      return value === undefined ? undefined : { bytes, value }
    } catch {
      // The error is dropped because its message may quote a secret.
      return undefined
    }
  }

  #writeCopy(bytes: Buffer): Promise<void> {
    return writeFileDurably(this.copyPath, Buffer.concat([headerOf(bytes), bytes]))
  }
}

/**
 * Checks whether a valid file that differs from its intact copy was rewritten on purpose.
 * Corruption that still parses either truncates the file or changes a few bytes in place.
 */
function isDeliberateChange(file: Buffer, saved: Buffer): boolean {
  if (file.length !== saved.length) return !file.equals(saved.subarray(0, file.length))
  return file.filter((byte, at) => byte !== saved[at]).length >= REPLACED_BYTES_MIN
}

function headerOf(content: Buffer): Buffer {
  const { createHash } = process.getBuiltinModule('node:crypto')
  return Buffer.from(`${createHash('sha256').update(content).digest('hex')}\n`)
}

/**
 * Returns the content stored in a copy, or undefined if the copy is unavailable or fails its
 * checksum.
 */
function verifiedContent(copy: Stored): Buffer | undefined {
  if (typeof copy === 'string') return undefined
  const content = copy.subarray(HEADER_BYTES)
  return headerOf(content).equals(copy.subarray(0, HEADER_BYTES)) ? content : undefined
}

function readOr(path: string, onError: (error: unknown) => Stored): Stored {
  try {
    return readFileSync(path)
  } catch (error) {
    return onError(error)
  }
}

function failedRead(error: unknown): Stored {
  if (isMissing(error)) return 'missing'
  if (isCorruptionError(error)) return 'unreadable'
  throw error
}

/**
 * Classifies an error from reading the copy. EACCES counts as unreadable instead of being thrown,
 * because a root-owned copy left by a start with `sudo` must not lock out the file's owner.
 */
function failedCopyRead(error: unknown): Stored {
  return (error as NodeJS.ErrnoException).code === 'EACCES' ? 'unreadable' : failedRead(error)
}

function isMissing(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code === 'ENOENT' || code === 'ENOTDIR'
}

function succeeds(work: Promise<void>): Promise<boolean> {
  return work.then(
    () => true,
    () => false,
  )
}
