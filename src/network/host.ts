/**
 * The libp2p host, which owns the node's identity, listeners and connections.
 *
 * `Host` wraps one libp2p instance and presents it to the rest of the program with peer ids and
 * multiaddrs as strings and with errors as `DpsError`. Other modules use its methods instead of
 * libp2p itself. The class mostly wires together the parts in `host/`, each of which replaces a
 * libp2p default that does not suit a long-running node in a small, partly untrusted swarm:
 *
 * - `KnownPeers` persists peer addresses across restarts, because libp2p's peer store lets them
 *   expire.
 * - `Redialler` keeps reconnecting to lost peers, because libp2p gives up after a few attempts.
 * - `ConnectionAdmission` evicts an old connection instead of rejecting a new one, because an
 *   attacker could fill any fixed number of slots.
 * - `NetworkMonitor` detects dead connections and changes of the machine's addresses, and
 *   `Neighbours` finds peers with mDNS.
 * - `PeerStreams` chooses the connection on which each stream is opened.
 * - `RelayAttachments` and `HouseholdRelay` are the two ends of a household's connection to a relay,
 *   and `WebClaims` and `WebRelay` pass browsers through it.
 *
 * Invariants:
 * - `#facts` has an entry for a peer exactly while that peer is connected.
 * - Connections to cluster members are never evicted to make space for others.
 * - `start` does not wait for any peer, so a node also starts while it is offline.
 * - `stop` waits for background work to finish before it closes the DHT database.
 */
import './workarounds/polyfill.js'
import { type Connection, type IdentifyResult, isPeerId, type Stream } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import {
  type AbortOptions,
  type Clock,
  DISK_IDLE_INTERVAL_MS,
  DpsError,
  type Part,
  systemClock,
  systemRandom,
} from '../base/index.js'
import type { Fact } from '../health/index.js'
import type { Log } from '../observability/index.js'
import { readInterfaces } from './addresses/interfaces.js'
import {
  parseMultiaddr,
  parsePeerId,
  peerIdOf,
  withoutPeer,
  withPeer,
} from './addresses/multiaddrs.js'
import type { StreamOpener } from './calls/types.js'
import { PeerAddresses } from './host/addresses.js'
import { ConnectionAdmission } from './host/admission.js'
import { agentOf, nameOfAgent, PUBLIC_AGENT } from './host/agent.js'
import { BackgroundWork } from './host/background.js'
import { listenError } from './host/errors.js'
import type { HostComponents, HostInit, HostMembers } from './host/init.js'
import { isolate } from './host/isolate.js'
import { type KnownPeer, KnownPeers } from './host/known-peers.js'
import { createLibp2pNode, type DpsLibp2p, kadProtocolOf, PING_PROTOCOL } from './host/libp2p.js'
import { InboundLimiter } from './host/limits.js'
import { libp2pLogger } from './host/log.js'
import { NetworkMonitor } from './host/monitor.js'
import { Neighbours } from './host/neighbours.js'
import { refuseOldAgent } from './host/old-peers.js'
import { advertisedAddrs, listenAddrsOf } from './host/own-addresses.js'
import {
  type ConnectedPeer,
  describePeer,
  matchPeer,
  type PeerFacts,
  referralAddrs,
  registerPeerMetrics,
} from './host/peers.js'
import { loadTransports } from './host/quic.js'
import { type DialAddress, dial, pingOn } from './host/reach.js'
import { type DialTarget, Redialler, type WantedPeer } from './host/redial.js'
import type { ReservedStream } from './host/reserved.js'
import { describeSearch } from './host/search-report.js'
import { type HostStore, openHostStore } from './host/store.js'
import { isDialled, isPunched } from './nat/hole-punch.js'
import type { Reachability } from './nat/reachability.js'
import { serveTraversal } from './nat/traversal.js'
import { PeerStreams } from './peer-streams.js'
import { RelayAttachments } from './relay/attachments.js'
import { HouseholdStore } from './relay/household-store.js'
import { HouseholdRelay } from './relay/households.js'
import { WebClaims } from './relay/web-claims.js'
import { WebRelay } from './relay/web-relay.js'
import { PEER_ADDRS_MAX } from './workarounds/peer-store.js'

