/** Downloads file data from a node and writes it to new local files. */

import { chmodSync, writeFileSync } from 'node:fs'
import { chmod, type FileHandle, lstat, open } from 'node:fs/promises'
import { DpsError, renamePath, toDpsError, WriteWatch, writeSparse } from '../../base/index.js'
import { compareDigests, localPath, sha256 } from '../../content/index.js'
import { type FileAttributes, NEW_FILE_MODE, saveFile, statOf } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import type { ChunkDigest, Downloader } from '../api/downloaders.js'
import { isInterruption } from '../api/retrying-node.js'
import { count } from '../output/format.js'
import { isDiskFull, requireSpace } from './free-space.js'
import { DownloadParts, removeParts } from './parts.js'
import { ReusableChunks } from './reusable-chunks.js'

export interface WriteFileInit {
  cid: string
  sizeBytes: number
  path: string
  force: boolean
  attributes?: FileAttributes
  /** Whether to take unchanged chunks from the file that is replaced, instead of downloading them. */
  reusesChunks?: boolean
  /** Identifies the name, if the file is one of its versions. A part of any version is then resumed. */
  nameId?: string | undefined
}

const ANY_FILE_MODE = 0o666

/**
 * Returns the permissions of the file that a download replaces, if the download brings none of its
 * own. They are kept, so that an update doesn't make a private file readable.
 */
function modeToKeep({ finalPath, hasAttributes }: DownloadInit): number | undefined {
  const stats = hasAttributes ? undefined : statOf(finalPath)
  return stats?.isFile() ? stats.mode & 0o777 : undefined
}

/**
 * Downloads one file and moves it into place. If the download is interrupted or the disk fills up,
 * the partial file is kept so that the next run can resume.
 *
 * @throws the errors of {@link requireSpace}, {@link saveFile} and {@link download}
 */
export async function writeFile(
  context: CommandContext,
  client: Downloader,
  { cid, sizeBytes, path, force, attributes, reusesChunks, nameId }: WriteFileInit,
): Promise<void> {
  await requireSpace(path, sizeBytes)
  const hasAttributes = attributes !== undefined
  const reusable = force && reusesChunks ? await ReusableChunks.of(path, context.signal) : undefined
  const { path: temporary, earlier } = await new DownloadParts().begin(path, nameId ?? cid)
  const init = { cid, sizeBytes, hasAttributes, earlier, onBytes: showBytes(context, sizeBytes) }
  try {
    await saveFile(path, { force, attributes, temporary }, (unfinished) =>
      download(context, client, { ...init, reusable, path: unfinished, finalPath: path }),
    )
  } catch (error) {
    const mayPass =
      isInterruption(error) || isDiskFull(error) || toDpsError(error).code === 'UNAVAILABLE'
    if (mayPass && client.chunks && statOf(temporary)?.size) noteKept(context)
    else await removeParts([temporary])
    throw error
  } finally {
    await removeParts(earlier)
  }
}

