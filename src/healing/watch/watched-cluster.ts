/** The state of the cluster and its nodes, in the form that dashboards display. */

import type { Problem } from '../../health/index.js'
import type { NodeReport, SpaceUse, StoreTraffic } from '../../metadata/index.js'
import type { FilesHealth } from '../copies/health.js'
import type { NodeOverview } from '../copies/machines.js'
import type { Spare } from '../copies/spares.js'

export interface WatchedCluster {
  clusterId: string
  /** Peer id of the node that produced this state. */
  peerId: string
  leader: string | undefined
  term: number
  /** Health and size of the files. Undefined until this node has loaded the cluster state. */
  files: WatchedFiles | undefined
  /** The unfiltered list of problems. */
  problems: Problem[]
  /**
   * Estimated time until the nodes are full at the current growth rate. Undefined if there is no
   * estimate.
   */
  fullInMs: number | undefined
  vaults: WatchedVault[]
  spares: Spare[]
}

/** Status of a vault. Times are in milliseconds since the Unix epoch, and 0 means never. */
export interface WatchedVault {
  name: string
  /** Time of the newest vault snapshot that is not missing any files. */
  completeAtMs: number
  /** Whether the newest complete snapshot contains the latest sealed state. */
  isCurrent: boolean
  /** Time of the last test restore. */
  checkedAtMs: number
  storedBytes: number
  /** Number of files that are stored only in this vault. */
  coldFiles: number
  /**
   * Number of cold segments that belong to files not counted in `coldFiles`. Their size is included
   * in `coldBytes`.
   */
  coldSegments: number
  coldBytes: number
  lostColdFiles: number
  unavailableColdFiles: number
  /** Whether this is the overflow vault, to which files move when the disks fill up. */
  isOverflow: boolean
  /** Whether this is the overflow vault and no known problem prevents files from moving to it. */
  takesOverflow: boolean
  /**
   * Name of another vault that has a complete snapshot of all folders, and therefore of this
   * vault's cold files. Empty if there is none.
   */
  coldBackup: string
  /**
   * Folders and buckets that are deliberately excluded by the vault's settings or by its newest
   * complete snapshot.
   */
  excludedPaths: string[]
  /** Traffic of all members in the current month (UTC). Absent for a folder vault. */
  traffic?: StoreTraffic
}

export interface WatchedFiles extends FilesHealth {
  /** Total size of all files, not counting redundant copies. */
  sizeBytes: number
  /** Total size of the additional files that the nodes can store under the default policy. */
  usableBytes: number
}

export interface WatchedNode extends NodeOverview {
  stateSinceMs: number
  /**
   * Set while a disk is hanging or has just disappeared. The node's copies do not count during that
   * time.
   */
  hasDiskTrouble?: true
  /** Set if the node is not responding, even if its state is `suspect`, `draining` or `leaving`. */
  isSilent?: true
  /** Program version of the node, or an empty string if it is unknown. */
  version: string
  /** Time at which the node started, or 0 if it is unknown. */
  startedMs: number
  disks: WatchedDisk[]
  links: { peerId: string; latencyMs: number }[]
  /**
   * Number of milliseconds by which the node's clock is ahead of the cluster time. 0 unless the
   * clock is considered wrong.
   */
  clockAheadMs: number
  /**
   * File data received from clients, in bytes per second. `clientOutRate` is the rate in the
   * opposite direction.
   */
  clientInRate: number
  clientOutRate: number
  /** Chunk data exchanged with other nodes, in bytes per second. */
  peerRate: number
  /** Time that the last metadata write took to reach the disk. */
  writeMs: number
  /** Number of bytes that the node still has to fetch. `sources` lists the nodes that have them. */
  pendingBytes: number
  sources: string[]
  /** Disk usage by category. Undefined until the node has measured it. */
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

/**
 * Granularity to which start times are rounded, so that they stay stable from one report to the
 * next.
 */
const START_STEP_MS = 10_000
/**
 * Number of significant digits to which measurements are rounded, because the remaining digits
 * change constantly.
 */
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

/** Converts a node's report about its machine into the form that dashboards display. */
export function machineOf(report: NodeReport | undefined, nowMs: number): MachineState {
  if (report?.machine === undefined) return UNKNOWN
  const { version, uptimeMs, disks, links, writeUs, space, ...rates } = report.machine
  const startedMs = nowMs - report.ageMs - uptimeMs
  return {
    version,
    startedMs: Math.round(startedMs / START_STEP_MS) * START_STEP_MS,
    // The cast is needed because members report the disk state as a plain string.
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
