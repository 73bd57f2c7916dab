/**
 * The blocks that unfinished fetches share with other peers.
 *
 * A hostile manifest can list the digests of guessed chunks, so being listed makes no block public. A block is offered only
 * after a peer outside of the cluster has sent its bytes, which proves that it is no secret of this node or its cluster.
 * See docs/decisions/0164-fetchers-help-each-other.md.
 */
import { LRUCache } from 'lru-cache'
import { type AbortOptions, copyOf } from '../base/index.js'
import { type Digest, digestKey } from '../content/index.js'

/** Blocks that one fetch offers at a time, which is at least 16 GiB of a large file. The least recently used ones go first. */
const BLOCKS_MAX = 65_536
const IN_STORE = 'in store'

/** The blocks that one fetch shares. */
export interface Offer {
  /**
   * Offers a verified block.
   *
   * @param bytes set if the store will get the block only later. They must not change before {@link release}
   */
  add(digest: Digest, bytes?: Uint8Array): void
  /** Whether the block was added, unless that was very many blocks ago. */
  has(digest: Digest): boolean
  /** Drops the references to the bytes of these blocks. From now on, they are read from the store. */
  release(digests: readonly Digest[]): void
  /** Withdraws all blocks. */
  close(): void
}

/** All offers of one peer. Fetches fill it, and `ChunkServer` serves it to anybody. */
export class Offers {
  readonly #open = new Set<LRUCache<string, Uint8Array | typeof IN_STORE>>()
  /** The callbacks of requests that wait for a block, by the key of its digest. */
  readonly #waiting = new Map<string, Set<() => void>>()

  /** Begins the offer of one fetch. The caller must close it. */
  open(): Offer {
    const blocks = new LRUCache<string, Uint8Array | typeof IN_STORE>({
      maxSize: BLOCKS_MAX,
      sizeCalculation: () => 1,
    })
    this.#open.add(blocks)
    return {
      add: (digest, bytes) => {
        const key = digestKey(digest)
        blocks.set(key, bytes ?? IN_STORE)
        this.#wake(key)
      },
      has: (digest) => blocks.has(digestKey(digest)),
      release: (digests) => {
        for (const key of digests.map(digestKey)) if (blocks.has(key)) blocks.set(key, IN_STORE)
      },
      close: () => {
        this.#open.delete(blocks)
        if (this.#open.size === 0) for (const key of [...this.#waiting.keys()]) this.#wake(key)
      },
    }
  }

  /** Whether a fetch offers the block. */
  has(digest: Digest): boolean {
    return this.#find(digest) !== undefined
  }

  /** Whether the block is offered, and may not have reached the store yet. */
  isInMemory(digest: Digest): boolean {
    return this.#find(digest) instanceof Uint8Array
  }

  /** Returns a copy of the block's bytes, or undefined unless it {@link isInMemory}. */
  read(digest: Digest): Uint8Array | undefined {
    const found = this.#find(digest)
    return found instanceof Uint8Array ? copyOf(found) : undefined
  }

  /**
   * Resolves when the block is offered, or when no fetch is running. It deliberately doesn't depend on whether a fetch needs
   * the block or gets it from a member, because the duration would reveal that.
   *
   * @throws the reason of the signal
   */
  async whenOffered(digest: Digest, { signal }: Required<AbortOptions>): Promise<void> {
    if (this.#open.size === 0 || this.has(digest) || signal?.aborted) return
    const key = digestKey(digest)
    const callbacks = this.#waiting.get(key) ?? new Set()
    this.#waiting.set(key, callbacks)
    await new Promise<void>((resolve) => {
      const done = () => {
        signal?.removeEventListener('abort', done)
        if (callbacks.delete(done) && callbacks.size === 0) this.#waiting.delete(key)
        resolve()
      }
      callbacks.add(done)
      signal?.addEventListener('abort', done)
    })
    signal?.throwIfAborted()
  }

  #find(digest: Digest): Uint8Array | typeof IN_STORE | undefined {
    if (this.#open.size === 0) return undefined
    const key = digestKey(digest)
    for (const blocks of this.#open) {
      const found = blocks.get(key)
      if (found !== undefined) return found
    }
    return undefined
  }

  #wake(key: string): void {
    for (const done of [...(this.#waiting.get(key) ?? [])]) done()
  }
}
