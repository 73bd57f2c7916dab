/**
 * Converts between the protobuf messages in `protos/dps/cluster/v1` and this module's types. It
 * covers the requests and responses of `/dps/cluster`, invitation tokens and device codes.
 *
 * Everything that is decoded here comes from outside the process, and a join request comes from a
 * peer that is not a member yet. The decoders therefore limit the length of repeated fields, so
 * that a peer can't exhaust memory, and validate ids, names, addresses and secrets before other
 * code sees them. Any failure is reported as INVALID_ARGUMENT. Where a list can outgrow its limit,
 * such as a node's addresses, the encoder truncates it instead of sending a message that the
 * receiver would reject.
 *
 * Tokens and device codes are copied by hand. Each consists of a prefix that identifies its kind
 * and format version, followed by a `JoinToken` message and a 4-byte checksum in base58btc. The
 * checksum catches an incomplete copy, and the prefix allows a helpful hint when one kind is used
 * in place of the other. Both contain a secret, so decoding errors never include the text or the
 * underlying cause.
 */

import { createHash } from 'node:crypto'
import { base58btc } from 'multiformats/bases/base58'
import { DpsError, wireBytes } from '../../base/index.js'
import { type DescribedProblem, NEVER } from '../../health/index.js'
import { relayIn } from '../../parsing/index.js'
import type { NodeId } from '../../raft/index.js'
import {
  DrillRequest,
  JoinReply,
  JoinRequest,
  JoinToken,
  PagesReply,
  PagesRequest,
  ProbeReply,
  ProbeRequest,
  ReportReply,
  ReportRequest,
  StandingReply,
  StandingRequest,
} from '../../wire/cluster/cluster.js'
import type { NodeKind } from '../../wire/state/types.js'
import { FORMER_MAX } from './records.js'
import { NODE_KINDS } from './types.js'

export const SECRET_BYTES = 32
const MEMBER_ADDRS_MAX = 16
const MEMBER_ADDR_CHARS_MAX = 256
/**
 * Maximum number of members in a message. It is far more than any cluster has, and bounds the
 * memory that a peer's response can use.
 */
const MEMBERS_MAX = 1024
const NAME_CHARS_MAX = 63
const ID_CHARS_MAX = 192
/** Maximum number of multiaddrs in an invitation token. More would only make the token longer. */
export const TOKEN_ADDRS_MAX = 8
/** Prefix that identifies a string as an invitation token and gives its format version. */
const TOKEN_PREFIX = 'dpsjoin1'
const FOR_NODE = {
  prefix: TOKEN_PREFIX,
  name: 'invitation token',
  other: 'this is not an invitation token',
  hint: 'copy the whole token, or create a new one on a member with: dps-node cluster invite',
  use: 'this is an invitation token for a node; to use it, run: dps-node cluster join TOKEN',
}
const FOR_DEVICE: typeof FOR_NODE = {
  prefix: 'dpsdevice1',
  name: 'code',
  other: 'this is not a device code',
  hint: 'copy the whole code, or create a new one on a machine that hosts the drive with: dps-node device invite --path FOLDER',
  use: 'this is a device code; to use it, run: dps-node device join CODE',
}
const FOR_RELAY: typeof FOR_NODE = {
  prefix: 'dpsrelay1',
  name: 'code',
  other: 'this is not a relay code',
  hint: "copy the whole code, or ask the relay's operator for a new one",
  use: 'this is a relay code; to use it, run: dps-node relay add CODE',
}
const TOKEN_CHARS_MAX = 8192
const CHECK_BYTES = 4

export interface Token {
  clusterId: string
  invitationId: string
  secret: Uint8Array
  /** Multiaddrs of cluster members, including their peer ids. */
  addrs: readonly string[]
  expiresAtMs: number
}

/**
 * Encodes an invitation token: `dpsjoin1`, followed by a `JoinToken` message and the first 4 bytes
 * of its SHA-256 hash in base58btc.
 */
export function encodeToken(token: Token): string {
  return encodeInvitation(token, FOR_NODE)
}

/**
 * Encodes a device code: `dpsdevice1`, followed by a `JoinToken` message and the first 4 bytes of
 * its SHA-256 hash in base58btc. `invitationId` is the id of the device's access token.
 */
export function encodeDeviceCode(token: Token): string {
  return encodeInvitation(token, FOR_DEVICE)
}

