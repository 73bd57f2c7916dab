/** Readers that give files, pipes and uploads a common interface for filling buffers. */
import type { FileHandle } from 'node:fs/promises'
import { type AbortOptions, copyBytes, doneWith, raceSignal } from '../base/index.js'

export interface ByteReader {
  /** True once a call has reached the end of the source. */
  readonly hasEnded: boolean
  /**
   * Resolves once `bytesMin` bytes can be read without blocking, or the source has ended. Waits
   * briefly for more data, up to `bytesMax` bytes.
   */
  gather(bytesMin: number, bytesMax: number, options?: AbortOptions): Promise<void>
  /**
   * Copies the bytes that are available without blocking to `into`, and returns how many were
   * copied.
   */
  fill(into: Uint8Array, options?: AbortOptions): Promise<number>
}

/**
 * Time, in milliseconds, to wait for more data. A fast source delivers several megabytes in this
 * time, and one large buffer is cheaper to process than many small ones.
 */
const GATHER_MS = 50
/**
 * Time, in milliseconds, to wait for more data at the start of a file. A file that arrives in full
 * within this time needs only one message and one write barrier per holder.
 */
const FIRST_GATHER_MS = 250

/**
 * A {@link ByteReader} that reads sequentially from an open file. The caller is responsible for
 * closing the handle.
 */
export class FileReader implements ByteReader {
  readonly #handle: FileHandle
  hasEnded = false

  constructor(handle: FileHandle) {
    this.#handle = handle
  }

  /** Resolves immediately, because a file's data is always available. */
  async gather(): Promise<void> {}

  /** Reads until `into` is full or the file ends, and returns the number of bytes read. */
  async fill(into: Uint8Array, options: AbortOptions = {}): Promise<number> {
    let filled = 0
    while (filled < into.length) {
      options.signal?.throwIfAborted()
      const { bytesRead } = await this.#handle.read(into, filled, into.length - filled, null)
      if (bytesRead === 0) {
        this.hasEnded = true
        break
      }
      filled += bytesRead
    }
    return filled
  }
}

/**
 * A {@link ByteReader} for a stream. Received data stays in the stream's own buffers, so the caller
 * does not have to hold a buffer while it waits for a slow source.
 */
export class StreamReader implements ByteReader {
  readonly #source: AsyncIterator<Uint8Array>
  #pieces: Uint8Array[] = []
  #bytes = 0
  /** The pending request for the next piece, if any. */
  #next: Promise<IteratorResult<Uint8Array>> | undefined
  #gatherMs = FIRST_GATHER_MS
  hasEnded = false

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]()
  }

  /**
   * Buffers data from the stream until `bytesMax` bytes are available, the stream ends, or a short
   * timeout has passed and at least `bytesMin` bytes are available.
   */
  async gather(bytesMin: number, bytesMax: number, { signal }: AbortOptions = {}): Promise<void> {
    let interrupt: (() => void) | undefined
    let isLate = false
    const timer = setTimeout(() => {
      isLate = true
      interrupt?.()
    }, this.#gatherMs)
    this.#gatherMs = GATHER_MS
    try {
      while (!this.hasEnded && this.#bytes < bytesMax) {
        if (isLate && this.#bytes >= bytesMin) return
        this.#next ??= this.#source.next()
        const arriving = this.#next
        const next = await (this.#bytes < bytesMin
          ? raceSignal(arriving, signal)
          : new Promise<IteratorResult<Uint8Array> | undefined>((resolve, reject) => {
              interrupt = () => resolve(undefined)
              arriving.then(resolve, reject)
            }))
        if (next === undefined) return
        this.#next = undefined
        if (next.done) this.hasEnded = true
        else {
          this.#pieces.push(next.value)
          this.#bytes += next.value.length
        }
      }
    } finally {
      clearTimeout(timer)
    }
  }

  /**
   * Moves buffered data to `into` without waiting for more, and returns the number of bytes copied.
   */
  async fill(into: Uint8Array): Promise<number> {
    let filled = 0
    let used = 0
    for (const piece of this.#pieces) {
      const taken = piece.subarray(0, into.length - filled)
      copyBytes(into, taken, filled)
      filled += taken.length
      if (taken.length < piece.length) {
        this.#pieces[used] = piece.subarray(taken.length)
        break
      }
      doneWith(piece)
      used++
    }
    this.#pieces.splice(0, used)
    this.#bytes -= filled
    return filled
  }

  /** Tells the source that no more data will be read. */
  async close(): Promise<void> {
    const closed = this.#source.return?.()
    // If a read is still pending, `return` waits for it, possibly forever, so don't await it in
    // that case.
    if (this.#next === undefined) await closed
    else for (const ending of [closed, this.#next]) ending?.catch(() => {})
  }
}
