import { DpsError, type Random } from '../../base/index.js'
import type { NodeId } from './configuration.js'
import type { Entry, HardState, SnapshotMeta } from './types.js'

/** The state that was on disk at the start. */
export interface RaftStart {
  hardState: HardState
  /**
   * The newest snapshot. Index 0 and term 0: the boot configuration, which is the same on every
   * node.
   */
  snapshot: SnapshotMeta
  /**
   * All entries on disk, in order. Either empty, or they reach at least to the snapshot's index.
   */
  entries: Entry[]
  /**
   * Last index that the state machine has applied, as it recorded itself. At least the snapshot's
   * index.
   */
  applied: number
  /**
   * Set when the log was found to be damaged but the hard state was not. This node may have lost
   * entries that it acknowledged. So it doesn't lead, and its votes count as `uncompared`, until
   * its log holds everything that a leader's log held after this start. Must be a value that was
   * never used before, so that an old answer can't end the healing.
   */
  healing?: string
}

export interface RaftInit {
  id: NodeId
  start: RaftStart
  /** True if this node has stepped aside before: see `RaftStatus.diverged`. @default false */
  diverged?: boolean
  /** Source of the randomness in election timeouts. */
  random: Pick<Random, 'next'>
  /** Ticks without a leader before an election; each wait is drawn from [n, 2n). */
  electionTicks: number
  /**
   * Ticks between heartbeats. Should be far below `electionTicks`, or a few lost heartbeats cause
   * an election.
   */
  heartbeatTicks: number
  /** Largest command. While it is being sent, heartbeats wait. @default 1 MiB */
  entryBytesMax?: number
  /** Most bytes of entries in one append; a larger single entry is sent alone. @default 1 MiB */
  appendBytesMax?: number
  /** Most appends sent to one follower and not yet answered. @default 256 */
  inflightMessagesMax?: number
  /** Most bytes sent to one follower and not yet answered. @default 8 MiB */
  inflightBytesMax?: number
  /**
   * Most bytes proposed and not yet committed; above this, proposals are refused. @default 64 MiB
   */
  uncommittedBytesMax?: number
  /**
   * Most bytes of committed entries in one `ready`, so that applying them can't block for long.
   * @default 4 MiB
   */
  applyBytesMax?: number
  /** Most reads that wait at the leader for their confirmation. @default 65536 */
  readsMax?: number
  /**
   * Ticks between appends that are sent only to announce a newer commit index. Usually the next
   * append announces it, and heartbeats do too. @default 0: announce it at once
   */
  announceTicks?: number
  /**
   * Between two announcements, an append carries a newer commit index only after this many bytes of
   * entries were sent without one. Followers then apply a stream of small entries in groups.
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

/** @throws INVALID_ARGUMENT that names the invalid setting */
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
