/** A pool of fixed-size buffers in shared memory, which worker threads can read in place. */
import { type AbortOptions, DpsError, memoryFor } from '../base/index.js'

export interface Slab {
  /** `slabBytes` long, on a SharedArrayBuffer. Contains old data of its previous user. */
  readonly buffer: Uint8Array
  /** Returns the slab to the pool. A second call has no effect. */
  release(): void
}

export interface SlabPoolInit {
  slabBytes: number
  /** Largest number of slabs. A small memory budget lowers it, down to two. */
  slabs: number
}

/** A buffer pool in shared memory. It allocates all its slabs at the first {@link acquire}. */
export class SlabPool {
  /** The pools that have their memory. */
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
   * Drops the memory of all pools of which no slab is in use. It is freed once this thread and the hash workers have
   * collected their garbage.
   */
  static dropUnused(): void {
    for (const pool of SlabPool.#allocated) if (pool.#free.length === pool.#slabs) pool.#drop()
  }

  /**
   * Waits until a slab is free, in the order of the calls. The pool's size provides the
   * back-pressure.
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

  /** Waiting calls fail with CANCELLED. Slabs in use stay valid. */
  close(): void {
    this.#closed = true
    this.#drop()
    for (const waiter of [...this.#waiting]) waiter.fail(closed())
  }

  /**
   * All slabs are one buffer. The C library maps a buffer of 32 MiB by itself, so only the pages that were written
   * take memory, and all of them return to the system when it is freed.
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
