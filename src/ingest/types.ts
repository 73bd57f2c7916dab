/** The options and the events of storing files of this machine. */
import type { ErrorCode } from '../base/index.js'

export type EntryKind = 'file' | 'directory'

export interface PublishOptions {
  /** Size of all chunks, from 64 KiB to 4 MiB. 0 or absent: it grows with the offset, see `AUTO_CHUNKING`. */
  chunkSizeBytes?: number
  /**
   * How files are cut into chunks, which decides their CIDs. `fixed` cuts at offsets. `fastcdc` cuts by content (Xia et
   * al., 2016), so that an insertion changes only the chunks around it; it takes no `chunkSizeBytes`.
   *
   * @default 'fixed'
   */
  chunker?: 'fixed' | 'fastcdc'
  /** Only computes CIDs and stores nothing. */
  onlyHash?: boolean
  /** Stores the content without a pin, so garbage collection may free it. */
  noPin?: boolean
  /** Number of copies to create on other peers. */
  replicate?: number
  /** Removes the pin after this time; 0 or absent: never. */
  ttlMs?: number
  /** Name of the pin. By default the name of the published file or folder. */
  name?: string
  /** Reads all files, including those that are unchanged since they were last read. */
  forceRead?: boolean
  /** Counts the total number of bytes, for progress events. */
  total?: boolean
  /** Also publishes the entries of folders whose names begin with a dot. See `PublishFilter`. */
  hidden?: boolean
  /** Publishes all entries of folders, regardless of `hidden` and `.dpsignore`, as version 0.2.0 did. */
  unfiltered?: boolean
}

/** The entries that a publish has left out on purpose. A folder counts as one entry. */
export interface ExcludedEntries {
  /** Number of entries that match a pattern of a `.dpsignore`. */
  ignored: number
  /** Number of other entries whose names begin with a dot. */
  hidden: number
  /** The first 100 of them, named as in `added` events. The path of a folder ends with a slash. */
  paths: string[]
}

/**
 * A local path as the caller sees it. `dev` and `ino` ensure that the node finds the same file
 * there.
 */
export interface PublishSource {
  path: string
  /** `stat.dev` and `stat.ino` in decimal. Empty: not checked (for callers in the same process). */
  dev: string
  ino: string
}

export interface PublishProgress {
  type: 'progress'
  doneBytes: number
  /**
   * The part of `doneBytes` that did not have to be read. Leave it out when estimating the
   * remaining time.
   */
  unreadBytes: number
  /** 0 while the total is being counted. */
  totalBytes: number
  files: number
}

export type PublishEvent = PublishProgress | AddedEvent | PublishSummary | Notice

/** One file or folder, reported only when its bytes are durable. */
export interface AddedEvent {
  type: 'added'
  cid: string
  name: string
  kind: EntryKind
  sizeBytes: number
  chunks: number
  /** Number of the item's bytes that were not stored before. */
  newBytes: number
}

export interface PublishSummary {
  type: 'summary'
  /** The CID of the last source. Empty if there was none. */
  root: string
  files: number
  sizeBytes: number
  newBytes: number
  /** Number of entries that were left out. Each one was reported by a notice. */
  failed: number
  /** Absent if no entry was excluded. */
  excluded?: ExcludedEntries
  /** Whether the announcement has reached a peer already. */
  announced: boolean
  /** One result for each attempt to create a copy on another peer. */
  copies: CopyResult[]
  copiesWanted: number
}

/** A peer that has a copy of a content, or that was asked to make one. */
export interface CopyResult {
  peerId: string
  /** An address of the peer, or `this node`. Empty if none is known. */
  where: string
  /** Empty when the copy was made. */
  error: string
  /** The code of the error. */
  code?: ErrorCode
}

/** Information for the user about something that did not make the whole operation fail. */
export interface Notice {
  type: 'notice'
  /** Name of an error code, or SKIPPED, CHANGED or KEPT. */
  code: string
  message: string
  path: string
}
