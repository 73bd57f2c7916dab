/** Chunks whose put was confirmed, and which a failed disk lost before a barrier made them durable. */
import { DpsError, plural } from '../../base/index.js'
import { type Digest, digestKey } from '../../content/index.js'
import type { ChunkIndex } from './chunk-index.js'

export class LostChunks {
  readonly #lost = new Set<string>()

  /** It is unknown which barrier covers a lost chunk, so all barriers fail until it is stored again. */
  problem(): DpsError | undefined {
    if (this.#lost.size === 0) return undefined
    return new DpsError(
      'UNAVAILABLE',
      `${plural(this.#lost.size, 'chunk was', 'chunks were')} lost when the disk failed, before becoming durable`,
      { hint: 'restart the node, or publish the unfinished files again' },
    )
  }

  /** Call it for chunks that are durable. */
  found(chunks: readonly { digest: Digest }[]): void {
    for (const { digest } of chunks) this.#lost.delete(digestKey(digest))
  }

  /** Finds out which of these chunks are gone, after the databases were opened again. */
  async afterOpen(index: ChunkIndex, written: readonly { digest: Digest }[]): Promise<void> {
    const found = await index.find(written.map(({ digest }) => digest))
    for (const [i, { digest }] of written.entries()) {
      if (found[i] === undefined) this.#lost.add(digestKey(digest))
    }
  }
}
