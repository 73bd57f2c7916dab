/**
 * The data types of the consensus core. Terms and indexes are safe integers. Index 0 stands for the
 * boot configuration, and the first entry has index 1. Term 0 is the period before the first
 * election.
 */
import type { Configuration, ConfigurationChange, NodeId } from './configuration.js'

/** An entry in the replicated log. Entries with the same index and term are identical. */
export type Entry = CommandEntry | NoopEntry | ConfigurationEntry

export interface CommandEntry {
  kind: 'command'
  index: number
  term: number
  /** The command for the state machine. The core doesn't read it. */
  data: Uint8Array
}

/**
 * The first entry that each new leader appends. Committing it also commits the entries of earlier
 * terms.
 */
export interface NoopEntry {
  kind: 'noop'
  index: number
  term: number
}

export interface ConfigurationEntry {
  kind: 'config'
  index: number
  term: number
  change: ConfigurationChange
}

/**
 * Overhead, in bytes, added to each entry's payload size, so that byte limits also bound the number
 * of empty entries.
 */
const ENTRY_OVERHEAD_BYTES = 32

/**
 * Returns the size of an entry in bytes, including a fixed overhead. The limits on batches and
 * in-flight messages use this size.
 */
export function entryBytes(entry: Entry): number {
  if (entry.kind === 'command') return entry.data.byteLength + ENTRY_OVERHEAD_BYTES
  if (entry.kind === 'noop') return ENTRY_OVERHEAD_BYTES
  return entry.change.context.byteLength + entry.change.id.length + ENTRY_OVERHEAD_BYTES
}

/**
 * Identifies a log entry in a message. Index and term suffice unless a disk is rolled back. A
 * leader that was rolled back can assign them to a second entry, and then only the checksum tells
 * the two apart.
 */
export interface EntryId {
  index: number
  /** The entry's term, or 0 if the sender's log no longer has the entry. */
  term: number
  /**
   * Checksum of the entry's data, or 0 if it is unknown. A no-op uses the checksum of the closest
   * preceding entry that is not a no-op.
   */
  checksum: number
}

/**
 * The Raft state, apart from the log, that must survive a crash. It is stored as a single record.
 */
export interface HardState {
  /** The highest term that this node has seen. It never decreases. */
  term: number
  /**
   * The candidate that this node voted for in `term`. Once set, it doesn't change within the term.
   */
  vote: NodeId | undefined
  /**
   * The commit index, which never decreases. It is a lower bound: later entries may be committed
   * too.
   */
  commit: number
}

/** The metadata of a snapshot. The core never handles the snapshot's data. */
export interface SnapshotMeta {
  index: number
  term: number
  /** The configuration at `index`. */
  configuration: Configuration
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

export interface Envelope {
  from: NodeId
  to: NodeId
  /**
   * The sender's term. Pre-vote requests and granted pre-votes carry the term that the campaign
   * would start.
   */
  term: number
}

export type MessageBody =
  /**
   * Requests a vote (RequestVote). With `pre`, it only asks whether the receiver would vote,
   * without changing the receiver's state. `transfer` means that the leader requested this
   * election. `commit` and `commitTerm` are the candidate's commit index and that entry's term, or
   * 0 if they are unknown.
   */
  | {
      type: 'vote'
      pre: boolean
      lastIndex: number
      lastTerm: number
      transfer: boolean
      commit: number
      commitTerm: number
    }
  /**
   * Grants a vote. `compared` is false if the voter's log is corrupt, so that it could not be
   * compared with the candidate's.
   */
  | { type: 'voteReply'; pre: boolean; granted: true; compared: boolean }
  /**
   * Rejects a vote request. `commit` and `commitTerm` are the voter's commit index and that entry's
   * term.
   */
  | { type: 'voteReply'; pre: boolean; granted: false; commit: number; commitTerm: number }
  /**
   * Replicates entries (AppendEntries). `prevChecksum` is the checksum of the entry at `prevIndex`,
   * as defined by `EntryId`.
   */
  | {
      type: 'append'
      prevIndex: number
      prevTerm: number
      prevChecksum?: number
      entries: Entry[]
      commit: number
    }
  /** Acknowledges that the sender has persisted the leader's entries up to `index`. */
  | { type: 'appendReply'; rejected: false; index: number }
  /**
   * Rejects the append whose `prevIndex` was `index`, because the logs don't match. They can't
   * match above `hintIndex`, where the sender's log has the term `hintTerm` (0 if unknown). `lost`
   * means that the sender's log was corrupt, so its earlier acknowledgements are no longer valid.
   */
  | {
      type: 'appendReply'
      rejected: true
      index: number
      hintIndex: number
      hintTerm: number
      lost: boolean
    }
  /**
   * A heartbeat from the leader. `round` is the read round that the reply will confirm, or 0 for
   * none. `held` is the last entry that the receiver has acknowledged.
   */
  | { type: 'heartbeat'; commit: number; round: number; held?: EntryId }
  /**
   * A reply to a heartbeat. `held` is the sender's last entry, if this leader wrote it. If
   * `conflict` is set, the sender rejects this leader, and `held` is the entry at which their logs
   * differ.
   */
  | { type: 'heartbeatReply'; round: number; held?: EntryId; conflict?: true }
  /**
   * Installs a snapshot (InstallSnapshot). The receiver passes this message to its core only after
   * it has all of the snapshot's data.
   */
  | { type: 'snapshot'; snapshot: SnapshotMeta }
  /**
   * Tells the receiver to campaign immediately, because the leader is transferring leadership to
   * it.
   */
  | { type: 'timeoutNow' }
  | { type: 'transfer'; target: NodeId }
  /**
   * Requests a read index from the leader. With `heal`, it requests the leader's last index instead
   * of its commit index.
   */
  | { type: 'readIndex'; context: string; heal: boolean }
  | { type: 'readIndexReply'; context: string; heal: boolean; index: number }
  /** The reply to a message from an earlier term. It carries only the sender's current term. */
  | { type: 'termNotice' }

export type Message = Envelope & MessageBody

/** A confirmed linearizable read. It may be served once the state machine has applied `index`. */
export interface ReadState {
  context: string
  index: number
}

/**
 * A batch of work that the runner must perform in this order: send `appends`; persist `hardState`,
 * `snapshot` and `entries` in one write (synced if `mustSync`); send `promises`; apply `committed`;
 * call `advance`.
 */
export interface Ready {
  /** The hard state to persist, or undefined if it is unchanged. */
  hardState: HardState | undefined
  /** A snapshot to install before `entries`. It replaces the state and the entire log. */
  snapshot: SnapshotMeta | undefined
  /**
   * The entries to persist. The same write must delete all stored entries at or after the first
   * one's index.
   */
  entries: Entry[]
  /**
   * Messages that may be sent immediately: the leader's appends, heartbeats and snapshots, and
   * messages that only depend on a term that is already persisted.
   */
  appends: Message[]
  /**
   * Messages that may only be sent after the batch has been persisted: votes, acknowledgements and
   * messages with a new term.
   */
  promises: Message[]
  /** The committed entries to apply, in order, after the batch has been persisted. */
  committed: Entry[]
  readStates: ReadState[]
  /**
   * Whether the batch must be synced to disk before continuing, for example because `promises`
   * depend on it. A change to only the commit index may be written later.
   */
  mustSync: boolean
  /**
   * True in the one batch in which a corrupt log finishes recovering. That batch must also clear
   * the `corrupt` flag on disk.
   */
  healed: boolean
  /**
   * True in the one batch after a peer has revealed that this node lost entries. That batch must
   * also set the `corrupt` flag on disk.
   */
  corrupt: boolean
}
