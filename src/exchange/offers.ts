/**
 * Tracks the blocks that fetches in progress share with other peers.
 *
 * A malicious manifest can list the digests of guessed chunks, so appearing in a manifest does not
 * make a block public. A block is offered only after a peer outside the cluster has sent its bytes,
 * which proves that the block is not private to this node or its cluster. See
 * docs/decisions/0164-fetchers-help-each-other.md.
 */
import { LRUCache } from 'lru-cache'
import { type AbortOptions, copyOf } from '../base/index.js'
import { type Digest, DiscoveryIndex, digestKey } from '../content/index.js'

/**
 * Maximum number of blocks that one fetch offers at a time, which covers at least 16 GiB of a large
 * file. The least recently used blocks are evicted first.
 */
const BLOCKS_MAX = 65_536
const IN_STORE = 'in store'

/** The set of blocks that one fetch shares with other peers. */
export interface Offer {
  /**
   * Offers a verified block to other peers.
   *
   * @param bytes the block's bytes, if it has not been written to the store yet. They must not
   *   change until {@link release} is called
   */
  add(digest: Digest, bytes?: Uint8Array): void
  /** Checks whether the block was added to this offer and has not been evicted since. */
  has(digest: Digest): boolean
  /**
   * Drops the in-memory bytes of these blocks. From then on, the blocks are read from the store.
   */
  release(digests: readonly Digest[]): void
  /** Stops offering all blocks of this fetch. */
  close(): void
}

/**
 * The blocks offered by all fetches in progress on this node. Fetches add blocks, and `ChunkServer`
 * serves them to any peer.
 */
export class Offers {
  readonly #open = new Map<LRUCache<string, Uint8Array | typeof IN_STORE>, DiscoveryIndex>()
  /** The callbacks of requests that are waiting for a block, keyed by the block's digest. */
  readonly #waiting = new Map<string, Set<() => void>>()

  /** Creates an empty offer for one fetch. The caller must close it. */
  open(): Offer {
    const index = new DiscoveryIndex()
    const blocks = new LRUCache<string, Uint8Array | typeof IN_STORE>({
      maxSize: BLOCKS_MAX,
      sizeCalculation: () => 1,
      onInsert: (_, key) => index.add(key),
      dispose: (_, key, reason) => reason === 'set' || index.delete(key),
    })
    this.#open.set(blocks, index)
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

  /** Checks whether any fetch is offering the block. */
  has(digest: Digest): boolean {
    return this.#find(digest) !== undefined
  }

  /** Returns the digest of the offered block that has this discovery key, if there is one. */
  find(key: Uint8Array): Digest | undefined {
    for (const index of this.#open.values()) {
      const digest = index.find(key)
      if (digest !== undefined) return digest
    }
    return undefined
  }

  /**
   * Checks whether the block is offered from memory, in which case it may not be in the store yet.
   */
  isInMemory(digest: Digest): boolean {
    return this.#find(digest) instanceof Uint8Array
  }

  /**
   * Returns a copy of the block's bytes, or undefined if the block is not offered from memory (see
   * {@link isInMemory}).
   */
  read(digest: Digest): Uint8Array | undefined {
    const found = this.#find(digest)
    return found instanceof Uint8Array ? copyOf(found) : undefined
  }

  /**
   * Waits until the block is offered or no fetch is running. The wait deliberately does not depend
   * on whether a fetch needs the block or is getting it from a cluster member, because the timing
   * would leak that information.
   *
   * @throws the signal's reason if it is aborted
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
    for (const blocks of this.#open.keys()) {
      const found = blocks.get(key)
      if (found !== undefined) return found
    }
    return undefined
  }

  #wake(key: string): void {
    for (const done of [...(this.#waiting.get(key) ?? [])]) done()
  }
}
