/** The state of the cluster and its nodes, as a dashboard shows it. */
import type { NodeReport, SpaceUse, StoreTraffic } from '../../metadata/index.js'
import type { FilesHealth } from '../copies/health.js'
import type { NodeOverview } from '../copies/machines.js'
import type { Spare } from '../copies/spares.js'

export interface WatchedCluster {
  clusterId: string
  /** The node that answers. */
  peerId: string
  leader: string | undefined
  term: number
  /** Undefined until this node has read the state of the cluster. */
  files: WatchedFiles | undefined
  /** Problems that a person should look at, the most urgent first. */
  alerts: Alert[]
  /** Time until the nodes are full if the files grow as before. Undefined if it is not known. */
  fullInMs: number | undefined
  vaults: WatchedVault[]
  spares: Spare[]
}

/** Times are milliseconds since the epoch; 0 means never. */
export interface WatchedVault {
  name: string
  /** The time of the newest snapshot that lacks no file. */
  completeAtMs: number
  /** Whether that snapshot has the newest sealed state. */
  isCurrent: boolean
  /** When a restore was last tried. */
  checkedAtMs: number
  storedBytes: number
  /** The contents that are only in this vault. */
  coldFiles: number
  /** Parts of further files. `coldBytes` includes them. */
  coldSegments: number
  coldBytes: number
  lostColdFiles: number
  unavailableColdFiles: number
  /** Whether contents move to it when the disks fill. */
  isOverflow: boolean
  /** Whether it is the overflow, and nothing is known that keeps contents from moving. */
  takesOverflow: boolean
  /** Another vault with a complete snapshot of all folders, and so of the cold files in it. Empty if there is none. */
  coldBackup: string
  /** The folders and buckets that its settings or its newest complete snapshot leave out on purpose. */
  excludedPaths: string[]
  /** In this month (UTC), of all members. Absent for a folder. */
  traffic?: StoreTraffic
}

export interface Alert {
  /** Stays the same as long as the reason does. */
  id: string
  level: 'warning' | 'critical'
  message: string
  hint: string
  /** Peer id. Empty if it isn't about one node. */
  node: string
}

export interface WatchedFiles extends FilesHealth {
  /** Size of all files, without further copies. */
  sizeBytes: number
  /** Size of the files for which the nodes have room with the default policy. */
  usableBytes: number
}

export interface WatchedNode extends NodeOverview {
  stateSinceMs: number
  /** Set while a disk hangs or has just gone. The copies on the node don't count meanwhile. */
  hasDiskTrouble?: true
  /** Set if the node does not answer, also while its state is `suspect`, `draining` or `leaving`. */
  isSilent?: true
  /** Empty if it is not known. */
  version: string
  /** 0 if it is not known. */
  startedMs: number
  disks: WatchedDisk[]
  links: { peerId: string; latencyMs: number }[]
  /** How far its clock is ahead of the cluster's time. Only for clocks that are wrong. */
  clockAheadMs: number
  /** File bytes per second from and to clients. */
  clientInRate: number
  clientOutRate: number
  /** Bytes per second of chunks that other nodes have sent or asked for. */
  peerRate: number
  /** How long the last write of metadata took until it was on disk. */
  writeMs: number
  /** Bytes that the node still has to fetch, and the nodes that have them. */
  pendingBytes: number
  sources: string[]
  /** Undefined until the node has measured it. */
  space?: SpaceUse
}

export interface WatchedDisk {
  id: string
  path: string
  state: 'ok' | 'full' | 'failing' | 'missing' | 'retiring'
  usedBytes: number
  freeBytes: number
  leftBytes: number
  capacityBytes: number
}

/** Start times are rounded to this, so that they stay the same from one report to the next. */
const START_STEP_MS = 10_000
/** Measurements are rounded to two digits, because the last ones change all the time. */
const DIGITS = 2

type MachineState = Pick<
  WatchedNode,
  | 'version'
  | 'startedMs'
  | 'disks'
  | 'links'
  | 'clientInRate'
  | 'clientOutRate'
  | 'peerRate'
  | 'writeMs'
  | 'space'
>

const UNKNOWN: MachineState = {
  version: '',
  startedMs: 0,
  disks: [],
  links: [],
  clientInRate: 0,
  clientOutRate: 0,
  peerRate: 0,
  writeMs: 0,
}

/** Converts what a node has reported about its machine. */
export function machineOf(report: NodeReport | undefined, nowMs: number): MachineState {
  if (report?.machine === undefined) return UNKNOWN
  const { version, uptimeMs, disks, links, writeUs, space, ...rates } = report.machine
  const startedMs = nowMs - report.ageMs - uptimeMs
  return {
    version,
    startedMs: Math.round(startedMs / START_STEP_MS) * START_STEP_MS,
    // Members report the state of a disk as text.
    disks: disks.map((disk) => ({ ...disk, freeBytes: disk.leftBytes }) as WatchedDisk),
    links: links.map(({ peerId, latencyUs }) => ({ peerId, latencyMs: rounded(latencyUs / 1000) })),
    clientInRate: rounded(rates.clientInRate),
    clientOutRate: rounded(rates.clientOutRate),
    peerRate: rounded(rates.peerRate),
    writeMs: rounded(writeUs / 1000),
    ...(space && { space }),
  }
}

function rounded(value: number): number {
  return Number(value.toPrecision(DIGITS))
}
