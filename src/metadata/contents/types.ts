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
}

interface ContentFields {
  sizeBytes: number
  /** Sorted by name. Invariant: never empty, because the record is removed with its last reference. */
  policies: readonly PolicyReferences[]
  /**
   * The policy of entries that don't store their own, or empty if there are none. Such entries were written
   * by version 1 of the command `put`.
   */
  unmarkedPolicy: string
}

export interface NumberedContent extends ContentFields {
  /** The first of its extents. The numbers of the others follow it, in the order of the file. */
  firstExtent: ExtentNumber
  /** sha2-256 of the whole content. Only for composed files, whose manifest doesn't contain it. */
  sha256?: Uint8Array
}

/**
 * A content as versions 1 and 2 of `put` wrote it. Its extents have no numbers and no records, and all of them
 * have the same holders.
 */
export interface UnnumberedContent extends ContentFields {
  /**
   * True if no entry stores its own policy, because version 1 of `put` wrote the record last. Such a record
   * is treated exactly as older programs treat it, so that members with both versions keep equal states.
   */
  isUnmarked: boolean
  extents: number
  /** Peer ids. */
  holders: readonly string[]
}

/** A content without extents. `partsOf` returns the contents that have its bytes. */
export interface PatchedContent extends ContentFields {
  isPatched: true
}

export type ContentRecord = NumberedContent | UnnumberedContent | PatchedContent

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
  /** The number of the slice that it has of an erasure coded extent. Without it, the holder has whole files. */
  slice?: number
}

/** The slices of an erasure coded extent. */
export interface ExtentCoding {
  /** The number of slices from which the extent can be read. */
  needed: number
  /** The file_ids of the slices in their order. Each one is a content of its own in the extent. */
  slices: readonly FileId[]
}

/** Up to 64 MiB that share their holders: a part of one large file, or small files together. */
export interface ExtentRecord {
  /** The log index of the last change, except confirmations. */
  version: number
  /** The number of contents in the extent, without slices. Invariant: at least 1. */
  contents: number
  sizeBytes: number
  /** The policies of its contents, sorted by name. The strictest one applies to the whole extent. */
  policies: readonly PolicyReferences[]
  /**
   * Invariant: at least one has the bytes, unless the extent is erasure coded. Then the holders of slices come first, in
   * the order of the slices, and a node can be in the list again: with what it is leaving, or with further slices
   * while there are too few nodes.
   */
  holders: readonly Holder[]
  coding?: ExtentCoding
}

/** A holder as `put` names it. `confirmed` means that it has the bytes on disk. */
export interface PlacedHolder {
  peerId: string
  state: 'pending' | 'confirmed'
}
