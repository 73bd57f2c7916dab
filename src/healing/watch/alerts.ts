/**
 * Pure function that derives alerts, the problems that need a user's attention, from the state of
 * the cluster.
 */

import { DAY_MS, isOlderVersion, newestVersion } from '../../base/index.js'
import { explainNoQuorum, type QuorumLoss } from '../../metadata/index.js'
import type { FilesHealth } from '../copies/health.js'
import { needsRepair } from '../copies/members.js'
import { explainSpace } from '../space/explain.js'
import type { Alert, WatchedNode } from './watched-cluster.js'

export interface AlertsInput {
  /** Health of the files. Undefined until this node has loaded the cluster state. */
  files: FilesHealth | undefined
  /** The machines in the cluster, with disk members merged into their hosts. */
  nodes: readonly Omit<WatchedNode, 'links'>[]
  /**
   * Number of members, including disk members.
   * @default the number of machines
   */
  members?: number
  /**
   * Current cluster time. If it is omitted, no alerts are raised about spares that have been
   * offline for too long.
   */
  nowMs?: number
  /** Whether there has been no leader for longer than an election takes. */
  isLeaderless: boolean
  quorumLoss?: QuorumLoss | undefined
  /** Number of history blocks that were found to be corrupt in the last check. */
  damagedBlocks: number
  /**
   * Reason why this node's replica has stopped participating in the cluster. If set, this node's
   * view of the other nodes may be stale.
   */
  failure?: { peerId: string; message: string; hint: string } | undefined
  /** Reason why this node distrusts the time that the voters have agreed on. */
  timeDoubt?: { peerId: string; message: string; hint: string } | undefined
  ofVaults?: readonly Alert[] | undefined
  ofDevices?: readonly Alert[] | undefined
  /**
   * The overflow vault, if there is one. `relieved` lists the nodes on which it is freeing space.
   * Their disks may be nearly full without raising an alert.
   */
  overflow?: { name: string; relieved: ReadonlySet<string> } | undefined
}

/** Fraction of a disk's capacity above which it counts as nearly full. */
const NEARLY_FULL = 0.9

/** How long a spare may be offline before an alert is raised. */
export const SPARE_OFF_MS = 7 * DAY_MS

