/** Computes the CIDs that publishing would produce, without a store or a node. */

import { DpsError, RunningOperations } from '../base/index.js'
import { HashPool, type ManifestBlock, SlabPool } from '../content/index.js'
import {
  type PublishEvent,
  type PublishOptions,
  type PublishSource,
  SLAB_BYTES,
} from '../ingest/index.js'
import { offlineNetwork } from '../read/index.js'
import { Publisher } from './publish.js'

const SLABS = 8

/**
 * Runs a publish that yields the usual events and CIDs but stores nothing. Call `close` to stop its
 * hashing threads.
 */
export class OnlyHash {
  readonly #hashes = new HashPool()
  readonly #slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: SLABS })
  readonly #running = new RunningOperations()
  readonly #publisher: Publisher

  /**
   * Creates a hash-only publisher.
   *
   * @param onManifest called with every manifest. It must copy the bytes if it keeps them
   */
  constructor(onManifest?: (block: ManifestBlock) => void) {
    this.#publisher = new Publisher({
      onManifest,
      hashes: this.#hashes,
      slabs: this.#slabs,
      running: this.#running,
      network: offlineNetwork(''),
      store: { put: unused, has: unused, get: unused, barrier: unused },
      references: {
        pin: unused,
        share: unused,
        endSharesOf: unused,
        openLease: unused,
        suspendedLeases: unused,
      },
      known: { find: unused, add: () => {}, flush: async () => {} },
    })
  }

  /** Hashes local files and folders, and yields the events that publishing them would produce. */
  paths(
    sources: readonly PublishSource[],
    options: PublishOptions & { recursive?: boolean },
    signal?: AbortSignal,
  ): AsyncGenerator<PublishEvent> {
    return this.#publisher.paths(sources, { ...options, onlyHash: true }, signal)
  }

  /** Hashes a stream as one file, and yields the events that publishing it would produce. */
  stream(
    source: AsyncIterable<Uint8Array>,
    options: PublishOptions,
    signal?: AbortSignal,
  ): AsyncGenerator<PublishEvent> {
    return this.#publisher.stream(source, { ...options, onlyHash: true }, signal)
  }

  /** Cancels running operations, then releases the buffers and stops the hashing threads. */
  async close(): Promise<void> {
    await this.#running.stop()
    this.#slabs.close()
    await this.#hashes.close()
  }
}

function unused(): never {
  throw new DpsError('INTERNAL', 'a hash-only publish must not use the store')
}