type HandleOptions = Parameters<StreamOpener['handle']>[2]
type StreamListener = Parameters<StreamOpener['handle']>[1]
type PeerListener = (peerId: string) => void

const DIAL_TIMEOUT_MS = 15_000
const ADDRESS_AGE_MS = 72 * 3_600_000
/**
 * Number of times that the addresses of connected peers are renewed within one address lifetime.
 */
const RENEWALS_PER_AGE = ADDRESS_AGE_MS / DISK_IDLE_INTERVAL_MS

/**
 * Manages this node's peer-to-peer networking: it listens for connections, dials and redials peers,
 * and opens and serves protocol streams.
 */
export class Host implements Part, StreamOpener {
  readonly serviceId = 'host'
  readonly peerId: string
  /** The relays at which this host can be reached. Use it only while the host is running. */
  readonly relays: RelayAttachments
  /** The browsers that those relays pass on to this host. */
  readonly web: WebClaims
  readonly #webRelay: WebRelay | undefined
  readonly #parts: HostComponents
  readonly #init: HostInit
  readonly #log: Log
  readonly #clock: Clock
  readonly #dialTimeoutMs: number
  readonly #addressAgeMs: number
  readonly #known: KnownPeers
  readonly #addresses: PeerAddresses
  readonly #redial: Redialler
  readonly #admission: ConnectionAdmission
  readonly #streams: PeerStreams
  readonly #monitor: NetworkMonitor
  /** Finds peers on the local network. Undefined while mDNS is off. */
  #neighbours: Neighbours | undefined
  readonly #handlers = new Map<string, { listener: StreamListener; options: HandleOptions }>()
  readonly #onConnect = new Set<PeerListener>()
  readonly #onDisconnect = new Set<PeerListener>()
  /**
   * For each connected peer, the information that it reports about itself and its measured latency.
   */
  readonly #facts = new Map<string, PeerFacts>()
  readonly #background: BackgroundWork
  readonly #stopping = new AbortController()
  readonly #members: HostMembers
  /** Number of active {@link admitDevice} permissions for each peer. */
  readonly #devices = new Map<string, number>()
  #node: DpsLibp2p | undefined
  #store: HostStore | undefined
  #reachability: Reachability | undefined
  #renewing: NodeJS.Timeout | undefined

