import { DpsError, type Random } from '../../base/index.js'
import type { NodeId } from './configuration.js'
import type { Entry, HardState, SnapshotMeta } from './types.js'

/** The persisted state from which a node starts. */
export interface RaftStart {
  hardState: HardState
  /**
   * The latest snapshot. If its index and term are 0, it holds the boot configuration, which is the
   * same on every node.
   */
  snapshot: SnapshotMeta
  /**
   * All persisted entries, in order. If there are any, they extend at least to the snapshot's
   * index.
   */
  entries: Entry[]
  /**
   * The last applied index, as recorded by the state machine itself. It is at least the snapshot's
   * index.
   */
  applied: number
  /**
   * A token that starts the node in healing mode. Set it when the log is corrupt but the hard state
   * is intact. The node may have lost entries that it acknowledged, so it doesn't become leader,
   * and its votes count as `uncompared`, until its log holds everything that a leader's log held
   * after this start. The token must never have been used before, so that a stale reply can't end
   * the healing.
   */
  healing?: string
}

export interface RaftInit {
  id: NodeId
  start: RaftStart
  /**
   * Whether this node fenced itself in an earlier run. See `RaftStatus.diverged`.
   * @default false
   */
  diverged?: boolean
  /** Source of randomness for election timeouts. */
  random: Pick<Random, 'next'>
  /** The base election timeout, in ticks. Each actual timeout is chosen at random from [n, 2n). */
  electionTicks: number
  /**
   * The heartbeat interval, in ticks. It should be far below `electionTicks`, or a few lost
   * heartbeats will cause an election.
   */
  heartbeatTicks: number
  /**
   * Maximum size of one command, in bytes. Heartbeats are delayed while a command is being sent.
   * @default 1 MiB
   */
  entryBytesMax?: number
  /**
   * Maximum total size, in bytes, of the entries in one append. A single larger entry is sent on
   * its own.
   * @default 1 MiB
   */
  appendBytesMax?: number
  /**
   * Maximum number of unacknowledged appends per follower.
   * @default 256
   */
  inflightMessagesMax?: number
  /**
   * Maximum total size, in bytes, of the unacknowledged appends per follower.
   * @default 8 MiB
   */
  inflightBytesMax?: number
  /**
   * Maximum total size, in bytes, of the uncommitted entries. Proposals beyond this limit are
   * rejected.
   * @default 64 MiB
   */
  uncommittedBytesMax?: number
  /**
   * Maximum total size, in bytes, of the committed entries in one `ready`, so that applying them
   * can't block for long.
   * @default 4 MiB
   */
  applyBytesMax?: number
  /**
   * Maximum number of reads awaiting confirmation on the leader.
   * @default 65536
   */
  readsMax?: number
  /**
   * Minimum number of ticks between appends that are sent solely to announce a new commit index.
   * Usually the next regular append or heartbeat announces it.
   * @default 0: announce it immediately
   */
  announceTicks?: number
  /**
   * Number of entry bytes that may be sent before a regular append carries a new commit index. This
   * lets followers apply a stream of small entries in batches.
   * @default 0: every append carries it
   */
  announceBytes?: number
}

export type RaftSettings = Required<Omit<RaftInit, 'id' | 'start' | 'diverged' | 'random'>>

const MIB = 2 ** 20

const DEFAULTS = {
  entryBytesMax: MIB,
  appendBytesMax: MIB,
  inflightMessagesMax: 256,
  inflightBytesMax: 8 * MIB,
  uncommittedBytesMax: 64 * MIB,
  applyBytesMax: 4 * MIB,
  readsMax: 65_536,
  announceTicks: 0,
  announceBytes: 0,
}

/**
 * Fills in the defaults and validates the settings.
 * @throws INVALID_ARGUMENT if a setting is invalid. The message includes its name
 */
export function settingsOf(init: RaftInit): RaftSettings {
  const settings: RaftSettings = {
    electionTicks: init.electionTicks,
    heartbeatTicks: init.heartbeatTicks,
    entryBytesMax: init.entryBytesMax ?? DEFAULTS.entryBytesMax,
    appendBytesMax: init.appendBytesMax ?? DEFAULTS.appendBytesMax,
    inflightMessagesMax: init.inflightMessagesMax ?? DEFAULTS.inflightMessagesMax,
    inflightBytesMax: init.inflightBytesMax ?? DEFAULTS.inflightBytesMax,
    uncommittedBytesMax: init.uncommittedBytesMax ?? DEFAULTS.uncommittedBytesMax,
    applyBytesMax: init.applyBytesMax ?? DEFAULTS.applyBytesMax,
    readsMax: init.readsMax ?? DEFAULTS.readsMax,
    announceTicks: init.announceTicks ?? DEFAULTS.announceTicks,
    announceBytes: init.announceBytes ?? DEFAULTS.announceBytes,
  }
  for (const [name, value] of Object.entries(settings)) {
    if (name.startsWith('announce') && value === 0) continue
    if (!Number.isSafeInteger(value) || value < 1) {
      throw new DpsError('INVALID_ARGUMENT', `raft: ${name} must be a positive integer: ${value}`)
    }
  }
  if (settings.electionTicks <= settings.heartbeatTicks) {
    throw new DpsError('INVALID_ARGUMENT', 'raft: electionTicks must exceed heartbeatTicks')
  }
  return settings
}
