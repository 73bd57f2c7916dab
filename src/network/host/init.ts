/** The components and settings of a host. */
import type { Clock, Random, Table } from '../../base/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { AdmissionInit } from './admission.js'
import type { Identity } from './identity.js'
import type { InboundLimiterInit } from './limits.js'
import type { ProviderLimitsInit } from './provider-limits.js'
import type { RedialInit } from './redial.js'

export interface HostComponents {
  /** The node's key and peer id, as returned by `loadIdentity`. */
  identity: Identity
  /**
   * Directory of the database for peers and provider records, which is created if it doesn't exist.
   * If omitted, the host keeps its peers in memory and acts only as a DHT client, so other nodes
   * don't remember it.
   */
  dhtPath?: string
  /**
   * The table in which known peers are saved: a sublevel of `meta` with utf8 keys and `view`
   * values.
   * @default known peers are not saved
   */
  knownPeers?: Table
  /**
   * The members of this node's cluster.
   * @default none
   */
  members?: HostMembers
  /**
   * The folder with the households that this host relays for. It need not exist.
   * @default it relays only for members
   */
  relayFolder?: string | undefined
  log: Log
  metrics?: Metrics
  clock?: Clock
  /**
   * The clock used to timestamp known peers, which expire after a while.
   * @default `clock`
   */
  clusterClock?: Clock
  random?: Random
}

/**
 * Provides the members of this node's cluster. Members are always remembered, their connections are
 * never evicted, and their names are reserved.
 */
export interface HostMembers {
  isMember(peerId: string): boolean
  /** Returns the member names recorded by the cluster, keyed by peer id. */
  names(): ReadonlyMap<string, string>
}

export interface HostInit extends AdmissionInit {
  /** Multiaddrs to listen on. Port 0 selects a free port. */
  listen: readonly string[]
  /**
   * Whether to add an IPv6 wildcard listener for each TCP listener on 0.0.0.0, for use on the local
   * network. IPv6 has no NAT to hide the node, so non-members are admitted only from private
   * addresses and from the interface's subnets. The host starts even if IPv6 is unavailable. Don't
   * combine this with IPv6 addresses in `listen`.
   * @default false
   */
  localIpv6?: boolean
  /**
   * Multiaddrs to advertise to other peers instead of those in `listen`, for example when the node
   * is behind a forwarded port. Beside a public one, the private addresses are still advertised.
   */
  announce?: readonly string[]
  /**
   * Where a relay listens for browsers, once a household uses a name that it was allowed.
   * @default port 443 of all addresses
   */
  relayWebListen?: { host: string; port: number } | undefined
  /**
   * If set, the host asks peers whether they can reach it, and advertises the public address that
   * it discovers. With `upnp`, it also asks the router to forward its ports.
   */
  reachability?: { upnp: boolean }
  /** Multiaddrs of bootstrap peers, which are always redialled when the connection is lost. */
  bootstrap?: readonly string[]
  /**
   * Whether to discover peers on the local network with mDNS.
   * @default false
   */
  mdns?: boolean
  /**
   * Interval between mDNS queries.
   * @default 10000
   */
  mdnsIntervalMs?: number
  /** The node's name, which members and friends can see. */
  name?: string
  /** The program's version, which members and friends can see. */
  version: string
  /**
   * Checks whether the user has chosen this peer as a friend.
   * @default nobody is one
   */
  isFriend?(peerId: string): boolean
  /**
   * Timeout for connecting to a peer, across all of its addresses. It also limits the handshake of
   * an incoming connection.
   * @default 15000
   */
  dialTimeoutMs?: number
  /**
   * How long the addresses of an inactive peer are kept. This must be at least the validity period
   * of provider records, because kad-dht fails a whole response if one provider has no addresses.
   * @default 72 h
   */
  addressAgeMs?: number
  /** Limits for the provider records that other peers store on this node. */
  providerRecords?: ProviderLimitsInit
  inbound?: InboundLimiterInit
  redial?: RedialInit
  /**
   * The protocol id of the DHT.
   * @default '/dps/kad/1.0.0'
   */
  kadProtocol?: string
  /**
   * If true, this node dials only members of its cluster and shares a DHT only with them. Other
   * peers can still connect to it, because a node that is joining with an invitation is not a
   * member yet.
   */
  membersOnly?: boolean
}
