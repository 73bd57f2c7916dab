/** Types of the records about contents. A content is one immutable version of a file. Sizes are in bytes. */

/** The binary form of a file's CID, with `CID_BYTES` bytes. */
export type FileId = Uint8Array

/** The number of an extent. Numbers are never reused. */
export type ExtentNumber = number

export interface PolicyReferences {
  policy: string
  /** In a content: the number of entries with this policy. In an extent: of contents. Invariant: at least 1. */
  references: number
}

/** Says how files are stored. */
export interface Policy {
  /** The number of shards from which a file can be read. 1: the shards are whole copies. */
  needed: number
  /** The number of copies, or of data and parity shards together. */
  shards: number
  /** A put fails if it can't make this many copies. Without this number, it makes two if it can. */
  minCopies?: number
  /** The number of zones among which the shards are spread. */
  zones?: number
  /** Whether the CIDs are announced to the swarm. */
  announce: boolean
  cold?: ColdRule
}

/** Contents that nobody has read for `afterMs` are kept only in the vault with this name. */
export interface ColdRule {
  vault: string
  afterMs: number
}

export interface ContentRecord {
  sizeBytes: number
  /** Sorted by name. Invariant: never empty, because the record is removed with its last reference. */
  policies: readonly PolicyReferences[]
  /** The extent that has all of its blocks. Undefined for a cold content, and for a segmented file: see {@link Segment}. */
  extent: ExtentNumber | undefined
  /** sha2-256 of the whole content. Only for composed files, whose manifest doesn't contain it. */
  sha256?: Uint8Array
  /** About when it was last read. Only for contents that are or were waiting to become cold. */
  usedAtMs?: number
  /** Set if the content is cold: the name of the vault that has its only copy. Then it has no extent and no segments. */
  vault?: string
  /** Set if the content is cold, and its vault has answered that it lacks a part of it. */
  fault?: ColdFault
}

/**
 * `lost`: all other vaults lack that part too. `unknown`: another vault may have the content. `removed`: it is lost,
 * but only files in removed folders need it, which its policies don't show.
 */
export const COLD_FAULTS = ['lost', 'unknown', 'removed'] as const
export type ColdFault = (typeof COLD_FAULTS)[number]

export interface SizedContent {
  fileId: FileId
  sizeBytes: number
}

/**
 * A content that has blocks of a large or changed file. Each block of such a file is in one of its segments, and files
 * share segments. The first segment of a file is its index, which has the manifests: see `content/segments.ts`.
 * Invariant: a segment has an extent, so it is not segmented itself.
 */
export interface Segment extends SizedContent {
  /** The part of its bytes that the file needs, rounded down: 0 to 100. */
  usedPercent: number
}

/**
 * `pending`: must get the bytes. `confirmed`: has them on disk, except those in `missing`. `leaving`: has them,
 * and may free them once all other holders are confirmed.
 */
export type HolderState = 'pending' | 'confirmed' | 'leaving'

export interface Holder {
  peerId: string
  state: HolderState
  /**
   * Contents of the extent that the holder lacks, wholly or in part, although it is confirmed: for example
   * because a put was acknowledged before this holder had them. At most `MISSING_MAX`.
   */
  missing: readonly FileId[]
  /** The number of the slice that it has of an erasure coded extent. Without it, the holder has a whole copy. */
  slice?: number
}

/** The slices of an erasure coded extent. */
export interface ExtentCoding {
  /** The number of slices from which the extent can be read. */
  needed: number
  /** The file_ids of the slices in their order. Each one is a content of its own in the extent. */
  slices: readonly FileId[]
  /** The size of the extent when it was coded. Slices keep the bytes of the contents that were removed since. */
  sizeBytes: number
  /** True if the extent should be rewritten: half of the coded bytes were removed, or some were purged. */
  isStale: boolean
}

/** Up to 64 MiB that share their holders: one file or segment, or small ones together. */
export interface ExtentRecord {
  /** The log index of the last change, except confirmations. */
  version: number
  /** The number of contents in the extent, without slices. Invariant: at least 1. */
  contents: number
  sizeBytes: number
  /** The policies of its contents, sorted by name. The strictest one applies to the whole extent. */
  policies: readonly PolicyReferences[]
  /**
   * Invariant: either all have whole copies, and at least one has the bytes. Or the extent is erasure coded and all
   * have slices: first those that stay, in the order of the slices. Then a node can be in the list again: with a slice
   * that it is leaving, or with further slices while there are too few nodes.
   */
  holders: readonly Holder[]
  coding?: ExtentCoding
}

/** A holder as `put` names it. `confirmed` means that it has the bytes on disk. */
export interface PlacedHolder {
  peerId: string
  state: 'pending' | 'confirmed'
}

/** The nodes to which a write has sent a new extent. */
export interface WrittenExtent {
  /** For an erasure coded extent, one for each slice in their order. Enough of them are confirmed to read it. */
  holders: readonly PlacedHolder[]
  coding?: { needed: number; slices: readonly SizedContent[] } | undefined
}

/** Where a write has put the blocks of a content. The segments must exist. */
export type WrittenContent = WrittenExtent | { segments: readonly Segment[] }
