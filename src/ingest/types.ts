/** Options and events for storing local files. */
import type { ErrorCode } from '../base/index.js'

export type EntryKind = 'file' | 'directory'

export interface PublishOptions {
  /**
   * Fixed chunk size, from 64 KiB to 4 MiB. If it is 0 or omitted, the chunk size grows with the
   * file offset (see `AUTO_CHUNKING`).
   */
  chunkSizeBytes?: number
  /**
   * How files are split into chunks, which determines their CIDs. `fixed` splits at fixed offsets.
   * `fastcdc` uses content-defined chunking (Xia et al., 2016), so that an insertion changes only
   * the chunks around it; it cannot be combined with `chunkSizeBytes`.
   *
   * @default 'fixed'
   */
  chunker?: 'fixed' | 'fastcdc'
  /** Computes the CIDs without storing anything. */
  onlyHash?: boolean
  /** Stores the data without pinning it, so garbage collection may delete it. */
  noPin?: boolean
  /** With `noPin`: peers can't read the data until a directory that contains it is published. */
  isPart?: boolean
  /** Number of copies to create on other peers. */
  replicate?: number
  /** The ids of peers that may keep the copies, besides those that the settings choose. */
  friends?: string[]
  /**
   * Time, in milliseconds, after which the pin is removed. If it is 0 or omitted, the pin never
   * expires.
   */
  ttlMs?: number
  /** Name of the pin. Defaults to the name of the published file or folder. */
  name?: string
  /**
   * Moves this node's name with this label to the content. Without `replicate` or `ttlMs`, the name
   * keeps its earlier number of copies or its earlier end.
   */
  label?: string
  /** With `label`, drops the earlier number of copies. */
  clearsReplicate?: boolean
  /** With `label`, drops the earlier end. */
  clearsTtl?: boolean
  /** Reads all files, including those that are unchanged since they were last read. */
  forceRead?: boolean
  /** Computes the total number of bytes, so that progress events can report it. */
  total?: boolean
  /** Also publishes folder entries whose names start with a dot. See `PublishFilter`. */
  hidden?: boolean
  /**
   * Publishes all folder entries, ignoring `hidden` and `.dpsignore`.
   */
  unfiltered?: boolean
}

/** The entries that a publish deliberately excluded. A folder counts as one entry. */
export interface ExcludedEntries {
  /** Number of entries that match a `.dpsignore` pattern. */
  ignored: number
  /** Number of entries that were excluded only because their names start with a dot. */
  hidden: number
  /**
   * Paths of the first 100 excluded entries, in the same form as in `added` events. Folder paths
   * end with a slash.
   */
  paths: string[]
}

/**
 * A local path as seen by the caller. `dev` and `ino` let the node verify that it sees the same
 * file at that path.
 */
export interface PublishSource {
  path: string
  /**
   * `stat.dev` and `stat.ino` as decimal strings. If empty, the check is skipped, which is meant
   * for callers in the same process.
   */
  dev: string
  ino: string
}

export interface PublishProgress {
  type: 'progress'
  doneBytes: number
  /**
   * The portion of `doneBytes` that did not have to be read. Exclude it when estimating the
   * remaining time.
   */
  unreadBytes: number
  /** Total number of bytes to process, or 0 while the total is still being computed. */
  totalBytes: number
  files: number
}

export type PublishEvent = PublishProgress | AddedEvent | PublishSummary | Notice

/** Event for one published file or folder, emitted only once its data is durable. */
export interface AddedEvent {
  type: 'added'
  cid: string
  name: string
  kind: EntryKind
  sizeBytes: number
  chunks: number
  /** Number of the item's bytes that were not already stored. */
  newBytes: number
}

export interface PublishSummary {
  type: 'summary'
  /** CID of the last source, or an empty string if there were no sources. */
  root: string
  files: number
  sizeBytes: number
  newBytes: number
  /**
   * Number of entries that were skipped because of an error. Each of them was reported in a notice.
   */
  failed: number
  /** The entries that were deliberately excluded. Omitted if there were none. */
  excluded?: ExcludedEntries
  /** Whether the announcement of the CID has already reached a peer. */
  announced: boolean
  /** One result for each attempt to create a copy on another peer. */
  copies: CopyResult[]
  copiesWanted: number
  /** The name that has moved to `root`, if the options had a label. */
  named?: NameStatus
  /** A few other peers that have proven a copy of each root, for its ticket. Omitted if none has. */
  holders?: HolderOfRoot[]
}

/** A peer that keeps a copy of a published file or folder. */
export interface HolderOfRoot {
  cid: string
  peerId: string
  /** Its multiaddrs, without the peer id. The one most likely to work comes first. */
  addrs: string[]
}

/** The newest version of a name that this node knows. */
export interface NameStatus {
  /** The publisher's peer id. */
  publisher: string
  label: string
  cid: string
  /** Counts the versions of the name, from 1. */
  version: number
  publishedAtMs: number
  /** Number of copies that the publisher wants on other peers. */
  copies: number
  /** When the name expires, in milliseconds since the Unix epoch, or 0 if it never does. */
  endsAtMs: number
  /** After a publish, whether the name already led to this content. */
  isUnchanged: boolean
  /** After a publish, the secret that readers need along with the publisher and the label. */
  secret: string
  /** Whether it is a name of 0.5.0, which has no secret. */
  isGuessable: boolean
}

/** The result of asking one peer to store a copy. Also used for a peer that already has a copy. */
export interface CopyResult {
  peerId: string
  /** An address of the peer, `this node`, or an empty string if no address is known. */
  where: string
  /** The error message, or an empty string if the copy succeeded. */
  error: string
  /** The error code, if the copy failed. */
  code?: ErrorCode
  /**
   * When the copy was last confirmed, in milliseconds since the epoch. Absent if the peer has only
   * announced it.
   */
  confirmedAtMs?: number
  /** Another holder that says that it has checked the copy, if this node can't reach the peer. */
  witness?: string
  /** When the witness checked it, in milliseconds since the epoch. */
  witnessedAtMs?: number
}

/** A warning for the user about a non-fatal problem. */
export interface Notice {
  type: 'notice'
  /** The name of an error code, or one of SKIPPED, CHANGED and KEPT. */
  code: string
  message: string
  path: string
}
