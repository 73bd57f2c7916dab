/**
 * Sends chunks to the disk of one peer. Chunks that wait at the same time share messages, so that
 * many small ones cost few round trips.
 */

import { type AbortOptions, Batcher, firstUpTo } from '../base/index.js'
import { type RequestIds, sharedRequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import { STORE_CHUNKS_MAX } from './codec.js'

/**
 * Bytes that are sent and not answered yet. Below the server's limit, at which it would stop
 * reading other requests too.
 */
const WINDOW_BYTES = 12 * 1024 * 1024
const MESSAGES_MAX = 12
/** While this many messages are unanswered, small chunks wait, so that several of them share a message. */
const SMALL_MESSAGES_MAX = 2
/** A message takes no further chunk at this size. Smaller than the window, to fill it evenly. */
const MESSAGE_BYTES = 1024 * 1024
/** Further room in a message, so that the manifest of a file goes with its last chunks. */
const MANIFEST_BYTES = 1024

/** Chunks that one peer has taken, and that may not be on its disk yet. */
export interface Unsynced {
  /** The ids of the peer's processes that took the chunks. Each restart has a new id. */
  readonly runIds: Set<string>
}

export interface StoreOptions extends AbortOptions {
  /** Lets the peer answer before its disk has the chunks. The caller must then pass this to `ChunkClient.sync`. */
  unsynced?: Unsynced | undefined
  /** See `ChunkPutOptions.isBackground`. It must be the same for all chunks of a lease. */
  isBackground?: boolean | undefined
  /** Of the request that writes the chunks, for the peer's log. */
  ids?: RequestIds | undefined
}

interface Waiting {
  lease: string
  unsynced: Unsynced | undefined
  chunk: NewChunk
  sizeBytes: number
  signal: AbortSignal | undefined
  isBackground: boolean | undefined
  ids: RequestIds | undefined
}

/** Sends one message. Tells for each chunk whether it was new. */
export type SendChunks = (
  lease: string,
  chunks: readonly NewChunk[],
  unsynced: Unsynced | undefined,
  /** False once nobody wants to wait for room on the peer's disk. */
  mayWait: () => boolean,
  ids: RequestIds,
) => Promise<boolean[]>

export class StoreQueue {
  readonly #send: SendChunks
  readonly #batcher = new Batcher<Waiting, boolean>({
    concurrency: MESSAGES_MAX,
    choose: (waiting) => this.#nextMessage(waiting),
    handle: (batch) => this.#sendMessage(batch),
  })
  /** The chunks that wait or are not answered. */
  #chunks = 0
  /** The messages that are not answered, and their size. */
  #messages = 0
  #bytes = 0

  constructor(send: SendChunks) {
    this.#send = send
  }

  get isIdle(): boolean {
    return this.#chunks === 0
  }

  /** Resolves when the chunk is on the peer's disk: true if it was new there. It isn't sent after `signal` has aborted. */
  add(lease: string, chunk: NewChunk, options: StoreOptions): Promise<boolean> {
    const { signal, unsynced, isBackground, ids } = options
    const sizeBytes = chunk.bytes.byteLength
    this.#chunks++
    return this.#batcher.add({ lease, unsynced, chunk, signal, isBackground, ids, sizeBytes })
  }

  /** The first chunk, and the next ones that can share its message. */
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
    const { lease, unsynced, signal } = batch[0]!
    const bytes = bytesOf(batch)
    this.#messages++
    this.#bytes += bytes
    try {
      signal?.throwIfAborted()
      const stored = await this.#send(
        lease,
        batch.map(({ chunk }) => chunk),
        unsynced,
        () => batch.some((each) => !each.isBackground && !each.signal?.aborted),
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
