/**
 * The interfaces through which the gateway uses the rest of the node. This file contains only
 * types.
 *
 * Most services are implemented by modules below the gateway, so their interfaces are `Pick`s of
 * the real classes. Each one lists the methods that the API may call. That makes the gateway's
 * dependencies visible in one place, keeps signatures and documentation with the implementation,
 * and lets a test supply a fake with only those methods.
 *
 * The remaining interfaces, such as `NodeControl`, `DiskControl` and `ClusterMonitor`, are written
 * out in full together with their result types. They are implemented by a module above the gateway,
 * which the gateway must not import, so the gateway defines the contract and that module fulfills
 * it.
 */

import type { CID } from 'multiformats/cid'
import type {
  ConnectionDirection,
  DiskState,
  KnownNode,
  MemberRole,
  NodeMode,
  WebRequest,
} from '../api-protocol/index.js'
import type { AbortOptions, DpsError, WorkerStatus } from '../base/index.js'
import type { Namespace, OpenFiles, PathInfo, PublicBucket, Quotas } from '../drive/index.js'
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
import type { Problem } from '../health/index.js'
import type {
  AccessDirectory,
  AuthorityStore,
  Cluster,
  DeviceContacts,
  History,
  PastSpace,
  PublicPaths,
  RollbackDetector,
  S3Keys,
  ScopeOptions,
  SpaceUse,
  SyncQuestions,
} from '../metadata/index.js'
import type { RelayStatus } from '../network/index.js'
import type { CapacityChange, DiskConnection } from '../protected-disks/index.js'
import type { ClusterPins, FilesService, IpfsContents } from '../publishing/index.js'
import type { CallOptions, OpenContent } from '../read/index.js'
import type { HistoryArchive, RunningRecovery } from '../recovery/index.js'
import type { VaultSetup, Vaults } from '../vault/index.js'

export type { CallOptions, PathInfo }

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
  | 'withdraw'
  | 'follow'
  | 'unpinName'
  | 'pins'
