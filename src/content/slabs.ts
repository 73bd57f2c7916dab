/** A pool of fixed-size buffers in shared memory, which worker threads can read in place. */
import { type AbortOptions, DpsError, memoryFor } from '../base/index.js'

export interface Slab {
  /**
   * The slab's memory: the requested bytes of a SharedArrayBuffer. It is not cleared, so it may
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

/** A slab whose first `end` bytes have been lent, in `parts` pieces that are still in use. */
interface LentSlab {
  memory: Uint8Array
  end: number
  parts: number
}

interface SlabWaiter {
  bytes: number
  give(slab: Slab): void
  fail(error: unknown): void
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
  readonly #waiting = new Set<SlabWaiter>()
  /** The slab in use from whose remainder the next part is taken. */
  #shared: LentSlab | undefined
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
   * @param options.bytes takes only this part of a slab, so that many small files can share one. The
   *   slab is free again when all of its parts are released
   * @throws CANCELLED if the pool is closed
   */
  acquire(options: AbortOptions & { bytes?: number } = {}): Promise<Slab> {
    const { signal, bytes = this.#slabBytes } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#closed) return Promise.reject(closed())
    if (!SlabPool.#allocated.has(this)) this.#allocate()
    const slab = this.#waiting.size === 0 ? this.#take(bytes) : undefined
    if (slab !== undefined) return Promise.resolve(slab)
    return new Promise((resolve, reject) => {
      const onAbort = () => {
        waiter.fail(signal!.reason)
        this.#serve()
      }
      const done = () => {
        this.#waiting.delete(waiter)
        signal?.removeEventListener('abort', onAbort)
      }
      const waiter = {
        bytes,
        give: (given: Slab) => {
          done()
          resolve(given)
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

  #serve(): void {
    for (const waiter of this.#waiting) {
      const slab = this.#take(waiter.bytes)
      if (slab === undefined) return
      waiter.give(slab)
    }
  }

  #take(bytes: number): Slab | undefined {
    const shared = this.#shared
    if (shared !== undefined && shared.end + bytes <= this.#slabBytes)
      return this.#lend(shared, bytes)
    const memory = this.#free.pop()
    if (memory === undefined) return undefined
    const slab = { memory, end: 0, parts: 0 }
    if (bytes < (shared?.end ?? this.#slabBytes)) this.#shared = slab
    return this.#lend(slab, bytes)
  }

  #lend(slab: LentSlab, bytes: number): Slab {
    let isLent = true
    slab.parts++
    slab.end += bytes
    return {
      buffer:
        bytes === this.#slabBytes ? slab.memory : slab.memory.subarray(slab.end - bytes, slab.end),
      release: () => {
        if (!isLent) return
        isLent = false
        if (--slab.parts > 0) return
        if (this.#shared === slab) this.#shared = undefined
        if (!this.#closed) this.#free.push(slab.memory)
        this.#serve()
      },
    }
  }
}

function closed(): DpsError {
  return new DpsError('CANCELLED', 'the slab pool is closed')
}
