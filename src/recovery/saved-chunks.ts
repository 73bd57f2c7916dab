/** Reads chunks from several disks that are no longer in use by any node. */
import { type Digest, digestKey, sha256 } from '../content/index.js'
import type { ChunkStore, StoredChunk } from '../store/index.js'

/** A read-only chunk store that combines several salvaged disks. */
export class SavedChunks implements Pick<ChunkStore, 'get' | 'has'> {
  /**
   * The disks in search order. The one that returned the last chunk comes first, because it
   * probably has the next one too.
   */
  readonly #disks: Pick<ChunkStore, 'get' | 'has'>[]

  constructor(disks: readonly Pick<ChunkStore, 'get' | 'has'>[]) {
    this.#disks = [...disks]
  }

  /** Returns, for each digest, whether any of the disks has the chunk. */
  async has(digests: readonly Digest[]): Promise<boolean[]> {
    const found = await Promise.all(this.#disks.map((disk) => disk.has(digests)))
    return digests.map((_, i) => found.some((here) => here[i]))
  }

  /**
   * Returns the first copy of a chunk that matches its hash, or undefined if there is none. A disk
   * that fails to read its copy is skipped.
   */
  async get(digest: Digest): Promise<StoredChunk | undefined> {
    // Iterate over a copy, because concurrent reads may reorder the list.
    for (const disk of [...this.#disks]) {
      const chunk = await disk.get(digest).catch(() => undefined)
      if (chunk === undefined || digestKey(sha256(chunk.bytes)) !== digestKey(digest)) continue
      if (disk !== this.#disks[0]) {
        this.#disks.splice(this.#disks.indexOf(disk), 1)
        this.#disks.unshift(disk)
      }
      return chunk
    }
    return undefined
  }
}
