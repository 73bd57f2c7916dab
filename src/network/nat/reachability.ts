/**
 * Makes a node reachable from the internet if its router allows that, and checks whether it is
 * reachable.
 */
import type { Connection, IdentifyResult } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { PacedWorker, systemTime } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { withoutPeer } from '../addresses/multiaddrs.js'
import type { HostMembers } from '../host/init.js'
import type { DpsLibp2p } from '../host/libp2p.js'
import { AUTONAT_PROTOCOL, askForDial } from './autonat.js'
import { DIAL_STATUS } from './codec.js'
import { publicIpOf } from './ip.js'
import { PortForwarder } from './port-forwarder.js'

/** Maximum number of peers asked to dial back in one check. One success is enough. */
const HELPERS_MAX = 3
/**
 * Initial interval between checks. It doubles after each unsuccessful check, up to `CHECK_MAX_MS`.
 */
const CHECK_MIN_MS = 5000
const CHECK_MAX_MS = 10 * 60_000

export interface ReachabilityStatus {
  /**
   * Whether a peer on the internet was able to connect to this node. Absent if no peer has tried.
   */
  reachable?: boolean
  /** Describes the peer and address of the last test, or explains why no test was run. */
  detail: string
  /** The result of asking the router to forward ports. Empty if the node doesn't use UPnP. */
  router: string
}

export interface ReachabilityComponents {
  libp2p: DpsLibp2p
  members: HostMembers
  log: Log
}

type Finding = Omit<ReachabilityStatus, 'router'>

const UNKNOWN: Finding = { detail: 'no peer on the internet has tried to connect over TCP' }

/**
 * Periodically tests with AutoNAT whether this node is reachable from the internet, and advertises
 * the public addresses that it discovers.
 */
export class Reachability {
  readonly #parts: ReachabilityComponents
  readonly #forwarder: PortForwarder | undefined
  readonly #worker: PacedWorker
  /** Direct connections to peers on the internet that support AutoNAT. */
  readonly #helpers = new WeakSet<Connection>()
  #finding = UNKNOWN
  /** The public address at which a cluster member has successfully reached this node. */
  #confirmed: string | undefined
  #waitMs = CHECK_MIN_MS

  constructor(parts: ReachabilityComponents, { upnp }: { upnp: boolean }) {
    const { libp2p, log } = parts
    this.#parts = parts
    const context = { ...systemTime, log }
    this.#worker = new PacedWorker(context, (signal) => this.#check(signal), {
      name: 'reachability',
      isBestEffort: true,
      retryMinMs: CHECK_MIN_MS,
      onError: (err) => log.debug({ err }, 'could not check whether this node is reachable'),
    })
    const { listenAddrs } = libp2p.services.connector
    const onChange = () => this.#checkSoon()
    if (upnp) this.#forwarder = new PortForwarder({ listenAddrs, onChange, log })
    libp2p.addEventListener('peer:identify', ({ detail }) => this.#identified(detail))
  }

  /** Starts the periodic reachability checks and, if UPnP is enabled, port forwarding. */
  start(): void {
    this.#worker.start()
    this.#forwarder?.start()
  }

  /** Stops the reachability checks and removes any UPnP port mappings. */
  async stop(): Promise<void> {
    await Promise.all([this.#worker.stop(), this.#forwarder?.stop()])
  }

  /** Returns the public multiaddrs discovered for this node, without the peer id. */
  addrs(): string[] {
    return [...(this.#forwarder?.addrs() ?? []), ...(this.#confirmed ? [this.#confirmed] : [])]
  }

  /** Returns the result of the latest reachability check and the state of port forwarding. */
  status(): ReachabilityStatus {
    return { ...this.#finding, router: this.#forwarder?.summary ?? '' }
  }

  #identified({ connection, protocols }: IdentifyResult): void {
    if (!connection.direct || publicIpOf(connection.remoteAddr) === undefined) return
    if (!protocols.includes(AUTONAT_PROTOCOL) || this.#helpers.has(connection)) return
    this.#helpers.add(connection)
    if (this.#finding.reachable === undefined) this.#worker.wake()
  }

  #checkSoon(): void {
    this.#waitMs = CHECK_MIN_MS
    this.#worker.wake()
  }

  async #check(signal: AbortSignal): Promise<number> {
    const { members, log } = this.#parts
    await this.#announce()
    const answers = await this.#askHelpers(signal)
    const answer =
      answers.find(({ status }) => status === DIAL_STATUS.ok) ??
      answers.find(({ status }) => status === DIAL_STATUS.failed)
    const before = this.#finding
    this.#finding = UNKNOWN
    if (answer !== undefined) {
      const { peerId, addr, status } = answer
      const reachable = status === DIAL_STATUS.ok
      const name = members.names().get(peerId) || peerId
      const verb = reachable ? 'connected' : 'could not connect'
      const where = addr === undefined ? 'this node' : withoutPeer(addr)
      this.#finding = { reachable, detail: `${name} ${verb} to ${where}` }
      if (reachable !== before.reachable) {
        log.info(`this node is ${reachable ? '' : 'not '}reachable: ${this.#finding.detail}`)
      }
      // Only trust members, because an unknown peer could report someone else's address.
      const isConfirmed = reachable && addr !== undefined && members.isMember(peerId)
      this.#confirmed = isConfirmed ? withoutPeer(addr) : undefined
      await this.#announce()
      if (isConfirmed) {
        this.#waitMs = CHECK_MIN_MS
        return CHECK_MAX_MS
      }
    }
    const waitMs = this.#waitMs
    this.#waitMs = Math.min(2 * waitMs, CHECK_MAX_MS)
    return waitMs
  }

  /**
   * Asks peers on the internet to dial this node back. Non-members are asked only if no member on
   * the internet is connected.
   */
  async #askHelpers(signal: AbortSignal) {
    const { libp2p, members } = this.#parts
    const usable = libp2p.getConnections().filter((connection) => this.#helpers.has(connection))
    const all = [...new Map(usable.map((each) => [each.remotePeer.toString(), each]))]
    const trusted = all.filter(([peerId]) => members.isMember(peerId))
    const asked = (trusted.length > 0 ? trusted : all).slice(0, HELPERS_MAX)
    const outcomes = await Promise.allSettled(
      asked.map(async ([peerId, connection]) => ({
        peerId,
        ...(await askForDial(libp2p, connection, signal)),
      })),
    )
    signal.throwIfAborted()
    return outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []))
  }

  /**
   * Saves this node's addresses in the peer store. If they have changed, libp2p notifies the
   * connected peers.
   */
  async #announce(): Promise<void> {
    const { libp2p } = this.#parts
    const multiaddrs = libp2p.getMultiaddrs().map((addr) => multiaddr(withoutPeer(addr)))
    await libp2p.peerStore.patch(libp2p.peerId, { multiaddrs })
  }
}
