/**
 * Pure functions that present all members on one machine as a single node with several disks, which
 * is how users think of it.
 */
import type { ClusterMember, NodeKind } from '../../metadata/index.js'

export interface NodeOverview {
  peerId: string
  name: string
  zone: string
  state: ClusterMember['state'] | 'draining'
  role: ClusterMember['role']
  kind: NodeKind
  /**
   * Peer id of the host node on the same machine. This field and `diskPath`, the disk's folder, are
   * set only for disk members.
   */
  machine?: string | undefined
  diskPath?: string | undefined
  /**
   * Total capacity of the node. Like `usedBytes` and `freeBytes`, it is undefined until the node
   * has sent a report.
   */
  capacityBytes: number | undefined
  usedBytes: number | undefined
  /** Number of bytes available for new files. */
  freeBytes: number | undefined
  /**
   * Total bytes of chunk data that the node has sent to other nodes. Undefined until it has sent a
   * report.
   */
  servedBytes: number | undefined
  /**
   * Total number of byte ranges for which the node has provided storage proofs. Undefined until it
   * has sent a report.
   */
  provenRanges: number | undefined
  /** Total size of the cluster's files that are placed on the node. */
  placedBytes: number
}

/** Number of trailing characters of a disk member's peer id that serve as its disk id. */
const DISK_ID_CHARS = 12

/**
 * Derives the id of a protected disk from its member's peer id. Unlike the id in the disk's marker
 * file, this id is available even while the disk is missing.
 */
export function diskIdOfMember(peerId: string): string {
  return peerId.slice(-DISK_ID_CHARS)
}

/**
 * Merges each host and its disk members into a single entry, summing their space.
 *
 * @param merge computes any additional fields that depend on the disk members
 */
export function asMachines<T extends NodeOverview>(
  members: readonly T[],
  merge: (host: T, disks: readonly T[]) => Partial<T> = () => ({}),
): T[] {
  const hosts = new Set(members.map(({ peerId }) => peerId))
  return members.flatMap((host) => {
    if (host.machine !== undefined && hosts.has(host.machine)) return []
    const disks = members.filter(({ machine }) => machine === host.peerId)
    if (disks.length === 0) return host
    const all = [host, ...disks]
    const storing = all.filter(({ kind }) => kind !== 'witness')
    const working = host.state === 'offline' ? storing : storing.filter(isWorking)
    const isDraining = all.every(({ state }) => state === 'draining')
    return {
      ...host,
      kind: 'full-time',
      state: host.state === 'draining' && !isDraining ? 'online' : host.state,
      role: all.some(({ role }) => role === 'voter') ? 'voter' : 'learner',
      capacityBytes: total(working, 'capacityBytes'),
      usedBytes: total(working, 'usedBytes'),
      freeBytes: total(working, 'freeBytes'),
      servedBytes: total(all, 'servedBytes'),
      provenRanges: total(all, 'provenRanges'),
      placedBytes: total(all, 'placedBytes'),
      ...merge(host, disks),
    }
  })
}

function isWorking({ state }: NodeOverview): boolean {
  return state !== 'offline'
}

/** Sums a numeric field over all members. A member that has not reported the field counts as 0. */
export function total<K extends string>(
  members: readonly Partial<Record<K, number | undefined>>[],
  field: K,
): number {
  return members.reduce((sum, member) => sum + (member[field] ?? 0), 0)
}
