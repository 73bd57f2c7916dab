/** Parameters and results of the files service. Sizes are in bytes, durations in milliseconds. */

import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { DirectoryEntry } from '../content/index.js'
import type { CopyResult, EntryKind, Notice } from '../ingest/index.js'
import type { CallerOptions } from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'

export type FetchEvent =
  | { type: 'progress'; doneBytes: number; totalBytes: number }
  | FolderProgress
  | FetchSummary
  | Notice

/** Tells which files of a folder can be read already. */
export interface FolderProgress {
  type: 'folder'
  cid: string
  sizeBytes: number
  /** The total size of the first files that are completely stored, in the order of a depth-first listing. */
  storedBytes: number
}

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
  /** Empty for a directory, an empty file, or the CID of a chunk. */
  chunking: '' | 'fixed' | 'fastcdc' | 'composed'
  /** This node if it has the whole content, and the providers that were found within a second. */
  copies: CopyResult[]
  /** The part of `sizeBytes` that is on this node's disk. */
  localBytes: number
  /** `recursive`, or empty when it is not pinned. */
  pinned: '' | 'recursive'
  /** Number of entries of a directory. */
  entries: number
}

/** Passed on with a request, up to the last peer that it reaches. */
export interface CallOptions extends AbortOptions, RequestIds, CallerOptions {
  /** Set for calls that only read, if their caller accepts a stale answer. See `ReadOptions` of the metadata. */
  onStale?: (() => void) | undefined
}

export interface FetchOptions extends CallOptions {
  /** The call fails when no peer answers for this long. @default 30_000 */
  timeoutMs?: number
  /** Replaces `timeoutMs` when a peer that has already served the fetch falls silent. A notice says so. @default `timeoutMs` */
  outageTimeoutMs?: number
  /** Largest number of entries of a folder, including all its subfolders. @default 10 million */
  maxEntries?: number
  /** Sends {@link FolderProgress} events, if the content is a folder. */
  reportsFolder?: boolean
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
  /** Uses only the other sources: vaults, and slices. @default false */
  skipsPeers?: boolean
}

export interface ContentOpenOptions extends FetchOptions {
  /** Nobody has asked for the bytes themselves, so the read doesn't keep the file from becoming cold. @default false */
  isBackground?: boolean
  /** Loads nothing before the first read, which then reports what is missing. For callers that may not read. @default false */
  isLazy?: boolean
}

/** A content that this node keeps until the pin is removed or expires. */
export interface PinInfo {
  cid: CID
  name: string
  kind: EntryKind
  sizeBytes: number
  /** Milliseconds since the epoch. */
  createdAt: number
  /** Milliseconds since the epoch. Undefined when the pin never expires. */
  expiresAt: number | undefined
}
