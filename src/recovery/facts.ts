/** What a recovery knows before it changes anything. All of it can be serialized as JSON. */
import type { MembershipFacts, NewerSummary, OtherMember } from '../metadata/index.js'
import type { KeptNewerFiles } from './kept-branches.js'

/** The key of this node's own history in {@link HistoryFacts.newerThan}. */
export const HERE = 'here'

/** One state of a drive: that of this node, or one in a folder or vault. */
export interface HistoryFacts {
  /** The ids of its cluster's predecessors, followed by that cluster's own id. */
  lineage: readonly string[]
  /** Position of its last log entry. */
  last: { term: number; index: number }
  /** Time of its latest change. It is only shown, never compared. */
  changedAtMs: number
  /** The files that it has and another history is missing, by that one's location or `here`. */
  newerThan: Record<string, NewerSummary>
}

/** Files that the drive lists. `count` and `examples` cover only the current ones. */
export interface FileCounts extends NewerSummary {
  /** Number of earlier versions, files in the trash and pins. */
  pastCount: number
}

export interface UnreadableFacts {
  /** The files that the drive can't read from its own disks and the machines that respond. */
  all: FileCounts
  /** Those of them that all sources together can complete. */
  restorable: FileCounts
}

/** A member in the state of a source. */
export interface SourceMember
  extends Pick<OtherMember, 'peerId' | 'title' | 'machine' | 'isVoter'> {
  /** Its id in Raft, which changes each time that it joins. */
  nodeId?: string
  diskPath?: string | undefined
  /** Set for another machine that was asked, which happens if this one has no drive. */
  response?: OtherMember['response'] | undefined
}

/** A folder or vault that was given, or a protected disk of a stopped node. */
export interface SourceFacts {
  /** An absolute path or an S3 location. */
  location: string
  /** A `disk` was added with `disk add`, and has file data but no names. */
  kind: 'protected-disk' | 'data-directory' | 'disk' | 'vault'
  /** Peer id of the member that it belongs to. */
  peerId?: string | undefined
  /** Peer id of the host that a protected disk belongs to. */
  machine?: string | undefined
  /** True for a folder that is mounted read-only. */
  isReadOnly?: boolean
  /** The id of a `disk`. */
  diskId?: string | undefined
  history?: HistoryFacts | undefined
  /** The other members in its state. */
  members?: readonly SourceMember[]
  /** The drive's unreadable files that it can complete without another source. */
  supplies?: FileCounts
  /** For a vault, the size of the files that a rebuild downloads, in bytes. */
  downloadBytes?: number
  /** For a vault, the snapshots and other objects that can't be read. */
  warnings?: readonly string[]
  /** Why its file names can't be read. */
  failure?: string | undefined
}

/** An entry in this machine's list of protected disks. */
export interface DiskFacts {
  path: string
  peerId: string | undefined
  /** Why it is not in use, such as "it is missing". */
  failure: string | undefined
  /** True if its member is in a cluster that counts this machine's host among its members. */
  hasDrive: boolean
}

export interface OwnFacts extends MembershipFacts, Pick<HistoryFacts, 'newerThan'> {
  /** True if the drive has no files, vaults or other members, like a fresh installation. */
  isEmpty: boolean
  /** Name of a vault that the drive was rebuilt from, and has not taken over yet. */
  readOnlyVault?: string | undefined
}

export interface RecoveryFacts {
  dataDir: string
  isRunning: boolean
  /** Undefined if there is no data directory, or if it can't be read. */
  own: OwnFacts | undefined
  /** Why the data directory can't be read. */
  failure?: string | undefined
  disks: readonly DiskFacts[]
  /** The disks from `disk add` that are not mounted in any listed folder. */
  absentDisks?: readonly { id?: string; path: string }[]
  sources: readonly SourceFacts[]
  /** Checked only if there is a source that is not in use. */
  unreadable?: UnreadableFacts | undefined
  /** Space for new files, in bytes. Undefined if it is unknown, or if the drive can overflow. */
  freeBytes?: number | undefined
  /** The newer files that this machine has kept. `disk` is empty for its data directory. */
  kept: readonly (KeptNewerFiles & { disk: string })[]
  /** The problems that `status` lists. They are unknown while the node is stopped. */
  problems: readonly { code: string; message: string; hint: string }[]
}
