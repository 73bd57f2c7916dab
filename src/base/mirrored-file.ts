/**
 * Small files that have a checksummed second copy, so that one bad sector can't take them away. See
 * docs/decisions/0161-small-files-have-a-copy.md.
 */
// Not `node:fs/promises` or `node:crypto`: every command loads this module, and most need neither.
import { existsSync, promises as fs, readFileSync, rmSync } from 'node:fs'
import { DpsError, shellWord } from './errors.js'
import { writeFileDurably } from './write-file.js'

/** The first line of a copy: the SHA-256 of the content in hexadecimal, and a newline. */
const HEADER_BYTES = 65

/**
 * A valid file that has the length of its copy, and differs from it in at least this many bytes, was replaced on
 * purpose. A new id, token or key changes more bytes, and corruption of that size practically never parses.
 */
const REPLACED_BYTES_MIN = 20

/** Errors that say nothing about the state of the file. */
const NOT_CORRUPTION = ['EACCES', 'EPERM', 'EMFILE', 'ENFILE', 'ENOMEM']

/** Whether a failed read means that the file exists but is corrupt. File systems use EIO, EBADMSG and other codes. */
export function isCorruptionError(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code !== undefined && !isMissing(error) && !NOT_CORRUPTION.includes(code)
}

/** Returns a shell command that replaces the content of a file by one line, for use in a hint. */
export function writeCommand(path: string, line: string): string {
  if (process.platform !== 'win32') return `echo ${shellWord(line)} > ${shellWord(path)}`
  // The redirection of PowerShell would write UTF-16.
  return `Set-Content ${shellWord(path)} ${shellWord(line)}`
}

type Stored = Buffer | 'missing' | 'unreadable'

/** The result of reading a {@link MirroredFile}. */
export interface MirroredContent<T> {
  /** Undefined if neither the file nor its copy is usable. */
  value: T | undefined
  /** True if there is no value, although the file or its copy exists. */
  isCorrupt: boolean
  /**
   * Rewrites the file or its copy, if one of them doesn't have the value. Only the process that has locked the data
   * directory may call it. It never fails, because a full or read-only disk still has the one good file.
   *
   * @param options.createsFiles pass false while polling: a missing file may mean that another process is deleting both
   * @returns a warning for the log, if one of the two was corrupt
   */
  repair(options?: { createsFiles?: boolean }): Promise<string | undefined>
}

/**
 * A small file and its copy, `<path>.copy`, both with mode 0600. The copy has the SHA-256 of the content in its first
 * line, and then the content. The file itself has no checksum, because release 0.2.0 must still be able to read it.
 */
export class MirroredFile<T> {
  readonly path: string
  readonly copyPath: string
  readonly #parse: (bytes: Buffer) => T | undefined

  /** @param parse returns undefined or throws if the content is invalid */
  constructor(path: string, parse: (bytes: Buffer) => T | undefined) {
    this.path = path
    this.copyPath = `${path}.copy`
    this.#parse = parse
  }

  /** Whether the file or its copy exists. */
  exists(): boolean {
    return existsSync(this.path) || existsSync(this.copyPath)
  }

  /** Reads the content without changing anything. @throws errors that are not corruption, such as EACCES */
  async read(): Promise<MirroredContent<T>> {
    const primary = await fs.readFile(this.path).catch(failedRead)
    return this.#choose(primary, await fs.readFile(this.copyPath).catch(failedCopyRead))
  }

  /** The synchronous form of {@link read}. */
  readSync(): MirroredContent<T> {
    return this.#choose(readOr(this.path, failedRead), readOr(this.copyPath, failedCopyRead))
  }

  /**
   * Replaces the content durably. After a crash between the two writes, a reader gets the old or the new content.
   * The file is written first, because a copy without its file would be reported as corruption.
   */
  async write(content: string | Uint8Array): Promise<void> {
    const bytes = Buffer.from(content)
    await writeFileDurably(this.path, bytes)
    // An outdated copy could overrule the file. The next repair creates a new one.
    await this.#writeCopy(bytes).catch(() => fs.rm(this.copyPath, { force: true }))
  }

  /** Deletes the copy first, because it would otherwise bring the file back after a crash. */
  remove(): void {
    rmSync(this.copyPath, { force: true })
    rmSync(this.path, { force: true })
  }

  /** Returns the DATA_LOSS error for a file whose content {@link MirroredContent.isCorrupt}. */
  corruptError(hint: string): DpsError {
    return new DpsError('DATA_LOSS', `${this.path} is corrupt, and has no intact copy`, { hint })
  }

  /** Returns a shell command that renames the file and its copy, so that they count as missing. */
  setAsideCommand(): string {
    const move = process.platform === 'win32' ? 'move' : 'mv'
    return [this.copyPath, this.path]
      .filter((path) => existsSync(path))
      .map((path) => `${move} ${shellWord(path)} ${shellWord(`${path}.corrupt`)}`)
      .join(' && ')
  }

  #choose(primary: Stored, copy: Stored): MirroredContent<T> {
    const own = this.#valid(primary)
    // Hashing is left to `repair` if the two are equal, which keeps the start of commands fast.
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
      // Release 0.2.0 neither creates copies nor updates them.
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
 * Whether a valid file that differs from its intact copy was rewritten by release 0.2.0 or by a person. Corruption
 * that still parses has either truncated the file or changed a few bytes in place.
 */
function isDeliberateChange(file: Buffer, saved: Buffer): boolean {
  if (file.length !== saved.length) return !file.equals(saved.subarray(0, file.length))
  return file.filter((byte, at) => byte !== saved[at]).length >= REPLACED_BYTES_MIN
}

function headerOf(content: Buffer): Buffer {
  const { createHash } = process.getBuiltinModule('node:crypto')
  return Buffer.from(`${createHash('sha256').update(content).digest('hex')}\n`)
}

/** Returns the content of a copy, or undefined unless its checksum is right. */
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

/** A copy that belongs to root, after one start with `sudo`, must not block the owner of the file. */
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
