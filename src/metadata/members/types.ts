/** Types of the cluster: its replicated records, and the results of commands for users. */

import type { NodeId } from '../../raft/index.js'
import type { Caller } from '../machine/index.js'

export type MemberRole = 'voter' | 'learner'

/**
 * `joining`: admitted, but not heard from yet. `online`: heard from recently. `suspect`: silent for a short
 * time. `offline`: silent for longer. `removed`: no longer a member, permanently.
 */
export type NodeState = 'joining' | 'online' | 'suspect' | 'offline' | 'removed'

/**
 * `full-time`: is always on and stores files. `part-time`: is often off, like a laptop, and stores extra copies that never
 * count; it votes only as the third beside two others. `witness`: votes and keeps the metadata, but stores no files.
 */
export type NodeKind = (typeof NODE_KINDS)[number]

export const NODE_KINDS = ['full-time', 'part-time', 'witness'] as const

/** `auto` lets the leader decide. A role chosen by a user stays until the user chooses another. */
export type WantedRole = 'auto' | MemberRole

/** The record of the cluster itself, written when it is created. */
export interface ClusterRecord {
  clusterId: string
  /** The storage mode of all members; see the settings. */
  mode: string
  createdAtMs: number
  /** The ids of the clusters from which this one was recovered, the newest last. */
  formerIds: readonly string[]
  /** The incarnation of the next node that joins. It only increases, so each join has its own. */
  nextIncarnation: number
  /** The number of nodes that were reported as lost. Each change ends all logins of browsers. @default 0 */
  lostNodes?: number
}

/**
 * What is revoked when a node is removed. `invitations`: those that it has created or used. `owner`: also the tokens,
 * links and S3 keys that its owner has created. `everything`: all that it has issued or knows, because it is lost.
 */
export type Revocation = (typeof REVOCATIONS)[number]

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

/** A peer that is or was a member. */
export interface NodeRecord {
  peerId: string
  /** The number of this join. Together with the peer id it forms the Raft id. */
  incarnation: number
  name: string
  zone: string
  /** Multiaddrs without the peer id. */
  addrs: readonly string[]
  state: NodeState
  /** Time of the last change of `state`, by the leader's clock. */
  stateSinceMs: number
  joinedAtMs: number
  wantedRole: WantedRole
  /**
   * True if the node is to be removed. The leader first removes it from the configuration, then sets
   * `removed`.
   */
  leaving: boolean
  /** True if its files move to others, and it gets no new ones. It stays a member. */
  draining: boolean
  kind: NodeKind
  /** The most that files of the cluster may use on the node. 0: as much as the node itself allows. */
  capacityBytes: number
  /** True if `name` was set for the node by a command. The node's own settings then don't change it. */
  isNameSet: boolean
  /** The same for `zone`. */
  isZoneSet: boolean
  /** The MAC addresses of its network cards, by which other nodes can wake it. */
  macs: readonly string[]
  /** What the leader must still revoke, once the node is `removed`. */
  revocation?: Revocation | undefined
  /** True if the machine was reported as lost. Somebody else has its identity, so it is never admitted again. */
  isLost?: boolean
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

export interface InvitationRecord {
  id: string
  /** The SHA-256 hash of the secret, which only the token contains. */
  secretHash: Uint8Array
  expiresAtMs: number
  usesMax: number
  /**
   * The peers that have joined with it, one for each use. A current member may join again without another
   * use.
   */
  usedBy: readonly string[]
  createdBy: string
  /** The admin or token with whose rights it ends. Undefined for the owner of a node. */
  inviter?: Caller | undefined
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