/** The content of a code from `relay invite`. `addr` is a TCP multiaddr without the peer id. */
interface RelayInvitation {
  peerId: string
  addr: string
  householdId: string
  secret: Uint8Array
}

/**
 * Encodes a relay code: `dpsrelay1`, followed by the same encoding as a device code. `clusterId` is
 * `relay`, `invitationId` is the household's id, and the only address is the relay's.
 */
export function encodeRelayCode({ peerId, addr, householdId, secret }: RelayInvitation): string {
  const token = { clusterId: 'relay', invitationId: householdId, secret, expiresAtMs: 0 }
  return encodeInvitation({ ...token, addrs: [`${addr}/p2p/${peerId}`] }, FOR_RELAY)
}

/**
 * Decodes a relay code. The inverse of {@link encodeRelayCode}.
 *
 * @throws INVALID_ARGUMENT if the text is not a complete code. The message never contains the code
 */
export function decodeRelayCode(text: string): RelayInvitation {
  const { invitationId: householdId, secret, addrs } = decodeInvitation(text, FOR_RELAY)
  const relay = relayIn(`${addrs[0]}/p2p-circuit`)
  if (relay !== undefined) return { ...relay, householdId, secret }
  throw new DpsError('INVALID_ARGUMENT', 'this code has no usable address', {
    hint: FOR_RELAY.hint,
  })
}

function encodeInvitation(token: Token, { prefix }: typeof FOR_NODE): string {
  const { clusterId, invitationId, secret, addrs, expiresAtMs } = token
  const body = JoinToken.encode({
    clusterId,
    invitationId,
    secret: wireBytes(secret),
    addrs: addrs.slice(0, TOKEN_ADDRS_MAX),
    expiresAtMs,
  })
  const bytes = Buffer.concat([body, checkOf(body)])
  return prefix + base58btc.encode(bytes).slice(1)
}

/**
 * Decodes an invitation token. The inverse of {@link encodeToken}.
 *
 * @throws INVALID_ARGUMENT if the text is not a complete token. The message never contains the
 *   token
 */
export function decodeToken(text: string): Token {
  return decodeInvitation(text, FOR_NODE)
}

/**
 * Decodes a device code. The inverse of {@link encodeDeviceCode}.
 *
 * @throws INVALID_ARGUMENT if the text is not a complete code. The message never contains the code
 */
export function decodeDeviceCode(text: string): Token {
  return decodeInvitation(text, FOR_DEVICE)
}

function decodeInvitation(text: string, { prefix, name, other, hint }: typeof FOR_NODE): Token {
  const trimmed = text.trim()
  if (!trimmed.startsWith(prefix) || trimmed.length > TOKEN_CHARS_MAX) {
    const meant = [FOR_NODE, FOR_DEVICE, FOR_RELAY].find(
      (kind) => kind.prefix !== prefix && trimmed.startsWith(kind.prefix),
    )
    throw new DpsError('INVALID_ARGUMENT', other, { hint: meant?.use ?? hint })
  }
  try {
    const bytes = base58btc.decode(`z${trimmed.slice(prefix.length)}`)
    const body = bytes.subarray(0, -CHECK_BYTES)
    if (!checkOf(body).equals(bytes.subarray(-CHECK_BYTES))) throw bad('its checksum is wrong')
    const wire = JoinToken.decode(body, { limits: { addrs: TOKEN_ADDRS_MAX } })
    return {
      clusterId: idFrom(wire.clusterId),
      invitationId: idFrom(wire.invitationId),
      secret: secretFrom(wire.secret),
      addrs: addrsFrom(wire.addrs),
      expiresAtMs: wire.expiresAtMs,
    }
  } catch {
    // Omit the cause, because its message may contain the secret.
    throw new DpsError('INVALID_ARGUMENT', `this ${name} is damaged or incomplete`, {
      hint,
    })
  }
}

function checkOf(body: Uint8Array): Buffer {
  return createHash('sha256').update(body).digest().subarray(0, CHECK_BYTES)
}

