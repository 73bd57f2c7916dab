/** Writes one file from the node to a path. An incomplete file never has the final name. */

import { randomBytes } from 'node:crypto'
import { chmodSync, lstatSync, utimesSync, writeFileSync } from 'node:fs'
import { type FileHandle, lstat, open, rename, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { DpsError, toDpsError, writeSparse } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { localPath } from '../../content/index.js'
import type { CommandContext } from '../api/context.js'
import { count } from '../output/format.js'

/** The source of the bytes: a node, or programs of IPFS. */
export type Downloader = Pick<ApiClient, 'download'> & Partial<Pick<ApiClient, 'content'>>

export interface WriteFileInit {
  cid: string
  sizeBytes: number
  path: string
  force: boolean
  attributes?: FileAttributes
  /** A file beside `path` that has the bytes already. */
  written?: string | undefined
}

/** Attributes of a file in the namespace. */
export interface FileAttributes {
  mode: number
  mtimeNs: bigint
}

/** The modes of new files and folders until they get their own, which may be private. */
export const NEW_FOLDER_MODE = 0o700
const NEW_FILE_MODE = 0o600
const ANY_FILE_MODE = 0o666

/** Without set-id and sticky bits, which only the owner of this machine should set. */
const PERMISSIONS = 0o777

/** Some file systems, such as FAT, have no permissions. That is no error, because the bytes matter more. */
export function restoreAttributes(path: string, { mode, mtimeNs }: FileAttributes): void {
  const ifSupported = (call: () => void) => {
    try {
      call()
    } catch (error) {
      if (!isUnsupported(error)) throw error
    }
  }
  ifSupported(() => chmodSync(localPath(path), mode & PERMISSIONS))
  const seconds = Number(mtimeNs) / 1e9
  // Node interprets a negative number as the current time.
  const time = seconds < 0 ? new Date(seconds * 1000) : seconds
  ifSupported(() => utimesSync(localPath(path), time, time))
}

/** Whether the file system, or the system, refuses this kind of call. */
export function isUnsupported(error: unknown): boolean {
  const { code = '', syscall } = error as NodeJS.ErrnoException
  return syscall !== undefined && ['EPERM', 'ENOTSUP', 'ENOSYS'].includes(code)
}

/** Returns a unique name in the folder of `path`. After a crash, leftovers are recognised by their ending. */
export function temporaryBeside(path: string): string {
  const tag = randomBytes(6).toString('hex')
  // Shortened to leave room for the tag, because most file systems allow 255 bytes.
  const stem = Buffer.from(basename(path))
    .subarray(0, 200)
    .toString()
    .replace(/\uFFFD+$/, '')
  return join(dirname(path), `.${stem}.${tag}.dps-part`)
}

/** Creates an empty file beside `path`, which the node can write. Returns its attributes here. */
export async function emptyFileBeside(
  path: string,
  attributes: FileAttributes | undefined,
): Promise<{ path: string; dev: string; ino: string }> {
  const temporary = temporaryBeside(path)
  const handle = await createFile(temporary, attributes !== undefined).catch((error) => {
    throw localError(path, error)
  })
  try {
    const { dev, ino } = await handle.stat({ bigint: true })
    return { path: temporary, dev: String(dev), ino: String(ino) }
  } finally {
    await handle.close()
  }
}

/** @param hasAttributes true if the caller sets mode and time next */
function createFile(path: string, hasAttributes: boolean): Promise<FileHandle> {
  return open(localPath(path), 'wx', hasAttributes ? NEW_FILE_MODE : ANY_FILE_MODE)
}

/** Writes to a temporary name and renames the file, so that nobody reads an incomplete one. */
export async function writeFile(
  context: CommandContext,
  client: Downloader,
  { cid, sizeBytes, path, force, attributes, written }: WriteFileInit,
): Promise<void> {
  const temporary = written ?? temporaryBeside(path)
  try {
    if (written === undefined) {
      await download(context, client, {
        cid,
        sizeBytes,
        path: temporary,
        hasAttributes: attributes !== undefined,
        onBytes: showBytes(context, sizeBytes),
      })
    }
    if (attributes !== undefined) restoreAttributes(temporary, attributes)
    // Checked again, because rename() would replace a file that was created in the meantime.
    if (!force && lstatSync(path, { throwIfNoEntry: false })) {
      throw new DpsError('ALREADY_EXISTS', `${path} exists`, { hint: 'overwrite it with: --force' })
    }
    await rename(temporary, path)
  } catch (error) {
    await rm(temporary, { force: true })
    throw localError(path, error)
  }
}

function showBytes(context: CommandContext, totalBytes: number): (bytes: number) => void {
  let done = 0
  return (bytes) => {
    done += bytes
    context.progress.update(done, totalBytes)
  }
}

export async function exists(path: string): Promise<boolean> {
  return await lstat(path).then(
    () => true,
    () => false,
  )
}

export interface DownloadInit {
  cid: string
  sizeBytes: number
  /** Must not exist. */
  path: string
  /** True if the caller sets mode and time next. */
  hasAttributes: boolean
  /** How long the node waits for a peer with the next bytes. @default the setting `get.timeout` */
  timeoutMs?: number | undefined
  onBytes(bytes: number): void
}

/** Like {@link download}, for bytes that have arrived. For a small file, threads would cost more than they save. */
export function writeBytes(
  bytes: Uint8Array,
  { cid, sizeBytes, path, hasAttributes, onBytes }: DownloadInit,
): void {
  if (bytes.length !== sizeBytes) throw wrongSize(cid, bytes.length, sizeBytes)
  const mode = hasAttributes ? NEW_FILE_MODE : ANY_FILE_MODE
  writeFileSync(localPath(path), bytes, { flag: 'wx', mode })
  onBytes(sizeBytes)
}

function wrongSize(cid: string, seen: number, sizeBytes: number): DpsError {
  const message = `${cid}: received ${count(seen, 'byte')} instead of ${sizeBytes}`
  return new DpsError('DATA_LOSS', message, { hint: 'run it again' })
}

// HTTP delivers pieces of 64 KiB. A system call for each would cost more than copying them.
const WRITE_BYTES = 1024 * 1024

/** Writes the bytes of a file to a new path. @throws DATA_LOSS if their number is wrong */
export async function download(
  context: CommandContext,
  client: Downloader,
  { cid, sizeBytes, path, hasAttributes, timeoutMs, onBytes }: DownloadInit,
): Promise<void> {
  const { settings, signal } = context
  const handle = await createFile(path, hasAttributes)
  try {
    let seen = 0
    if (sizeBytes > 0) {
      const options = { timeoutMs: timeoutMs ?? settings.get.timeoutMs, signal }
      const writer = new BatchWriter(handle)
      try {
        const { body } = await client.download(cid, options)
        for await (const piece of body) {
          seen += piece.length
          if (seen > sizeBytes) break
          await writer.write(piece)
          onBytes(piece.length)
        }
      } finally {
        await writer.flush()
      }
    }
    if (seen !== sizeBytes) throw wrongSize(cid, seen, sizeBytes)
    await handle.truncate(sizeBytes)
  } finally {
    await handle.close()
  }
}

/** Collects pieces and writes them together. The next pieces are read while the previous ones are written. */
class BatchWriter {
  readonly #handle: FileHandle
  #batch: Uint8Array[] = []
  #batchBytes = 0
  #offset = 0
  #writing: Promise<void> = Promise.resolve()

  constructor(handle: FileHandle) {
    this.#handle = handle
  }

  async write(piece: Uint8Array): Promise<void> {
    this.#batch.push(piece)
    this.#batchBytes += piece.length
    if (this.#batchBytes >= WRITE_BYTES) await this.#writeBatch()
  }

  async flush(): Promise<void> {
    await this.#writeBatch()
    await this.#writing
  }

  async #writeBatch(): Promise<void> {
    await this.#writing
    this.#writing = writeSparse(this.#handle, this.#batch, this.#offset)
    this.#offset += this.#batchBytes
    this.#batch = []
    this.#batchBytes = 0
    // The next batch or the flush throws the error.
    this.#writing.catch(() => {})
  }
}

/** Gives errors of the local file system exit code 1. In an answer of the node, their codes have others. */
export function localError(path: string, error: unknown): unknown {
  if (!(error instanceof Error) || !('syscall' in error)) return error
  const { code, message } = toDpsError(error)
  return new DpsError(code, message.includes(path) ? message : `${path}: ${message}`, {
    cause: error,
    exitCode: 1,
  })
}
