/**
 * Prevents a fetched copy from publishing private chunks.
 *
 * A node offers a complete copy, with all of its chunks, to anyone. But a manifest from outside the
 * cluster can list private chunks that this node or another member has, and the fetch would then
 * complete without any outside peer having sent them.
 */
import { type AbortOptions, batches, delay } from '../base/index.js'
import { type Digest, digestKey, digestOf, digestOfKey } from '../content/index.js'
import type { Offer } from '../exchange/index.js'
import type { ChunkStore, References } from '../store/index.js'
import type { ContentSession } from './network.js'

/**
 * Maximum number of reused chunks to track, which bounds memory use to about 20 MB. If a fetch
 * reuses more, its copy is not shared with other peers.
 */
const CHUNKS_MAX = 200_000
const LOOKUP_CHUNKS = 512
/** Time, in milliseconds, to wait for an earlier copy with the same chunks to become public. */
const PUBLIC_WAIT_MS = 30_000
/**
 * Delay, in milliseconds per chunk, before checking whether the reused chunks are public, up to
 * `DEFERRED_MS_MAX`. The user is usually still reading the copy during that time.
 */
const DEFERRED_MS_PER_CHUNK = 1
const DEFERRED_MS_MAX = 10_000

/**
 * Tracks the chunks that one fetch obtained from the local disk or from cluster members, rather
 * than from an outside peer.
 */
export class ReusedChunks {
  readonly #keys = new Set<string>()
  readonly #offer: Offer | undefined

  constructor(offer: Offer | undefined) {
    this.#offer = offer
  }

  /** True if the fetch hasn't reused any chunks. */
  get isEmpty(): boolean {
    return this.#keys.size === 0
  }

  /**
   * Wraps a session so that blocks from outside peers are offered and all other blocks are recorded
   * as reused. Closing the session also closes the offer.
   */
  offering(session: ContentSession): ContentSession {
    const offer = this.#offer
    return {
      fetch: async (ref, into, options) => {
        const bytes = await session.fetch({ ...ref, offer }, into, options)
        this.#add(digestOf(ref.cid))
        return bytes
      },
      peers: () => session.peers(),
      close: () => {
        offer?.close()
        session.close()
      },
    }
  }

  /** Wraps `store.has` so that every chunk it finds is recorded as reused. */
  recording(store: Pick<ChunkStore, 'has'>): ChunkStore['has'] {
    return async (digests, options) => {
      const here = await store.has(digests, options)
      for (const [at, digest] of digests.entries()) if (here[at]) this.#add(digest)
      return here
    }
  }

  /**
   * Checks whether all reused chunks are already public, in which case offering the copy reveals
   * nothing.
   */
  async arePublic(
    references: Pick<References, 'arePublic'>,
    options: AbortOptions,
  ): Promise<boolean> {
    if (this.#keys.size > CHUNKS_MAX) return false
    await delay(Math.min(DEFERRED_MS_MAX, this.#keys.size * DEFERRED_MS_PER_CHUNK), options)
    for await (const keys of batches(this.#keys, LOOKUP_CHUNKS)) {
      const lookup = { ...options, waitMs: PUBLIC_WAIT_MS }
      if ((await references.arePublic(keys.map(digestOfKey), lookup)).includes(false)) return false
    }
    return true
  }

  #add(digest: Digest): void {
    if (this.#keys.size <= CHUNKS_MAX && !this.#offer?.has(digest))
      this.#keys.add(digestKey(digest))
  }
}