export interface JoinApplication {
  clusterId: string
  invitationId: string
  secret: Uint8Array
  name: string
  zone: string
  /** Multiaddrs of the joining node, without its peer id. */
  addrs: readonly string[]
  /** Id of the cluster that the joining node currently belongs to. */
  fromClusterId: string
  /** Ids of that cluster's predecessors. */
  formerIds?: readonly string[] | undefined
  /**
   * True if the node's current cluster has other members, or files that the node is not going to
   * import.
   */
  bound: boolean
  kind: NodeKind
  /** Maximum number of bytes to store on the node. 0 means as much as the node itself allows. */
  capacityBytes: number
  /** The feature level that the joining node's version of dps-node supports. */
  level: number
  /**
   * If true and the drive runs on a single machine, the node joins as a spare, regardless of
   * `kind`.
   */
  prefersSpare?: boolean | undefined
  /** The disk that the joining node represents, if it is a disk member. */
  disk?: DiskOfMachine | undefined
}

/** Identifies the machine and the disk that a disk member represents. */
export interface DiskOfMachine {
  /** Peer id of the machine's host member. */
  machine: string
  /** Absolute path of the disk's folder. */
  diskPath: string
}

/** Encodes a request to join a cluster, dropping any addresses that exceed the limits. */
export function encodeJoinRequest({ disk, ...application }: JoinApplication): Uint8Array {
  return JoinRequest.encode({
    ...application,
    ...disk,
    secret: wireBytes(application.secret),
    addrs: someAddrs(application.addrs),
    formerIds: [...(application.formerIds ?? [])],
  })
}

/**
 * Decodes and validates a request to join a cluster.
 *
 * @throws INVALID_ARGUMENT if the request is malformed
 */
export function decodeJoinRequest(bytes: Uint8Array): JoinApplication {
  return read('join request', () => {
    const wire = JoinRequest.decode(bytes, {
      limits: { addrs: MEMBER_ADDRS_MAX, formerIds: FORMER_MAX },
    })
    return {
      clusterId: idFrom(wire.clusterId),
      invitationId: idFrom(wire.invitationId),
      secret: secretFrom(wire.secret),
      name: nameFrom(wire.name),
      zone: nameFrom(wire.zone),
      addrs: addrsFrom(wire.addrs),
      fromClusterId: idFrom(wire.fromClusterId),
      ...formerIdsFrom(wire),
      bound: wire.bound,
      kind: kindOf(wire.kind),
      capacityBytes: wire.capacityBytes,
      level: wire.level,
      ...(wire.prefersSpare && { prefersSpare: true }),
      ...(wire.machine !== undefined && {
        disk: { machine: idFrom(wire.machine), diskPath: wire.diskPath ?? '' },
      }),
    }
  })
}

export interface MemberAddress {
  nodeId: NodeId
  /** Multiaddrs of the member, without its peer id. */
  addrs: readonly string[]
}

export interface Admission {
  clusterId: string
  nodeId: NodeId
  bootVoters: readonly NodeId[]
  members: readonly MemberAddress[]
  mode: string
}

/** Encodes the response to a successful join request. */
export function encodeAdmission(admission: Admission): Uint8Array {
  const { bootVoters, members } = admission
  return JoinReply.encode({
    ...admission,
    bootVoters: [...bootVoters],
    members: addressesToWire(members),
  })
}

/**
 * Decodes and validates the response to a join request.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodeAdmission(bytes: Uint8Array): Admission {
  return read('join reply', () => {
    const wire = JoinReply.decode(bytes, {
      limits: { bootVoters: MEMBERS_MAX, members: MEMBERS_MAX, members$: ADDRS_LIMIT },
    })
    if (wire.bootVoters.length === 0) throw bad('no boot configuration')
    return {
      clusterId: idFrom(wire.clusterId),
      nodeId: nodeIdFrom(wire.nodeId),
      bootVoters: wire.bootVoters.map(nodeIdFrom),
      members: wire.members.map(addressFrom),
      mode: nameFrom(wire.mode),
    }
  })
}

export interface Probe {
  clusterId: string
  nodeId: NodeId
  role: string
  leader: NodeId | undefined
  term: number
  lastIndex: number
  lastTerm: number
  commitIndex: number
  appliedIndex: number
  heard: readonly HeardOf[]
  failed: boolean
  /**
   * True if the replica is recovering from a corrupt log or state. It doesn't vote until it has
   * been repaired.
   */
  healing: boolean
  /** True if the member has fenced itself because its history has diverged from the majority's. */
  diverged?: boolean
  /** The feature level that the member's version of dps-node supports. */
  level: number
}

export interface HeardOf {
  nodeId: NodeId
  agoMs: number
  matchIndex: number
}

