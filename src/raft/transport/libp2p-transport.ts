/**
 * Carries Raft messages between members over libp2p, using the `/dps/raft` protocol.
 *
 * Each member opens one long-lived stream to every other member, on a dedicated connection. On a
 * shared connection, chunk transfers would delay heartbeats by more than an election timeout.
 * Snapshots are large too, so they are sent as calls on the regular connection (`snapshots.ts`).
 */
import {
  type AbortOptions,
  type Clock,
  DpsError,
  type Random,
  systemClock,
  systemRandom,
  systemTimers,
  type Timers,
} from '../../base/index.js'
import type { ReservedStream, StreamOpener } from '../../network/index.js'
import type { Log, Metrics } from '../../observability/index.js'
import type { NodeId } from '../core/configuration.js'
import type { SnapshotOutcome } from '../core/raft.js'
import type { Message } from '../core/types.js'
import type { StateSnapshot } from '../state-machine.js'
import { Clones } from './clones.js'
import { Incoming } from './incoming.js'
import { type LinkSettings, type LinkStatus, MemberLink, RAFT_PROTOCOL } from './link.js'
import type { Hello } from './message-codec.js'
import { peerOf } from './node-id.js'
import { SnapshotCalls } from './snapshots.js'
import type { Receiver, SnapshotMessage, Transport } from './transport.js'

/**
 * Idle timeout, in milliseconds, of a stream to a non-member. Such a stream only carries replies to
 * that node's messages.
 */
const IDLE_MS = 30_000

/** The methods of `Host` that the transport uses. */
export interface ReservedStreamOpener extends StreamOpener {
  openReservedStream(
    peerId: string,
    protocol: string,
    options?: AbortOptions & { addrs?: readonly string[] },
  ): Promise<ReservedStream>
}

export interface Libp2pTransportComponents {
  streams: ReservedStreamOpener
  log: Log
  metrics?: Metrics
  clock?: Clock
  timers?: Timers
  random?: Random
}

export interface Libp2pTransportInit extends Partial<LinkSettings> {
  /** The Raft ID of this replica. */
  id: NodeId
  /** The ID of this cluster. Nodes from other clusters are rejected. */
  clusterId: string
  /**
   * Returns the latest known multiaddrs of a member. If the list is empty, the host's known
   * addresses are used.
   */
  addresses(id: NodeId): readonly string[]
  /**
   * Decides whether to accept messages from a node that is not in the local Raft configuration. A
   * node that has just joined knows its leader only from its invitation.
   */
  isMember(id: NodeId): boolean
  /** Called every few seconds with the time on a member's wall clock. */
  onClock?(id: NodeId, clockMs: number): void
}

/**
 * The libp2p implementation of `Transport`. It keeps a dedicated outbound connection to each
 * member.
 */
export class Libp2pTransport implements Transport {
  readonly #components: Required<Omit<Libp2pTransportComponents, 'metrics'>>
  readonly #init: Libp2pTransportInit
  readonly #settings: LinkSettings
  readonly #incoming: Incoming
  readonly #clones: Clones
  /** The random number that identifies this node process. It changes on each start. See `Hello`. */
  readonly #instance: number
  readonly #snapshots: SnapshotCalls
  readonly #links = new Map<NodeId, MemberLink>()
  readonly #dropped: () => void
  #members = new Set<NodeId>()
  #receiver: Receiver | undefined
  #cancelSweep: () => void = () => {}

