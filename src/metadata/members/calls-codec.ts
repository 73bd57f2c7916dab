/**
 * Converts between `protos/dps/cluster/v1` and the types of this module: `/dps/cluster` and invitation
 * tokens.
 */

import { createHash } from 'node:crypto'
import { base58btc } from 'multiformats/bases/base58'
import { DpsError, wireBytes } from '../../base/index.js'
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
import { NODE_KINDS } from './types.js'

export const SECRET_BYTES = 32
const MEMBER_ADDRS_MAX = 16
const MEMBER_ADDR_CHARS_MAX = 256
/** Far more than any cluster has. Limits the memory that a peer's answer can take. */
const MEMBERS_MAX = 1024
const NAME_CHARS_MAX = 63
const ID_CHARS_MAX = 192
/** The most multiaddrs in an invitation token. More would only make it longer. */
export const TOKEN_ADDRS_MAX = 8
/** Identifies a text as a token, and the version of its format. */
const TOKEN_PREFIX = 'dpsjoin1'
const FOR_NODE = {
  prefix: TOKEN_PREFIX,
  name: 'invitation token',
  other: 'this is not an invitation token',
  hint: 'ask a member for a token, and copy the whole line: dps-node cluster invite',
  use: 'this invitation is for a node: dps-node cluster join TOKEN',
}
const FOR_DEVICE: typeof FOR_NODE = {
  prefix: 'dpsdevice1',
  name: 'code',
  other: 'this is not a code for a device',
  hint: 'on a node, create one and copy the whole line: dps-node device invite',
  use: 'this code is for a device: dps-node device join CODE',
}
const TOKEN_CHARS_MAX = 8192
const CHECK_BYTES = 4

export interface Token {
  clusterId: string
  invitationId: string
  secret: Uint8Array
  /** Multiaddrs with peer ids. */
  addrs: readonly string[]
  expiresAtMs: number
}

export function encodeToken(token: Token): string {
  return encodeInvitation(token, FOR_NODE)
}

/**
 * Returns `dpsdevice1`, then in base58btc a `JoinToken` message and the first 4 bytes of its SHA-256. `invitationId` is
 * the id of the device's token.
 */
