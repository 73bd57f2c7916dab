/**
 * The services behind the API. Only the node's own part is defined here, because the module that
 * implements it is above the gateway.
 */

import type { CID } from 'multiformats/cid'
import type { WorkerStatus } from '../base/index.js'
import type {
  ConnectionDirection,
  DiskState,
  KnownNode,
  MemberRole,
  NodeMode,
} from '../contract/index.js'
import type {
  Namespace,
  OpenFiles,
  OpenPath,
  PathInfo,
  PublicBucket,
  Quotas,
} from '../drive/index.js'
import type {
  AlertChannels,
  Balancer,
  ClusterWatch,
  Collector,
  CopiesCheck,
  CopiesService,
  Drains,
  FailureScenario,
  Failures,
  KeptFolders,
  Monitor,
  Move,
  Policies,
  Safeguard,
  Scrubber,
  Spare,
  Verifier,
  WatchedVault,
} from '../healing/index.js'
import type {
  AccessDirectory,
  AuthorityStore,
  Cluster,
  DeviceContacts,
  History,
  PastSpace,
  PublicPaths,
  S3Keys,
  ScopeOptions,
  SetBackDetector,
  SpaceUse,
  SyncQuestions,
} from '../metadata/index.js'
import type { CallOptions, OpenContent } from '../read/index.js'
import type { HistoryArchive } from '../recovery/index.js'
import type { ClusterPins, FilesService, IpfsContents } from '../sharing/index.js'
import type { VaultSetup, Vaults } from '../vault/index.js'

export type { CallOptions, OpenPath, PathInfo }

export type ContentFiles = Pick<
  FilesService,
  | 'publishPaths'
  | 'publishStream'
  | 'publishDirectory'
  | 'fetch'
  | 'readSmall'
  | 'resolve'
  | 'list'
  | 'stat'
  | 'chunks'
  | 'pinAdd'
  | 'pinRemove'
  | 'pins'
> & {
  /** Of the handle, the API only needs the stream. */
  open(...parameters: Parameters<FilesService['open']>): Promise<OpenContent>
}

export type KeptFolderControl = Pick<KeptFolders, 'add' | 'remove' | 'list'>

export type PinControl = Pick<ClusterPins, 'add' | 'remove' | 'list' | 'policyOf'>

export type IpfsControl = Pick<
  IpfsContents,
  'publish' | 'load' | 'resolve' | 'tree' | 'hasGateway' | 'isReachable'
>

export type NamespaceFiles = Pick<
  Namespace,
  | 'putPath'
  | 'putFile'
  | 'putStream'
  | 'putParts'
  | 'putContent'
  | 'mkdir'
  | 'symlink'
  | 'move'
  | 'settleConflict'
  | 'copy'
  | 'remove'
  | 'setAttributes'
  | 'setExpiry'
  | 'stat'
  | 'list'
  | 'search'
  | 'open'
  | 'follow'
  | 'pathOfFile'
> & {
  past: VersionFiles
  uploads: Pick<Namespace['uploads'], 'listDraft'>
  stars: Pick<Namespace['stars'], 'list' | 'set'>
  sha1: Pick<Namespace['sha1'], 'complete'>
  chunked: Pick<
    Namespace['chunked'],
    'create' | 'chunks' | 'putChunk' | 'digest' | 'complete' | 'remove'
  >
  sync: Pick<
    Namespace['sync'],
    'checkFolder' | 'apply' | 'upload' | 'readFiles' | 'chunks' | 'hash'
  >
}

export type VersionFiles = Pick<
  Namespace['past'],
  | 'versions'
  | 'open'
  | 'trash'
  | 'restore'
  | 'undo'
  | 'empty'
  | 'planEmpty'
  | 'sealedInTrash'
  | 'hasQuota'
  | 'windows'
  | 'setWindow'
>

export type QuotaControl = Pick<Quotas, 'list' | 'space' | 'sizeOf' | 'set' | 'cancelUploads'>

export type FileEditing = Pick<
  OpenFiles,
  | 'open'
  | 'handle'
  | 'writable'
  | 'checkRoom'
  | 'sync'
  | 'close'
  | 'lock'
  | 'unlock'
  | 'conflict'
  | 'claimMapping'
  | 'rename'
  | 'unlink'
  | 'setUserAttribute'
  | 'keepOpen'
>

export type PeopleControl = Pick<
  AccessDirectory,
  | 'user'
  | 'token'
  | 'users'
  | 'tokens'
  | 'logins'
  | 'catchUp'
  | 'auditRecords'
  | 'change'
  | 'onChange'
  | 'hasEnded'
>

