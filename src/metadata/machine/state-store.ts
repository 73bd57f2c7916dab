/**
 * Stores the state of a replica: in LevelDB in a node, in memory in tests and simulations. Every
 * implementation must pass test/support/state-store-suite.ts.
 *
 * A state is stored in a numbered generation. A state received from another replica is written to a new
 * generation beside the current one, so a complete state exists at every moment.
 */
import type { AbortOptions, DpsError } from '../../base/index.js'
import type { ScrubOptions } from '../../leveldb/index.js'
import type { KeyRange, Row } from './view.js'

export interface StateStore {
  /** The numbers of the existing generations, in ascending order. */
  generations(options?: AbortOptions): Promise<number[]>
  /**
   * Opens a generation and creates it if it doesn't exist. A generation must not be opened twice at the same
   * time.
   *
   * @throws DATA_LOSS if it is damaged, FAILED_PRECONDITION if another process has it open,
   * RESOURCE_EXHAUSTED
   */
  open(generation: number, options?: GenerationOptions): Promise<StateGeneration>
  /** Deletes a generation that is not open. Idempotent. */
  remove(generation: number, options?: AbortOptions): Promise<void>
  /**
   * Moves a damaged generation aside so that people can examine it. It must not be open. Only the last one is
   * kept.
   */
  setAside(generation: number, options?: AbortOptions): Promise<void>
}

export interface GenerationOptions extends AbortOptions {
  /** Called if the files turn out to be damaged while the generation is open. Its writes then reject. */
  onDamage?(error: DpsError): void
}

export interface StoreWrite {
  readonly key: Uint8Array
  /** Undefined: the key is removed. */
  readonly value: Uint8Array | undefined
}

export type CursorRange = Omit<KeyRange, 'limit'>

/** Reads the rows of a range in its order, as they were when the cursor was created. */
export interface StoreCursor {
  /**
   * Resolves to at most `limit` of the next rows, fewer if they are large. Only at the end is the result
   * empty. Rejects instead of leaving out rows that the disk fails to deliver.
   */
  next(limit: number): Promise<Row[]>
  /** Must be called after use: an open cursor keeps the old values of changed rows on disk. */
  close(): Promise<void>
}

export interface StateGeneration {
  readonly generation: number
  /** Synchronous, because applying entries doesn't wait for anything. @throws DATA_LOSS, UNAVAILABLE */
  get(key: Uint8Array): Uint8Array | undefined
  /** Reads the state at the moment of this call. Later writes are not visible. */
  cursor(range: CursorRange): StoreCursor
  /** Reads and verifies its files now. Reads do that only once an hour. @throws DATA_LOSS, UNAVAILABLE */
  scrub?(options?: ScrubOptions): Promise<void>
  /** The size of its files. */
  sizeBytes?(): Promise<number>
  /**
   * Writes all or nothing, and the data survives power loss once this resolves. Only one write may run at a
   * time. After a failure every later write rejects too: a database handle that has failed may confirm a
   * write and lose it.
   */
  write(writes: readonly StoreWrite[]): Promise<void>
  /** The state at the moment of this call, available until the snapshot is closed. */
  snapshot(): StoreSnapshot
  /** Waits for running operations. Cursors reject with UNAVAILABLE afterwards. */
  close(): Promise<void>
}

export interface StoreSnapshot {
  /** @throws DATA_LOSS, UNAVAILABLE */
  get(key: Uint8Array): Uint8Array | undefined
  /** It may reject once the snapshot is closed. */
  cursor(range: CursorRange): StoreCursor
  close(): Promise<void>
}
