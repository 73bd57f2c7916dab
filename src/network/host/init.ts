/** The components and settings of a host. */
import type { Clock, Random, Table } from '../../base/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { AdmissionInit } from './admission.js'
import type { Identity } from './identity.js'
import type { InboundLimiterInit } from './limits.js'
import type { ProviderLimitsInit } from './provider-limits.js'
import type { RedialInit } from './redial.js'

export interface HostComponents {
  /** The result of `loadIdentity`. */
  identity: Identity
  /**
   * Directory of the database for peers and provider records. Created if it doesn't exist. Without it, the host keeps its
   * peers in memory and is only a client of the DHT, so other nodes don't remember it.
   */
  dhtPath?: string
  /** A sublevel of `meta`, keys utf8, values `view`. @default known peers are not saved */
  knownPeers?: Table
  /** @default none */
  members?: HostMembers
  log: Log
  metrics?: Metrics
  clock?: Clock
  /** Dates the known peers, which are forgotten after a time. @default `clock` */
  clusterClock?: Clock
  random?: Random
}

/**
 * The members of this node's cluster. They are always remembered, their connections are kept, and
 * their names are reserved.
 */
export interface HostMembers {
  isMember(peerId: string): boolean
  /** Names that the cluster has recorded, by peer id. */
  names(): ReadonlyMap<string, string>
}

export interface HostInit extends AdmissionInit {
  /** Multiaddrs to listen on. Port 0 chooses a free one. */
  listen: readonly string[]
  /**
   * Whether each TCP listener on 0.0.0.0 gets a counterpart on all IPv6 addresses, for the local network. IPv6 has no
   * NAT that would hide the node, so strangers are admitted only from private addresses and from the subnets of the
   * interface. The host also starts if IPv6 is not available. Don't combine it with IPv6 addresses in `listen`.
   * @default false
   */
  localIpv6?: boolean
  /**
   * Multiaddrs that other peers are told instead of those in `listen`, for example behind a
   * forwarded port.
   */
  announce?: readonly string[]
  /**
   * If present, the host asks peers whether they can reach it, and announces the public address
   * that it finds. With `upnp` it also asks the router to forward its ports.
   */
  reachability?: { upnp: boolean }
  /** Multiaddrs that are always redialled. */
  bootstrap?: readonly string[]
  /** Whether to find peers on the local network. @default false */
  mdns?: boolean
  /** @default 10000 */
  mdnsIntervalMs?: number
  /** The node's name, which all peers can see. */
  name?: string
  /** The program's version, which all peers can see. */
  version: string
  /**
   * Time to connect to a peer, over all its addresses. Also the time for the handshake of an
   * incoming connection.
   * @default 15000
   */
  dialTimeoutMs?: number
  /**
   * Time for which the addresses of a silent peer are kept. Must be at least as long
   * as provider records are valid: kad-dht fails a whole answer if one provider has no addresses.
   * @default 72 h
   */
  addressAgeMs?: number
  /** Limits for the provider records that other peers store on this node. */
  providerRecords?: ProviderLimitsInit
  inbound?: InboundLimiterInit
  redial?: RedialInit
  /** @default '/dps/kad/1.0.0' */
  kadProtocol?: string
  /**
   * True if this node connects only to members of its cluster, and has a DHT with them alone. Other peers can still
   * connect, because a node with an invitation is no member yet.
   */
  membersOnly?: boolean
}
