/**
 * Sources of bytes for publishing: a file, a pipe or an upload. All of them fill buffers in the
 * same way.
 */
import type { FileHandle } from 'node:fs/promises'
import { type AbortOptions, copyBytes, doneWith, raceSignal } from '../base/index.js'

export interface ByteReader {
  /** True when a call has found the end of the source. */
  readonly hasEnded: boolean
  /**
   * Resolves when `bytesMin` bytes can be read without waiting, or the source has ended. Waits a moment
   * longer for up to `bytesMax`.
   */
  gather(bytesMin: number, bytesMax: number, options?: AbortOptions): Promise<void>
  /** Copies the bytes that are available without waiting to `into`, and returns their number. */
  fill(into: Uint8Array, options?: AbortOptions): Promise<number>
}

/**
 * Time to wait for more bytes. Fast sources deliver several megabytes in it, and large pieces cost less than
 * many small ones.
 */
const GATHER_MS = 50
/** The same for the first bytes. A file that ends within them takes one message to each holder, and one barrier there. */
const FIRST_GATHER_MS = 250

export class FileReader implements ByteReader {
  readonly #handle: FileHandle
  hasEnded = false

  constructor(handle: FileHandle) {
    this.#handle = handle
  }

  async gather(): Promise<void> {}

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
 * Reads a stream. Bytes that have arrived stay in the pieces of the stream. So the caller needs no buffer
 * while it waits for a slow source.
 */
export class StreamReader implements ByteReader {
  readonly #source: AsyncIterator<Uint8Array>
  #pieces: Uint8Array[] = []
  #bytes = 0
  /** The next piece, which was requested and has not arrived yet. */
  #next: Promise<IteratorResult<Uint8Array>> | undefined
  #gatherMs = FIRST_GATHER_MS
  hasEnded = false

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]()
  }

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

  /** Tells the source that no more is read. */
  async close(): Promise<void> {
    const closed = this.#source.return?.()
    // While a requested piece is missing, `return` waits for it, perhaps for ever. So it is not
    // awaited then.
    if (this.#next === undefined) await closed
    else for (const ending of [closed, this.#next]) ending?.catch(() => {})
  }
}
