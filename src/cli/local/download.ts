/** Gets the bytes of files from a node, and writes them to new local files. */

import { writeFileSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { DpsError, writeSparse } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { localPath } from '../../content/index.js'
import type { CommandContext } from '../api/context.js'
import { count } from '../output/format.js'
import { type FileAttributes, NEW_FILE_MODE, saveFile } from './local-writer.js'

/** The source of the bytes: a node, or programs of IPFS. */
export type Downloader = Pick<ApiClient, 'download'> & Partial<Pick<ApiClient, 'content'>>

export interface WriteFileInit {
  cid: string
  sizeBytes: number
  path: string
  force: boolean
  attributes?: FileAttributes
}

const ANY_FILE_MODE = 0o666

/** @param hasAttributes true if the caller sets mode and time next */
function createFile(path: string, hasAttributes: boolean): Promise<FileHandle> {
  return open(localPath(path), 'wx', hasAttributes ? NEW_FILE_MODE : ANY_FILE_MODE)
}

/** Saves one file. @throws as {@link saveFile} and {@link download} do */
export function writeFile(
  context: CommandContext,
  client: Downloader,
  { cid, sizeBytes, path, force, attributes }: WriteFileInit,
): Promise<void> {
  const hasAttributes = attributes !== undefined
  const init = { cid, sizeBytes, hasAttributes, onBytes: showBytes(context, sizeBytes) }
  return saveFile(path, { force, attributes }, (path) =>
    download(context, client, { ...init, path }),
  )
}

function showBytes(context: CommandContext, totalBytes: number): (bytes: number) => void {
  let done = 0
  return (bytes) => {
    done += bytes
    context.progress.update(done, totalBytes)
  }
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