/** Encodes a request for the status of a member's replica. */
export function encodeProbeRequest(clusterId: string): Uint8Array {
  return ProbeRequest.encode({ clusterId })
}

/**
 * Decodes a request for the status of this node's replica.
 *
 * @throws INVALID_ARGUMENT if the request is malformed
 */
export function decodeProbeRequest(bytes: Uint8Array): { clusterId: string } {
  return read('probe request', () => ({ clusterId: idFrom(ProbeRequest.decode(bytes).clusterId) }))
}

/** Encodes the status of a replica as the response to a probe. */
export function encodeProbe(probe: Probe): Uint8Array {
  return ProbeReply.encode({ ...probe, leader: probe.leader ?? '', heard: [...probe.heard] })
}

/**
 * Decodes and validates the replica status in the response to a probe.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodeProbe(bytes: Uint8Array): Probe {
  return read('probe reply', () => {
    const wire = ProbeReply.decode(bytes, { limits: { heard: MEMBERS_MAX } })
    return {
      ...wire,
      clusterId: idFrom(wire.clusterId),
      nodeId: nodeIdFrom(wire.nodeId),
      role: nameFrom(wire.role),
      leader: wire.leader === '' ? undefined : nodeIdFrom(wire.leader),
      heard: wire.heard.map((heard) => ({ ...heard, nodeId: nodeIdFrom(heard.nodeId) })),
    }
  })
}

/** The fields are described in `protos/dps/cluster/v1/cluster.proto`. */
export interface StandingQuery {
  clusterId: string
  nodeId: NodeId
  formerIds?: readonly string[] | undefined
  wantsInvitation?: boolean | undefined
  lastIndex?: number | undefined
}

/** Encodes a request that asks whether a node is still a member of a cluster. */
export function encodeStandingRequest(query: StandingQuery): Uint8Array {
  const { clusterId, nodeId, formerIds = [], wantsInvitation, lastIndex } = query
  return StandingRequest.encode({
    clusterId,
    nodeId,
    formerIds: [...formerIds],
    ...(wantsInvitation && { wantsInvitation }),
    ...(lastIndex !== undefined && { lastIndex }),
  })
}

/**
 * Decodes a request that asks whether a node is still a member of a cluster.
 *
 * @throws INVALID_ARGUMENT if the request is malformed
 */
export function decodeStandingRequest(bytes: Uint8Array): StandingQuery {
  return read('standing request', () => {
    const wire = StandingRequest.decode(bytes, { limits: { formerIds: FORMER_MAX } })
    return {
      clusterId: idFrom(wire.clusterId),
      nodeId: nodeIdFrom(wire.nodeId),
      ...formerIdsFrom(wire),
      ...(wire.lastIndex !== undefined && { lastIndex: wire.lastIndex }),
      ...(wire.wantsInvitation && { wantsInvitation: true }),
    }
  })
}

function formerIdsFrom({ formerIds }: { formerIds: string[] }): { formerIds?: string[] } {
  return formerIds.length === 0 ? {} : { formerIds: formerIds.map(idFrom) }
}

export interface Standing {
  member: boolean
  members: readonly MemberAddress[]
  /**
   * The last index of the requester's log that the new cluster is known to have. It is set only if
   * the requester's cluster was recovered without it.
   */
  supersededAt?: number | undefined
  /** True if the cluster that has superseded the requester's has no leader. */
  isLeaderless?: boolean | undefined
  /** A token with which the requester can rejoin, if it has asked for one. */
  invitation?: string | undefined
}

/** Encodes the response that tells a node whether it is still a member. */
export function encodeStanding({ members, ...standing }: Standing): Uint8Array {
  return StandingReply.encode({ ...standing, members: addressesToWire(members) })
}

