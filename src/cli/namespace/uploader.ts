/**
 * Uploads files, folders and symlinks to the drive, for `put` and `put --move`. Callers hand over
 * many entries at once, and this module keeps the connection busy without waiting for any of them.
 *
 * - Files that fit into a request are sent in batches (`put-batches.ts`). Larger ones are streamed,
 *   and resumed after an interruption.
 * - A file that may already be in the drive is first offered by its CID, and sent only if the node
 *   asks for it. As in a local `put`, its content decides, and not its size and time.
 * - A window limits the bytes that are being read or have not been acknowledged.
 */

import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import type { BigIntStats } from 'node:fs'
import { hostname } from 'node:os'
import {
  type PathEntry,
  type PutAdded,
  type PutEvent,
  RUNNING_BYTES_MAX,
} from '../../api-protocol/index.js'
import { ByteWindow, childController, toDpsError } from '../../base/index.js'
import { type ApiClient, keptChunks } from '../../client/index.js'
import {
  type Chunking,
  cutPieces,
  FileTreeBuilder,
  formatCid,
  sha256,
} from '../../content/index.js'
import { attributesOf, chunkingOf, FileLimit } from '../../ingest/index.js'
import { readConsistently } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import { entryAt } from '../api/paths.js'
import type { RetryingNode } from '../api/retrying-node.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { skipUploadedChunks } from './file-parts.js'
import { BATCHED_BYTES_MAX, PutBatches, type PutBatchesInit } from './put-batches.js'

const MIB = 1024 * 1024
/** Maximum number of bytes in flight. It fills a line of 1 Gbit/s with 400 ms. */
const WINDOW_BYTES = RUNNING_BYTES_MAX
/** The part of the window that a streamed file takes. Each stream needs its own connection. */
const STREAM_BYTES = WINDOW_BYTES / 8
/**
 * Minimum size, in bytes, of a file whose stream is resumed. Smaller files are simply sent again.
 */
const RESUMED_BYTES_MIN = 512 * 1024
/**
 * Maximum number of attempts when an upload fails with `CONTENT_GONE`. That happens if the partial
 * upload, or a file with the same bytes, is removed while the upload is running.
 */
const GONE_ATTEMPTS = 3

export interface UploaderInit extends PutBatchesInit {
  /** Whether to send every chunk, even if the node already has it. */
  forceRead: boolean
  /** Receives the number of bytes that are done so far, and how many of them were not sent. */
  onProgress?(doneBytes: number, unsentBytes: number): void
}

/** A local entry and its destination in the drive. */
export interface UploadItem {
  local: string
  path: string
  /** The entry's stats at the time it was listed. */
  stats: BigIntStats
}

export interface UploadConditions {
  /** Time, in milliseconds, after which the new file or folder expires. */
  ttlMs?: number
  /** The version that the destination must have, or 0 if it must not exist. */
  version?: number
}

/**
 * Uploads entries concurrently, and retries them through an outage. Each method resolves once its
 * entry is committed, and rejects with the error of that entry. Call `close` when done.
 */
export class Uploader {
  readonly #context: CommandContext
  readonly #node: RetryingNode
  readonly #init: UploaderInit
  readonly #chunking: Chunking
  readonly #batches: PutBatches
  readonly #controller: ReturnType<typeof childController>
  readonly #call: { signal: AbortSignal }
  readonly #window = new ByteWindow(WINDOW_BYTES)
  readonly #reads = new FileLimit()
  #doneBytes = 0
  #unsentBytes = 0

  /** @param node must have noted its position, so that a retry replaces nothing that is newer */
  constructor(context: CommandContext, node: RetryingNode, init: UploaderInit) {
    const { chunkSizeBytes, chunker } = init.storage
    this.#context = context
    this.#node = node
    this.#init = init
    this.#chunking = chunkingOf({ chunkSizeBytes, ...(chunker && { chunker }) })
    this.#controller = childController(context.signal)
    this.#call = { signal: this.#controller.signal }
    setMaxListeners(0, this.signal)
    this.#batches = new PutBatches(context, node, init, this.signal)
  }

