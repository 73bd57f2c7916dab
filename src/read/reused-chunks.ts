/**
 * Keeps a fetched copy from publishing private chunks.
 *
 * A node offers a complete copy to everybody, with all of its chunks. A stranger's manifest can also list private chunks
 * that this node or another member has, and the fetch then completes without any stranger sending them.
 */
import { type AbortOptions, batches, delay } from '../base/index.js'
import { type Digest, digestKey, digestOf, digestOfKey } from '../content/index.js'
import type { Offer } from '../exchange/index.js'
import type { ChunkStore, References } from '../store/index.js'
import type { ContentSession } from './network.js'

/** A fetch that reuses more chunks than this is not offered, which bounds the memory to about 20 MB. */
const CHUNKS_MAX = 200_000
const LOOKUP_CHUNKS = 512
/** How long to wait until an earlier copy with the same chunks counts as public. */
const PUBLIC_WAIT_MS = 30_000
/** The lookups wait this long for each chunk, up to the maximum. Until then, the user is usually still reading the copy. */
const DEFERRED_MS_PER_CHUNK = 1
const DEFERRED_MS_MAX = 10_000

/** The chunks that one fetch has found on this disk or at members, and that no stranger has sent to it. */
export class ReusedChunks {
  readonly #keys = new Set<string>()
  readonly #offer: Offer | undefined

  constructor(offer: Offer | undefined) {
    this.#offer = offer
  }

  get isEmpty(): boolean {
    return this.#keys.size === 0
  }

  /** Returns a session that offers what strangers send, and records all other blocks. Closing it closes the offer. */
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

  /** Returns `store.has`, which also records what it finds. */
  recording(store: Pick<ChunkStore, 'has'>): ChunkStore['has'] {
    return async (digests, options) => {
      const here = await store.has(digests, options)
      for (const [at, digest] of digests.entries()) if (here[at]) this.#add(digest)
      return here
    }
  }

  /** Whether strangers may already read all of them, so that offering the copy reveals nothing. */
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