  constructor(components: HostComponents, init: HostInit) {
    this.#parts = components
    this.#init = init
    this.#members = components.members ?? { isMember: () => false, names: () => new Map() }
    this.#log = components.log.child({ component: 'host', service_id: this.serviceId })
    this.#background = new BackgroundWork(this.#log, this.#stopping.signal)
    this.#clock = components.clock ?? systemClock
    this.#dialTimeoutMs = init.dialTimeoutMs ?? DIAL_TIMEOUT_MS
    this.#addressAgeMs = init.addressAgeMs ?? ADDRESS_AGE_MS
    this.#known = new KnownPeers(components.knownPeers, components.clusterClock ?? this.#clock, {
      isMember: (peerId) => this.#members.isMember(peerId),
      isConnected: (peerId) => this.isConnected(peerId),
    })
    this.#addresses = new PeerAddresses({
      self: components.identity.peerId,
      peerStore: () => this.libp2p.peerStore,
      known: this.#known,
    })
    this.#redial = new Redialler(
      {
        dial: (target, signal) => this.#dialTarget(target, signal),
        isConnected: (peerId) => this.isConnected(peerId),
        reliableCount: () =>
          this.peers().filter(
            ({ peerId, direction }) => direction === 'outbound' || this.#known.isReliable(peerId),
          ).length,
        log: this.#log,
        random: components.random ?? systemRandom,
      },
      init.redial,
    )
    this.relays = new RelayAttachments({
      peerId: components.identity.peerId,
      connector: () => this.libp2p.services.connector,
      onChange: () => this.#background.run(this.#storeOwnAddresses()),
      onAttached: () => this.web.retryNow(),
      presentLocally: (grant) => households?.authenticate(grant),
      log: this.#log,
    })
    this.web = new WebClaims(this.relays, this.#log)
    const store = components.relayFolder ? new HouseholdStore(components.relayFolder) : undefined
    const households = store && new HouseholdRelay(store, this.#log)
    this.#webRelay =
      households && new WebRelay({ households, store, log: this.#log }, init.relayWebListen)
    this.#streams = new PeerStreams({
      households,
      attachments: this.relays,
      addrsOf: (peerId, signal) => this.addrsOf(peerId, { signal }),
      mayDial: (peerId) => this.#mayDial(peerId),
      connections: () => this.#node?.getConnections() ?? [],
      isMember: (peerId) => this.#members.isMember(peerId),
      isDevice: (peerId) => this.#devices.has(peerId),
      libp2p: () => this.libp2p,
      timeoutMs: this.#dialTimeoutMs,
      log: this.#log,
    })
    this.#admission = new ConnectionAdmission(
      {
        limiter: new InboundLimiter(this.#clock, init.inbound),
        connections: () => this.#node?.getConnections() ?? [],
        isKept: (connection) => {
          const peerId = connection.remotePeer.toString()
          if (this.#members.isMember(peerId) || this.#redial.isWanted(peerId)) return true
          if (households?.has(connection) || this.relays.connectionTo(peerId) === connection)
            return true
          return connection.direction === 'outbound' && this.#streams.reserved.has(connection)
        },
        ...(init.localIpv6 && {
          localIpv6: {
            interfaces: readInterfaces,
            isMember: (peerId) => this.#members.isMember(peerId),
            hasOtherMembers: () =>
              [...this.#members.names().keys()].some((id) => id !== this.peerId),
          },
        }),
      },
      init,
    )
    this.peerId = components.identity.peerId
    this.#neighbours = init.mdns ? this.#createNeighbours() : undefined
    this.#monitor = new NetworkMonitor({
      log: this.#log,
      onChange: (interfaces) => {
        void this.#neighbours?.use(interfaces)
        this.#redial.retryNow()
        this.relays.retryNow()
      },
    })
  }

  /**
   * Starts the host and resolves once its listeners are open. Bootstrap peers are dialled in the
   * background.
   * @throws DpsError FAILED_PRECONDITION if a port is in use; INVALID_ARGUMENT if an address is
   *   malformed
   */
  async start(): Promise<void> {
    const { identity, dhtPath, log } = this.#parts
    const { listen, bootstrap = [], announce = [] } = this.#init
    for (const addr of [...listen, ...announce, ...bootstrap]) parseMultiaddr(addr)
    if (identity.wasOpenToOthers) {
      this.#log.warn(
        'the identity key was readable by other users; its permissions have been fixed',
      )
    }
    const onCorruption = (movedTo: string, err: unknown) =>
      this.#log.warn(
        { err },
        `the DHT database was damaged; it was moved to ${movedTo} and a new one was created`,
      )
    if (dhtPath !== undefined)
      this.#store = await openHostStore(dhtPath, onCorruption, this.#init.providerRecords)
    try {
      const addrs = { listen: listenAddrsOf(this.#init), announce }
      this.#node = await createLibp2pNode({
        privateKey: identity.privateKey,
        store: this.#store,
        logger: libp2pLogger(log, this.#clock, this.#stopping.signal),
        ...(await loadTransports(addrs, this.#dialTimeoutMs, this.#log)),
        advertise: (bound, announced) => {
          const [found, relayed] = [this.#reachability?.addrs() ?? [], this.relays.addrs()]
          return advertisedAddrs({ bound, announced, found, relayed }, this.#init)
        },
        agentFor: (peerId) => this.agentFor(peerId),
        dialTimeoutMs: this.#dialTimeoutMs,
        addressAgeMs: this.#addressAgeMs,
        kadProtocol: this.kadProtocol,
        dhtAdmits: (peerId) => this.#mayDial(peerId),
        gater: this.#admission.gater,
        lanAddrsOf: (peerId) => this.#neighbours?.addrsOf(peerId) ?? [],
      })
      this.#store?.setPeers(this.peerId, (peerId) => this.#addresses.hasAddress(peerId))
      this.#monitor.start(this.#node)
      this.#listenToNode(this.#node)
      await this.#streams.serve(this.#node)
      await Promise.all([this.web.serve(this.#node), this.#webRelay?.serve(this.#node)])
      this.#reachability = await this.#serveTraversal()
      for (const [protocol, { listener, options }] of this.#handlers) {
        await this.#register(protocol, listener, options)
      }
      await Promise.all([this.#node.start(), this.#known.load()])
      // libp2p would only do this a second later, and until then no peer could list us as a provider.
      await this.#storeOwnAddresses()
    } catch (error) {
      await this.stop()
      const { name } = error instanceof Error ? error : { name: '' }
      throw name === 'UnsupportedListenAddressesError' ? listenError(error, listen) : error
    }
    registerPeerMetrics(this.#parts.metrics, {
      connected: () => this.#facts.size,
      known: () => this.#known.all().length,
    })
    // The first refresh starts mDNS.
    this.#monitor.refresh()
    this.#dialKnown(bootstrap)
    this.#reachability?.start()
    this.#renewing = setInterval(() => {
      for (const peerId of this.#facts.keys()) this.#background.run(this.#renewAddresses(peerId))
      // The peer store deletes expired peers only when it reads them.
      this.#background.run(this.libp2p.peerStore.forEach(() => {}))
    }, this.#addressAgeMs / RENEWALS_PER_AGE)
    this.#renewing.unref()
  }

  /**
   * Stops the host, closing its listeners, connections and DHT database. A stopped host can't be
   * restarted.
   */
  async stop(): Promise<void> {
    if (!this.#stopping.signal.aborted) {
      this.#stopping.abort(new DpsError('CANCELLED', 'this node is stopping'))
    }
    this.#redial.stop()
    this.#monitor.stop()
    clearInterval(this.#renewing)
    try {
      await Promise.all([this.web.use(undefined), this.#webRelay?.stop()])
      await this.relays.use([])
      await Promise.all([this.#neighbours?.stop(), this.#reachability?.stop(), this.#node?.stop()])
    } finally {
      await this.#background.settled()
      await this.#store?.close()
      this.#store = undefined
    }
  }

  /**
   * The underlying libp2p instance. It is meant only for code in the network module; other modules
   * use the methods of this class.
   *
   * @throws FAILED_PRECONDITION if the host has not been started
   */
  get libp2p(): DpsLibp2p {
    if (this.#node === undefined)
      throw new DpsError('FAILED_PRECONDITION', 'the host is not running')
    return this.#node
  }

  /**
   * The database of peers and provider records.
   *
   * @throws FAILED_PRECONDITION if the host is not running or has no database
   */
  get store(): HostStore {
    if (this.#store === undefined)
      throw new DpsError('FAILED_PRECONDITION', 'the host is not running')
    return this.#store
  }

  /** The protocol id of the Kademlia DHT that this node uses. */
  get kadProtocol(): string {
    return kadProtocolOf(this.#init)
  }

  /**
   * Checks whether this node may connect to the peer automatically, without an explicit request
   * from the user.
   */
  #mayDial(peerId: string): boolean {
    return this.#init.membersOnly !== true || this.#members.isMember(peerId)
  }

  /**
   * Returns the multiaddrs that this node advertises to other peers, including its peer id. Empty
   * before the host has started.
   */
  addrs(): string[] {
    return this.#node?.getMultiaddrs().map((addr) => addr.toString()) ?? []
  }

  /**
   * Reports whether this node is reachable from the internet. Returns undefined if reachability
   * checks are disabled.
   */
  readonly reachability = () => this.#reachability?.status()

  /** Returns the ids of the protocols that this node serves, sorted alphabetically. */
  protocols(): string[] {
    return this.#node?.getProtocols().sort() ?? []
  }

  /** Closes all connections and rejects new ones for `durationMs`. */
  readonly isolate = (durationMs: number) => isolate(this.libp2p, this.#admission, durationMs)

  /** Checks whether this node has at least one open connection to the peer. */
  isConnected(peerId: string): boolean {
    return this.#facts.has(peerId)
  }

  /**
   * Returns a description of each connected peer, with one entry per peer regardless of its number
   * of connections.
   */
  peers(): ConnectedPeer[] {
    const byPeer = new Map<string, Connection[]>()
    for (const connection of this.#node?.getConnections() ?? []) {
      const peerId = connection.remotePeer.toString()
      byPeer.set(peerId, [...(byPeer.get(peerId) ?? []), connection])
    }
    return [...byPeer].map(([peerId, connections]) => ({
      ...describePeer(peerId, connections, this.#facts.get(peerId)),
      ...(connections.some(isPunched) && { isPunched: true }),
    }))
  }

  /**
   * Describes, in one line, how this node has searched for peers and with what result, for users
   * who wonder why it has none. The text lists the mDNS interfaces and the latest error for each
   * bootstrap address and known peer.
   */
  describeSearch(): string {
    return describeSearch({
      mdns: this.#neighbours?.describe(),
      bootstrap: (this.#init.bootstrap ?? []).flatMap((addr) => this.#redial.describe(addr) ?? []),
      known: this.known().flatMap(({ peerId }) => this.#redial.describe(peerId) ?? []),
    })
  }

  /** Returns the state of the bootstrap peers, and of peers that the user has connected to. */
  wanted(): WantedPeer[] {
    return this.#redial.wanted()
  }

  /** Reports a broken search for peers on the local network, and relays that don't work. */
  facts(): Fact[] {
    return [...(this.#neighbours?.facts() ?? []), ...this.relays.facts()]
  }

  /** Enables mDNS if the host was started without it. */
  startMdns(): void {
    if (this.#neighbours !== undefined || this.#stopping.signal.aborted) return
    const interfaces = this.#monitor.refresh()
    this.#neighbours = this.#createNeighbours()
    void this.#neighbours.use(interfaces)
  }

  /** Returns the peers that are remembered across restarts, whether or not they are connected. */
  known(): KnownPeer[] {
    return this.#known.all()
  }

  /**
   * Connects to a multiaddr (with or without a peer id), or to a peer id whose addresses are known
   * locally or in the DHT. A multiaddr is remembered and redialled until `disconnect` is called.
   *
   * @returns the id of the connected peer
   * @throws DpsError INVALID_ARGUMENT, UNAVAILABLE, DEADLINE_EXCEEDED (after 15 s by default)
   */
  async connect(target: string, options: AbortOptions = {}): Promise<string> {
    const addr = target.startsWith('/') ? parseMultiaddr(target) : undefined
    const peer = addr === undefined ? parsePeerId(target) : undefined
    if ((peer?.toString() ?? peerIdOf(addr)) === this.peerId) {
      throw new DpsError('INVALID_ARGUMENT', `${target} is this node itself`)
    }
    const connection = await this.#dial(addr ?? peer!, target, options)
    const peerId = connection.remotePeer.toString()
    if (addr !== undefined) {
      await this.#known.remember(peerId, [withoutPeer(addr)], { explicit: true })
      this.#keepDialling(peerId, 'always')
    }
    return peerId
  }

  /**
   * Closes all connections to the peer. It is not redialled until either side connects again.
   *
   * @throws INVALID_ARGUMENT if `peer` is not a peer id, NOT_FOUND if the peer is not connected
   */
  async disconnect(peer: string, options: AbortOptions = {}): Promise<void> {
    const peerId = parsePeerId(peer)
    if (!this.isConnected(peer)) {
      throw new DpsError('NOT_FOUND', `not connected to ${peer}`)
    }
    this.#redial.suspend(peer)
    await this.#known.release(peer)
    await this.libp2p.hangUp(peerId, options)
  }

  /** Records multiaddrs that were obtained elsewhere, so that the peer can be dialled by its id. */
  learn(peerId: string, addrs: readonly string[], options: AbortOptions = {}): Promise<void> {
    return this.#addresses.learn(peerId, addrs, options)
  }

  /**
   * Connects to a peer using addresses that were obtained elsewhere. Unlike {@link connect}, this
   * does not mark the peer to be redialled.
   *
   * @throws the same errors as {@link connect}
   */
  async introduce(
    peerId: string,
    addrs: readonly string[],
    options: AbortOptions = {},
  ): Promise<void> {
    if (peerId === this.peerId) return
    if (!this.#mayDial(peerId))
      throw new DpsError('FAILED_PRECONDITION', 'this node only connects to members of its cluster')
    await this.learn(peerId, addrs.slice(0, PEER_ADDRS_MAX), options)
    await this.connect(peerId, options)
  }

  /**
   * Returns a few multiaddrs, without the peer id, at which the connected peer `asker` may be able
   * to reach the connected peer `peerId`. Returns an empty array if none are known.
   */
  addrsFor(peerId: string, asker: string): string[] {
    const { local = [], remote = [] } = this.#facts.get(peerId)?.referral ?? {}
    return this.#facts.get(asker)?.referral?.isLocal === false ? remote : local
  }

  /** Returns the known multiaddrs of the peer, without its id. */
  addrsOf(peerId: string, options: AbortOptions = {}): Promise<string[]> {
    return this.#addresses.of(peerId, options)
  }

  /**
   * Measures the round-trip time to a peer in milliseconds, using a new stream. Connects first if
   * necessary.
   *
   * @throws UNAVAILABLE if the peer is unreachable, DEADLINE_EXCEEDED if it does not respond in
   *   time
   */
  async ping(peer: string, options: AbortOptions = {}): Promise<number> {
    const stream = await this.openStream(peer, PING_PROTOCOL, options)
    const latencyMs = await pingOn(stream, this.#clock, peer, options)
    const facts = this.#facts.get(peer)
    if (facts !== undefined) facts.latencyMs = latencyMs
    return latencyMs
  }

  /**
   * Resolves a peer id, a unique id prefix (at least 6 characters) or a node name to a peer id. It
   * searches cluster members, connected peers and known peers. If a member has the name, other
   * peers with the same name are ignored. A complete id is returned without a search.
   * @throws DpsError NOT_FOUND if no peer matches; INVALID_ARGUMENT if several peers match (the
   *   message lists them)
   */
  async resolvePeer(prefixOrName: string): Promise<string> {
    const names = new Map<string, string | undefined>()
    for (const { peerId, name } of this.known()) names.set(peerId, name)
    for (const { peerId, name } of this.peers()) names.set(peerId, name ?? names.get(peerId))
    for (const [peerId, name] of this.#members.names()) names.set(peerId, name)
    names.delete(this.peerId)
    return matchPeer(prefixOrName, names, (peerId) => this.#members.isMember(peerId))
  }

  /**
   * Opens a stream to the peer for `protocol`, connecting first if necessary.
   *
   * @throws UNAVAILABLE if the peer is unreachable, UNIMPLEMENTED if it doesn't support the
   *   protocol
   */
  openStream(peerId: string, protocol: string, options: AbortOptions = {}): Promise<Stream> {
    return this.#streams.open(peerId, protocol, options)
  }

  /**
   * Checks that a connected peer is not too old. Members always pass, because they must keep
   * serving the drive until they are updated.
   *
   * @throws FAILED_PRECONDITION (PROGRAM_TOO_OLD)
   */
  async refuseOldPeer(peerId: string, options: AbortOptions = {}): Promise<void> {
    const facts = this.#members.isMember(peerId) ? undefined : this.#facts.get(peerId)
    if (facts !== undefined) await refuseOldAgent(peerId, facts, options)
  }

  /**
   * Opens a stream on a dedicated connection, on which this node opens no other protocol. It reuses
   * a connection that either side has reserved for this protocol, or dials a new one. A reserved
   * connection is not evicted when the connection limit is reached.
   *
   * @param options.addrs multiaddrs to dial in addition to the peer's known addresses
   */
  openReservedStream(
    peerId: string,
    protocol: string,
    options: AbortOptions & { addrs?: readonly string[] } = {},
  ): Promise<ReservedStream> {
    return this.#streams.openReserved(peerId, protocol, options)
  }

  /**
   * Registers a handler for incoming streams of a protocol. May be called before the host is
   * started.
   */
  async handle(protocol: string, listener: StreamListener, options: HandleOptions): Promise<void> {
    this.#handlers.set(protocol, { listener, options })
    if (this.#node !== undefined) await this.#register(protocol, listener, options)
  }

  /** Removes the handler for a protocol, so that peers can no longer open streams for it. */
  async unhandle(protocol: string): Promise<void> {
    this.#handlers.delete(protocol)
    if (!this.#stopping.signal.aborted) await this.#node?.unhandle(protocol)
  }

  /**
   * Allows a peer that has presented a device token to use this node as a relay.
   *
   * @returns a function that revokes this permission. It must be called only once
   */
  admitDevice(peerId: string): () => void {
    const count = (by: number) => {
      const now = (this.#devices.get(peerId) ?? 0) + by
      if (now > 0) this.#devices.set(peerId, now)
      else this.#devices.delete(peerId)
    }
    count(1)
    return () => count(-1)
  }

  /** Closes all connections to a peer that repeatedly violates a protocol. */
  cutOff(peerId: string, reason: DpsError): void {
    this.#log.warn({ peer: peerId }, `disconnected a peer: ${reason.message}`)
    for (const connection of this.#streams.connectionsOf(peerId)) connection.abort(reason)
  }

  /**
   * Registers a listener that is called when the first connection to a peer opens.
   *
   * @returns a function that removes the listener
   */
  onConnect(listener: PeerListener): () => void {
    this.#onConnect.add(listener)
    return () => void this.#onConnect.delete(listener)
  }

  /**
   * Registers a listener that is called when the last connection to a peer closes.
   *
   * @returns a function that removes the listener
   */
  onDisconnect(listener: PeerListener): () => void {
    this.#onDisconnect.add(listener)
    return () => void this.#onDisconnect.delete(listener)
  }

  async #register(protocol: string, listener: StreamListener, options: HandleOptions) {
    await this.libp2p.handle(
      protocol,
      (stream, connection) => {
        if (options.reserveConnection === true && !this.#streams.reserved.claim(connection)) {
          stream.abort(new DpsError('ABORTED', 'this connection is in use by other protocols'))
        } else listener(stream, connection.remotePeer.toString())
      },
      // A protocol that is added while the host is starting is registered twice, by both `handle`
      // and `start`.
      { ...options, force: true },
    )
  }

  #serveTraversal(): Promise<Reachability | undefined> {
    const parts = {
      libp2p: this.libp2p,
      reserved: this.#streams.reserved,
      puncher: this.#streams.puncher,
      members: this.#members,
      mayDial: (peerId: string) => this.#mayDial(peerId),
      // A device announces no addresses, and looks for a better route itself.
      isDialable: (peerId: string) =>
        this.#members.isMember(peerId) ||
        (this.#mayDial(peerId) && !!this.#facts.get(peerId)?.listenAddrs?.length),
      background: this.#background,
      stopping: this.#stopping.signal,
      dialTimeoutMs: this.#dialTimeoutMs,
      clock: this.#clock,
      log: this.#log,
    }
    return serveTraversal(parts, this.#init)
  }

  #listenToNode(node: DpsLibp2p): void {
    node.addEventListener('connection:open', ({ detail }) => this.#admission.opened(detail))
    node.addEventListener('peer:connect', ({ detail }) => {
      const peerId = detail.toString()
      if (!this.#facts.has(peerId)) this.#facts.set(peerId, {})
      this.#redial.connected(peerId)
      this.#log.debug({ peer: peerId }, 'connected')
      for (const listener of this.#onConnect) listener(peerId)
    })
    node.addEventListener('peer:disconnect', ({ detail }) => {
      const peerId = detail.toString()
      this.#facts.delete(peerId)
      this.#background.run(this.#known.seen(peerId))
      this.#redial.disconnected(peerId)
      this.#log.debug({ peer: peerId }, 'disconnected')
      for (const listener of this.#onDisconnect) listener(peerId)
    })
    node.addEventListener('peer:identify', ({ detail }) =>
      this.#background.run(this.#identified(detail)),
    )
  }

  async #identified(result: IdentifyResult): Promise<void> {
    const { peerId, agentVersion: agent, protocols, connection } = result
    const peer = peerId.toString()
    const listenAddrs = result.listenAddrs.slice(0, PEER_ADDRS_MAX)
    const facts = this.#facts.get(peer)
    // Pushed updates carry the public agent string, which must not replace the one meant for us.
    if (facts !== undefined && agent !== undefined)
      facts.agent = agent === PUBLIC_AGENT ? (facts.agent ?? agent) : agent
    if (facts !== undefined) facts.listenAddrs = listenAddrs
    if (facts !== undefined) facts.referral = referralAddrs(listenAddrs, connection.remoteAddr)
    facts?.onIdentified?.()
    await this.#renewAddresses(peer)
    if (!protocols.includes(this.kadProtocol)) return
    const proven = isDialled(connection) ? [withoutPeer(connection.remoteAddr)] : []
    const name = nameOfAgent(agent)
    const addrs = [...proven, ...listenAddrs.map(withoutPeer)]
    await this.#known.remember(peer, addrs, name === undefined ? {} : { name })
    this.#keepDialling(peer, 'if-needed')
    if (facts?.latencyMs === undefined) await this.ping(peer, { signal: this.#stopping.signal })
  }

  /** Returns the agent string for a peer. Only members and friends learn the name and version. */
  agentFor(peerId: string): string {
    const { version, name, isFriend } = this.#init
    const isTrusted = this.#members.isMember(peerId) || isFriend?.(peerId) === true
    return isTrusted ? agentOf(version, name) : PUBLIC_AGENT
  }

  /** Writes this node's addresses to the peer store, from which connected peers are told. */
  async #storeOwnAddresses(): Promise<void> {
    if (this.#stopping.signal.aborted) return
    const { peerStore, peerId } = this.libp2p
    const own = this.libp2p.getMultiaddrs().map((addr) => multiaddr(withoutPeer(addr)))
    await peerStore.patch(peerId, { multiaddrs: own })
  }

  #renewAddresses(peerId: string): Promise<void> {
    return this.#addresses.renew(peerId, this.#facts.get(peerId)?.listenAddrs ?? [])
  }

  #createNeighbours(): Neighbours {
    const { signal } = this.#stopping
    const parts = {
      peerId: this.peerId,
      boundAddrs: () => this.libp2p.services.connector.listenAddrs(),
      wants: (peerId: string) => !this.isConnected(peerId) && this.#mayDial(peerId),
      dial: (peerId: string) => this.#dial(parsePeerId(peerId), peerId, { signal }),
      background: this.#background,
    }
    return new Neighbours(parts, this.#init)
  }

  #dialKnown(bootstrap: readonly string[]): void {
    for (const addr of bootstrap) {
      const peerId = peerIdOf(multiaddr(addr))
      // All nodes of a swarm may share one list of bootstrap peers, which then contains this node.
      if (peerId === this.peerId) continue
      const target: DialTarget = { key: addr, keep: 'always', addrs: () => [addr] }
      if (peerId !== undefined) target.peerId = peerId
      this.#redial.add(target)
    }
    for (const { peerId, explicit } of this.#known.all()) {
      this.#keepDialling(peerId, explicit ? 'always' : 'if-needed')
    }
  }

  #keepDialling(peerId: string, keep: DialTarget['keep']): void {
    const addrs = () => {
      const known = this.#mayDial(peerId) ? this.#known.get(peerId) : undefined
      return (known?.addrs ?? []).map((addr) => withPeer(addr, peerId))
    }
    this.#redial.add({ key: peerId, peerId, keep, addrs })
  }

  async #dialTarget(target: DialTarget, signal: AbortSignal): Promise<string> {
    const addrs = target.addrs().map((addr) => multiaddr(addr))
    const connection = await this.#dial(addrs, target.key, { signal })
    return connection.remotePeer.toString()
  }

  /** Connects directly, or through a relay that the peer announces. */
  async #dial(target: DialAddress, text: string, options: AbortOptions): Promise<Connection> {
    const addrs = isPeerId(target) ? [] : [target].flat()
    const peerId = isPeerId(target) ? target.toString() : peerIdOf(addrs[0])
    const timeoutMs = this.#dialTimeoutMs
    const wanted = peerId && { peerId, addrs: addrs.map(String), asksMembers: false }
    const direct = (signal: AbortSignal) => this.libp2p.dial(target, { signal, force: false })
    const connect = (signal: AbortSignal) =>
      wanted ? this.#streams.routes.connect(wanted, signal, direct) : direct(signal)
    return dial(connect, text, { ...options, timeoutMs })
  }
}
