/**
 * The interface of a chunk store. Both implementations (on disk, in memory) pass the same test
 * suite.
 */
import type { AbortOptions } from '../../base/index.js'
import type { ChunkKind, Digest } from '../../content/index.js'
import type { Lease } from '../lease.js'

export interface NewChunk {
  digest: Digest
  kind: ChunkKind
  /** May be a view on a SharedArrayBuffer: it is copied before any CRC is computed. */
  bytes: Uint8Array
}

export interface ChunkInfo {
  digest: Digest
  kind: ChunkKind
  sizeBytes: number
  /**
   * Grows with each record: a chunk that was stored later, or moved by a reclaim, has a larger
   * one.
   */
  sequence: number
}

export interface StoredChunk {
  kind: ChunkKind
  bytes: Uint8Array
}

/** A range of a chunk in bytes. It must not reach beyond the chunk's end. */
export interface PartOfChunk {
  offset: number
  length: number
}

/** A record that was found damaged. It is removed from the index before this is reported. */
export interface Damage extends ChunkInfo {
  reason: string
}

export interface StoreStats {
  chunks: number
  /** Total size of the chunks, without headers. */
  bytes: number
  /** Size of the volumes and the index on disk. */
  usedBytes: number
  /** Free space of the file system, including the reserve. */
  freeBytes: number
  /** How much can still be stored: without the reserve, and within the capacity. */
  leftBytes: number
  /** The configured limit, or without one `usedBytes + freeBytes`. */
  capacityBytes: number
}

export interface ChunkPutOptions extends AbortOptions {
  /**
   * Protects new chunks and chunks that were already stored from the collector, before the first
   * lookup.
   */
  lease?: Lease
  /** True if a barrier follows at once. The store may then sync its disk with the same write. */
  isLast?: boolean
  /** True if the chunks are only cache. They are refused earlier than others, so that reads leave room for writes. */
  isCache?: boolean
  /** True for the node's own work. On a full disk, it waits for garbage collection, but not for files that move to a vault. */
  isBackground?: boolean | undefined
  /** Longest wait for room on a full disk. Then the put fails with the reason MAKING_ROOM. @default while room is being made */
  waitMs?: number
}

export interface ReclaimOptions extends AbortOptions {
  /** Once this much is gained, no ranges with many live records are copied. They may soon be garbage too. @default all */
  enoughBytes?: number | undefined
}

export interface SkipOptions extends AbortOptions {
  /** Called when one of several disks fails, so that the answer lacks its chunks. */
  onSkippedDisk?(): void
}

export interface RecountOptions {
  /** Called after each thousand chunks. It may wait, and throw to end the work. */
  pace(): Promise<void>
}

export interface ChunkCollectOptions extends SkipOptions {
  /**
   * True if the bytes must leave the store's files, even if that gains little space. Each {@link ChunkStore.reclaim}
   * tries that until it has succeeded, also after a restart.
   */
  erases?: boolean
  /**
   * Final check of one chunk, called in the same turn in which the chunk is marked for deletion.
   * If the chunk is put again after that turn, it is stored again.
   */
  isGarbage(chunk: ChunkInfo): boolean
}

export interface BarrierOptions extends AbortOptions {
  /**
   * Group commit: the barrier may start this much later, so that more data can share it. Each barrier makes all writers
   * wait for the disk. @default 0
   */
  maxDelayMs?: number
}

/** A content-addressed store of chunks and manifests, by their digests. It trusts the digests that it is given. */
export interface ChunkStore {
  /**
   * Sequence of the next record: everything stored from now on has this sequence or a larger one.
   */
  readonly nextSequence: number

  /**
   * Stores chunks. The bytes are copied when this resolves, so buffers may be reused. The results
   * are in the order of the chunks; `stored` is false for a chunk that was stored already. If the
   * record of such a chunk is missing or damaged, the chunk is stored again. Chunks are visible
   * at once, but durable only after {@link ChunkStore.barrier}.
   *
   * @throws RESOURCE_EXHAUSTED on a full disk; UNAVAILABLE after an I/O error until the store has
   * reopened itself; INVALID_ARGUMENT for a chunk larger than 4 MiB.
   */
  put(chunks: readonly NewChunk[], options?: ChunkPutOptions): Promise<{ stored: boolean }[]>

  /**
   * Resolves when every chunk put before this call survives a power loss. Concurrent callers
   * share one barrier. Rejects when any write since the last barrier failed: then none of these
   * chunks is guaranteed to be durable.
   */
  barrier(options?: BarrierOptions): Promise<void>

  /** Looks only into the index. With a lease, found chunks are protected before this resolves. */
  has(digests: readonly Digest[], options?: ChunkPutOptions): Promise<boolean[]>

  /** Looks only into the index. One result for each digest: undefined if the chunk is not stored. */
  info(digests: readonly Digest[], options?: SkipOptions): Promise<(ChunkInfo | undefined)[]>

  /**
   * Returns `undefined` when the chunk is not stored. The bytes have passed their CRC check, and the caller may change
   * them.
   *
   * @throws DATA_LOSS for a record that is damaged or can't be read. It is then quarantined: it counts as absent, but
   * stays on the disk until the chunk is stored again or collected. A later call that reads it correctly stores it
   * again
   */
  get(digest: Digest, options?: AbortOptions): Promise<StoredChunk | undefined>

  /**
   * Returns a part of a stored chunk, which has passed its CRC check. Costs less than {@link get},
   * but isn't always possible, for example while the chunk is still being written: then it returns
   * `undefined`.
   */
  getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined>

  /** Lists the index in digest order, starting after the digest `after`. */
  list(options?: AbortOptions & { after?: Digest }): AsyncIterable<ChunkInfo>

  /**
   * Lists the chunks whose sequence is at least `from` and below `to`, in any order. Includes all that were put before
   * the call. A chunk that is on two disks may come twice.
   */
  listStored(options: SkipOptions & { from: number; to: number }): AsyncIterable<ChunkInfo>

  /** Lists chunks that were found damaged and have not been stored again since. */
  damaged(options?: AbortOptions): AsyncIterable<Damage>

  /**
   * Removes a chunk whose bytes do not match its digest from the index, so that the next put
   * stores it again.
   */
  quarantine(digest: Digest, reason: string, options?: AbortOptions): Promise<void>

  /** Deletes the candidates for which `isGarbage` returns true. Never blocks puts and gets. */
  collect(
    candidates: AsyncIterable<Digest>,
    options: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }>

  /** Gives the space of freed chunks back to the disk. Leaves out damaged volumes, and what it has no room to copy. */
  reclaim(options?: ReclaimOptions): Promise<{ reclaimedBytes: number }>

  /** Reads counters, so it costs the same at any size. */
  stats(options?: AbortOptions): Promise<StoreStats>

  /**
   * Reads the whole index, and corrects the counters behind {@link stats} and {@link reclaim}. Brings back entries that
   * a damaged table has hidden or changed.
   *
   * @returns whether one was wrong
   */
  recount(options: RecountOptions): Promise<boolean>
}

/** Whether less than 1 GiB, or a tenth of a small disk, can still be stored. */
export function isAlmostFull({ leftBytes, capacityBytes }: StoreStats): boolean {
  return leftBytes < Math.min(1024 ** 3, capacityBytes / 10)
}
