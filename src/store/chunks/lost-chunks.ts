/**
 * Tracks chunks that were lost in a disk failure after their put was acknowledged, but before a
 * barrier made them durable.
 */
import { DpsError, plural } from '../../base/index.js'
import { type Digest, digestKey } from '../../content/index.js'
import type { ChunkIndex } from './chunk-index.js'

/**
 * The set of acknowledged chunks that were lost in a disk failure and have not been stored again.
 */
export class LostChunks {
  readonly #lost = new Set<string>()

  /**
   * Returns an error if any chunks are still lost. We don't know which barrier covers a lost chunk,
   * so all barriers fail until it has been stored again.
   */
  problem(): DpsError | undefined {
    if (this.#lost.size === 0) return undefined
    return new DpsError(
      'UNAVAILABLE',
      `${plural(this.#lost.size, 'chunk was', 'chunks were')} lost because the disk failed before the data was synced`,
      { hint: 'restart the node, or publish the unfinished files again' },
    )
  }

  /** Removes chunks from the set. Call it for chunks that have become durable. */
  markDurable(chunks: readonly { digest: Digest }[]): void {
    for (const { digest } of chunks) this.#lost.delete(digestKey(digest))
  }

  /**
   * Checks which of the written chunks are missing from the index after the databases were
   * reopened, and records them as lost.
   */
  async afterOpen(index: ChunkIndex, written: readonly { digest: Digest }[]): Promise<void> {
    const found = await index.find(written.map(({ digest }) => digest))
    for (const [i, { digest }] of written.entries()) {
      if (found[i] === undefined) this.#lost.add(digestKey(digest))
    }
  }
}
