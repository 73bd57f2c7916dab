/**
 * Pure functions that derive facts about the drive's files and machines, which every member can
 * tell from the state and the reports.
 */

import { DAY_MS, isOlderVersion, newestVersion } from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import { isLowOnSpace } from '../../placement/index.js'
import type { FilesHealth } from '../copies/health.js'
import { needsRepair } from '../copies/members.js'
import { explainSpace } from '../space/explain.js'
import type { WatchedNode } from './watched-cluster.js'

export interface DriveFactsInput {
  /** Health of the files. Undefined until this node has loaded the cluster state. */
  files: FilesHealth | undefined
  /** The machines in the cluster, with disk members merged into their hosts. */
  nodes: readonly WatchedNode[]
  /** Number of members, including disk members. */
  members: number
  /** Current cluster time. */
  nowMs: number
  hasLeader: boolean
  /** The bytes that a disk would free on demand, by its id, where that differs from its machine. */
  reclaimable?: ReadonlyMap<string, number>
  /** Whether too few members have free space for new files. */
  isFull?: boolean
  /**
   * The overflow vault, if there is one. `relieved` lists the nodes on which it is freeing space.
   * Their disks are expected to be nearly full.
   */
  overflow?: { name: string; relieved: ReadonlySet<string> } | undefined
}

/** How long a spare may be offline before that is a problem. */
export const SPARE_OFF_MS = 7 * DAY_MS

/** Returns the facts about the drive's files, machines and disks. */
export function driveFacts(input: DriveFactsInput): Fact[] {
  const { files, nodes, isFull, overflow } = input
  const facts = files === undefined ? [] : [...fileFacts(files, input)]
  for (const node of nodes) facts.push(...machineFacts(node, input))
  if (isFull && overflow?.relieved.size !== nodes.length) facts.push({ code: 'drive-full' })
  const newest = newestVersion(nodes)
  const older = nodes
    .filter(({ version }) => isOlderVersion(version, newest))
    .map(({ name, peerId, version }) => ({ name: name || peerId, version }))
  if (older.length > 0) facts.push({ code: 'version-outdated', newest, older })
  return facts
}

function* fileFacts(files: FilesHealth, { nodes, members }: DriveFactsInput): Generator<Fact> {
  const { unreadable, summary, failuresTolerated } = files
  const isCopying = files.secondsLeft !== undefined
  const spares = nodes.filter(({ kind }) => kind === 'part-time').length
  if (unreadable === 'unrestored') {
    yield { code: 'files-not-restored', cause: { message: summary, hint: files.rebuildHint } }
  } else if (unreadable === 'vault') {
    yield { code: 'cold-files-unreadable', finding: summary }
  } else if (failuresTolerated < 0) {
    const hasBadDisk = nodes.some(({ disks }) => disks.some(needsRepair))
    const isLost = unreadable === 'lost' && !hasBadDisk
    yield isLost ? { code: 'files-lost' } : { code: 'files-unreadable', hasBadDisk }
  } else if (failuresTolerated === 0 && members - spares > 1) {
    const unit = members > nodes.length ? 'disk' : 'machine'
    const reason = whyNoRedundancy(files, nodes, unit)
    const isPending = isCopying && files.failuresToleratedAfterRepair > 0 && reason !== 'offline'
    yield isPending ? { code: 'redundancy-pending', unit } : { code: 'no-redundancy', unit, reason }
  }
  if (files.underReplicated > 0 && !isCopying && failuresTolerated >= 0)
    yield { code: 'copies-missing', isAtRisk: failuresTolerated === 0 }
  if (files.isPastUnreadable) yield { code: 'versions-unreadable' }
}

function whyNoRedundancy(files: FilesHealth, nodes: readonly WatchedNode[], unit: string) {
  const storing = nodes.filter(({ kind }) => kind === 'full-time')
  if (storing.some(({ state }) => state === 'offline' || state === 'suspect')) return 'offline'
  if (files.underReplicated > 0) return 'copies'
  return unit === 'machine' && storing.length < 2 ? 'alone' : 'policy'
}

function* machineFacts(node: WatchedNode, input: DriveFactsInput): Generator<Fact> {
  const { files, nodes, nowMs, hasLeader, overflow } = input
  // Two machines may have the same host name, in which case commands need the peer id.
  const isShared = nodes.some((other) => other !== node && other.name === node.name)
  const operand = isShared || node.name === '' ? node.peerId : node.name
  const name = isShared && node.name !== '' ? `${node.name} (${node.peerId})` : operand
  const about = { member: node.peerId, name }
  if (node.isSilent) {
    const offMs = nowMs - node.stateSinceMs
    // Removal would fail without a leader, and this node may have the last copies of unreadable
    // files.
    const isRemovable = hasLeader && files?.unreadable === undefined && node.state !== 'suspect'
    if (node.kind !== 'part-time') yield { code: 'machine-offline', ...about, operand, isRemovable }
    else if (offMs >= SPARE_OFF_MS) yield { code: 'spare-outdated', ...about, operand, offMs }
    // Its last report says nothing about its disks now.
    return
  }
  if (node.hasDiskTrouble) yield { code: 'disk-silent', ...about }
  // Cache counts as free space, because the node evicts it on demand. It makes up about the same
  // fraction of every disk.
  const usedBytes = node.disks.reduce((sum, disk) => sum + disk.usedBytes, 0)
  const cacheShare = Math.min(1, (node.space?.cacheBytes ?? 0) / Math.max(1, usedBytes))
  for (const disk of node.disks) {
    const ofDisk = { ...about, subject: disk.id, disk: disk.path }
    if (needsRepair(disk)) yield { code: 'disk-unavailable', ...ofDisk }
    // A disk with a corrupt volume still accepts new chunks, so it can also be nearly full.
    const freeable = input.reclaimable?.get(disk.id) ?? Math.floor(cacheShare * disk.usedBytes)
    const leftBytes = disk.leftBytes + freeable
    const isFull = isLowOnSpace({ freeBytes: leftBytes, capacityBytes: disk.capacityBytes })
    if (!isFull || overflow?.relieved.has(node.peerId)) continue
    const usage = node.space && explainSpace(node.space)
    yield { code: 'disk-nearly-full', ...ofDisk, leftBytes, overflow: overflow?.name, usage }
  }
}