export interface DeviceControl {
  clusterId(): string
  /** The members as devices should know them, this node first. */
  nodes(): KnownNode[]
  contacts: DeviceContacts['list']
  reported: DeviceContacts['reported']
  heard: DeviceContacts['heard']
  /** The id under which the pairs of this node itself are reported. */
  ownId(): string
  /** Of this node's dps-node. */
  ownVersion: string
}

export type QuestionControl = Pick<SyncQuestions, 'open' | 'answers' | 'change'>

export type SetBackControl = Pick<SetBackDetector, 'latest' | 'record' | 'noteLostPosition'>

export type ClusterControl = Pick<
  Cluster,
  | 'status'
  | 'invite'
  | 'invitations'
  | 'endInvitation'
  | 'join'
  | 'leave'
  | 'onlyCopies'
  | 'promote'
  | 'demote'
  | 'remove'
  | 'transfer'
  | 'recover'
  | 'setNode'
>

export type AuthorityControl = Pick<AuthorityStore, 'open' | 'replace' | 'names' | 'onChange'>

export type HistoryControl = Pick<
  History,
  | 'list'
  | 'show'
  | 'diff'
  | 'restore'
  | 'seal'
  | 'find'
  | 'contents'
  | 'purge'
  | 'verify'
  | 'retention'
  | 'setRetention'
>

export type ArchiveControl = Pick<
  HistoryArchive,
  'export' | 'import' | 'rebuild' | 'key' | 'createKey' | 'addKey'
>

export type VaultControl = Pick<Vaults, 'list' | 'run' | 'snapshots'>
export type VaultSetupControl = Pick<VaultSetup, 'add' | 'set' | 'remove' | 'takeOver' | 'rebuild'>

export type S3KeyControl = Pick<S3Keys, 'create' | 'list' | 'remove' | 'find'>

/** How many more bytes of files the cluster can store because of this node. */
export type AddedSpace = (call?: CallOptions) => Promise<number | undefined>
export type BalanceControl = Pick<Balancer, 'status' | 'run'>
export type DrainControl = Pick<Drains, 'drain' | 'undrain'>
export interface DiskControl {
  list(call?: CallOptions): Promise<DiskStatus[]>
  /** Also returns how many more bytes of files the cluster can store, if this is known. */
  add(
    path: string,
    options: CallOptions & { capacityBytes: number },
  ): Promise<{ disk: DiskStatus; usableBytes?: number | undefined }>
  /** Gives each of these folders, and each added disk, a member of its own. `layout` says how files are stored then. */
  protect(
    paths: readonly string[],
    call?: CallOptions,
  ): Promise<{ disks: DiskStatus[]; layout: string }>
  /** Moves all chunks off a disk. Yields the progress until the disk is empty. */
  retire(
    disk: string,
    call?: CallOptions,
  ): AsyncIterable<{ path: string; movedBytes: number; isEmpty: boolean; folderVaults?: string[] }>
}
export type PolicyControl = Pick<
  Policies,
  'list' | 'show' | 'set' | 'remove' | 'apply' | 'heldBack' | 'additionalBytes'
>
export type AlertControl = Pick<AlertChannels, 'list' | 'set' | 'test' | 'remove'>
/** What dashboards and scripts see of the whole cluster. */
export interface ClusterMonitor
  extends Pick<ClusterWatch, 'watch' | 'cluster' | 'nodes' | 'contacts'> {
  /** The number of files at all paths. */
  files(call?: CallOptions): Promise<number>
  safeguards(call?: CallOptions): Promise<Safeguard[]>
  /** Files that nodes fetch from others, or have fetched lately. */
  moves(): Move[]
  /** The samples of the last `rangeMs`. */
  samples(rangeMs: number): ReturnType<Monitor['readSamples']>
  whatIf(failure: FailureScenario, options?: CallOptions): Promise<ReturnType<Failures['simulate']>>
  /** Lets a node act as if it had failed. @param durationMs 0 is the default */
  drill(node: string, durationMs: number, call?: CallOptions): ReturnType<Failures['drill']>
}
export type CopiesControl = Pick<
  CopiesService,
  | 'health'
  | 'endangered'
  | 'lost'
  | 'isIntact'
  | 'whyUnreadable'
  | 'failuresToleratedBy'
  | 'nodes'
  | 'noteIfStale'
>
export type GarbageCollector = Pick<Collector, 'collect'>
export type ContentVerifier = Pick<Verifier, 'verify'>
export type CopiesCheckControl = Pick<CopiesCheck, 'run' | 'readBack'>
export type ScrubControl = Pick<Scrubber, 'status' | 'setPaused' | 'run'>

export interface NodeIdentity {
  peerId: string
  name: string
  /** Multiaddrs. */
  addrs: string[]
  version: string
  protocols: string[]
  /** Changes with each start of the node. */
  instanceId: string
  /** Version of Node.js. */
  nodeVersion: string
}