/**
 * Decodes the response that tells this node whether it is still a member.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodeStanding(bytes: Uint8Array): Standing {
  return read('standing reply', () => {
    const wire = StandingReply.decode(bytes, {
      limits: { members: MEMBERS_MAX, members$: ADDRS_LIMIT },
    })
    return { ...wire, members: wire.members.map(addressFrom) }
  })
}

/** A member's report on its disk space and the state of its files. */
export interface NodeReport {
  peerId: string
  /** Bytes still available for the cluster's files, with the reserve already subtracted. */
  freeBytes: number
  usedBytes: number
  capacityBytes: number
  /** True if the member has all files that the cluster has placed on it. */
  complete: boolean
  /** Milliseconds since the member created this report. */
  ageMs: number
  /** Total number of chunk bytes that the member has sent to other nodes. */
  servedBytes: number
  /** Total number of file ranges for which the member has passed a storage challenge. */
  provenRanges: number
  /** Machine statistics for dashboards. */
  machine?: MachineReport | undefined
  /**
   * Milliseconds for which a disk has been hung or unmounted while the state still counts its
   * files. Undefined if there is no such disk.
   */
  diskTroubleMs?: number | undefined
  /**
   * Number of objects that current files need and that the member lost while it was their last
   * holder.
   */
  lostCount?: number | undefined
  /**
   * File ids of the lost objects. Objects that current files need come first, followed by objects
   * that only earlier versions need. Other members receive only the first 16.
   */
  lost?: readonly Uint8Array[]
  /**
   * True if the member has slices from before a rebuild, but not enough free space to restore their
   * files.
   */
  lacksRoomToRestore?: boolean | undefined
  /** True if the member may have files from before a rebuild that it has not restored yet. */
  isRestoring?: boolean | undefined
  /** True if the member writes a vault that may still have files that are on no member. */
  mayRecall?: boolean | undefined
  health?: HealthReport | undefined
}

/** The fields are described in `protos/dps/cluster/v1/cluster.proto`. */
interface HealthReport {
  problems: DescribedProblem[]
  omitted: number
  claims: number[]
  isRecovering?: boolean | undefined
}

export interface MachineReport {
  version: string
  uptimeMs: number
  disks: DiskReport[]
  /** Connections to other members. The list is empty in large clusters. */
  links: LinkReport[]
  /** Port on which the node serves the API, or 0 if it doesn't. */
  apiPort: number
  /** The origin of the node's `api.public_url`, if it has one. */
  publicUrl?: string | undefined
  /** Rate of file data received from clients, in bytes per second. */
  clientInRate: number
  /** Rate of file data sent to clients, in bytes per second. */
  clientOutRate: number
  /** Rate of chunk data sent or requested by other nodes, in bytes per second. */
  peerRate: number
  /**
   * Microseconds that the last metadata write took to reach the disk, or 0 if that is not known
   * yet.
   */
  writeUs: number
  /** Breakdown of the node's disk usage, or undefined until it has been measured. */
  space?: SpaceUse
}

/**
 * Breakdown of one node's disk usage, in bytes. The categories add up to the total size of its
 * files.
 */
export interface SpaceUse {
  /** Bytes used by current files, pins and the folders that this node keeps a full copy of. */
  filesBytes: number
  /** Bytes needed only by earlier versions and the trash. */
  versionsBytes: number
  /**
   * Bytes used by the history's retained states, and by versions that only those states still need.
   */
  historyBytes: number
  /** Bytes used by unfinished uploads and other incomplete transfers. */
  uploadsBytes: number
  /** Bytes used by cached copies of data that was read through this node. */
  cacheBytes: number
  /** Bytes of deleted data that has not been freed yet. */
  garbageBytes: number
  /** Bytes used by databases, indexes and logs. */
  metadataBytes: number
  /** Bytes used by ballast files, which the node deletes to keep working when a disk is full. */
  ballastBytes: number
}

export interface DiskReport {
  id: string
  path: string
  state: string
  usedBytes: number
  /** Number of bytes that can still be stored on the disk. */
  leftBytes: number
  capacityBytes: number
  /** Temperature of the disk in degrees Celsius, or 0 if it is unknown. */
  celsius: number
  /** Total power-on hours of the disk, or 0 if they are unknown. */
  hoursOn: number
  /** Model and serial number of the physical drive, if they are known. */
  hardware?: string | undefined
  /** Number of corrupt records and tables that were found on the disk, if there were any. */
  errors?: number | undefined
}

export interface LinkReport {
  peerId: string
  /** Round-trip time in microseconds, or 0 if it is not known yet. */
  latencyUs: number
}

/**
 * Maximum number of disks in a member's report. This limit and the following ones keep the reports
 * of 1,024 members within the maximum message size.
 */
