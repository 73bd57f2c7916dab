/**
 * Sends chunks to the disk of one peer. Chunks that wait at the same time share messages, so that
 * many small ones cost few round trips.
 */
import type { AbortOptions } from '../base/index.js'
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

/** Chunks that one peer has taken, and that may not be on its disk yet. */
export interface Unsynced {
  /** The ids of the peer's processes that took the chunks. Each restart has a new id. */
  readonly runIds: Set<string>
}

export interface StoreOptions extends AbortOptions {
  /** Lets the peer answer before its disk has the chunks. The caller must then pass this to `ChunkClient.sync`. */
  unsynced?: Unsynced | undefined
}

interface Waiting {
  lease: string
  unsynced: Unsynced | undefined
  chunk: NewChunk
  signal: AbortSignal | undefined
  resolve(stored: boolean): void
  reject(error: unknown): void
}

/** Sends one message. Tells for each chunk whether it was new. */
export type SendChunks = (
  lease: string,
  chunks: readonly NewChunk[],
  unsynced: Unsynced | undefined,
) => Promise<boolean[]>

export class StoreQueue {
  readonly #send: SendChunks
  #waiting: Waiting[] = []
  #waitingBytes = 0
  #messages = 0
  #bytes = 0
  #isFlushing = false

  constructor(send: SendChunks) {
    this.#send = send
  }

  get isIdle(): boolean {
    return this.#messages === 0 && this.#waiting.length === 0
  }

  /**
   * Resolves when the chunk is on the peer's disk: true if it was new there. Chunks that wait when
   * `signal` aborts are not sent, and their promises stay pending.
   */
  add(lease: string, chunk: NewChunk, { signal, unsynced }: StoreOptions): Promise<boolean> {
    if (!this.#isFlushing) {
      this.#isFlushing = true
      // Runs at the end of this event-loop turn, so that chunks of other callers join.
      setImmediate(() => this.#flush())
    }
    return new Promise<boolean>((resolve, reject) => {
      this.#waiting.push({ lease, unsynced, chunk, signal, resolve, reject })
      this.#waitingBytes += chunk.bytes.byteLength
    })
  }

  #flush(): void {
    this.#isFlushing = false
    while (this.#messages < (this.#fillsMessage() ? MESSAGES_MAX : SMALL_MESSAGES_MAX)) {
      this.#keep(this.#waiting.filter(({ signal }) => !signal?.aborted))
      const [first] = this.#waiting
      if (first === undefined) return
      if (this.#bytes > 0 && this.#bytes + first.chunk.bytes.byteLength > WINDOW_BYTES) return
      this.#sendOne(first)
    }
  }

  #fillsMessage(): boolean {
    return this.#waitingBytes >= MESSAGE_BYTES || this.#waiting.length >= STORE_CHUNKS_MAX
  }

  #keep(waiting: Waiting[]): void {
    this.#waiting = waiting
    this.#waitingBytes = waiting.reduce((sum, { chunk }) => sum + chunk.bytes.byteLength, 0)
  }

  /** Sends this chunk, and the next ones that can share its message. */
  #sendOne({ lease, unsynced }: Waiting): void {
    const taken: Waiting[] = []
    const left: Waiting[] = []
    let bytes = 0
    for (const each of this.#waiting) {
      const { byteLength } = each.chunk.bytes
      const fits = taken.length < STORE_CHUNKS_MAX && bytes + byteLength <= MESSAGE_BYTES
      const isAlike = each.lease === lease && each.unsynced === unsynced
      if (isAlike && (taken.length === 0 || fits)) {
        taken.push(each)
        bytes += byteLength
      } else left.push(each)
    }
    this.#keep(left)
    this.#messages++
    this.#bytes += bytes
    const chunks = taken.map(({ chunk }) => chunk)
    this.#send(lease, chunks, unsynced)
      .then(
        (stored) => {
          for (const [i, { resolve }] of taken.entries()) resolve(stored[i] === true)
        },
        (error) => {
          for (const { reject } of taken) reject(error)
        },
      )
      .finally(() => {
        this.#messages--
        this.#bytes -= bytes
        this.#flush()
      })
  }
}