  /** Aborts when the uploader is closed or the command is cancelled. */
  get signal(): AbortSignal {
    return this.#call.signal
  }

  /** The number of changes for `undo` that the batches of a pass have formed. */
  get changes(): number {
    return this.#batches.changes.size
  }

  /** Cancels all entries, except those in batches that the node may already be committing. */
  close(reason?: unknown): void {
    this.#controller.abort(reason)
    this.#controller.dispose()
  }

  /**
   * Creates a folder unless it exists, in which case the result is `replaced`. Folders are created
   * in the order of the calls, so a subfolder doesn't have to wait for its parent.
   */
  async folder(item: UploadItem, conditions: UploadConditions = {}): Promise<PutAdded> {
    const { path, stats } = item
    const entry = { kind: 'directory' as const, path, ...attributesOf(stats), ...conditions }
    return (await this.#batches.sendInOrder(entry)).added!
  }

  /** Restores the attributes of new folders. Call it once their entries have been stored. */
  async restore({ path, stats }: UploadItem): Promise<void> {
    const entry = { kind: 'directory' as const, path, ...attributesOf(stats), restores: true }
    await this.#batches.sendInOrder(entry)
  }

  /** Creates a symlink. Its folder must exist. */
  async symlink(
    { path, stats }: UploadItem,
    target: string,
    { version }: Pick<UploadConditions, 'version'> = {},
  ): Promise<PutAdded> {
    const link = { path, target, version, ...attributesOf(stats) }
    return (await this.#batches.send({ kind: 'symlink', ...link })).added!
  }

  /**
   * Stores a file of a folder, which must exist.
   *
   * @param options.mayExist false if the folder is new, so that offering the file is pointless
   */
  async file(
    item: UploadItem,
    { mayExist, ...conditions }: UploadConditions & { mayExist: boolean },
  ): Promise<PutAdded> {
    const { local, path, stats } = item
    const sizeBytes = Number(stats.size)
    const entry = { kind: 'file' as const, path, ...attributesOf(stats), ...conditions }
    if (mayExist && !this.#init.forceRead && (await this.#isWorthOffering(item))) {
      const { cid, chunks } = await this.#holding(Math.min(sizeBytes, STREAM_BYTES), () =>
        this.#reads.run(stats, () => identityOf(local, this.#chunking, this.signal)),
      )
      const { added } = await this.#batches.send({ ...entry, cid })
      if (added !== undefined) {
        this.#advance(sizeBytes, sizeBytes)
        return { ...added, chunks }
      }
    }
    if (sizeBytes <= BATCHED_BYTES_MAX) {
      const outcome = await this.#holding(sizeBytes, async () => {
        const data = await this.#reads.run(stats, () => readUpTo(local, sizeBytes, this.signal))
        return data && (await this.#batches.send({ ...entry, data }))
      })
      if (outcome !== undefined) {
        this.#advance(sizeBytes)
        return outcome.added!
      }
    }
    return await this.stream(item, conditions)
  }

