import type { ChunkInfo } from '../chunks/chunk-store.js'

/**
 * The interface through which one run of the garbage collector checks whether chunks may be freed.
 */
export interface Sweep {
  /**
   * Checks whether a chunk that was unreferenced when it was looked up may be deleted now. The
   * check is synchronous, so that nothing can change before the chunk is marked for deletion.
   *
   * Returns false if any of the following is true:
   *
   * - a caller of `keepEverything` doesn't know yet what must be kept
   * - `meta/` is corrupt
   * - the chunk was stored after the sweep started
   * - a pin without a lease has not been counted yet
   * - a referenced manifest can't be read
   * - a new reference to the chunk has been counted since the sweep started
   * - a lease covers the chunk, or has covered it at any time since the sweep started
   */
  mayFree(chunk: ChunkInfo): boolean
  /**
   * Resets the counts of uncollected bytes for the data that this sweep has examined. Call it after
   * the sweep has freed all the garbage it can.
   */
  collected(): void
  /** Finishes the sweep. Call it exactly once, even after a failure. */
  end(): void
}
