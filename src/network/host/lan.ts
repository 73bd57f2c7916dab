/**
 * Discovers peers on the local network with multicast DNS (RFC 6762). Both nodes and devices use
 * it. It runs on every interface, over IPv4 and IPv6, and does not need a route.
 *
 * Discovery is confined to the local link: packets from outside this machine's subnets are ignored,
 * and a response is multicast only on the interface on which the query arrived.
 */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { once } from 'node:events'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isLoopback } from '../../parsing/index.js'
import {
  type InterfaceAddress,
  ipOf,
  isInSubnet,
  isLinkLocal,
  isNearby,
} from '../addresses/interfaces.js'
import { decodeLanPacket, encodeLanQuery, encodeLanResponse } from './lan-packets.js'

const MDNS_PORT = 5353
const GROUPS = { 4: '224.0.0.251', 6: 'ff02::fb' }
/**
 * Delay after the first query on a link. It doubles until it reaches the regular interval. The
 * early queries are repeated because multicast packets are often lost on Wi-Fi, and a new IPv6
 * address can't send during its first second.
 */
const FIRST_PAUSE_MS = 1000
/**
 * Minimum time, in milliseconds, between two mDNS responses on one link. If a query arrives sooner,
 * its response is delayed.
 */
const RESPONSE_GAP_MS = 150
/**
 * Matches an IP address with a TCP or QUIC port. DNS names and relays are excluded because they
 * would let anyone direct a peer to other hosts.
 */
const DIRECT_ADDR = /^\/ip[46]\/[^/]+\/(tcp\/\d+|udp\/\d+\/quic-v1)$/

export interface LanDiscoveryInit {
  /** Interval between queries on a link, after the first few. */
  intervalMs: number
  /** The peer that this process advertises. If omitted, the process only sends queries. */
  self?: {
    peerId: string
    /** Returns the multiaddrs, without the peer id, to advertise on the interface of `link`. */
    addrsOn(link: InterfaceAddress): string[]
  }
  /**
   * Called for each response from another peer. Responses are unauthenticated, because anyone on
   * the network can send one.
   *
   * @param addrs multiaddrs without the peer id. All of them are private or in one of this
   *   machine's subnets
   */
  onPeer(peerId: string, addrs: string[]): void
}

/**
 * A link on which mDNS runs: either one IPv4 subnet of an interface, or all of its IPv6 addresses.
 */
interface LanLink {
  own: InterfaceAddress
  socket: Socket | undefined
  /** The error from setting up the socket or from sending the most recent packet. */
  error?: string | undefined
  /** The time at which another peer last sent a query on this link. */
  heardQueryMs: number
  respondedMs: number
  responseTimer?: NodeJS.Timeout | undefined
}

/**
 * Sends mDNS queries and responses on all local links. It is inactive until {@link use} is first
 * called. No method throws; failures are reported by {@link describe}.
 */
export class LanDiscovery {
  readonly #init: LanDiscoveryInit
  #interfaces: readonly InterfaceAddress[] = []
  #links: LanLink[] = []
  #sockets: Socket[] = []
  #queryTimer: NodeJS.Timeout | undefined
  /**
   * Serializes all socket operations, because the outgoing interface is set on the socket rather
   * than per packet.
   */
  #queue: Promise<void> = Promise.resolve()
  #isStopped = false

  constructor(init: LanDiscoveryInit) {
    this.#init = init
  }

