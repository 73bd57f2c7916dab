/**
 * Queues chunks for storage on one peer. Chunks that are queued at the same time are batched into
 * shared messages, so that many small chunks need only a few round trips.
 */

import { type AbortOptions, Batcher, firstUpTo } from '../base/index.js'
import { type RequestIds, sharedRequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import { STORE_CHUNKS_MAX } from './codec.js'

/**
 * Maximum number of bytes sent but not yet acknowledged. It is kept below the server's buffer
 * limit, because reaching that limit would also stop the server from reading other requests.
 */
const WINDOW_BYTES = 12 * 1024 * 1024
const MESSAGES_MAX = 12
/**
 * Number of in-flight messages at which small chunks are held back, so that several of them can
 * share one message.
 */
const SMALL_MESSAGES_MAX = 2
/**
 * Target size of a message in bytes. No more chunks are added beyond it. It is smaller than the
 * window so that the window fills evenly.
 */
const MESSAGE_BYTES = 1024 * 1024
/**
 * Extra bytes allowed in a message, so that a file's manifest can be sent together with its last
 * chunks.
 */
const MANIFEST_BYTES = 1024

/** Tracks chunks that a peer has accepted but may not have written to disk yet. */
export interface Unsynced {
  /**
   * The run ids of the peer processes that accepted the chunks. The run id changes on every
   * restart.
   */
  readonly runIds: Set<string>
}

export interface StoreOptions extends AbortOptions {
  /**
   * If set, the peer responds before the chunks are on its disk. The caller must later pass this
   * object to `ChunkClient.sync`.
   */
  unsynced?: Unsynced | undefined
  /**
   * Marks the chunks as part of a background write (see `ChunkPutOptions.isBackground`). Must be
   * the same for all chunks of a lease.
   */
  isBackground?: boolean | undefined
  /** See `ChunkPutOptions.reserveShare`. Must be the same for all chunks of a lease. */
  reserveShare?: number | undefined
  /** The ids of the request that is writing the chunks, for use in the peer's log. */
  ids?: RequestIds | undefined
}

interface Waiting {
  lease: string
  unsynced: Unsynced | undefined
  chunk: NewChunk
  sizeBytes: number
  signal: AbortSignal | undefined
  isBackground: boolean | undefined
  reserveShare: number | undefined
  ids: RequestIds | undefined
}

/** Sends one `store` message and reports, for each chunk, whether it was new to the peer. */
export type SendChunks = (
  lease: string,
  chunks: readonly NewChunk[],
  options: Pick<StoreOptions, 'unsynced' | 'reserveShare'>,
  /** Returns false once no caller is willing to wait for free space on the peer's disk. */
  mayWait: () => boolean,
  ids: RequestIds,
) => Promise<boolean[]>

/**
 * Batches the chunks to be stored on one peer into messages, and limits the number of messages and
 * bytes in flight.
 */
export class StoreQueue {
  readonly #send: SendChunks
  readonly #batcher = new Batcher<Waiting, boolean>({
    concurrency: MESSAGES_MAX,
    choose: (waiting) => this.#nextMessage(waiting),
    handle: (batch) => this.#sendMessage(batch),
  })
  /** Number of chunks that are queued or in flight. */
  #chunks = 0
  /** Number of messages in flight. `#bytes` is their total size. */
  #messages = 0
  #bytes = 0

  constructor(send: SendChunks) {
    this.#send = send
  }

  /** Whether no chunks are queued or in flight. */
  get isIdle(): boolean {
    return this.#chunks === 0
  }

  /**
   * Queues a chunk and resolves once it is on the peer's disk. The result is true if the chunk was
   * new to the peer. The chunk is not sent if `signal` is aborted while it is queued.
   */
  add(lease: string, chunk: NewChunk, options: StoreOptions): Promise<boolean> {
    const { signal, unsynced, isBackground, reserveShare, ids } = options
    const sizeBytes = chunk.bytes.byteLength
    this.#chunks++
    return this.#batcher.add({
      lease,
      unsynced,
      chunk,
      signal,
      isBackground,
      reserveShare,
      ids,
      sizeBytes,
    })
  }

  /**
   * Selects the chunks for the next message: the first queued chunk and any others that can be sent
   * with it.
   */
  #nextMessage(waiting: readonly Waiting[]): Waiting[] {
    const aborted = waiting.filter(({ signal }) => signal?.aborted)
    if (aborted.length > 0) return aborted
    const { lease, unsynced, sizeBytes } = waiting[0]!
    const isFull = waiting.length >= STORE_CHUNKS_MAX || bytesOf(waiting) >= MESSAGE_BYTES
    if (!isFull && this.#messages >= SMALL_MESSAGES_MAX) return []
    if (this.#bytes > 0 && this.#bytes + sizeBytes > WINDOW_BYTES) return []
    const alike = waiting.filter((each) => each.lease === lease && each.unsynced === unsynced)
    return firstUpTo(MESSAGE_BYTES + MANIFEST_BYTES, alike).slice(0, STORE_CHUNKS_MAX)
  }

  async #sendMessage(batch: readonly Waiting[]): Promise<boolean[]> {
    const { lease, unsynced, reserveShare, signal } = batch[0]!
    const bytes = bytesOf(batch)
    this.#messages++
    this.#bytes += bytes
    try {
      signal?.throwIfAborted()
      const stored = await this.#send(
        lease,
        batch.map(({ chunk }) => chunk),
        { unsynced, reserveShare },
        // A put that may use the reserve waits for one garbage collection at most.
        () => batch.some((each) => (!each.isBackground || reserveShare) && !each.signal?.aborted),
        sharedRequestIds(batch.flatMap(({ ids }) => ids ?? [])),
      )
      return batch.map((_, at) => stored[at] === true)
    } finally {
      this.#chunks -= batch.length
      this.#messages--
      this.#bytes -= bytes
    }
  }
}

function bytesOf(waiting: readonly Waiting[]): number {
  return waiting.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}
