/** Gets the bytes of files from a node, and writes them to new local files. */

import { writeFileSync } from 'node:fs'
import { chmod, type FileHandle, lstat, open } from 'node:fs/promises'
import { DpsError, renamePath, toDpsError, WriteWatch, writeSparse } from '../../base/index.js'
import { compareDigests, localPath, sha256 } from '../../content/index.js'
import { type FileAttributes, NEW_FILE_MODE, saveFile, statOf } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import type { ChunkDigest, Downloader } from '../api/downloaders.js'
import { isCut } from '../api/lasting-node.js'
import { count } from '../output/format.js'
import { DownloadParts, removeParts } from './parts.js'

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

/** Saves one file. After a cut, its part stays for the next command. @throws as {@link saveFile} and {@link download} do */
export async function writeFile(
  context: CommandContext,
  client: Downloader,
  { cid, sizeBytes, path, force, attributes }: WriteFileInit,
): Promise<void> {
  const hasAttributes = attributes !== undefined
  const { path: temporary, earlier } = await new DownloadParts().begin(path, cid)
  const init = { cid, sizeBytes, hasAttributes, earlier, onBytes: showBytes(context, sizeBytes) }
  try {
    await saveFile(path, { force, attributes, temporary }, (unfinished) =>
      download(context, client, { ...init, path: unfinished, finalPath: path }),
    )
  } catch (error) {
    const mayPass = isCut(error) || toDpsError(error).code === 'UNAVAILABLE'
    if (mayPass && client.chunks && statOf(temporary)?.size) noteKept(context)
    else await removeParts([temporary])
    throw error
  } finally {
    await removeParts(earlier)
  }
}

export function noteKept(context: CommandContext): void {
  context.noteAsIs(
    'note: what has arrived stays in a hidden .dps-part beside the output; repeat the command to go on',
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
  /** The path that the file will have when the command has ended. */
  finalPath: string
  /** Files that may begin with the right bytes. The first one that exists is moved to `path`. */
  earlier?: readonly string[]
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

/** Writes the bytes of a file to a new path. @throws DATA_LOSS if their number is wrong, or another program has changed them */
export async function download(
  context: CommandContext,
  client: Downloader,
  init: DownloadInit,
): Promise<void> {
  const { cid, sizeBytes, path, hasAttributes, timeoutMs, onBytes } = init
  const { settings, signal } = context
  let handle = await createFile(path, hasAttributes)
  try {
    let seen = 0
    if (client.chunks && init.earlier?.length) {
      const { mode } = await handle.stat()
      // Windows can't replace a file while it is open.
      await handle.close()
      await takeOver(init, mode)
      handle = await open(localPath(path), 'r+')
      if ((await handle.stat()).size > 0)
        seen = await matchingBytes(handle, client.chunks(cid), onBytes)
      await handle.truncate(seen)
    }
    const watch = new WriteWatch(handle.fd)
    if (seen < sizeBytes && client.writeTo) {
      const write = async (bytes: Uint8Array, offset: number) => {
        seen += bytes.length
        if (seen > sizeBytes) throw wrongSize(cid, seen, sizeBytes)
        await watch.own(() => writeSparse(handle, [bytes], offset))
        onBytes(bytes.length)
      }
      await client.writeTo(cid, { offset: seen, paths: [path, init.finalPath], write })
    } else if (seen < sizeBytes) {
      const options = { offset: seen, timeoutMs: timeoutMs ?? settings.get.timeoutMs, signal }
      const writer = new BatchWriter(handle, seen, watch)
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
    await watch.own(() => handle.truncate(sizeBytes))
    if (watch.isDisturbed(localPath(path))) await verify(client, init)
  } finally {
    await handle.close()
  }
}

/** Reads a written file back. A source that lists no chunks leaves only the size to compare. @throws DATA_LOSS */
async function verify(client: Downloader, { cid, sizeBytes, path }: DownloadInit): Promise<void> {
  const handle = await open(localPath(path), 'r')
  try {
    let listedBytes = 0
    const listed = async function* () {
      for await (const chunk of client.chunks?.(cid) ?? []) {
        listedBytes += chunk.sizeBytes
        yield chunk
      }
    }
    const rightBytes = await matchingBytes(handle, listed(), () => {})
    if (rightBytes === listedBytes && (await handle.stat()).size === sizeBytes) return
    const message = `another program has changed the unfinished download ${path}`
    throw new DpsError('DATA_LOSS', message, { hint: 'run it again' })
  } finally {
    await handle.close()
  }
}

/** Replaces the empty file at `path` with the best of the local ones, if there is any. */
async function takeOver({ path, earlier = [] }: DownloadInit, mode: number): Promise<void> {
  const to = localPath(path)
  const move = async (from: string | Buffer) => {
    const stats = await lstat(from)
    if (!stats.isFile() || stats.nlink > 1 || stats.size === 0) return false
    await renamePath(from, to)
    return true
  }
  // Another command may be faster.
  for (const each of earlier) if (await move(localPath(each)).catch(() => false)) break
  // Some file systems have no permissions.
  await chmod(to, mode).catch(() => {})
}

/** The length of the beginning of a file that has the digests of these chunks. */
export async function matchingBytes(
  handle: FileHandle,
  chunks: AsyncIterable<ChunkDigest>,
  onBytes: (bytes: number) => void,
): Promise<number> {
  let offset = 0
  for await (const { digest, sizeBytes } of chunks) {
    const { buffer, bytesRead } = await handle.read(
      Buffer.allocUnsafe(sizeBytes),
      0,
      sizeBytes,
      offset,
    )
    if (bytesRead < sizeBytes || compareDigests(sha256(buffer), digest) !== 0) break
    offset += sizeBytes
    onBytes(sizeBytes)
  }
  return offset
}

/** Collects pieces and writes them together. The next pieces are read while the previous ones are written. */
class BatchWriter {
  readonly #handle: FileHandle
  readonly #watch: WriteWatch
  #batch: Uint8Array[] = []
  #batchBytes = 0
  #offset: number
  #writing: Promise<void> = Promise.resolve()

  constructor(handle: FileHandle, offset: number, watch: WriteWatch) {
    this.#handle = handle
    this.#watch = watch
    this.#offset = offset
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
    this.#writing = this.#watch.own(() => writeSparse(this.#handle, this.#batch, this.#offset))
    this.#offset += this.#batchBytes
    this.#batch = []
    this.#batchBytes = 0
    // The next batch or the flush throws the error.
    this.#writing.catch(() => {})
  }
}
