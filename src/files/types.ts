/** Parameters and results of the files service. Sizes are in bytes, durations in milliseconds. */

import type { CID } from 'multiformats/cid'
import type { AbortOptions, ErrorCode } from '../base/index.js'
import type { DirectoryEntry } from '../content/index.js'
import type { RequestIds } from '../observability/index.js'

export type EntryKind = 'file' | 'directory'

export interface PublishOptions {
  /**
   * Size of all chunks; 0 or absent: automatic, grows with the offset (see AUTO_CHUNKING in
   * content).
   */
  chunkSizeBytes?: number
  /** @default 'fixed' */
  chunker?: 'fixed' | 'fastcdc'
  /** Only computes CIDs and stores nothing. */
  onlyHash?: boolean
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
  root: string
  files: number
  sizeBytes: number
  newBytes: number
  /** Number of entries that were left out. Each one was reported by a notice. */
  failed: number
  announced: boolean
  copies: CopyResult[]
  copiesWanted: number
}

export interface CopyResult {
  peerId: string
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

export type FetchEvent =
  | { type: 'progress'; doneBytes: number; totalBytes: number }
  | FetchSummary
  | Notice

export interface FetchSummary {
  type: 'summary'
  cid: string
  kind: EntryKind
  sizeBytes: number
  /** Number of chunks of all files. A chunk that occurs several times counts each time. */
  chunks: number
  /** Number of bytes that were already on this node's disk. */
  resumedBytes: number
  /** Ids of the peers that sent data. */
  peers: string[]
  /** Whether the file of {@link FetchOptions.into} is complete. */
  isWritten: boolean
}

/** An entry for a new directory. Its content must be stored already. */
export type NewDirectoryEntry = DirectoryEntry

export interface StatResult {
  cid: string
  kind: EntryKind
  sizeBytes: number
  chunks: number
  /** Largest chunk size that the chunking uses. */
  chunkSizeBytes: number
  /** Hexadecimal; `pending` for a composed file whose hash is not known yet; empty for a directory. */
  sha256: string
  chunking: string
  copies: CopyResult[]
  localBytes: number
  /** `recursive`, or empty when it is not pinned. */
  pinned: string
  /** Number of entries of a directory. */
  entries: number
}

/** Passed on with a request, up to the last peer that it reaches. */
export interface CallOptions extends AbortOptions, RequestIds {
  /** Set for calls that only read, if their caller accepts a stale answer. See `ReadOptions` of the metadata. */
  onStale?: (() => void) | undefined
}

export interface FetchOptions extends CallOptions {
  /** The call fails when no peer answers for this long. @default 30_000 */
  timeoutMs?: number
  /** Largest number of entries of a folder, including all its subfolders. @default 10 million */
  maxEntries?: number
  /**
   * The root that the content belongs to. Its providers are asked for the content. @default the
   * content itself
   */
  root?: CID
  /**
   * Only members of the cluster may learn the CID. @default depends on the root's policy in the
   * cluster
   */
  membersOnly?: boolean
  /** An empty file of this machine that gets the bytes of a file while they arrive. */
  into?: PublishSource
}

/** A content that this node keeps until the pin is removed or expires. */
export interface PinInfo {
  cid: CID
  name: string
  kind: EntryKind
  sizeBytes: number
  /** Milliseconds since the epoch. */
  createdAt: number
  /** Undefined when the pin never expires. */
  expiresAt: number | undefined
}