/** Tells the user that a partial download was kept, and how to resume it. */
export function noteKept(context: CommandContext): void {
  context.noteAsIs(
    'note: the partial download is kept in a hidden .dps-part file or folder next to the output; run the command again to resume',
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
  /** The path to write to, which must not exist yet. */
  path: string
  /** The path that the file will have once the command finishes. */
  finalPath: string
  /**
   * Existing local files whose leading bytes may be reusable. The first usable one is moved to
   * `path`.
   */
  earlier?: readonly string[]
  /** The local files from which unchanged chunks are copied. */
  reusable?: ReusableChunks | undefined
  /** True if the caller will set the mode and modification time afterwards. */
  hasAttributes: boolean
  /**
   * How long the node waits for a peer that has the next bytes, in milliseconds.
   * @default the setting `get.timeout`
   */
  timeoutMs?: number | undefined
  onBytes(bytes: number): void
}

/**
 * Writes a small file whose bytes are already in memory. It uses synchronous I/O, because for small
 * files the overhead of the thread pool outweighs its benefit.
 */
export function writeBytes(bytes: Uint8Array, init: DownloadInit): void {
  const { cid, sizeBytes, path, hasAttributes, onBytes } = init
  if (bytes.length !== sizeBytes) throw wrongSize(cid, bytes.length, sizeBytes)
  const keptMode = modeToKeep(init)
  const mode = hasAttributes || keptMode !== undefined ? NEW_FILE_MODE : ANY_FILE_MODE
  writeFileSync(localPath(path), bytes, { flag: 'wx', mode })
  try {
    if (keptMode !== undefined) chmodSync(localPath(path), keptMode)
  } catch {
    // Some file systems don't support permissions.
  }
  onBytes(sizeBytes)
}

function wrongSize(cid: string, seen: number, sizeBytes: number): DpsError {
  const message = `${cid}: received ${count(seen, 'byte')} instead of ${sizeBytes}`
  return new DpsError('DATA_LOSS', message, { hint: 'run the command again' })
}

// HTTP delivers data in 64 KiB pieces. Batching them is cheaper than making a system call for each.
const WRITE_BYTES = 1024 * 1024

/**
 * Downloads a file to a new path, reusing the verified prefix of an earlier partial download if
 * there is one, and the chunks that local files already have.
 *
 * @throws DATA_LOSS if the size is wrong, or if another program modified the file during the
 *   download
 */
export async function download(
  context: CommandContext,
  client: Downloader,
  init: DownloadInit,
): Promise<void> {
  const { cid, sizeBytes, path, hasAttributes, timeoutMs, onBytes } = init
  const { settings, signal } = context
  const keptMode = modeToKeep(init)
  const isPrivate = hasAttributes || keptMode !== undefined
  let handle = await open(localPath(path), 'wx', isPrivate ? NEW_FILE_MODE : ANY_FILE_MODE)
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
      if (seen < sizeBytes) client.noteResumed?.(seen)
    }
    const watch = new WriteWatch(handle.fd)
    const write = async (bytes: Uint8Array, offset: number) => {
      seen += bytes.length
      if (seen > sizeBytes) throw wrongSize(cid, seen, sizeBytes)
      await watch.runOwnWrite(() => writeSparse(handle, [bytes], offset))
      onBytes(bytes.length)
    }
    const downloadUpTo = async (end: number) => {
      if (seen >= end) return
      const range = { offset: seen, ...(end < sizeBytes && { length: end - seen }) }
      if (client.writeTo)
        return await client.writeTo(cid, { ...range, paths: [path, init.finalPath], write })
      const options = { ...range, timeoutMs: timeoutMs ?? settings.get.timeoutMs, signal }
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
    const local = client.chunks && (await init.reusable?.find(client.chunks(cid), init.finalPath))
    for (const { offset, read } of local ?? []) {
      signal.throwIfAborted()
      const bytes = offset < seen ? undefined : await read()
      if (bytes === undefined) continue
      await downloadUpTo(offset)
      if (seen !== offset) throw wrongSize(cid, seen, sizeBytes)
      await write(bytes, offset)
    }
    await downloadUpTo(sizeBytes)
    if (seen !== sizeBytes) throw wrongSize(cid, seen, sizeBytes)
    await watch.runOwnWrite(() => handle.truncate(sizeBytes))
    if (watch.isChangedOrReplaced(localPath(path))) await verify(client, init)
    // Some file systems don't support permissions.
    if (keptMode !== undefined) await handle.chmod(keptMode).catch(() => {})
  } finally {
    await handle.close()
  }
}

/**
 * Reads a written file back and compares it with its chunk digests. If the source can't list
 * chunks, only the size is checked.
 *
 * @throws DATA_LOSS if the file doesn't match
 */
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
    const message = `another program modified the partial download ${path}`
    throw new DpsError('DATA_LOSS', message, { hint: 'run the command again' })
  } finally {
    await handle.close()
  }
}

/** Replaces the empty file at `path` with the first usable file in `earlier`, if there is one. */
async function takeOver({ path, earlier = [] }: DownloadInit, mode: number): Promise<void> {
  const to = localPath(path)
  const move = async (from: string | Buffer) => {
    const stats = await lstat(from)
    if (!stats.isFile() || stats.nlink > 1 || stats.size === 0) return false
    await renamePath(from, to)
    return true
  }
  // Ignore failures, because a concurrent command may have taken the file first.
  for (const each of earlier) if (await move(localPath(each)).catch(() => false)) break
  // Some file systems don't support permissions.
  await chmod(to, mode).catch(() => {})
}

/**
 * Returns the length, in bytes, of the longest prefix of a file that matches the given chunk
 * digests.
 */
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

/**
 * Buffers pieces of a download and writes them in batches. The next batch is received while the
 * previous one is being written.
 */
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
    this.#writing = this.#watch.runOwnWrite(() =>
      writeSparse(this.#handle, this.#batch, this.#offset),
    )
    this.#offset += this.#batchBytes
    this.#batch = []
    this.#batchBytes = 0
    // The error is rethrown by the next batch or by `flush`.
    this.#writing.catch(() => {})
  }
}
