/**
 * Stores small files in batches. All files that arrive while the previous batch is being stored
 * share one store write and one lease.
 */
import type { CID } from 'multiformats/cid'
import { Batcher, firstUpTo } from '../../base/index.js'
import type { Digest, HashPool } from '../../content/index.js'
import { blocksOf, smallTree } from '../../ingest/index.js'
import type { ChunkStore, NewChunk, References } from '../../store/index.js'
import { PUT_PURPOSE } from '../../write/index.js'
import { SharedLease } from './shared-lease.js'

/** Maximum total size, in bytes, of the files in one batched write. */
const BYTES_MAX = 4 * 1024 * 1024
/**
 * Time after which an unused chunk lease expires. An open file uses its lease every time it writes
 * to the store.
 */
export const LEASE_TTL_MS = 7 * 24 * 3600 * 1000

export interface SmallFilesComponents {
  store: Pick<ChunkStore, 'put'>
  references: Pick<References, 'openLease'>
  hashes: HashPool
}

export interface StoredSmallFile {
  cid: CID
  sha256: Digest
  /** The file's only chunk and its manifest. */
  blocks: readonly NewChunk[]
  /** Protects the blocks from garbage collection until it is released. */
  lease: SharedLease
}

/** Writes single-chunk files to the local store, batching concurrent calls. */
export class SmallFiles {
  readonly #components: SmallFilesComponents
  readonly #batcher = new Batcher<{ bytes: Uint8Array; sizeBytes: number }, StoredSmallFile>({
    choose: (waiting) => firstUpTo(BYTES_MAX, waiting),
    handle: (batch) => this.#storeTogether(batch),
  })

  constructor(components: SmallFilesComponents) {
    this.#components = components
  }

  /** Stores a file that fits into one chunk. It gets the same CID as a put of the same data. */
  store(bytes: Uint8Array): Promise<StoredSmallFile> {
    return this.#batcher.add({ bytes, sizeBytes: bytes.length })
  }

  async #storeTogether(batch: readonly { bytes: Uint8Array }[]): Promise<StoredSmallFile[]> {
    const { store, references, hashes } = this.#components
    const trees = await Promise.all(batch.map(({ bytes }) => smallTree(bytes, hashes)))
    const lease = await references.openLease({
      ttlMs: LEASE_TTL_MS,
      purpose: PUT_PURPOSE,
      isVolatile: true,
    })
    try {
      await store.put(blocksOf(trees), { lease })
    } catch (error) {
      await lease.release()
      throw error
    }
    const shared = new SharedLease(lease)
    return trees.map(({ cid, blocks, digest }, i) => ({
      cid,
      blocks,
      sha256: digest,
      lease: i === 0 ? shared : shared.share(),
    }))
  }
}
