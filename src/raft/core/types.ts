/**
 * The data types of the consensus core. Terms and indexes are safe integers. Index 0 is the boot
 * configuration and the first entry has index 1. Term 0 is the time before any election.
 */
import type { Configuration, ConfigurationChange, NodeId } from './configuration.js'

/** One position of the replicated log. Entries with the same index and term are identical. */
export type Entry = CommandEntry | NoopEntry | ConfigurationEntry

export interface CommandEntry {
  kind: 'command'
  index: number
  term: number
  /** The command for the state machine. The core doesn't read it. */
  data: Uint8Array
}

/** The first entry of each new leader; committing it also commits the entries of earlier terms. */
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
 * Counted for each entry in addition to its payload, so that the number of empty entries is limited
 * too.
 */
const ENTRY_OVERHEAD_BYTES = 32

/** Size of an entry in bytes, with a fixed overhead. The limits for batches and for messages in flight count it. */
export function entryBytes(entry: Entry): number {
  if (entry.kind === 'command') return entry.data.byteLength + ENTRY_OVERHEAD_BYTES
  if (entry.kind === 'noop') return ENTRY_OVERHEAD_BYTES
  return entry.change.context.byteLength + entry.change.id.length + ENTRY_OVERHEAD_BYTES
}

/**
 * Names an entry in a message. Index and term are enough while no disk is set back. A leader that
 * was set back gives them to a second entry, and only the checksum tells the two apart.
 */
export interface EntryId {
  index: number
  /** 0 when the sender's log no longer has the entry. */
  term: number
  /** Of the entry's data; for a noop, of the last other entry before it. 0 when it is unknown. */
  checksum: number
}

/** The data besides the log that must survive a crash. It is stored as one record. */
export interface HardState {
  /** Highest term seen. Never decreases. */
  term: number
  /** The node that this node voted for in `term`. Once set, it doesn't change within the term. */
  vote: NodeId | undefined
  /** Entries up to here are committed; more may be. Never decreases. */
  commit: number
}

/** Describes a snapshot of the state, without its bytes, which the core never handles. */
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
   * The sender's term. Pre-votes and granted pre-votes carry the term that the campaign would
   * start.
   */
  term: number
}

export type MessageBody =
  /**
   * Asks for a vote. `pre`: only asks whether the receiver would vote, and changes nothing there.
   * `transfer`: the leader asked for this election. `commit`: the candidate's commit index, and
   * `commitTerm` the term of that entry; 0 when it can't tell.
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
   * `compared`: false when the voter's log is damaged, so that it could not compare it with the
   * candidate's.
   */
  | { type: 'voteReply'; pre: boolean; granted: true; compared: boolean }
  /** `commit`, `commitTerm`: those of the voter, as in a request. */
  | { type: 'voteReply'; pre: boolean; granted: false; commit: number; commitTerm: number }
  /** `prevChecksum`: as in an `EntryId`. */
  | {
      type: 'append'
      prevIndex: number
      prevTerm: number
      prevChecksum?: number
      entries: Entry[]
      commit: number
    }
  /** The sender's log on disk holds the leader's entries up to `index`. */
  | { type: 'appendReply'; rejected: false; index: number }
  /**
   * The log doesn't match the append whose `prevIndex` was `index`. The logs can't agree above
   * `hintIndex`, where the sender's log has the term `hintTerm` (0: unknown). `lost`: the log was
   * damaged and earlier acknowledgements are no longer valid.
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
   * `round`: the read round that the reply will confirm; 0 for none. `held`: the last entry that
   * the receiver has acknowledged.
   */
  | { type: 'heartbeat'; commit: number; round: number; held?: EntryId }
  /**
   * `held`: the sender's last entry, if this leader wrote it. With `conflict`, the sender refuses
   * this leader, and `held` is the entry in which their logs differ.
   */
  | { type: 'heartbeatReply'; round: number; held?: EntryId; conflict?: true }
  /** The receiver steps this message only after it has all bytes of the snapshot. */
  | { type: 'snapshot'; snapshot: SnapshotMeta }
  /** Tells the receiver to campaign at once, because the leader hands over to it. */
  | { type: 'timeoutNow' }
  | { type: 'transfer'; target: NodeId }
  /** `heal`: asks for the leader's last index instead of its commit index. */
  | { type: 'readIndex'; context: string; heal: boolean }
  | { type: 'readIndexReply'; context: string; heal: boolean; index: number }
  /** Carries only the term: the answer to a message of an earlier one. */
  | { type: 'termNotice' }

export type Message = Envelope & MessageBody

/** A confirmed read: it may be served from a state that has applied `index`. */
export interface ReadState {
  context: string
  index: number
}

/**
 * Work for the runner, in this order: send `appends`; persist `hardState`, `snapshot` and `entries`
 * in one batch (synced if `mustSync`); send `promises`; apply `committed`; call `advance`.
 */
export interface Ready {
  /** Set when it changed. */
  hardState: HardState | undefined
  /** To install before `entries`. Replaces the state and the whole log. */
  snapshot: SnapshotMeta | undefined
  /**
   * To persist. The same batch deletes everything on disk from the first of these entries' index
   * on.
   */
  entries: Entry[]
  /**
   * The leader's appends, heartbeats and snapshots, and messages that only rely on a term that is
   * on disk. They may be sent at once.
   */
  appends: Message[]
  /**
   * Votes, acknowledgements and messages with a new term. Send them only after the batch is on
   * disk.
   */
  promises: Message[]
  /** To apply in order, after the batch is on disk. */
  committed: Entry[]
  readStates: ReadState[]
  /** True when `promises` depend on the batch. A commit index alone may be written later. */
  mustSync: boolean
  /**
   * True once, when a damaged log has recovered. The batch then also removes the mark of damage
   * from the disk.
   */
  healed: boolean
  /**
   * True once, when a peer has shown that this node lost entries. The batch then also writes the
   * mark of damage to the disk.
   */
  damaged: boolean
}
