/** The information that a node reports to devices about itself and its cluster. */
import { DEVICE_ADDRS_MAX, DEVICE_NODES_MAX, type KnownNode } from '../../api-protocol/index.js'
import type { Cluster, ClusterMembers } from '../../metadata/index.js'
import { rangeOf, relayIn } from '../../parsing/index.js'

export interface ClusterFactsComponents {
  cluster: Pick<Cluster, 'brief' | 'failure'>
  members: Pick<ClusterMembers, 'records' | 'isMember'>
  /** This node's identity and addresses. The addresses may end with its peer id. */
  self: { peerId: string; name(): string; addrs(): readonly string[] }
}

/**
 * Provides the current cluster id, quorum state and member addresses for the notices sent to
 * devices.
 */
export class ClusterFacts {
  readonly #components: ClusterFactsComponents

  constructor(components: ClusterFactsComponents) {
    this.#components = components
  }

  /** Id of the cluster that this node belongs to. */
  get clusterId(): string {
    return this.#components.cluster.brief().id
  }

  /** Whether this node knows a leader, is still a member, and has a working replica. */
  get hasQuorum(): boolean {
    const { cluster } = this.#components
    const { leader, role } = cluster.brief()
    return leader !== undefined && role !== 'removed' && cluster.failure === undefined
  }

  /** Whether this node is a witness, which votes but stores no files. */
  get isWitness(): boolean {
    const { members, self } = this.#components
    return members.records.some(({ peerId, kind }) => peerId === self.peerId && kind === 'witness')
  }

  /**
   * Returns the cluster's members, with this node first and part-time nodes last. Only the TCP
   * multiaddrs that a device can use are included.
   */
  nodes(): KnownNode[] {
    const { members, self } = this.#components
    const { records } = members
    const own = {
      peerId: self.peerId,
      name: records.find(({ peerId }) => peerId === self.peerId)?.name || self.name(),
      addrs: self.addrs(),
    }
    const others = records
      .filter(({ peerId }) => peerId !== self.peerId && members.isMember(peerId))
      .sort((a, b) => Number(a.kind === 'part-time') - Number(b.kind === 'part-time'))
    return [own, ...others]
      .slice(0, DEVICE_NODES_MAX)
      .map(({ peerId, name, addrs }) => ({ peerId, name, addrs: usableAddrs(addrs) }))
  }
}

/**
 * Returns the TCP addresses and those at relays, the most useful first. The order matters because an
 * invitation can hold only a few.
 */
function usableAddrs(addrs: readonly string[]): string[] {
  const plain = addrs.map((addr) => addr.replace(/\/p2p\/[^/]+$/, ''))
  const relayed = plain.filter(relayIn)
  const direct = plain
    .filter((addr) => /^\/\w+\/[^/]+\/tcp\/\d+$/.test(addr) && rangeOf(addr) !== 'linkLocal')
    .sort((a, b) => rankOf(a) - rankOf(b))
  // An invitation always has a node's first two addresses.
  return [...direct.slice(0, 2), ...relayed, ...direct.slice(2)].slice(0, DEVICE_ADDRS_MAX)
}

function rankOf(addr: string): number {
  if (isLoopbackAddr(addr)) return 3
  // Rank IPv6 low, because a machine has many IPv6 addresses and a device may have none.
  if (addr.startsWith('/ip6/')) return 2
  return rangeOf(addr) === 'unicast' ? 0 : 1
}

/** Returns whether a multiaddr has a loopback IP address. */
export function isLoopbackAddr(addr: string): boolean {
  return rangeOf(addr) === 'loopback'
}
