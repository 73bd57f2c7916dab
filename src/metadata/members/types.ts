/** Types for the cluster's replicated records and for the results of its user-facing operations. */

import type { Fact } from '../../health/index.js'
import type { NodeId } from '../../raft/index.js'
import type { NodeKind, NodeState, WantedRole } from '../../wire/state/types.js'

export type MemberRole = 'voter' | 'learner'

export const NODE_KINDS = ['full-time', 'part-time', 'witness'] as const

/**
 * The scopes of revocation for a removed node, from narrowest to widest. Each one includes those
 * before it.
 */
export const REVOCATIONS = ['invitations', 'owner', 'everything'] as const

/**
 * A credential that grants access to the cluster. The kind `user` stands for a user's password and
 * passkeys.
 */
export interface ListedCredential {
  kind: 'invitation' | 'token' | 'link' | 's3-key' | 'user' | 'public-bucket'
  /** Id of the credential. For a user it is the name, and for a bucket it is the path. */
  id: string
  /** Human-readable description of who owns the credential and what it allows. */
  description: string
}

/** New values for a node's record. Omitted fields are left unchanged. */
export interface NodeChanges {
  kind?: NodeKind
  capacityBytes?: number
  /** The new name. An empty string reverts to the name in the node's own settings. */
  name?: string
  /** The new zone. An empty string reverts to the zone in the node's own settings. */
  zone?: string
}

/** A member as shown by `cluster status`. */
export interface ClusterMember {
  peerId: string
  nodeId: NodeId
  name: string
  zone: string
  addrs: readonly string[]
  role: MemberRole
  state: NodeState | 'leaving'
  wantedRole: WantedRole
  /** Peer id of the host on this member's machine. It is set only for a disk member. */
  machine?: string
  /** Folder of a disk member's disk. */
  diskPath?: string | undefined
  /**
   * The applied log index that the member reported or, failing that, the highest index that the
   * leader knows it has. Undefined if neither is known.
   */
  appliedIndex: number | undefined
  /**
   * Milliseconds since the leader last heard from the member, or undefined if the leader didn't
   * respond.
   */
  lastHeardMs: number | undefined
}

export interface ClusterStatus {
  clusterId: string
  mode: string
  peerId: string
  nodeId: NodeId
  /** This node's role. `removed` means that it was removed from its cluster and has no leader. */
  role: MemberRole | 'removed'
  /** Peer id of the leader, or undefined if there is none. */
  leader: string | undefined
  term: number
  commitIndex: number
  appliedIndex: number
  members: readonly ClusterMember[]
  /** What the probes have shown about the other members, for the list of problems. */
  facts: readonly Fact[]
}

export interface Invitation {
  id: string
  token: string
  expiresAtMs: number
  uses: number
}

export interface JoinOutcome {
  clusterId: string
  /** True if this node has received everything that was committed when it joined. */
  caughtUp: boolean
  /** Number of files that were imported into the cluster. */
  imported: number
  /** Path where this node's previous state is kept, or an empty string if there was none. */
  keptAside: string
}

export interface LeaveOutcome {
  /**
   * True if the node has left. False if it stayed because it has the only copy of some files and
   * `force` was not set.
   */
  left: boolean
  /** Id of the node's new single-node cluster, or an empty string if the node stayed. */
  clusterId: string
  leftClusterId: string
  keptAside: string
  /** Number of files in the former cluster that are stored only on this node. */
  onlyCopies: number
  /** Paths of a few of the files that are stored only on this node. */
  examples: readonly string[]
  /** Names of the vaults that are stored in folders on this node. */
  folderVaults?: readonly string[]
}

export interface MemberOutcome {
  peerId: string
  /** The member's role, or an empty string if the node is no longer a member. */
  role: MemberRole | ''
  /** Number of files that are stored only on this member. It is set when the member is removed. */
  onlyCopies: number
}

export interface RecoverOutcome {
  clusterId: string
  formerClusterId: string
  keptAside: string
  /** Peer ids of the members that are no longer part of the cluster. They can rejoin later. */
  lost: readonly string[]
  warnings: readonly string[]
}

export interface RebuildOutcome {
  clusterId: string
  /** Height of the history block whose state was restored. */
  height: number
  timeMs: number
  files: number
  folders: number
  links: number
  /** Path where this node's previous state is kept. */
  keptAside: string
}