/** Returns all current alerts, with the critical ones first. */
export function alertsOf(input: AlertsInput): Alert[] {
  const { files, nodes, isLeaderless, damagedBlocks, failure, timeDoubt, overflow } = input
  const alerts: Alert[] = []
  const add = (level: Alert['level'], id: string, message: string, hint: string, node = '') =>
    alerts.push({ id, level, message, hint, node })
  const { members = nodes.length, nowMs = 0 } = input
  const isAlone = members < 2
  const spares = nodes.filter(({ kind }) => kind === 'part-time').length
  const hasDisks = members > nodes.length
  if (failure !== undefined) {
    const { peerId, message, hint } = failure
    const name = nodes.find((node) => node.peerId === peerId)?.name || peerId
    add('critical', `replica/${peerId}`, `On ${name}, ${message}`, hint, peerId)
  } else if (isLeaderless && !isAlone) {
    const headline = 'The drive is read-only: too few machines are online'
    const { message, hint } = explainNoQuorum(headline, input.quorumLoss)
    add('critical', 'no-leader', message, hint)
  }
  if (files?.unreadable === 'unrestored') {
    add('critical', 'unreadable', files.summary, files.rebuildHint ?? '')
  } else if (files?.unreadable === 'vault') {
    const hint = 'see why: dps-node vault status; list the affected files: dps-node repair ls'
    add('critical', 'unreadable', files.summary, hint)
  } else if (files !== undefined && files.failuresTolerated < 0) {
    const hasBadDisk = nodes.some(({ disks }) => disks.some(needsRepair))
    const isLost = files.unreadable === 'lost' && !hasBadDisk
    const message = isLost ? 'Some files are lost' : "Some files can't be read"
    const repair = hasBadDisk ? 'repair the damaged disks, and ' : ''
    const first = isLost ? '' : `${repair}reconnect any machines or disks that are offline; `
    add('critical', 'unreadable', message, `${first}list the affected files: dps-node repair ls`)
  } else if (files?.failuresTolerated === 0 && members - spares > 1 && !isLeaderless) {
    const hint = hasDisks ? 'see why: dps-node status' : toleranceHint(files, nodes)
    add(
      'critical',
      'no-failure-tolerated',
      `No redundancy: the drive can't tolerate the loss of a ${hasDisks ? 'disk' : 'machine'}`,
      hint,
    )
  }
  if (files?.isPastUnreadable) {
    const hint =
      'they can be restored if the machines that store them come back online; list them: dps-node trash ls'
    add('warning', 'past', "Some deleted files or earlier versions can't be read", hint)
  }
  if (timeDoubt !== undefined) {
    const { peerId, message, hint } = timeDoubt
    add('warning', `time/${peerId}`, message[0]!.toUpperCase() + message.slice(1), hint, peerId)
  }
  if (damagedBlocks > 0) {
    const what = damagedBlocks === 1 ? '1 block' : `${damagedBlocks} blocks`
    add(
      'critical',
      'history',
      `${what} of the version history can't be verified`,
      'see what is wrong: dps-node history verify',
    )
  }
  for (const node of nodes) {
    // Two machines may have the same host name, in which case commands need the peer id.
    const isShared = nodes.some((other) => other !== node && other.name === node.name)
    const operand = isShared || node.name === '' ? node.peerId : node.name
    const name = isShared && node.name !== '' ? `${node.name} (${node.peerId})` : operand
    const id = (what: string) => `${what}/${node.peerId}`
    const warn = (what: string, message: string, hint: string) =>
      add('warning', id(what), message, hint, node.peerId)
    // Part-time nodes are often offline, and nothing depends on them.
    if (node.isSilent && node.kind !== 'part-time')
      warn(
        'away',
        `${name} is offline or unreachable`,
        // Removal is not suggested without a leader, because it would fail, or while files are
        // unreadable, because this node may have their last copies.
        isLeaderless || files?.unreadable !== undefined || node.state === 'suspect'
          ? 'start it'
          : `start it, or remove it: dps-node node remove ${operand}`,
      )
    const offMs = node.isSilent && node.kind === 'part-time' ? nowMs - node.stateSinceMs : 0
    if (offMs >= SPARE_OFF_MS) {
      const message = `${name} has been offline for ${Math.floor(offMs / DAY_MS)} days, so its spare copy is missing all changes since then`
      warn('spare', message, `start it, or remove it: dps-node node remove ${operand}`)
    }
    if (node.hasDiskTrouble && !node.disks.some(needsRepair)) {
      const hint = `run on ${name}: dps-node status`
      add('critical', id('disks'), `A disk on ${name} is not responding`, hint, node.peerId)
    }
    if (node.clockAheadMs !== 0) {
      const minutes = Math.round(Math.abs(node.clockAheadMs) / 60_000)
      const where = node.clockAheadMs > 0 ? 'fast' : 'slow'
      warn('clock', `The clock on ${name} is ${minutes} min ${where}`, 'timedatectl set-ntp true')
    }
    // Cache counts as free space, because the node evicts it on demand. It makes up about the same
    // fraction of every disk.
    const usedBytes = node.disks.reduce((sum, disk) => sum + disk.usedBytes, 0)
    const cacheShare = Math.min(1, (node.space?.cacheBytes ?? 0) / Math.max(1, usedBytes))
    node.disks.forEach((disk, at) => {
      const title = node.disks.length > 1 ? `Disk ${at + 1} on ${name}` : `The disk on ${name}`
      const { state, capacityBytes } = disk
      const leftBytes = disk.leftBytes + cacheShare * disk.usedBytes
      if (needsRepair(disk)) {
        const problem = state === 'failing' ? 'is damaged or not working' : 'is not mounted'
        const hint = `the disk's path is ${disk.path}; for details, run on ${name}: dps-node status`
        add('critical', id(`disk/${disk.id}`), `${title} ${problem}`, hint, node.peerId)
      }
      // A disk with a corrupt volume still accepts new chunks, so it can also be nearly full.
      const isFull = capacityBytes > 0 && leftBytes < (1 - NEARLY_FULL) * capacityBytes
      if (isFull && !overflow?.relieved.has(node.peerId)) {
        const why = overflow ? `, and files are not moving to cold storage in ${overflow.name}` : ''
        warn(`full/${disk.id}`, `${title} is nearly full${why}`, fullHint(node.space))
      }
    })
  }
  const newest = newestVersion(nodes)
  const older = nodes.filter(({ version }) => isOlderVersion(version, newest))
  if (older.length > 0) {
    const names = older.map(({ name, peerId, version }) => `${name || peerId} (${version})`)
    const message = `A version of dps-node older than ${newest} is running on ${names.sort().join(', ')}`
    add(
      'warning',
      'outdated',
      message,
      'update the machines one at a time; see docs/how-to/update.md',
    )
  }
  alerts.push(...(input.ofVaults ?? []), ...(input.ofDevices ?? []))
  return alerts.sort((a, b) => Number(b.level === 'critical') - Number(a.level === 'critical'))
}

function fullHint(space: WatchedNode['space']): string {
  const addDisk = 'add a disk: dps-node disk add DIR'
  return space === undefined
    ? addDisk
    : `it holds ${explainSpace(space).parts}; free up some space, or ${addDisk}`
}

function toleranceHint({ underReplicated }: FilesHealth, nodes: AlertsInput['nodes']): string {
  const storing = nodes.filter(({ kind }) => kind === 'full-time')
  if (storing.some(({ state }) => state === 'offline' || state === 'suspect'))
    return 'start the machines that are offline, or add another'
  if (underReplicated > 0) return 'see what is missing: dps-node repair status'
  if (storing.length < 2) return 'add a second machine that is always on: dps-node cluster invite'
  return 'some files use a policy that keeps only one copy; see: dps-node policy ls'
}