export function encodeDeviceCode(token: Token): string {
  return encodeInvitation(token, FOR_DEVICE)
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
 * @throws INVALID_ARGUMENT for a text that is no token, or an incomplete one. The message never contains the
 * token
 */
export function decodeToken(text: string): Token {
  return decodeInvitation(text, FOR_NODE)
}

/**
 * The inverse of {@link encodeDeviceCode}.
 *
 * @throws INVALID_ARGUMENT if the text is not a complete code. The message never contains the code
 */
export function decodeDeviceCode(text: string): Token {
  return decodeInvitation(text, FOR_DEVICE)
}

function decodeInvitation(text: string, { prefix, name, other, hint }: typeof FOR_NODE): Token {
  const trimmed = text.trim()
  if (!trimmed.startsWith(prefix) || trimmed.length > TOKEN_CHARS_MAX) {
    const meant = [FOR_NODE, FOR_DEVICE].find(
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
    // Without the cause, because its message may contain the secret.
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
  /** Multiaddrs without the peer id. */
  addrs: readonly string[]
  /** The cluster of the joining node until now. */
  fromClusterId: string
  /** True if that cluster has other members, or files that the node doesn't import. */
  bound: boolean
  kind: NodeKind
  /** 0: as much as the node itself allows. */
  capacityBytes: number
  /** The feature level of the joining program. */
  level: number
  /** Joins as a spare, instead of as `kind`, if the drive runs on a single machine. */
  prefersSpare?: boolean | undefined
  /** Set for a disk member. */
  disk?: DiskOfMachine | undefined
}

/** What makes a node the member of one disk. */
export interface DiskOfMachine {
  /** The peer id of the machine's host. */
  machine: string
  /** The absolute path of the disk's folder. */
  diskPath: string
}

export function encodeJoinRequest({ disk, ...application }: JoinApplication): Uint8Array {
  return JoinRequest.encode({
    ...application,
    ...disk,
    secret: wireBytes(application.secret),
    addrs: someAddrs(application.addrs),
  })
}

export function decodeJoinRequest(bytes: Uint8Array): JoinApplication {
  return read('join request', () => {
    const wire = JoinRequest.decode(bytes, { limits: { addrs: MEMBER_ADDRS_MAX } })
    return {
      clusterId: idFrom(wire.clusterId),
      invitationId: idFrom(wire.invitationId),
      secret: secretFrom(wire.secret),
      name: nameFrom(wire.name),
      zone: nameFrom(wire.zone),
      addrs: addrsFrom(wire.addrs),
      fromClusterId: idFrom(wire.fromClusterId),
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
  /** Multiaddrs without the peer id. */
  addrs: readonly string[]
}

export interface Admission {
  clusterId: string
  nodeId: NodeId
  bootVoters: readonly NodeId[]
  members: readonly MemberAddress[]
  mode: string
}

export function encodeAdmission(admission: Admission): Uint8Array {
  const { bootVoters, members } = admission
  return JoinReply.encode({
    ...admission,
    bootVoters: [...bootVoters],
    members: addressesToWire(members),
  })
}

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
  /** True if the log or state was damaged. The replica then doesn't vote yet. */
  healing: boolean
  /** True if the member has stepped aside, because the majority has another past. */
  diverged?: boolean
  /** The feature level of the member's program. */
  level: number
}

export interface HeardOf {
  nodeId: NodeId
  agoMs: number
  matchIndex: number
}

export function encodeProbeRequest(clusterId: string): Uint8Array {
  return ProbeRequest.encode({ clusterId })
}

export function decodeProbeRequest(bytes: Uint8Array): { clusterId: string } {
  return read('probe request', () => ({ clusterId: idFrom(ProbeRequest.decode(bytes).clusterId) }))
}

export function encodeProbe(probe: Probe): Uint8Array {
  return ProbeReply.encode({ ...probe, leader: probe.leader ?? '', heard: [...probe.heard] })
}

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

export function encodeStandingRequest(clusterId: string, nodeId: NodeId): Uint8Array {
  return StandingRequest.encode({ clusterId, nodeId })
}

export function decodeStandingRequest(bytes: Uint8Array): { clusterId: string; nodeId: NodeId } {
  return read('standing request', () => {
    const { clusterId, nodeId } = StandingRequest.decode(bytes)
    return { clusterId: idFrom(clusterId), nodeId: nodeIdFrom(nodeId) }
  })
}

export interface Standing {
  member: boolean
  members: readonly MemberAddress[]
  /** Set if the asker's cluster was recovered without it: the last index of its log that the new cluster is known to have. */
  supersededAt?: number | undefined
}

export function encodeStanding({ members, ...standing }: Standing): Uint8Array {
  return StandingReply.encode({ ...standing, members: addressesToWire(members) })
}

export function decodeStanding(bytes: Uint8Array): Standing {
  return read('standing reply', () => {
    const wire = StandingReply.decode(bytes, {
      limits: { members: MEMBERS_MAX, members$: ADDRS_LIMIT },
    })
    return { ...wire, members: wire.members.map(addressFrom) }
  })
}

/** The disk space of a member, and the state of its files. */
export interface NodeReport {
  peerId: string
  /** Bytes that files of the cluster may still use. The reserve is already subtracted. */
  freeBytes: number
  usedBytes: number
  capacityBytes: number
  /** True if the member has all files that the cluster has placed on it. */
  complete: boolean
  /** Milliseconds since the member made this report. */
  ageMs: number
  /** Bytes of chunks that it has sent to others in total. */
  servedBytes: number
  /** The number of ranges of files that the member has proved to have in total. */
  provenRanges: number
  /** What dashboards show. */
  machine?: MachineReport | undefined
  /**
   * For how many milliseconds a disk has been hanging or away, while the state still counts its files. Undefined if
   * there is no such disk.
   */
  diskTroubleMs?: number | undefined
  /** The number of contents of current files of which the member was the last holder, and which it has lost. */
  lostCount?: number | undefined
  /** Their file ids, followed by those of lost contents that only past versions have. Other members learn only the first 16. */
  lost?: readonly Uint8Array[]
  /** True if the member has slices from before a rebuild, and no room to restore their files. */
  lacksRoomToRestore?: boolean | undefined
  /** True if the member may have files from before a rebuild that it has not restored yet. */
  isRestoring?: boolean | undefined
}

export interface MachineReport {
  version: string
  uptimeMs: number
  disks: DiskReport[]
  /** Connections to other members. Empty in large clusters. */
  links: LinkReport[]
  /** Port of the API. 0 if there is none. */
  apiPort: number
  /** File bytes per second from clients. */
  clientInRate: number
  /** File bytes per second to clients. */
  clientOutRate: number
  /** Bytes per second of chunks that other nodes have sent or asked for. */
  peerRate: number
  /** Microseconds until the last write of metadata was on disk. 0 while it is not known. */
  writeUs: number
  /** Undefined until it is measured. */
  space?: SpaceUse
}

/** What takes the space on the disks of one node, in bytes. The parts add up to the size of all its files. */
export interface SpaceUse {
  /** Current files, pins and kept folders. */
  filesBytes: number
  /** What only earlier versions and the trash need. */
  versionsBytes: number
  /** Sealed states, and versions that only they still need. */
  historyBytes: number
  /** Unfinished uploads and other unfinished transfers. */
  uploadsBytes: number
  /** Copies of what was read through this node. */
  cacheBytes: number
  /** Deleted data that is not freed yet. */
  garbageBytes: number
  /** Databases, indexes and logs. */
  metadataBytes: number
  /** Files that the node deletes to keep working on a full disk. */
  ballastBytes: number
}

export interface DiskReport {
  id: string
  path: string
  state: string
  usedBytes: number
  /** Bytes that can still be stored. */
  leftBytes: number
  capacityBytes: number
  /** Temperature of the drive. 0 while it is not known. */
  celsius: number
  /** How long the drive has been switched on in its life. 0 while it is not known. */
  hoursOn: number
}

export interface LinkReport {
  peerId: string
  /** Time of a round trip in microseconds. 0 while it is not known. */
  latencyUs: number
}

/** These limits keep the reports of 1,024 members below the size of a message. */
export const REPORTED_DISKS_MAX = 8
export const REPORTED_LINKS_MAX = 32
export const REPORTED_PATH_CHARS_MAX = 100
export const REPORTED_LOST_MAX = 16
const REPORT_LIMITS = {
  lost: REPORTED_LOST_MAX,
  machine: { disks: REPORTED_DISKS_MAX, links: REPORTED_LINKS_MAX },
}

function reportToWire({ lost = [], ...report }: NodeReport) {
  return { ...report, lost: lost.slice(0, REPORTED_LOST_MAX).map(wireBytes) }
}

export function encodeReportRequest(clusterId: string, own: NodeReport): Uint8Array {
  return ReportRequest.encode({ clusterId, own: reportToWire(own) })
}

export function decodeReportRequest(bytes: Uint8Array): { clusterId: string; own: NodeReport } {
  return read('report', () => {
    const { clusterId, own } = ReportRequest.decode(bytes, { limits: { own: REPORT_LIMITS } })
    if (own === undefined) throw bad('it is empty')
    return { clusterId: idFrom(clusterId), own: { ...own, peerId: idFrom(own.peerId) } }
  })
}

export function encodeReports(nodes: readonly NodeReport[]): Uint8Array {
  return ReportReply.encode({ nodes: nodes.slice(0, MEMBERS_MAX).map(reportToWire) })
}

export function decodeReports(bytes: Uint8Array): NodeReport[] {
  return read('reports', () =>
    ReportReply.decode(bytes, {
      limits: { nodes: MEMBERS_MAX, nodes$: REPORT_LIMITS },
    }).nodes.map((node) => ({ ...node, peerId: idFrom(node.peerId) })),
  )
}

export function encodeDrillRequest(clusterId: string, durationMs: number): Uint8Array {
  return DrillRequest.encode({ clusterId, durationMs })
}

export function decodeDrillRequest(bytes: Uint8Array): { clusterId: string; durationMs: number } {
  return read('drill', () => {
    const { clusterId, durationMs } = DrillRequest.decode(bytes)
    return { clusterId: idFrom(clusterId), durationMs }
  })
}

/** Most names in a request for pages, and most pages in its answer. */
export const PAGES_MAX = 64
const PAGE_NAME_BYTES = 32

export function encodePagesRequest(clusterId: string, names: readonly Uint8Array[]): Uint8Array {
  return PagesRequest.encode({ clusterId, names: names.map(wireBytes) })
}

export function decodePagesRequest(bytes: Uint8Array): { clusterId: string; names: Uint8Array[] } {
  return read('request for pages', () => {
    const wire = PagesRequest.decode(bytes, { limits: { names: PAGES_MAX } })
    if (wire.names.some((name) => name.length !== PAGE_NAME_BYTES))
      throw bad('the name of a page has a wrong length')
    return { clusterId: idFrom(wire.clusterId), names: wire.names }
  })
}

/** @param pages compressed */
export function encodePages(pages: readonly Uint8Array[]): Uint8Array {
  return PagesReply.encode({ pages: pages.map(wireBytes) })
}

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

/** @throws INVALID_ARGUMENT for a text that is no kind of node. Empty means full-time. */
function kindOf(text: string): NodeKind {
  const kind = NODE_KINDS.find((each) => each === (text || 'full-time'))
  if (kind === undefined)
    throw bad(`a node is ${NODE_KINDS.join(', ')}, not ${JSON.stringify(text)}`)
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
  if (secret.byteLength !== SECRET_BYTES) throw bad('the secret has a wrong length')
  return new Uint8Array(secret)
}

function read<T>(what: string, decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    if (cause instanceof DpsError) {
      throw new DpsError('INVALID_ARGUMENT', `${what}: ${cause.message}`)
    }
    throw new DpsError('INVALID_ARGUMENT', `${what}: it cannot be decoded`, { cause })
  }
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message)
}