export const REPORTED_DISKS_MAX = 8
export const REPORTED_LINKS_MAX = 32
export const REPORTED_PATH_CHARS_MAX = 100
export const REPORTED_LOST_MAX = 16
const REPORTED_PROBLEMS_MAX = 8
const REPORTED_TEXT_CHARS_MAX = 1_000
const REPORTED_CLAIMS_MAX = 256
/** The reports are sent in the header of a response, which is limited to 64 KiB. */
const REPORTS_BYTES_MAX = 60 * 1024
const REPORT_LIMITS = {
  health: { problems: REPORTED_PROBLEMS_MAX, claims: REPORTED_CLAIMS_MAX },
  lost: REPORTED_LOST_MAX,
  machine: { disks: REPORTED_DISKS_MAX, links: REPORTED_LINKS_MAX },
}

function reportToWire({ lost = [], health, ...report }: NodeReport, problemsMax: number) {
  // If not even the problems fit, neither do the labels of the disks.
  const machine = problemsMax === 0 && report.machine
  const disks = machine ? machine.disks.map(({ hardware: _hardware, ...disk }) => disk) : []
  return {
    ...report,
    ...(machine && { machine: { ...machine, disks } }),
    lost: lost.slice(0, REPORTED_LOST_MAX).map(wireBytes),
    ...(health && { health: healthToWire(health, problemsMax) }),
  }
}

function healthToWire({ problems, omitted, claims, ...flags }: HealthReport, problemsMax: number) {
  return {
    ...flags,
    problems: problems.slice(0, problemsMax).map(({ delayMs, message, hint, ...problem }) => ({
      ...problem,
      ...(delayMs !== NEVER && { delayMs }),
      message: message.slice(0, REPORTED_TEXT_CHARS_MAX),
      // A truncated command could do something else.
      hint: hint.length > REPORTED_TEXT_CHARS_MAX ? 'see: dps-node status' : hint,
    })),
    omitted: omitted + Math.max(0, problems.length - problemsMax),
    claims: claims.slice(0, REPORTED_CLAIMS_MAX),
  }
}

function reportFromWire({ health, ...report }: ReportReply['nodes'][number]): NodeReport {
  const problems = health?.problems.map((each) => ({ ...each, delayMs: each.delayMs ?? NEVER }))
  return {
    ...report,
    peerId: idFrom(report.peerId),
    ...(health && problems && { health: { ...health, problems } }),
  }
}

/** Encodes reports with as many problems of each member as fit in a message. */
function encodeFitting(encode: (problemsMax: number) => Uint8Array): Uint8Array {
  for (let problemsMax = REPORTED_PROBLEMS_MAX; ; problemsMax >>= 1) {
    const bytes = encode(problemsMax)
    if (bytes.length <= REPORTS_BYTES_MAX || problemsMax === 0) return bytes
  }
}

/** Encodes the request in which a member sends its own disk space report. */
export function encodeReportRequest(clusterId: string, own: NodeReport): Uint8Array {
  return encodeFitting((max) => ReportRequest.encode({ clusterId, own: reportToWire(own, max) }))
}

/**
 * Decodes the request in which a member sends its own disk space report.
 *
 * @throws INVALID_ARGUMENT if the request is malformed
 */
export function decodeReportRequest(bytes: Uint8Array): { clusterId: string; own: NodeReport } {
  return read('report', () => {
    const { clusterId, own } = ReportRequest.decode(bytes, { limits: { own: REPORT_LIMITS } })
    if (own === undefined) throw bad('the request is empty')
    return { clusterId: idFrom(clusterId), own: reportFromWire(own) }
  })
}

/** Encodes the response to a report request. It contains the reports of up to 1,024 members. */
export function encodeReports(nodes: readonly NodeReport[]): Uint8Array {
  return encodeFitting((max) =>
    ReportReply.encode({
      nodes: nodes.slice(0, MEMBERS_MAX).map((each) => reportToWire(each, max)),
    }),
  )
}

/**
 * Decodes the members' reports from the response to a report request.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodeReports(bytes: Uint8Array): NodeReport[] {
  return read('reports', () =>
    ReportReply.decode(bytes, {
      limits: { nodes: MEMBERS_MAX, nodes$: REPORT_LIMITS },
    }).nodes.map(reportFromWire),
  )
}

/** Encodes a request that asks a member to disconnect for `durationMs` as a failure drill. */
export function encodeDrillRequest(clusterId: string, durationMs: number): Uint8Array {
  return DrillRequest.encode({ clusterId, durationMs })
}

/**
 * Decodes a request for a failure drill. It does not check the duration.
 *
 * @throws INVALID_ARGUMENT if the request is malformed
 */