> & {
  /**
   * Opens a file by its CID. The result is narrowed to the part that the API needs for streaming.
   */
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
  hidden: Pick<Namespace['hidden'], 'check'>
  uploads: Pick<Namespace['uploads'], 'listDraft'>
  stars: Pick<Namespace['stars'], 'list' | 'set'>
  sha1: Pick<Namespace['sha1'], 'complete'>
  chunked: Pick<
    Namespace['chunked'],
    'create' | 'chunks' | 'putChunk' | 'digest' | 'complete' | 'remove'
  >
  sync: Pick<
    Namespace['sync'],
    'checkFolder' | 'apply' | 'put' | 'upload' | 'readFiles' | 'wasReadable' | 'chunks' | 'hash'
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
  | 'noteWriters'
  | 'checkQuota'
  | 'sync'
  | 'saveCheckpoint'
  | 'dropCheckpoint'
  | 'copyStored'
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

export type UserControl = Pick<
  AccessDirectory,
  | 'user'
  | 'token'
  | 'users'
  | 'tokens'
  | 'logins'
  | 'catchUp'
  | 'auditRecords'
  | 'change'
  | 'revoke'
  | 'onChange'
  | 'isRevoked'
  | 'isMissing'
  | 'suspendedGrants'
  | 'formerPaths'
  | 'pastPaths'
>

export interface DeviceControl {
  clusterId(): string
  /** Returns the cluster's members as devices should see them, with this node first. */
  nodes(): KnownNode[]
  contacts: DeviceContacts['list']
  reported: DeviceContacts['reported']
  heard: DeviceContacts['recordContact']
  /** Returns the id under which this node's own sync pairs are reported. */
  ownId(): string
  /** The dps-node version that this node is running. */
  ownVersion: string
}

export type QuestionControl = Pick<SyncQuestions, 'open' | 'answers' | 'change'>

export type RollbackControl = Pick<RollbackDetector, 'latest' | 'record' | 'noteLostPosition'>

export type ClusterControl = Pick<
  Cluster,
  | 'status'
  | 'invite'
  | 'invitations'
  | 'revokeInvitation'
  | 'join'
  | 'leave'
  | 'onlyCopies'
  | 'promote'
  | 'demote'
  | 'remove'
  | 'transfer'
  | 'recover'
  | 'rejoin'
  | 'setNode'
>

export type RecoveryControl = Pick<
  RunningRecovery,
  'inspect' | 'kept' | 'importNewer' | 'restoreFiles' | 'noteRecovery' | 'notice'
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

/** Returns how many additional bytes of files the cluster can store thanks to this node. */
export type AddedSpace = (call?: CallOptions) => Promise<number | undefined>
export type BalanceControl = Pick<Balancer, 'status' | 'run'>
export type DrainControl = Pick<Drains, 'drain' | 'undrain' | 'checkKind' | 'checkRemoval'>
export interface DiskControl {
  list(call?: CallOptions): Promise<DiskStatus[]>
  /** Returns the connections to the members of the protected disks. */
  connections(call?: CallOptions): Promise<DiskConnection[]>
  /**
   * Adds a disk to the node. Returns its status and, if known, how many additional bytes of files
   * the cluster can store.
   */
  add(
    path: string,
    options: CallOptions & { capacityBytes: number },
  ): Promise<{ disk: DiskStatus; usableBytes?: number | undefined; change?: CapacityChange }>
  /**
   * Runs a separate cluster member for each of these folders and for each added disk. The returned
   * `layout` describes how files are then stored.
   */
  protect(
    paths: readonly string[],
    call?: CallOptions,
  ): Promise<{ disks: DiskStatus[]; layout: string; change: CapacityChange }>
  /** Estimates the effect of `protect` without changing anything. */
  preview(
    paths: readonly string[],
    call?: CallOptions,
  ): Promise<{ layout: string; change: CapacityChange }>
  /** Moves all chunks off a disk, yielding progress until the disk is empty. */
  retire(
    disk: string,
    call?: CallOptions & { mustBeOpen?: boolean; mayLeavePins?: boolean; force?: boolean },
  ): AsyncIterable<{
    path: string
    movedBytes: number
    isEmpty: boolean
    hasLeftPins?: boolean
    folderVaults?: string[]
    change?: CapacityChange
  }>
}
export type PolicyControl = Pick<
  Policies,
  'list' | 'show' | 'set' | 'remove' | 'apply' | 'heldBack' | 'additionalBytes'
>
export type AlertControl = Pick<AlertChannels, 'list' | 'set' | 'test' | 'remove'>
/** A view of the whole cluster, for dashboards and scripts. */
export interface ClusterMonitor
  extends Pick<ClusterWatch, 'watch' | 'cluster' | 'nodes' | 'contacts'> {
  /** Returns the total number of files in the drive. */
  files(call?: CallOptions): Promise<number>
  safeguards(call?: CallOptions): Promise<Safeguard[]>
  /** Returns the current and recent data transfers between nodes. */
  moves(): Move[]
  /** Returns the metric samples from the last `rangeMs` milliseconds. */
  samples(rangeMs: number): ReturnType<Monitor['readSamples']>
  whatIf(failure: FailureScenario, options?: CallOptions): Promise<ReturnType<Failures['simulate']>>
  /**
   * Runs a failure drill, in which a node acts as if it had failed.
   *
   * @param durationMs length of the drill, or 0 for the default
   */
  drill(node: string, durationMs: number, call?: CallOptions): ReturnType<Failures['drill']>
}
export type CopiesControl = Pick<
  CopiesService,
  | 'health'
  | 'endangered'
  | 'lost'
  | 'isIntact'
  | 'confirmUnreadable'
  | 'failuresToleratedBy'
  | 'isOnProtectedDisks'
  | 'nodes'
  | 'noteIfStale'
>
export type GarbageCollector = Pick<Collector, 'collect'>

/** Reclaims the space of removed files that share their slices or segments with other files. */
export interface ExtentCompactor {
  /** Returns the number of such bytes on this machine. */
  reclaimableBytes(): number
  /** Yields after each step, and returns the first error. The old data becomes garbage. */
  compact(options: AbortOptions): AsyncGenerator<void, DpsError | undefined>
}
export type ContentVerifier = Pick<Verifier, 'verify'>
export type CopiesCheckControl = Pick<CopiesCheck, 'run' | 'readBack'>
export type ScrubControl = Pick<Scrubber, 'status' | 'setPaused' | 'run'>

export interface NodeIdentity {
  peerId: string
  name: string
  /** The node's network addresses, as multiaddrs. */
  addrs: string[]
  version: string
  protocols: string[]
  /** Random id of the running node process. It changes at every restart. */
  instanceId: string
  /** The Node.js version that the node is running on. */
  nodeVersion: string
  /** Whether the node's mode keeps peers outside its cluster from fetching anything. */
  isClosed?: boolean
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
  /**
   * Totals of the data stored on this node. Undefined while the disks are unresponsive or failing.
   */
  content?: { files: number; chunks: number; bytes: number }
  health: NodeHealth
  addrs: string[]
  uptimeMs: number
  /**
   * DHT announcements: the number of announced roots, how many of them are due now, and the time of
   * the next announcement (ISO 8601).
   */
  providing: { roots: number; waiting: number; nextAt: string }
  /** Whether peer-to-peer networking is enabled on this node. */
  online: boolean
  instanceId: string
  publicPaths?: PublicPaths
  publicBuckets?: PublicBucket[]
  vaults?: WatchedVault[]
  spares?: Spare[]
  suggestion?: string
  /** Breakdown of the space used on this node's disks, if it has been measured. */
  space?: SpaceUse
  /** Total size of the files that can still be stored in the root folder, if it is known. */
  freeBytes?: number
  /** Age of the `space` measurement in milliseconds. */
  spaceAgeMs?: number
  /**
   * Space used by earlier versions across the whole cluster, if this node has the cluster state.
   */
  past?: PastSpace & { windowMs: number }
  /** Whether this node is reachable from the internet. Set only in cloud mode. */
  reachability?: { reachable?: boolean; detail: string; router: string }
  /** The drive's relays. Omitted for callers with a scope. */
  relays?: RelayStatus[]
  /** The drive's web address. Omitted if it has none, and for callers with a scope. */
  web?: WebAddressStatus | undefined
}

/** The address at which browsers reach the drive through its relays. See `WebAddress` in the API. */
export interface WebAddressStatus {
  url: string
  allowsLogin: boolean
  otherMember: string
  relays: string[]
  isServing: boolean
  expiresAtMs: number
  problem: string
  hint: string
}

/** Reads and changes the drive's web address. */
export interface WebControl {
  status(): WebAddressStatus | undefined
  set(
    request: WebRequest & { dryRun: boolean },
    options: CallOptions,
  ): Promise<WebAddressStatus | undefined>
}

/** Changes the relays through which the drive can be reached. */
export interface RelayControl {
  /** See `AddRelayRequest` for the options. */
  add(
    code: string,
    options: CallOptions & { dryRun: boolean; credential: Uint8Array },
  ): Promise<RelayStatus>
  /** @param relay its name or peer id */
  remove(relay: string, options: CallOptions): Promise<void>
}

export interface DiskStatus {
  id: string
  path: string
  usedBytes: number
  freeBytes: number
  /** Number of bytes that can still be stored on the disk. */
  leftBytes: number
  capacityBytes: number
  state: DiskState
}

export interface NodeHealth {
  ok: boolean
  /**
   * Number of node failures that the cluster can tolerate before a file becomes unreadable. It is
   * -1 if a file is already unreadable, and undefined while it is not known.
   */
  failuresTolerated?: number | undefined
  /** Human-readable description of `failuresTolerated`. Empty while that value is unknown. */
  summary?: string
  /** The same sentence without machine names. */
  anonymousSummary?: string
  /** Peer id of the responding node. */
  peerId?: string
  /** The unfiltered list of problems. Callers must get it only through `healthFor`. */
  problems: Problem[]
}

export interface SwarmPeer {
  peerId: string
  /** The peer's address, as a multiaddr. */
  addr: string
  direction: ConnectionDirection
  latencyMs?: number | undefined
  agent: string
  /** How long the peer has been connected, in milliseconds. */
  connectedMs: number
  /** Rate at which the peer has sent chunks. Undefined until it has sent any. */
  bytesPerSecond?: number | undefined
  /** Fraction of recent chunk requests that the peer responded to, from 0 to 1. */
  reliability?: number | undefined
}

export interface PeerAddrs {
  peerId: string
  /** The peer's addresses, as multiaddrs. */
  addrs: string[]
}

/** The result of one ping. `error` is empty if it succeeded. */
export interface PingResult {
  peerId: string
  seq: number
  rttMs: number
  error: string
}

/**
 * Operations on the node itself. A peer can be identified by its id, a prefix of its id, or its
 * name.
 */
export interface NodeControl {
  id(call?: CallOptions): Promise<NodeIdentity>
  /**
   * Returns the node's status. If a scope is given, the result omits totals across all users'
   * files, and local paths.
   */
  status(call?: CallOptions & ScopeOptions): Promise<NodeStatus>
  /** Returns the node's health. It must be cheap, because probes call it frequently. */
  health(call?: CallOptions): Promise<NodeHealth>
  /**
   * Returns whether the node is ready: it has started, is not stopping, and its own disks and
   * replica are working. The state of other nodes is irrelevant.
   */
  ready(): boolean
  /**
   * Starts shutting the node down. It is called after the caller has received its response, and
   * never throws.
   */
  stop(): void
  swarmPeers(call?: CallOptions): Promise<SwarmPeer[]>
  swarmContribution(call?: CallOptions): Promise<Contribution>
  swarmAddrs(call?: CallOptions): Promise<PeerAddrs[]>
  /** Connects to a multiaddr and returns the id of the connected peer. */
  swarmConnect(addr: string, call?: CallOptions): Promise<string>
  swarmIntroduce(
    peerId: string,
    addrs: readonly string[],
    call?: CallOptions & { ticketCid?: CID },
  ): Promise<void>
  /** Finds the newest version of a name. See `NodeService.ResolveName`. */
  resolveName(query: NameQuery, call?: CallOptions): Promise<NewestVersion>
  swarmDisconnect(peer: string, call?: CallOptions): Promise<string>
  /**
   * Yields the peers that provide a CID, stopping after `limit` of them. A limit of 0 means no
   * limit.
   */
  findProviders(cid: CID, options?: CallOptions & { limit?: number }): AsyncIterable<PeerAddrs>
  /** Announces in the DHT that this node has the CID. */
  provide(cid: CID, call?: CallOptions): Promise<{ peers: number }>
  ping(peer: string, options?: CallOptions & { count?: number }): AsyncIterable<PingResult>
  /** Returns JSON-serializable diagnostics for a bug report, without any secrets. */
  diagnose(call?: CallOptions): Promise<unknown>
  workers(call?: CallOptions): Promise<WorkerStatus[]>
}

/** A name to resolve. See the message `ResolveNameRequest` for the meaning of the fields. */
export interface NameQuery {
  publisher: string
  /** The label with the name's secret. See `joinLabel`. */
  label: string
  peers: PeerAddrs[]
  knownOrder: Uint8Array
  timeoutMs: number
}

/** A resolved name. See the message `ResolveNameResponse` for the meaning of the fields. */
export interface NewestVersion {
  order: Uint8Array
  cid: string
  publisherState: 'current' | 'stale' | 'unreachable'
  peerIds: string[]
  olderOrder?: Uint8Array
  olderPeers?: PeerAddrs[]
}

/**
 * Cumulative totals of what a node has stored and served for other nodes since its data directory
 * was created.
 */
export interface Contribution {
  /** Total bytes stored for other nodes. Deleting the data later doesn't reduce this number. */
  storedBytes: number
  /** Total bytes of chunks sent to other peers. */
  servedBytes: number
  /**
   * Number of file ranges that the node has proven it stores, in response to storage challenges
   * from members.
   */
  provenRanges: number
}
