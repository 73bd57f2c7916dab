/** Stores small files together: one write and one lease for all that arrive while the ones before are stored. */
import type { CID } from 'multiformats/cid'
import { Batcher, firstUpTo } from '../../base/index.js'
import type { Digest, HashPool } from '../../content/index.js'
import { blocksOf, smallTree } from '../../ingest/index.js'
import type { ChunkStore, NewChunk, References } from '../../store/index.js'
import { PUT_PURPOSE } from '../../write/index.js'
import { SharedLease } from './shared-lease.js'

/** Of one write. */
const BYTES_MAX = 4 * 1024 * 1024
/** A lease that nothing uses ends after this time. An open file uses its own with each write to the store. */
export const LEASE_TTL_MS = 7 * 24 * 3600 * 1000

export interface SmallFilesComponents {
  store: Pick<ChunkStore, 'put'>
  references: Pick<References, 'openLease'>
  hashes: HashPool
}

export interface StoredSmallFile {
  cid: CID
  sha256: Digest
  /** The chunk and its manifest. */
  blocks: readonly NewChunk[]
  /** Keeps them until it is released. */
  lease: SharedLease
}

export class SmallFiles {
  readonly #components: SmallFilesComponents
  readonly #batcher = new Batcher<{ bytes: Uint8Array; sizeBytes: number }, StoredSmallFile>({
    choose: (waiting) => firstUpTo(BYTES_MAX, waiting),
    handle: (batch) => this.#storeTogether(batch),
  })

  constructor(components: SmallFilesComponents) {
    this.#components = components
  }

  /** Stores a file that fits into one chunk. It gets the file_id that a put of the same bytes would have. */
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
