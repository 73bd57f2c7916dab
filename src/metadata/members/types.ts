/** Types of the cluster: its replicated records, and the results of commands for users. */

import type { NodeId } from '../../raft/index.js'
import type { NodeKind, NodeState, WantedRole } from '../../wire/state/types.js'

export type MemberRole = 'voter' | 'learner'

export const NODE_KINDS = ['full-time', 'part-time', 'witness'] as const

/** Each contains the ones before it. */
export const REVOCATIONS = ['invitations', 'owner', 'everything'] as const

/** Something that gives access to the cluster. `user` stands for the password and the passkeys of a user. */
export interface ListedCredential {
  kind: 'invitation' | 'token' | 'link' | 's3-key' | 'user' | 'public-bucket'
  /** Of a user, the name. Of a bucket, the path. */
  id: string
  /** For people: whose it is, and what it allows. */
  description: string
}

/** The new values for the record of a node. Fields that are missing stay unchanged. */
export interface NodeChanges {
  kind?: NodeKind
  capacityBytes?: number
  /** Empty: the name in the node's own settings. */
  name?: string
  /** Empty: the zone in the node's own settings. */
  zone?: string
}

/** A member as `cluster status` shows it. */
export interface ClusterMember {
  peerId: string
  nodeId: NodeId
  name: string
  zone: string
  addrs: readonly string[]
  role: MemberRole
  state: NodeState | 'leaving'
  wantedRole: WantedRole
  /** For a disk member: the peer id of its machine's host. */
  machine?: string
  /** The member's own answer, or the index that the leader knows. Undefined if neither is known. */
  appliedIndex: number | undefined
  /** Milliseconds since the leader heard from the member. Undefined if the leader didn't answer. */
  lastHeardMs: number | undefined
}

export interface ClusterStatus {
  clusterId: string
  mode: string
  peerId: string
  nodeId: NodeId
  /** `removed` means that this node was removed from its cluster and has no leader. */
  role: MemberRole | 'removed'
  /** The peer id of the leader. Undefined if there is none. */
  leader: string | undefined
  term: number
  commitIndex: number
  appliedIndex: number
  members: readonly ClusterMember[]
  /** Problems and risks that a user should know, for example a lost quorum or an unfinished import. */
  warnings: readonly ClusterWarning[]
}

export interface ClusterWarning {
  message: string
  hint: string
  /** Whether it makes this node unhealthy. */
  problem: boolean
}

export interface Invitation {
  id: string
  token: string
  expiresAtMs: number
  uses: number
}

export interface JoinOutcome {
  clusterId: string
  /** Whether this node has everything that was committed when it joined. */
  caughtUp: boolean
  /** The number of imported files. */
  imported: number
  /** The path where this node's former state is kept. Empty if there was none. */
  keptAside: string
}

export interface LeaveOutcome {
  /** False if the node stays because it has the only copies of files and `force` was not set. */
  left: boolean
  /** The id of the new cluster of one. Empty if the node stays. */
  clusterId: string
  leftClusterId: string
  keptAside: string
  /** The number of files in the former cluster whose only copies are on this node. */
  onlyCopies: number
  /** Paths of some of these files. */
  examples: readonly string[]
  /** The names of the vaults that are folders of the node. */
  folderVaults?: readonly string[]
}

export interface MemberOutcome {
  peerId: string
  /** Empty if the node is no longer a member. */
  role: MemberRole | ''
  /** The number of contents whose only copies are on this node. Set when it was removed. */
  onlyCopies: number
}

export interface RecoverOutcome {
  clusterId: string
  formerClusterId: string
  keptAside: string
  /** Peer ids of the members that are no longer part of the cluster. They may join again. */
  lost: readonly string[]
  warnings: readonly string[]
}

export interface RebuildOutcome {
  clusterId: string
  /** The block whose state was restored. */
  height: number
  timeMs: number
  files: number
  folders: number
  links: number
  /** The path where this node's former state is kept. */
  keptAside: string
}
