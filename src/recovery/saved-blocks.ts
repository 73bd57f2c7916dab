/** Where the contents of saved files come from: salvaged disks, or a vault. */
import type { CID } from 'multiformats/cid'
import type { Digest, LoadManifest } from '../content/index.js'
import type { FileId } from '../metadata/index.js'
import type { Scratch } from '../vault/index.js'

export interface SavedBlocks {
  /** `load` returns verified bytes, and throws NOT_FOUND or DATA_LOSS for a block that is lost. */
  open(root: CID): { load: LoadManifest; close?(): void }
  /** What else is known about a file that is incomplete. */
  explain(fileId: FileId): Omit<MissingParts, 'missingBytes'>
  scratch: Scratch
  /** For a source that reads many chunks best in an order of its own. */
  order?: {
    /** A text of fixed length, by which the chunks sort. */
    placeOf(digest: Digest): string
    /** Yields each item with its verified bytes, which are valid until the next one. Without them, the chunk is loaded once more through `open`. */
    read<T extends { digest?: Digest | undefined }>(
      sorted: AsyncIterable<T>,
    ): AsyncIterable<[T, Uint8Array | undefined]>
  }
}

/** Describes a file that could not be restored completely. */
export interface MissingParts {
  missingBytes: number
  /** Names of other nodes that have copies of the file, or had them. */
  nodes?: string[]
  /** Why the bytes are missing, for people. */
  reason?: string
}
