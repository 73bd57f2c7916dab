/**
 * Parameters and results of the files service. Sizes are in bytes, and durations in milliseconds.
 */

import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { DirectoryEntry } from '../content/index.js'
import type { CopyResult, EntryKind, NameStatus, Notice } from '../ingest/index.js'
import type { CallerOptions } from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'

export type FetchEvent =
  | { type: 'progress'; doneBytes: number; totalBytes: number }
  | FolderProgress
  | FetchSummary
  | Notice

/** A progress event that indicates which files of a folder can already be read. */
export interface FolderProgress {
  type: 'folder'
  cid: string
  sizeBytes: number
  /** Total size of the leading files, in depth-first order, that have been stored completely. */
  storedBytes: number
}

export interface FetchSummary {
  type: 'summary'
  cid: string
  kind: EntryKind
  sizeBytes: number
  /**
   * Total number of chunks in all files. A chunk that occurs several times is counted each time.
   */
  chunks: number
  /** Number of bytes that were already on this node's disk. */
  resumedBytes: number
  /** Ids of the peers that sent data. */
  peers: string[]
}

/** An entry for a new directory. The data that it refers to must already be stored. */
export type NewDirectoryEntry = DirectoryEntry

export interface StatResult {
  cid: string
  kind: EntryKind
  sizeBytes: number
  chunks: number
  /** The largest chunk size that the file's chunking method uses. */
  chunkSizeBytes: number
  /**
   * The hex-encoded SHA-256 hash of the file. It is `pending` for a composed file whose hash is not
   * known yet, and empty for a directory.
   */
  sha256: string
  /**
   * The method used to split the file into chunks. Empty for a directory, an empty file or a single
   * chunk's CID.
   */
  chunking: '' | 'fixed' | 'fastcdc' | 'composed'
  /**
   * The nodes that have a copy: this node if it has all of the data, the holders that it has checked,
   * and the providers that were found within a second.
   */
  copies: CopyResult[]
  /** Number of copies that the publisher wants on other peers, if this node helps to keep them. */
  copiesWanted?: number
  /** Number of bytes, out of `sizeBytes`, that are stored on this node's disk. */
  localBytes: number
  /** `recursive` if the CID is pinned, and empty otherwise. */
  pinned: '' | 'recursive'
  /** Number of entries in a directory. */
  entries: number
}

/** Options that are propagated with a request to every peer that it reaches. */
export interface CallOptions extends AbortOptions, RequestIds, CallerOptions {
  /**
   * Set this on a read-only call to accept a stale response. See `ReadOptions` in the metadata
   * module.
   */
  onStale?: (() => void) | undefined
}

export interface FetchOptions extends CallOptions {
  /**
   * Stall timeout: the call fails if no peer responds for this long.
   *
   * @default 30_000
   */
  timeoutMs?: number
  /**
   * The timeout that applies instead of `timeoutMs` when a peer that has already served the fetch
   * stops responding. A notice informs the user.
   *
   * @default `timeoutMs`
   */
  outageTimeoutMs?: number
  /**
   * Maximum number of entries in a folder, including all of its subfolders.
   *
   * @default 10 million
   */
  maxEntries?: number
  /** Emits {@link FolderProgress} events when fetching a folder. */
  reportsFolder?: boolean
  /**
   * The root that the requested CID belongs to. The data is requested from that root's providers.
   *
   * @default the requested CID itself
   */
  root?: CID
  /**
   * Reveals the CID only to members of the cluster.
   *
   * @default depends on the root's policy in the cluster
   */
  membersOnly?: boolean
  /**
   * Skips peers, and uses only vaults and erasure-coded slices.
   *
   * @default false
   */
  skipsPeers?: boolean
}

export interface ContentOpenOptions extends FetchOptions {
  /**
   * Marks the read as a background read, which doesn't keep the file from moving to cold storage.
   *
   * @default false
   */
  isBackground?: boolean
  /**
   * Defers loading until the first read, which then reports any missing data. Intended for callers
   * that might not read at all.
   *
   * @default false
   */
  isLazy?: boolean
}

/** Why a node has a pin. See the enum `PinState` of the API. */
export type PinState =
  | 'pinned'
  | 'published'
  | 'copy'
  | 'following'
  | 'outdated'
  | 'abandoned'
  | 'withdrawn'
  | 'superseded'
  | 'restoring'

/** The part that a pin plays in a publication. See `PinListResponse` for the fields. */
export interface PinStatus {
  state: PinState
  label: string
  publisher: string
  copies: number
  /** How many of the `copies` only a friend has checked. Absent if there are none. */
  secondHandCopies?: number
  copiesWanted: number
}

/** A pinned file or folder, which this node keeps until the pin is removed or expires. */
export interface PinInfo extends Partial<PinStatus> {
  cid: CID
  name: string
  kind: EntryKind
  sizeBytes: number
  /** When the pin was created, in milliseconds since the Unix epoch. */
  createdAt: number
  /** When the pin expires, in milliseconds since the Unix epoch, or undefined if it never does. */
  expiresAt: number | undefined
  /** Set if this entry stands for a name. The other fields then describe one of its versions. */
  named?: NamePin
  /** Set if this node knows that part of the content is missing or corrupt. */
  isIncomplete?: boolean
}

/** A name that this node keeps. See the message `NamePin` for the meaning of the fields. */
export interface NamePin {
  newest: NameStatus
  isOwn: boolean
  state: 'current' | 'updating' | 'failed' | 'ended'
  version: number
  problem: string
  sizeBytesMax: number
}