export interface NodeStatus {
  peerId: string
  name: string
  version: string
  mode: NodeMode
  cluster: { id: string; leader?: string | undefined; role: MemberRole }
  /** Number of connected peers. */
  peers: number
  disks: DiskStatus[]
  /** Undefined while the disks hang or fail. */
  content?: { files: number; chunks: number; bytes: number }
  health: NodeHealth
  addrs: string[]
  uptimeMs: number
  /**
   * Number of announced roots, number of those that are due now, and the time of the next one
   * (ISO 8601).
   */
  providing: { roots: number; waiting: number; nextAt: string }
  /** Whether the node has a network. */
  online: boolean
  instanceId: string
  publicPaths?: PublicPaths
  publicBuckets?: PublicBucket[]
  vaults?: WatchedVault[]
  spares?: Spare[]
  suggestion?: string
  /** What takes the space on this node's disks, if it is measured. */
  space?: SpaceUse
  /** Milliseconds since it was measured. */
  spaceAgeMs?: number
  /** The space that past versions hold in the whole cluster, if this node has its state. */
  past?: PastSpace & { windowMs: number }
  /** Whether the internet can reach this node. Only in the mode cloud. */
  reachability?: { reachable?: boolean; detail: string; router: string }
}

export interface DiskStatus {
  id: string
  path: string
  usedBytes: number
  freeBytes: number
  /** Bytes that can still be stored on the disk. */
  leftBytes: number
  capacityBytes: number
  state: DiskState
}

export interface NodeHealth {
  ok: boolean
  /**
   * Number of nodes that may fail before a file can't be read. -1: a file can't be read now. Undefined while
   * it is not known.
   */
  failuresTolerated?: number | undefined
  /** The same as a sentence. Empty while it is not known. */
  summary?: string
  problems: { serviceId: string; message: string; hint: string }[]
}

export interface SwarmPeer {
  peerId: string
  /** A multiaddr. */
  addr: string
  direction: ConnectionDirection
  latencyMs?: number | undefined
  agent: string
  /** For how long the peer has been connected. */
  connectedMs: number
  /** Speed at which the peer has sent chunks. Undefined until it has sent some. */
  bytesPerSecond?: number | undefined
  /** Share of the requests for chunks that the peer has answered lately, from 0 to 1. */
  reliability?: number | undefined
}

export interface PeerAddrs {
  peerId: string
  /** Multiaddrs. */
  addrs: string[]
}

/** One round trip. `error` is empty when it succeeded. */
export interface PingResult {
  peerId: string
  seq: number
  rttMs: number
  error: string
}

/** The node's own part of the API. Peers are identified by id, the beginning of it, or name. */
export interface NodeControl {
  id(call?: CallOptions): Promise<NodeIdentity>
  /** With a scope, it has no sums of everybody's files, no paths of this machine, and no texts of problems. */
  status(call?: CallOptions & ScopeOptions): Promise<NodeStatus>
  /** Must be cheap, because probes call it often. */
  health(call?: CallOptions): Promise<NodeHealth>
  /**
   * Readiness: true when the node has started, is not stopping, and its own disks and replica work. Other nodes don't
   * matter.
   */
  ready(): boolean
  /** Starts to stop the node. Called after the caller got its answer. Never throws. */
  stop(): void
  swarmPeers(call?: CallOptions): Promise<SwarmPeer[]>
  swarmContribution(call?: CallOptions): Promise<Contribution>
  swarmAddrs(call?: CallOptions): Promise<PeerAddrs[]>
  /** Connects to a multiaddr. Returns the id of the connected peer. */
  swarmConnect(addr: string, call?: CallOptions): Promise<string>
  swarmIntroduce(peerId: string, addrs: readonly string[], call?: CallOptions): Promise<void>
  swarmDisconnect(peer: string, call?: CallOptions): Promise<string>
  /** Ends after `limit` providers; 0: no limit. */
  findProviders(cid: CID, options?: CallOptions & { limit?: number }): AsyncIterable<PeerAddrs>
  /** Announces in the DHT that this node has the CID. */
  provide(cid: CID, call?: CallOptions): Promise<{ peers: number }>
  ping(peer: string, options?: CallOptions & { count?: number }): AsyncIterable<PingResult>
  /** Returns the data for a bug report, without secrets, ready for JSON. */
  diagnose(call?: CallOptions): Promise<unknown>
  workers(call?: CallOptions): Promise<WorkerStatus[]>
}

/** What a node has done for others since its data directory was created. */
export interface Contribution {
  /** Bytes that it has stored for other nodes. Deleting them later doesn't reduce the number. */
  storedBytes: number
  /** Bytes of chunks that it has sent to other peers. */
  servedBytes: number
  /** Number of ranges of files for which it has answered a member's storage challenge with a proof. */
  provenRanges: number
}