export function decodeDrillRequest(bytes: Uint8Array): { clusterId: string; durationMs: number } {
  return read('drill', () => {
    const { clusterId, durationMs } = DrillRequest.decode(bytes)
    return { clusterId: idFrom(clusterId), durationMs }
  })
}

/** Maximum number of history pages in one request or response. */
export const PAGES_MAX = 64
const PAGE_NAME_BYTES = 32

/** Encodes a request for history pages, each identified by its 32-byte name. */
export function encodePagesRequest(clusterId: string, names: readonly Uint8Array[]): Uint8Array {
  return PagesRequest.encode({ clusterId, names: names.map(wireBytes) })
}

/**
 * Decodes and validates a request for history pages.
 *
 * @throws INVALID_ARGUMENT if the request is malformed or asks for too many pages
 */
export function decodePagesRequest(bytes: Uint8Array): { clusterId: string; names: Uint8Array[] } {
  return read('request for pages', () => {
    const wire = PagesRequest.decode(bytes, { limits: { names: PAGES_MAX } })
    if (wire.names.some((name) => name.length !== PAGE_NAME_BYTES))
      throw bad('a page name has the wrong length')
    return { clusterId: idFrom(wire.clusterId), names: wire.names }
  })
}

/**
 * Encodes the response to a request for history pages.
 *
 * @param pages the compressed pages
 */
export function encodePages(pages: readonly Uint8Array[]): Uint8Array {
  return PagesReply.encode({ pages: pages.map(wireBytes) })
}

/**
 * Decodes the response to a request for history pages. The pages are still compressed.
 *
 * @throws INVALID_ARGUMENT if the response is malformed
 */
export function decodePages(bytes: Uint8Array): Uint8Array[] {
  return read('pages', () => PagesReply.decode(bytes, { limits: { pages: PAGES_MAX } }).pages)
}

const ADDRS_LIMIT = { addrs: MEMBER_ADDRS_MAX }

function addressesToWire(members: readonly MemberAddress[]) {
  return members
    .slice(0, MEMBERS_MAX)
    .map(({ nodeId, addrs }) => ({ nodeId, addrs: someAddrs(addrs) }))
}

function addressFrom({ nodeId, addrs }: { nodeId: string; addrs: string[] }): MemberAddress {
  return { nodeId: nodeIdFrom(nodeId), addrs: addrsFrom(addrs) }
}

function someAddrs(addrs: readonly string[]): string[] {
  return addrs.filter((addr) => addr.length <= MEMBER_ADDR_CHARS_MAX).slice(0, MEMBER_ADDRS_MAX)
}

/**
 * Parses a node kind. An empty string means full-time.
 *
 * @throws INVALID_ARGUMENT if the text is not a node kind
 */
function kindOf(text: string): NodeKind {
  const kind = NODE_KINDS.find((each) => each === (text || 'full-time'))
  if (kind === undefined)
    throw bad(`invalid node kind ${JSON.stringify(text)}; expected one of ${NODE_KINDS.join(', ')}`)
  return kind
}

function addrsFrom(addrs: readonly string[]): string[] {
  if (addrs.some((addr) => !addr.startsWith('/') || addr.length > MEMBER_ADDR_CHARS_MAX)) {
    throw bad('invalid multiaddr')
  }
  return [...addrs]
}

function idFrom(text: string): string {
  if (!/^[A-Za-z0-9_-]+$/.test(text) || text.length > ID_CHARS_MAX) throw bad('invalid id')
  return text
}

function nodeIdFrom(text: string): NodeId {
  if (!/^[A-Za-z0-9]+:[A-Za-z0-9]+$/.test(text) || text.length > ID_CHARS_MAX) {
    throw bad('invalid node id')
  }
  return text
}

function nameFrom(text: string): string {
  if (!/^[A-Za-z0-9._-]*$/.test(text) || text.length > NAME_CHARS_MAX) throw bad('invalid name')
  return text
}

function secretFrom(secret: Uint8Array): Uint8Array {
  if (secret.byteLength !== SECRET_BYTES) throw bad('the secret has the wrong length')
  return new Uint8Array(secret)
}

function read<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    if (cause instanceof DpsError) {
      throw new DpsError('INVALID_ARGUMENT', `${what}: ${cause.message}`)
    }
    throw new DpsError('INVALID_ARGUMENT', `${what}: the message cannot be decoded`, { cause })
  }
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}