  /**
   * Starts discovery on the given interfaces, or restarts it after they have changed. Resolves when
   * the sockets are open.
   */
  use(interfaces: readonly InterfaceAddress[]): Promise<void> {
    return this.#inTurn(async () => {
      this.#close()
      if (this.#isStopped) return
      this.#interfaces = interfaces
      const links = linksOf(interfaces)
      for (const family of [4, 6] as const) {
        await this.#open(links.filter(({ own }) => own.family === family))
      }
      this.#links = links
      this.#query(Math.min(FIRST_PAUSE_MS, this.#init.intervalMs))
    })
  }

  /** Stops discovery permanently and closes the sockets. */
  stop(): Promise<void> {
    this.#isStopped = true
    return this.#inTurn(async () => this.#close())
  }

  /**
   * Describes each link and its error, if it has one. For example: `eth0 (IPv4), eth0 (IPv6 fails:
   * EADDRINUSE)`.
   */
  describe(): string {
    const texts = this.#links.map(
      ({ own, error }) => `${own.name} (IPv${own.family}${error ? ` fails: ${error}` : ''})`,
    )
    return [...new Set(texts)].join(', ') || 'no interface'
  }

  /** Whether this machine has LAN links and mDNS fails on all of them. */
  get isBroken(): boolean {
    const lan = this.#links.filter(({ own }) => own.isLan)
    return lan.length > 0 && lan.every(({ error }) => error !== undefined)
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#queue = this.#queue.then(work).catch(() => {})
    return this.#queue
  }

  /** Opens one socket for the given links, which must all use the same IP version. */
  async #open(links: readonly LanLink[]): Promise<void> {
    const family = links[0]?.own.family
    if (family === undefined) return
    const socket = createSocket({ type: `udp${family}`, reuseAddr: true, ipv6Only: family === 6 })
    this.#sockets.push(socket)
    socket.on('error', () => {})
    socket.on('message', (bytes, from) => this.#receive(bytes, from))
    try {
      await once(socket.bind(MDNS_PORT), 'listening')
      socket.setMulticastTTL(255)
      // Other peers on this machine must receive the packets too.
      socket.setMulticastLoopback(true)
    } catch (error) {
      for (const link of links) link.error = codeOf(error)
      return
    }
    for (const link of links) {
      try {
        socket.addMembership(GROUPS[family], multicastInterfaceOf(link.own))
        link.socket = socket
      } catch (error) {
        // The socket has already joined the group for another subnet of this interface.
        if (codeOf(error) === 'EADDRINUSE') link.socket = socket
        else link.error = codeOf(error)
      }
    }
  }

  #close(): void {
    clearTimeout(this.#queryTimer)
    for (const { responseTimer } of this.#links.splice(0)) clearTimeout(responseTimer)
    for (const socket of this.#sockets.splice(0)) socket.close()
  }

  /**
   * Sends a query on each link and schedules the next round. A peer also receives and responds to
   * its own query, which is how it announces itself.
   */
  #query(pauseMs: number, isRegular = false): void {
    const { intervalMs } = this.#init
    for (const link of this.#links) {
      // Responses are multicast, so one peer's query serves everyone on the link (RFC 6762, section
      // 7.3).
      const isServed = isRegular && performance.now() - link.heardQueryMs < 0.9 * intervalMs
      if (!isServed) this.#send(link, encodeLanQuery())
    }
    const next = () => this.#query(Math.min(2 * pauseMs, intervalMs), pauseMs === intervalMs)
    this.#queryTimer = setTimeout(next, pauseMs)
  }

  #send(link: LanLink, bytes: Buffer): void {
    const { socket, own } = link
    if (socket === undefined) return
    void this.#inTurn(async () => {
      try {
        socket.setMulticastInterface(multicastInterfaceOf(own))
        await new Promise<void>((resolve, reject) => {
          const done = (error: Error | null) => (error ? reject(error) : resolve())
          socket.send(bytes, MDNS_PORT, GROUPS[own.family], done)
        })
        link.error = undefined
      } catch (error) {
        link.error = codeOf(error)
      }
    })
  }

  #receive(bytes: Buffer, { address }: RemoteInfo): void {
    const packet = decodeLanPacket(bytes)
    if (packet === undefined) return
    const [ip = '', zone] = address.split('%')
    const isFromHere = this.#interfaces.some((own) => own.address === ip)
    const links = this.#linksTo(ip, zone)
    if (packet.kind === 'query') {
      for (const link of links) {
        if (!isFromHere) link.heardQueryMs = performance.now()
        this.#respond(link)
      }
    } else if (links[0] !== undefined && packet.peerId !== this.#init.self?.peerId) {
      const { own } = links[0]
      const addrs = packet.addrs.flatMap((addr) => this.#dialable(addr, own, isFromHere))
      if (addrs.length > 0) this.#init.onPeer(packet.peerId, addrs)
    }
  }

  /**
   * Returns the links that a sender may be on, or none if it is outside this machine's subnets.
   * Node.js does not report which interface a packet arrived on, so the link is inferred from the
   * source address.
   */
  #linksTo(ip: string, zone: string | undefined): LanLink[] {
    return this.#links.filter(({ own }) => {
      if (own.family === 4) return isInSubnet(ip, own)
      if (zone !== undefined) return zone === own.zone
      return this.#interfaces.some((other) => other.name === own.name && isInSubnet(ip, other))
    })
  }

  /**
   * Converts an advertised address to the form in which this machine can dial it. Returns an empty
   * array if it should not be dialled.
   */
  #dialable(addr: Multiaddr, link: InterfaceAddress, isFromHere: boolean): string[] {
    const [text, ip] = [addr.toString(), ipOf(addr)]
    if (!DIRECT_ADDR.test(text) || !isNearby(ip, this.#interfaces)) return []
    if (isLoopback(ip)) return isFromHere ? [text] : []
    if (!ip.includes(':') || !isLinkLocal(ip)) return [text]
    return text.includes('/tcp/') && /^[\w.-]+$/.test(link.zone)
      ? [`/ip6zone/${link.zone}${text}`]
      : []
  }

  #respond(link: LanLink): void {
    const { self } = this.#init
    if (self === undefined || link.responseTimer !== undefined) return
    const respond = () => {
      link.responseTimer = undefined
      link.respondedMs = performance.now()
      try {
        const addrs = self.addrsOn(link.own)
        if (addrs.length > 0) this.#send(link, encodeLanResponse(self.peerId, addrs))
      } catch (error) {
        // The interfaces can't be listed while the process is out of file descriptors.
        link.error = codeOf(error)
      }
    }
    const waitMs = link.respondedMs + RESPONSE_GAP_MS - performance.now()
    if (waitMs > 0) link.responseTimer = setTimeout(respond, waitMs)
    else respond()
  }
}

/**
 * Builds the list of links from the machine's interfaces. A machine without a network uses
 * loopback, so that peers on the same machine still find each other.
 */
function linksOf(interfaces: readonly InterfaceAddress[]): LanLink[] {
  const lan = interfaces.filter(({ isLan }) => isLan)
  const loopback = interfaces.filter(({ address }) => address === '127.0.0.1')
  const usable = lan.some(({ family }) => family === 4) ? lan : [...lan, ...loopback]
  const isSameLink = (a: InterfaceAddress, b: InterfaceAddress) =>
    a.name === b.name && a.family === b.family && (a.family === 6 || isInSubnet(a.address, b))
  return usable
    .filter((own) => usable.find((other) => isSameLink(own, other)) === own)
    .map((own) => ({ own, socket: undefined, heardQueryMs: -Infinity, respondedMs: -Infinity }))
}

/** Formats an interface the way that the multicast methods of `node:dgram` expect it. */
function multicastInterfaceOf({ family, address, zone }: InterfaceAddress): string {
  return family === 4 ? address : `::%${zone}`
}

function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? String(error)
}
