/**
 * The chunks of a node on a simulated disk. A power cut takes back the chunks after the last
 * barrier.
 */
import { DiskFullError } from '../../../src/base/index.js'
import { type Digest, digestKey } from '../../../src/content/index.js'
import type { ChunkStore } from '../../../src/store/index.js'
import { MemoryChunkStore } from '../../support/memory-chunk-store.js'
import type { Life } from './life.js'

export const DISK_BYTES = 64 * 1024 * 1024

/** The bytes of all chunks that any node has ever stored. Only the checks read them. */
export const archive = new Map<string, Uint8Array>()

/** The disk, which outlives the processes of the node. */
export class ChunkDisk {
  store = new MemoryChunkStore({ capacityBytes: DISK_BYTES })
  /** True while another program has taken all free space. */
  isFilled = false
  /** Set while the disk hangs. Every call waits for it. */
  hang: Promise<void> | undefined
  #unsynced = new Map<string, Digest>()
  /**
   * Chunks that were damaged before they were stored again. Those that are not durable become
   * damaged again.
   */
  readonly #repaired = new Set<string>()
  #syncedSequence = 1

  /** @param damaged the keys of the damaged chunks until now */
  stored(digests: readonly Digest[], damaged: ReadonlySet<string>): void {
    for (const digest of digests) {
      const key = digestKey(digest)
      this.#unsynced.set(key, digest.slice())
      if (damaged.has(key)) this.#repaired.add(key)
    }
  }

  /** Returns a function that marks everything stored by now as durable. */
  barrier(): () => void {
    const durable = [...this.#unsynced.keys()]
    const { nextSequence } = this.store
    return () => {
      for (const key of durable) {
        this.#unsynced.delete(key)
        this.#repaired.delete(key)
      }
      this.#syncedSequence = Math.max(this.#syncedSequence, nextSequence)
    }
  }

  /** @returns whether repairs were undone */
  async cutPower(): Promise<boolean> {
    const undone = [...this.#unsynced].filter(([key]) => this.#repaired.has(key))
    for (const [, digest] of undone) await this.store.quarantine(digest, 'its repair was lost')
    this.#repaired.clear()
    const lost = [...this.#unsynced.values()]
    async function* all() {
      yield* lost
    }
    await this.store.collect(all(), { isGarbage: () => true })
    this.store.nextSequence = this.#syncedSequence
    this.#unsynced.clear()
    return undone.length > 0
  }

  /** The disk is replaced by an empty one. */
  replace(): void {
    this.store = new MemoryChunkStore({ capacityBytes: DISK_BYTES })
    this.#unsynced.clear()
    this.#repaired.clear()
    this.#syncedSequence = 1
  }
}

/** The store as one process of the node sees it. */
export function chunksOf(disk: ChunkDisk, life: Life): ChunkStore {
  const { store } = disk
  const check = () => disk.hang?.then(() => life.check()) ?? life.check()
  return {
    get nextSequence() {
      return store.nextSequence
    },
    put: async (chunks, options) => {
      await check()
      if (disk.isFilled && (await store.has(chunks.map(({ digest }) => digest))).includes(false)) {
        throw new DiskFullError('the disk is full')
      }
      for (const { digest, bytes } of chunks) archive.set(digestKey(digest), bytes.slice())
      const damaged = new Set<string>()
      for await (const { digest } of store.corruptChunks()) damaged.add(digestKey(digest))
      const results = await store.put(chunks, options)
      const stored = chunks.filter((_, i) => results[i]!.stored).map(({ digest }) => digest)
      disk.stored(stored, damaged)
      return results
    },
    barrier: async () => {
      const synced = disk.barrier()
      if (disk.hang !== undefined) await check()
      await life.disk()
      synced()
    },
    has: async (digests, options) => {
      await check()
      return store.has(digests, options)
    },
    info: async (digests, options) => {
      await check()
      return store.info(digests, options)
    },
    get: async (digest, options) => {
      await check()
      return store.get(digest, options)
    },
    getPart: async (digest, range) => {
      await check()
      return store.getPart(digest, range)
    },
    list: async function* (options) {
      for await (const info of store.list(options)) {
        await check()
        yield info
      }
    },
    listStored: async function* (options) {
      await check()
      yield* store.listStored(options)
    },
    corruptChunks: async function* () {
      await check()
      yield* store.corruptChunks()
    },
    quarantine: async (digest, reason) => {
      await check()
      await store.quarantine(digest, reason)
    },
    collect: async (candidates, options) => {
      await check()
      const isGarbage: typeof options.isGarbage = (chunk) =>
        !life.isOver && options.isGarbage(chunk)
      return store.collect(candidates, { ...options, isGarbage })
    },
    reclaim: async () => store.reclaim(),
    recount: () => store.recount(),
    stats: async () => {
      if (disk.hang !== undefined) await check()
      const stats = await store.stats()
      return disk.isFilled ? { ...stats, freeBytes: 0, leftBytes: 0 } : stats
    },
  }
}
