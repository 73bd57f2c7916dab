/**
 * The interface to the source of recovered file data, which is either a set of salvaged disks or a
 * vault.
 */
import type { CID } from 'multiformats/cid'
import type { Digest, LoadManifest } from '../content/index.js'
import type { FileId } from '../metadata/index.js'
import type { Scratch } from '../vault/index.js'

export interface SavedBlocks {
  /**
   * Opens the file with this root CID. `load` returns a block's verified bytes, and throws
   * NOT_FOUND or DATA_LOSS if the block is lost.
   */
  open(root: CID): { load: LoadManifest; close?(): void }
  /**
   * Returns what the source knows about why a file is incomplete, and where else it may be found.
   */
  explain(fileId: FileId): Omit<MissingParts, 'missingBytes'>
  scratch: Scratch
  /** Present if the source reads many chunks faster in a particular order. */
  order?: {
    /** Returns a fixed-length sort key that puts chunks in the preferred read order. */
    placeOf(digest: Digest): string
    /**
     * Yields each item with its verified bytes, which are valid until the next item is requested.
     * If the bytes are undefined, the caller retries the chunk through `open`.
     */
    read<T extends { digest?: Digest | undefined }>(
      sorted: AsyncIterable<T>,
    ): AsyncIterable<[T, Uint8Array | undefined]>
  }
}

/** Describes a file that could not be restored completely. */
export interface MissingParts {
  missingBytes: number
  /** The names of other nodes that have, or had, copies of the file. */
  nodes?: string[]
  /** A human-readable explanation of why the bytes are missing. */
  reason?: string
}
