/** Shows the members of a machine as one node with several disks, which is how people see it. Pure. */
import type { ClusterMember, NodeKind } from '../../metadata/index.js'

export interface NodeOverview {
  peerId: string
  name: string
  zone: string
  state: ClusterMember['state'] | 'draining'
  role: ClusterMember['role']
  kind: NodeKind
  /** Set for a disk member: the peer id of its machine's host, and the folder of its disk. */
  machine?: string | undefined
  diskPath?: string | undefined
  /** These three are undefined until the node has reported. */
  capacityBytes: number | undefined
  usedBytes: number | undefined
  /** Bytes that new files may use. */
  freeBytes: number | undefined
  /** Bytes of chunks that the node has sent to others in total. Undefined until it has reported. */
  servedBytes: number | undefined
  /** Parts of files that the node has proved to have in total. Undefined until it has reported. */
  provenRanges: number | undefined
  /** Size of the cluster's files that are placed on the node. */
  placedBytes: number
}

/** The characters at the end of a disk member's peer id that serve as the id of its disk. */
const DISK_ID_CHARS = 12

/** Returns the id of a protected disk. Unlike the id in its marker, it is known while the disk is missing. */
export function diskIdOfMember(peerId: string): string {
  return peerId.slice(-DISK_ID_CHARS)
}

/**
 * Replaces each host and its disk members by one entry, with the sums of their space.
 *
 * @param merge returns the other fields that depend on the disk members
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

/** Sums a field. Members that have not reported it count as 0. */
export function total<K extends string>(
  members: readonly Partial<Record<K, number | undefined>>[],
  field: K,
): number {
  return members.reduce((sum, member) => sum + (member[field] ?? 0), 0)
}
