/**
 * Defines the chunk store interface. The on-disk and in-memory implementations pass the same test
 * suite.
 */
import type { AbortOptions } from '../../base/index.js'
import type { ChunkKind, Digest } from '../../content/index.js'
import type { Lease } from '../lease.js'

export interface NewChunk {
  digest: Digest
  kind: ChunkKind
  /**
   * The chunk's data. It may be a view of a SharedArrayBuffer, because it is copied before any CRC
   * is computed.
   */
  bytes: Uint8Array
}

export interface ChunkInfo {
  digest: Digest
  kind: ChunkKind
  sizeBytes: number
  /**
   * Position of the chunk's record in the log. A chunk that was stored later, or moved by a
   * reclaim, has a higher sequence number.
   */
  sequence: number
}

export interface StoredChunk {
  kind: ChunkKind
  bytes: Uint8Array
}

/** A byte range within a chunk. It must not extend past the end of the chunk. */
export interface PartOfChunk {
  offset: number
  length: number
}

/**
 * Describes a chunk whose record was found to be corrupt. The chunk is removed from the index
 * before it is reported.
 */
export interface CorruptChunk extends ChunkInfo {
  reason: string
}

export interface StoreStats {
  chunks: number
  /** Total size of the chunks, in bytes, excluding record headers. */
  bytes: number
  /** Disk space used by the volumes and the index, in bytes. */
  usedBytes: number
  /** Free space on the file system, in bytes, including the reserve. */
  freeBytes: number
  /**
   * Number of bytes that can still be stored without using the reserve or exceeding the capacity.
   */
  leftBytes: number
  /** The configured capacity in bytes, or `usedBytes + freeBytes` if none is set. */
  capacityBytes: number
}

export interface ChunkPutOptions extends AbortOptions {
  /**
   * A lease that protects the chunks from garbage collection, whether they are new or already
   * stored. It takes effect before the first lookup.
   */
  lease?: Lease
  /**
   * True if a barrier follows immediately, which lets the store sync the disk as part of this
   * write.
   */
  isLast?: boolean
  /**
   * True if the chunks are only being cached. Such chunks are rejected earlier as the disk fills,
   * so that reads leave free space for writes.
   */
  isCache?: boolean
  /**
   * True for the node's own background work. On a full disk, such a put waits for garbage
   * collection, but not for files to be offloaded to a vault.
   */
  isBackground?: boolean | undefined
  /**
   * For a rewrite that frees space on this node: the fraction of the disk's reserve, from 0 to 1,
   * that the put may use if garbage collection can't make it fit.
   */
  reserveShare?: number | undefined
  /**
   * Maximum time to wait for free space on a full disk, after which the put fails with the reason
   * MAKING_ROOM.
   * @default as long as space is being freed
   */
  waitMs?: number
}

export interface ReclaimOptions extends AbortOptions {
  /**
   * Target number of bytes to reclaim. Once it is reached, ranges with many live records are
   * skipped, because those records may soon become garbage too.
   * @default unlimited
   */
  enoughBytes?: number | undefined
  /**
   * Also reclaims a few regions that are mostly live, which is otherwise worth the copying only on
   * a nearly full disk.
   */
  isThorough?: boolean | undefined
}

export interface SkipOptions extends AbortOptions {
  /**
   * Called when one of several disks fails and is skipped. That disk's chunks are then missing from
   * the result.
   */
  onSkippedDisk?(): void
}

export interface RecountOptions {
  /** Called after every 1,000 chunks. It can delay the recount, or throw to cancel it. */
  pace(): Promise<void>
}

export interface ChunkCollectOptions extends SkipOptions {
  /**
   * True if the bytes must be erased from the store's files, even if that frees little space. Every
   * {@link ChunkStore.reclaim} retries the erasure until it succeeds, even after a restart.
   */
  erases?: boolean
  /**
   * Decides whether a chunk may be deleted. This final check runs in the same event loop turn in
   * which the chunk is marked for deletion. A later put of the chunk stores it again.
   */
  isGarbage(chunk: ChunkInfo): boolean
}

export interface BarrierOptions extends AbortOptions {
  /**
   * Maximum time to delay the barrier so that more data can share it (group commit). This helps
   * because each barrier makes all writers wait for the disk.
   * @default 0
   */
  maxDelayMs?: number
}

/**
 * A content-addressed store for chunks and manifests, keyed by digest. It doesn't verify the
 * digests that callers supply.
 */
