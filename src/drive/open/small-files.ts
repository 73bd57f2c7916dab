/** Stores small files together: one write and one lease for all that arrive while the ones before are stored. */
import type { CID } from 'multiformats/cid'
import { Batcher } from '../../base/index.js'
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

interface Waiting {
  bytes: Uint8Array
  done(file: StoredSmallFile): void
  failed(error: unknown): void
}

export class SmallFiles {
  readonly #components: SmallFilesComponents
  readonly #batcher = new Batcher<Waiting>({
    choose: firstOf,
    handle: (batch) => this.#storeTogether(batch),
  })

  constructor(components: SmallFilesComponents) {
    this.#components = components
  }

  /** Stores a file that fits into one chunk. It gets the file_id that a put of the same bytes would have. */
  store(bytes: Uint8Array): Promise<StoredSmallFile> {
    return new Promise((done, failed) => {
      this.#batcher.add({ bytes, done, failed })
    })
  }

  async #storeTogether(batch: readonly Waiting[]): Promise<void> {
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
    for (const [i, { done }] of batch.entries()) {
      const { cid, blocks, digest } = trees[i]!
      done({ cid, blocks, sha256: digest, lease: i === 0 ? shared : shared.share() })
    }
  }
}

/** The first files that fit into one write. */
function firstOf(waiting: readonly Waiting[]): Waiting[] {
  let bytes = 0
  const end = waiting.findIndex((file) => {
    bytes += file.bytes.length
    return bytes > BYTES_MAX
  })
  return waiting.slice(0, end === -1 ? waiting.length : Math.max(1, end))
}