  /** Stores a file with a request of its own, which reports progress and can be resumed. */
  stream(item: UploadItem, conditions: UploadConditions): Promise<PutAdded> {
    return this.#holding(STREAM_BYTES, async () => {
      let added: PutAdded | undefined
      let doneBytes = 0
      const reach = (bytes: number) => {
        this.#advance(bytes - doneBytes)
        doneBytes = bytes
      }
      for await (const { event } of this.#node.stream(this.#attempts(item, conditions))) {
        if (event.case === 'progress') reach(event.value.doneBytes)
        else if (event.case === 'added') added = event.value
        else if (event.case === 'summary' && added !== undefined) {
          reach(added.sizeBytes)
          this.#init.onRedundancy?.(event.value)
          return added
        }
      }
      throw incompleteStreamError()
    })
  }

  /** Returns the function that makes each attempt at streaming a file. */
  #attempts({ local, path, stats }: UploadItem, conditions: UploadConditions) {
    const { signal } = this
    const { storage, forceRead, pass } = this.#init
    const options = {
      ...storage,
      // Always request progress events, because they also signal that an outage has ended.
      progressHz: this.#context.progressHz || 1,
      signal,
      ...attributesOf(stats),
      ...conditions,
      ...(pass !== '' && { pass }),
      sizeBytes: Number(stats.size),
      draft: Buffer.from(sha256(Buffer.from(`${hostname()} ${local}`))).toString('hex'),
    }
    const { draft: name, sizeBytes, mtimeNs } = options
    let usesKept = sizeBytes >= RESUMED_BYTES_MIN
    let isRepeated = false
    let gone = 0
    const [node, chunking] = [this.#node, this.#chunking]
    return async function* attempt(client: ApiClient): AsyncGenerator<PutEvent> {
      const isListed = usesKept && (isRepeated || !forceRead)
      isRepeated = true
      const { token: kept, indexes } = isListed
        ? await keptChunks(client, { path, name, sizeBytes, mtimeNs }, { signal })
        : { token: '', indexes: new Map<string, number>() }
      const parts = skipUploadedChunks(readConsistently(local), indexes, chunking)
      // Buffer the results until the attempt succeeds, so that a retried file is reported only
      // once.
      const results: PutEvent[] = []
      try {
        for await (const each of client.putParts(parts, path, {
          ...options,
          ...node.since,
          kept,
        })) {
          if (each.event.case === 'progress') yield each
          else results.push(each)
        }
      } catch (error) {
        const { code, reason } = toDpsError(error)
        if (reason === 'CONTENT_GONE' && ++gone < GONE_ATTEMPTS) return yield* attempt(client)
        if (code !== 'FAILED_PRECONDITION' || kept === '') throw error
        usesKept = false
        return yield* attempt(client)
      }
      yield* results
    }
  }

  /** Returns the entry at a path in the drive, or undefined if there is none. */
  async find(path: string): Promise<PathEntry | undefined> {
    try {
      return await this.#node.call((client) =>
        entryAt(client, path, { stale: false, ...this.#call }),
      )
    } catch (error) {
      if (toDpsError(error).code === 'NOT_FOUND') return undefined
      throw error
    }
  }

  /** Hashing a large file takes longer than asking whether the drive has one of that size. */
  async #isWorthOffering({ path, stats }: UploadItem): Promise<boolean> {
    if (stats.size <= BATCHED_BYTES_MAX) return true
    const there = await this.#holding(MIB, () => this.find(path))
    return there?.sizeBytes === Number(stats.size)
  }

  async #holding<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    const release = await this.#window.acquire(bytes, this.#call)
    try {
      return await work()
    } finally {
      release()
    }
  }

  #advance(bytes: number, unsentBytes = 0): void {
    this.#doneBytes += bytes
    this.#unsentBytes += unsentBytes
    this.#init.onProgress?.(this.#doneBytes, this.#unsentBytes)
  }
}

/** Reads a local file, and returns the CID and the number of chunks that a `put` would give it. */
async function identityOf(local: string, chunking: Chunking, signal: AbortSignal) {
  signal.throwIfAborted()
  const tree = new FileTreeBuilder(chunking, () => {})
  const whole = createHash('sha256')
  for await (const bytes of cutPieces(readConsistently(local), chunking)) {
    signal.throwIfAborted()
    whole.update(bytes)
    await tree.add(sha256(bytes), bytes.length)
  }
  const { cid, chunks } = await tree.finish(whole.digest())
  return { cid: formatCid(cid), chunks }
}

/** Reads a whole local file. Returns undefined if it has grown beyond `bytesMax`. */
async function readUpTo(local: string, bytesMax: number, signal: AbortSignal) {
  signal.throwIfAborted()
  const pieces: Uint8Array[] = []
  let sizeBytes = 0
  for await (const piece of readConsistently(local)) {
    sizeBytes += piece.length
    if (sizeBytes > bytesMax) return undefined
    pieces.push(piece)
  }
  return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
}
