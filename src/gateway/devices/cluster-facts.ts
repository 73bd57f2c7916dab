/** What a node tells devices about itself and its cluster. */
import { DEVICE_ADDRS_MAX, DEVICE_NODES_MAX, type KnownNode } from '../../contract/index.js'
import type { Cluster, ClusterMembers } from '../../metadata/index.js'
import { parseIp } from '../../parsing/index.js'

export interface ClusterFactsComponents {
  cluster: Pick<Cluster, 'brief' | 'failure'>
  members: Pick<ClusterMembers, 'records' | 'isMember'>
  /** This node. Its addresses may end with its peer id. */
  self: { peerId: string; name(): string; addrs(): readonly string[] }
}

export class ClusterFacts {
  readonly #components: ClusterFactsComponents

  constructor(components: ClusterFactsComponents) {
    this.#components = components
  }

  get clusterId(): string {
    return this.#components.cluster.brief().id
  }

  /** Whether this node knows a leader, is still a member, and its replica has not failed. */
  get hasQuorum(): boolean {
    const { cluster } = this.#components
    const { leader, role } = cluster.brief()
    return leader !== undefined && role !== 'removed' && cluster.failure === undefined
  }

  get isWitness(): boolean {
    const { members, self } = this.#components
    return members.records.some(({ peerId, kind }) => peerId === self.peerId && kind === 'witness')
  }

  /** The members: this node first, part-time nodes last. Only with the TCP multiaddrs that a device can use. */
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

/** Those of TCP. The ones that work from further away come first, because an invitation has room for only a few. */
function usableAddrs(addrs: readonly string[]): string[] {
  const plain = addrs.map((addr) => addr.replace(/\/p2p\/[^/]+$/, ''))
  return plain
    .filter((addr) => /^\/\w+\/[^/]+\/tcp\/\d+$/.test(addr) && rangeOf(addr) !== 'linkLocal')
    .sort((a, b) => rankOf(a) - rankOf(b))
    .slice(0, DEVICE_ADDRS_MAX)
}

function rankOf(addr: string): number {
  if (isLoopbackAddr(addr)) return 3
  // A machine has many of these, and a device may have none.
  if (addr.startsWith('/ip6/')) return 2
  return rangeOf(addr) === 'unicast' ? 0 : 1
}

export function isLoopbackAddr(addr: string): boolean {
  return rangeOf(addr) === 'loopback'
}

/** A DNS name counts as a public address. */
function rangeOf(addr: string): string {
  return parseIp(addr.split('/')[2] ?? '')?.range() ?? 'unicast'
}
