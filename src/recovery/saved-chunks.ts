/** The chunks of several disks that no node uses any more. */
import { type Digest, digestKey, sha256 } from '../content/index.js'
import type { ChunkStore, StoredChunk } from '../store/index.js'

export class SavedChunks implements Pick<ChunkStore, 'get' | 'has'> {
  /** The disk that had the last chunk is the first. It probably has the next one too. */
  readonly #disks: Pick<ChunkStore, 'get' | 'has'>[]

  constructor(disks: readonly Pick<ChunkStore, 'get' | 'has'>[]) {
    this.#disks = [...disks]
  }

  async has(digests: readonly Digest[]): Promise<boolean[]> {
    const found = await Promise.all(this.#disks.map((disk) => disk.has(digests)))
    return digests.map((_, i) => found.some((here) => here[i]))
  }

  /** Returns the first copy with the right hash. A disk that can't read its copy counts as one without it. */
  async get(digest: Digest): Promise<StoredChunk | undefined> {
    // Reads overlap, and each may change the order.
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
