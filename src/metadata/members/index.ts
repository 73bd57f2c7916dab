/**
 * The replicated records of the cluster, its nodes and its invitations, and the commands that
 * change them.
 */

export { ALERT_CHANNELS_KEY, readAlertChannels, setAlertChannels } from './alert-channels.js'
export {
  type Admission,
  type DiskOfMachine,
  decodeAdmission,
  decodeDeviceCode,
  decodeDrillRequest,
  decodeJoinRequest,
  decodePages,
  decodePagesRequest,
  decodeProbe,
  decodeProbeRequest,
  decodeRelayCode,
  decodeReportRequest,
  decodeReports,
  decodeStanding,
  decodeStandingRequest,
  decodeToken,
  encodeAdmission,
  encodeDeviceCode,
  encodeDrillRequest,
  encodeJoinRequest,
  encodePages,
  encodePagesRequest,
  encodeProbe,
  encodeProbeRequest,
  encodeRelayCode,
  encodeReportRequest,
  encodeReports,
  encodeStanding,
  encodeStandingRequest,
  encodeToken,
  type JoinApplication,
  type MachineReport,
  type MemberAddress,
  type NodeReport,
  PAGES_MAX,
  type Probe,
  REPORTED_DISKS_MAX,
  REPORTED_LINKS_MAX,
  REPORTED_LOST_MAX,
  REPORTED_PATH_CHARS_MAX,
  SECRET_BYTES,
  type SpaceUse,
  type Standing,
  type StandingQuery,
  TOKEN_ADDRS_MAX,
  type Token,
} from './calls-codec.js'
export { CLUSTER_COMMANDS } from './commands.js'
export * from './device-codec.js'
export * from './machines.js'
export { memberTitle, memberTitles } from './member-title.js'
export { ClusterMembers } from './members.js'
export {
  areRelated,
  CLUSTER_KEY,
  CLUSTER_PREFIXES,
  CLUSTER_RECORD,
  INVITATION_RECORDS,
  isStayingSpare,
  isUnseen,
  lineageOf,
  listInvitations,
  listNodes,
  NODE_RECORDS,
  newNode,
  nodeKey,
  nodeText,
  PRUNE_IDS_MAX,
  readCluster,
  readInvitation,
  readNode,
  withFormer,
} from './records.js'
export {
  RELAYS_KEY,
  RELAYS_MAX,
  readRelays,
  readWebAddress,
  setRelay,
  setWebAddress,
} from './relays.js'
export type * from './types.js'
