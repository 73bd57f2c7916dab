/**
 * The storage interface for a replica's state. A real node uses LevelDB, while tests and
 * simulations use memory. Every implementation must pass test/support/state-store-suite.ts.
 *
 * A state is stored in a numbered generation. A state received from another replica is written to a
 * new generation next to the current one, so that a complete state exists at all times.
 */
import type { AbortOptions, DpsError } from '../../base/index.js'
import type { ScrubOptions } from '../../leveldb/index.js'
import type { KeyRange, Row } from './view.js'

export interface StateStore {
  /** Lists the numbers of the existing generations, in ascending order. */
  generations(options?: AbortOptions): Promise<number[]>
  /**
   * Opens a generation, creating it if it doesn't exist. A generation must not be open twice at the
   * same time.
   *
   * @throws DATA_LOSS if it is corrupt
   * @throws FAILED_PRECONDITION if another process has it open
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  open(generation: number, options?: GenerationOptions): Promise<StateGeneration>
  /** Deletes a generation that is not open. Idempotent. */
  remove(generation: number, options?: AbortOptions): Promise<void>
  /**
   * Moves a corrupt generation aside for later inspection, replacing the one that was set aside
   * before. The generation must not be open.
   */
  setAside(generation: number, options?: AbortOptions): Promise<void>
}

export interface GenerationOptions extends AbortOptions {
  /** Called if corruption is detected while the generation is open. All later writes reject. */
  onCorruption?(error: DpsError): void
}

export interface StoreWrite {
  readonly key: Uint8Array
  /** The new value, or undefined to delete the key. */
  readonly value: Uint8Array | undefined
}

export type CursorRange = Omit<KeyRange, 'limit'>

/** Reads the rows of a range in order, as they were when the cursor was created. */
export interface StoreCursor {
  /**
   * Returns up to `limit` more rows, or fewer if they are large. The result is empty only at the
   * end of the range. If rows can't be read from disk, it rejects instead of skipping them.
   */
  next(limit: number): Promise<Row[]>
  /**
   * Closes the cursor. Always call this, because an open cursor keeps the old values of changed
   * rows on disk.
   */
  close(): Promise<void>
}

export interface StateGeneration {
  readonly generation: number
  /**
   * Returns the stored value of a key. It is synchronous because commands are applied
   * synchronously.
   *
   * @throws DATA_LOSS if the store is corrupt
   * @throws UNAVAILABLE if it can't be read
   */
  get(key: Uint8Array): Uint8Array | undefined
  /** Opens a cursor over the state as of this call. Later writes are not visible to it. */
  cursor(range: CursorRange): StoreCursor
  /**
   * Reads and verifies the generation's files now. Normal reads verify them only once an hour.
   *
   * @throws DATA_LOSS if they are corrupt
   * @throws UNAVAILABLE if they can't be read
   */
  scrub?(options?: ScrubOptions): Promise<void>
  /** Returns the total size of the generation's files, in bytes. */
  sizeBytes?(): Promise<number>
  /**
   * Writes a batch atomically. Once this resolves, the data survives a power loss. Only one write
   * may run at a time. After a failure, all later writes reject too, because a failed database
   * handle may acknowledge a write and then lose it.
   */
  write(writes: readonly StoreWrite[]): Promise<void>
  /** Takes a snapshot of the state as of this call. It stays readable until it is closed. */
  snapshot(): StoreSnapshot
  /**
   * Closes the generation after waiting for running operations. Its cursors then reject with
   * UNAVAILABLE.
   */
  close(): Promise<void>
}

export interface StoreSnapshot {
  /**
   * Returns the value that a key had when the snapshot was taken.
   *
   * @throws DATA_LOSS if the store is corrupt
   * @throws UNAVAILABLE if it can't be read
   */
  get(key: Uint8Array): Uint8Array | undefined
  /** Opens a cursor over the snapshot. The cursor may reject once the snapshot is closed. */
  cursor(range: CursorRange): StoreCursor
  close(): Promise<void>
}