  constructor(components: Libp2pTransportComponents, init: Libp2pTransportInit) {
    const { metrics, ...parts } = components
    const log = components.log.child({ component: 'raft-transport', service_id: 'raft' })
    this.#components = {
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      ...parts,
      log,
    }
    this.#init = init
    this.#settings = {
      queueBytesMax: init.queueBytesMax ?? 16 * 1024 * 1024,
      openTimeoutMs: init.openTimeoutMs ?? 4000,
      pingEveryMs: init.pingEveryMs ?? 1000,
      pingTimeoutMs: init.pingTimeoutMs ?? 2500,
      retryMinMs: init.retryMinMs ?? 50,
      retryMaxMs: init.retryMaxMs ?? 1000,
    }
    const dropped = metrics?.counter({
      name: 'dps_raft_dropped_messages_total',
      help: 'Number of messages to members that were dropped because there was no connection or the queue was full.',
    })
    this.#dropped = () => dropped?.inc()
    const check = (peerId: string, hello: Hello) => this.#check(peerId, hello)
    const onAccepted = (from: NodeId) => this.#links.get(from)?.onPeerConnected()
    const { clock, random } = this.#components
    this.#instance = Math.floor(random.next() * 2 ** 32)
    this.#clones = new Clones(clock)
    this.#incoming = new Incoming({ log, check, clock, clones: this.#clones, onAccepted })
    this.#snapshots = new SnapshotCalls({ ...components, log, check }, init)
    this.#measure(metrics)
  }

  /**
   * Registers the protocol handlers and starts connecting to the members. Incoming messages are
   * passed to `receiver`.
   */
  async start(receiver: Receiver): Promise<void> {
    const { streams } = this.#components
    this.#receiver = receiver
    this.#incoming.start({
      receive: (message) => {
        this.#links.get(message.from)?.noteHeard()
        receiver.receive(message)
      },
    })
    await this.#snapshots.start(receiver)
    await streams.handle(
      RAFT_PROTOCOL,
      (stream, peerId) => this.#incoming.accept(stream, peerId),
      // One stream is in use; earlier ones may still be closing.
      { maxInboundStreams: 8, maxOutboundStreams: 8, reserveConnection: true },
    )
    for (const id of this.#members) this.#link(id)
    this.#sweep()
  }

  /** Closes all Raft streams, cancels snapshot transfers and unregisters the protocol handlers. */
  async stop(): Promise<void> {
    this.#receiver = undefined
    this.#cancelSweep()
    for (const link of this.#links.values()) link.stop()
    this.#links.clear()
    this.#incoming.stop()
    await this.#components.streams.unhandle(RAFT_PROTOCOL)
    await this.#snapshots.stop()
  }

  /**
   * Queues messages for their recipients without blocking. Messages that can't be queued are
   * dropped.
   */
  send(messages: readonly Message[]): void {
    if (this.#receiver === undefined) return
    for (const message of messages) this.#link(message.to)?.send(message)
  }

  /**
   * Transfers a snapshot over the regular connection and returns the outcome. See
   * {@link Transport.sendSnapshot}.
   */
  sendSnapshot(
    message: SnapshotMessage,
    snapshot: StateSnapshot,
    options: AbortOptions = {},
  ): Promise<SnapshotOutcome> {
    return this.#snapshots.send(message, snapshot, options)
  }

  /**
   * Updates the member list: connects to new members, and closes the streams of nodes that are no
   * longer accepted.
   */
  setMembers(members: Iterable<NodeId>): void {
    this.#members = new Set(members)
    this.#members.delete(this.#init.id)
    for (const [id, link] of this.#links) if (!this.#knows(id)) this.#drop(id, link)
    this.#incoming.recheck((id) => this.#knows(id))
    if (this.#receiver !== undefined) for (const id of this.#members) this.#link(id)
  }

  /**
   * Returns the member IDs that two running nodes are currently using. This node's own ID may be
   * among them.
   */
  clones(): NodeId[] {
    return this.#clones.list()
  }

  /** Returns the status of the connection to each member, for status output and metrics. */
  links(): Map<NodeId, LinkStatus> {
    return new Map([...this.#links].map(([id, link]) => [id, link.status()]))
  }

  #knows(id: NodeId): boolean {
    return this.#members.has(id) || this.#init.isMember(id)
  }

  /**
   * Verifies that a hello is addressed to this node and cluster, and comes from a known member
   * whose ID matches the peer.
   * @throws the reason for rejecting the stream or call
   */
  #check(peerId: string, { clusterId, from, to }: Hello): void {
    const { id } = this.#init
    if (clusterId !== this.#init.clusterId) {
      throw new DpsError('FAILED_PRECONDITION', 'this node belongs to another cluster')
    }
    if (to !== id) throw new DpsError('FAILED_PRECONDITION', `this node is ${id}, not ${to}`)
    if (peerOf(from) !== peerId) {
      throw new DpsError(
        'PERMISSION_DENIED',
        `peer ${peerId} is not allowed to send messages as ${from}`,
      )
    }
    if (!this.#knows(from))
      throw new DpsError('PERMISSION_DENIED', `${from} is not a member of this cluster`)
  }

  /**
   * Returns the link to a node, creating it if necessary. Replies to non-members are sent this way
   * too.
   */
  #link(id: NodeId): MemberLink | undefined {
    if (id === this.#init.id) return undefined
    const known = this.#links.get(id)
    if (known !== undefined) return known
    const { streams, clock, timers, random, log } = this.#components
    const { clusterId, id: own } = this.#init
    const peerId = peerOf(id)
    const link = new MemberLink(
      {
        open: (signal) =>
          streams.openReservedStream(peerId, RAFT_PROTOCOL, {
            signal,
            addrs: this.#init.addresses(id),
          }),
        clock,
        timers,
        random,
        log: log.child({ peer: peerId }),
        onUnreachable: () => this.#receiver?.unreachable(id),
        onDropped: this.#dropped,
        onClock: (clockMs) => this.#init.onClock?.(id, clockMs),
        onCloned: () => this.#clones.notice(own),
      },
      this.#settings,
      { clusterId, from: own, to: id, instance: this.#instance },
    )
    this.#links.set(id, link)
    return link
  }

  #drop(id: NodeId, link: MemberLink): void {
    this.#links.delete(id)
    link.stop()
  }

  #sweep(): void {
    const { clock, timers } = this.#components
    const nowMs = clock.monotonicMs()
    for (const [id, link] of this.#links) {
      if (!this.#members.has(id) && nowMs - link.lastSendMs > IDLE_MS) this.#drop(id, link)
    }
    this.#cancelSweep = timers.after(IDLE_MS / 2, () => this.#sweep())
  }

  #measure(metrics: Metrics | undefined): void {
    metrics?.gauge({
      name: 'dps_raft_members_connected',
      help: 'Number of members with a working Raft connection.',
      collect: (gauge) => {
        const links = [...this.links().values()]
        gauge.set(links.filter(({ connected }) => connected).length)
      },
    })
    metrics?.gauge({
      name: 'dps_raft_round_trip_seconds',
      help: 'Round trip time of the last ping on the Raft connection, by peer.',
      labelNames: ['peer'],
      collect: (gauge) => {
        gauge.reset()
        for (const [id, { rttMs }] of this.links()) {
          if (rttMs !== undefined) gauge.set({ peer: peerOf(id) }, rttMs / 1000)
        }
      },
    })
  }
}
