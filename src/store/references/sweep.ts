import type { ChunkInfo } from '../chunks/chunk-store.js'

/** One run of the collector, as seen by the references. */
export interface Sweep {
  /**
   * Whether a chunk that had no references when it was looked up may be deleted now. This is
   * synchronous, so that nothing can change between the answer and the mark on the chunk.
   *
   * Returns false when any of these is true:
   * - a caller of `keepEverything` doesn't know yet what must be kept
   * - `meta/` is damaged
   * - the chunk was stored after the sweep began
   * - a pin that has no lease is not counted yet
   * - a referenced manifest cannot be read
   * - a new reference to the chunk was counted since the sweep began
   * - a lease covers the chunk, or covered it at some time since the sweep began
   */
  mayFree(chunk: ChunkInfo): boolean
  /** Call it when all garbage that this sweep may free has been freed. */
  collected(): void
  /** Ends the sweep. Call it exactly once, also after a failure. */
  end(): void
}
