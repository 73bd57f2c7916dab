/** A pool of fixed-size buffers in shared memory, which worker threads can read in place. */
import { type AbortOptions, DpsError, memoryFor } from '../base/index.js'

export interface Slab {
  /**
   * The slab's memory: `slabBytes` bytes of a SharedArrayBuffer. It is not cleared, so it may
   * contain data from its previous user.
   */
  readonly buffer: Uint8Array
  /** Returns the slab to the pool. Idempotent. */
  release(): void
}

export interface SlabPoolInit {
  slabBytes: number
  /** Maximum number of slabs. A small memory budget can lower this limit, but never below two. */
  slabs: number
}

/**
 * A pool of buffers in shared memory. All slabs are allocated on the first call to {@link acquire}.
 */
export class SlabPool {
  /** All pools whose memory is currently allocated. */
  static readonly #allocated = new Set<SlabPool>()
  readonly #slabBytes: number
  readonly #slabs: number
  readonly #free: Uint8Array[] = []
  readonly #waiting = new Set<{ give(buffer: Uint8Array): void; fail(error: unknown): void }>()
  #closed = false

  constructor({ slabBytes, slabs }: SlabPoolInit) {
    this.#slabBytes = slabBytes
    this.#slabs = Math.min(slabs, Math.max(2, Math.floor(memoryFor('slabPool') / slabBytes)))
  }

  /**
   * Releases the memory of every pool that has no slab in use. The memory is actually freed once
   * both this thread and the hash workers have run a garbage collection.
   */
  static dropUnused(): void {
    for (const pool of SlabPool.#allocated) if (pool.#free.length === pool.#slabs) pool.#drop()
  }

  /**
   * Takes a slab from the pool, waiting in FIFO order if none is free. The fixed size of the pool
   * provides backpressure.
   *
   * @throws CANCELLED if the pool is closed
   */
  acquire(options: AbortOptions = {}): Promise<Slab> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#closed) return Promise.reject(closed())
    if (!SlabPool.#allocated.has(this)) this.#allocate()
    const buffer = this.#free.pop()
    if (buffer !== undefined) return Promise.resolve(this.#lend(buffer))
    return new Promise((resolve, reject) => {
      const onAbort = () => waiter.fail(signal!.reason)
      const done = () => {
        this.#waiting.delete(waiter)
        signal?.removeEventListener('abort', onAbort)
      }
      const waiter = {
        give: (given: Uint8Array) => {
          done()
          resolve(this.#lend(given))
        },
        fail: (error: unknown) => {
          done()
          reject(error)
        },
      }
      this.#waiting.add(waiter)
      signal?.addEventListener('abort', onAbort, { once: true })
    })
  }

  /**
   * Closes the pool. Pending `acquire` calls fail with CANCELLED, and slabs that are in use remain
   * valid.
   */
  close(): void {
    this.#closed = true
    this.#drop()
    for (const waiter of [...this.#waiting]) waiter.fail(closed())
  }

  /**
   * Allocates all slabs as a single buffer. The C library gives a 32 MiB buffer its own memory
   * mapping, so only the pages that have been written use memory, and all of them return to the
   * operating system when the buffer is freed.
   */
  #allocate(): void {
    const memory = new SharedArrayBuffer(this.#slabs * this.#slabBytes)
    for (let at = 0; at < memory.byteLength; at += this.#slabBytes) {
      this.#free.push(new Uint8Array(memory, at, this.#slabBytes))
    }
    SlabPool.#allocated.add(this)
  }

  #drop(): void {
    this.#free.length = 0
    SlabPool.#allocated.delete(this)
  }

  #lend(buffer: Uint8Array): Slab {
    let lent = true
    return {
      buffer,
      release: () => {
        if (!lent) return
        lent = false
        const [next] = this.#waiting
        if (next !== undefined) next.give(buffer)
        else if (!this.#closed) this.#free.push(buffer)
      },
    }
  }
}

function closed(): DpsError {
  return new DpsError('CANCELLED', 'the slab pool is closed')
}