export interface ChunkStore {
  /**
   * Sequence number of the next record. Everything stored from now on gets this number or a higher
   * one.
   */
  readonly nextSequence: number
  /**
   * The highest sequence number that each open disk knows, by disk id. It decreases only if that disk
   * has been rolled back, which another disk can hide from `nextSequence`.
   */
  readonly diskSequences?: Record<string, number>

  /**
   * Stores chunks. They are readable immediately, but durable only after
   * {@link ChunkStore.barrier}. The buffers may be reused once the call resolves.
   *
   * The results are in the same order as the chunks. `stored` is false for a chunk that was already
   * stored, unless its record is missing or corrupt, in which case it is stored again.
   *
   * @throws RESOURCE_EXHAUSTED if the disk is full; UNAVAILABLE after an I/O error, until the store
   *   has reopened itself; INVALID_ARGUMENT for a chunk larger than 4 MiB
   */
  put(chunks: readonly NewChunk[], options?: ChunkPutOptions): Promise<{ stored: boolean }[]>

  /**
   * Resolves once every chunk that was put before this call is durable. Concurrent callers share
   * one barrier. Rejects if any write since the last barrier failed, in which case none of those
   * chunks is guaranteed to be durable.
   */
  barrier(options?: BarrierOptions): Promise<void>

  /**
   * Checks whether each chunk is stored, using only the index. If a lease is given, it protects the
   * chunks that were found before the call resolves.
   */
  has(digests: readonly Digest[], options?: ChunkPutOptions): Promise<boolean[]>

  /**
   * Returns the metadata of each chunk, or undefined for a chunk that is not stored. Reads only the
   * index.
   */
  info(digests: readonly Digest[], options?: SkipOptions): Promise<(ChunkInfo | undefined)[]>

  /**
   * Reads a chunk and verifies its CRC. Returns `undefined` if the chunk is not stored. The caller
   * may modify the returned bytes.
   *
   * @throws DATA_LOSS if the record is corrupt or unreadable. The chunk is then quarantined: it
   *   counts as absent, but stays on disk until it is stored again or garbage collected. If a later
   *   call reads it successfully, it is stored again
   */
  get(digest: Digest, options?: AbortOptions): Promise<StoredChunk | undefined>

  /**
   * Reads a byte range of a chunk and verifies its CRC. This is cheaper than {@link get}, but
   * returns `undefined` if a partial read is not possible, for example while the chunk is still
   * being written.
   */
  getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined>

  /** Lists the indexed chunks in digest order, starting after the digest `after`. */
  list(options?: AbortOptions & { after?: Digest }): AsyncIterable<ChunkInfo>

  /**
   * Lists the chunks with a sequence number in the range [`from`, `to`), in no particular order.
   * The result includes every chunk that was put before the call. A chunk that is on two disks may
   * be listed twice.
   */
  listStored(options: SkipOptions & { from: number; to: number }): AsyncIterable<ChunkInfo>

  /** Lists the chunks that were found to be corrupt and have not been stored again since. */
  corruptChunks(options?: AbortOptions): AsyncIterable<CorruptChunk>

  /**
   * Quarantines a chunk whose bytes don't match its digest. This removes it from the index, so that
   * the next put stores it again.
   */
  quarantine(digest: Digest, reason: string, options?: AbortOptions): Promise<void>

  /** Deletes the candidates for which `isGarbage` returns true. Never blocks puts or gets. */
  collect(
    candidates: AsyncIterable<Digest>,
    options: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }>

  /**
   * Returns the space of deleted chunks to the file system. Skips corrupt volumes, and ranges whose
   * live records can't be copied for lack of free space.
   */
  reclaim(options?: ReclaimOptions): Promise<{ reclaimedBytes: number }>

  /**
   * Returns the chunk count and space usage. It reads counters, so its cost doesn't depend on the
   * size of the store.
   */
  stats(options?: AbortOptions): Promise<StoreStats>

  /**
   * Scans the whole index and corrects the counters that {@link stats} and {@link reclaim} rely on.
   * Also restores entries that a corrupt table has hidden or altered.
   *
   * @returns whether any counter or entry was wrong
   */
  recount(options: RecountOptions): Promise<boolean>
}

/**
 * Checks whether the remaining space is below 1 GiB or a tenth of the capacity, whichever is
 * smaller.
 */
export function isAlmostFull({ leftBytes, capacityBytes }: StoreStats): boolean {
  return leftBytes < Math.min(1024 ** 3, capacityBytes / 10)
}
