/** Uses UPnP to keep this node's ports forwarded on the home router. */
import { isPrivateIp } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DpsError, PacedWorker, systemTime, toDpsError, withDeadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type PortMapping, UpnpRouter } from './upnp.js'

/**
 * Lease duration of a port mapping. The router removes the mapping after this time if it is not
 * renewed, for example because the node has crashed.
 */
const LEASE_SECONDS = 3600
/**
 * Interval at which port mappings are renewed. It also bounds the time needed to notice a router
 * restart or a new public address.
 */
const RENEW_MS = 5 * 60_000
const RETRY_MIN_MS = 5000
/**
 * Maximum number of external ports to try if the router already forwards the preferred port to
 * another machine.
 */
const PORTS_MAX = 10
/**
 * Timeout for removing the port mappings, so that an unresponsive router does not delay shutdown
 * for long.
 */
const STOP_TIMEOUT_MS = 3000

export interface PortForwarderComponents {
  listenAddrs(): Multiaddr[]
  /** Called when `addrs` has changed. */
  onChange(): void
  log: Log
}

type Listener = Omit<PortMapping, 'externalPort'> & { ip: string }

/**
 * Creates and periodically renews UPnP port mappings for this node's listeners on private IPv4
 * addresses.
 */
export class PortForwarder {
  /** A status text that lists the forwarded ports, or explains why none are forwarded. */
  summary = 'searching with UPnP'
  readonly #parts: PortForwarderComponents
  readonly #worker: PacedWorker
  /** The active port mappings, keyed by protocol and internal port. */
  readonly #mappings = new Map<string, PortMapping>()
  #router: UpnpRouter | undefined
  #addrs: string[] = []

  constructor(parts: PortForwarderComponents) {
    this.#parts = parts
    const context = { ...systemTime, log: parts.log }
    this.#worker = new PacedWorker(context, (signal) => this.#renew(signal), {
      name: 'port-forwarding',
      isBestEffort: true,
      retryMinMs: RETRY_MIN_MS,
      retryMaxMs: RENEW_MS,
      onError: (error) => {
        this.#router = undefined
        this.#report([], toDpsError(error).message)
      },
    })
  }

  /** Starts searching for a router and forwarding ports in the background. */
  start(): void {
    this.#worker.start()
  }

  /** Stops renewing the port mappings and asks the router to remove them. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    const mappings = [...this.#mappings.values()]
    this.#mappings.clear()
    await withDeadline(STOP_TIMEOUT_MS, 'the router', (signal) =>
      Promise.allSettled(mappings.map((mapping) => this.#router?.remove(mapping, signal))),
    ).catch(() => {})
  }

  /** Returns the public multiaddrs that are forwarded to this node, without the peer id. */
  addrs(): string[] {
    return this.#addrs
  }

  async #renew(signal: AbortSignal): Promise<number> {
    const listeners = this.#parts.listenAddrs().flatMap(privateListenerOf)
    if (listeners.length === 0) {
      this.#report([], 'not used, because this node is not listening on a private network')
      return RENEW_MS
    }
    this.#router ??= await UpnpRouter.find([...new Set(listeners.map(({ ip }) => ip))], signal)
    const router = this.#router
    const publicIp = await router.publicIp(signal)
    if (isPrivateIp(publicIp) !== false) {
      const problem = `the router has no public address (${publicIp || 'none'}), so it cannot forward a port from the internet`
      throw new DpsError('FAILED_PRECONDITION', problem)
    }
    const addrs: string[] = []
    for (const listener of listeners.filter(({ ip }) => ip === router.localIp)) {
      const port = await this.#forward(router, listener, signal)
      const end = listener.protocol === 'TCP' ? `tcp/${port}` : `udp/${port}/quic-v1`
      addrs.push(`/ip4/${publicIp}/${end}`)
    }
    this.#report(addrs, `forwards ${addrs.join(' and ')} to this node`)
    return RENEW_MS
  }

  /**
   * Creates or renews the port mapping for one listener, trying higher external ports if the
   * preferred one is taken.
   *
   * @returns the external port
   */
  async #forward(
    router: UpnpRouter,
    { protocol, internalPort }: Listener,
    signal: AbortSignal,
  ): Promise<number> {
    const key = `${protocol} ${internalPort}`
    const first = this.#mappings.get(key)?.externalPort ?? internalPort
    for (let externalPort = first; externalPort < first + PORTS_MAX; externalPort++) {
      const mapping = { protocol, internalPort, externalPort }
      if (await router.add(mapping, LEASE_SECONDS, signal)) {
        this.#mappings.set(key, mapping)
        return externalPort
      }
    }
    throw new DpsError('FAILED_PRECONDITION', `the router refused to forward port ${first}`)
  }

  #report(addrs: string[], summary: string): void {
    if (summary !== this.summary) this.#parts.log.info(`router: ${summary}`)
    this.summary = summary
    const hasChanged = addrs.join() !== this.#addrs.join()
    this.#addrs = addrs
    if (hasChanged) this.#parts.onChange()
  }
}

/**
 * Converts a listen address to a listener that needs port forwarding. Returns an empty array for
 * public, loopback and IPv6 addresses, because routers don't translate them.
 */
function privateListenerOf(addr: Multiaddr): Listener[] {
  const [host, port] = addr.getComponents()
  const ip = host?.value ?? ''
  if (host?.name !== 'ip4' || !isPrivateIp(ip) || ip.startsWith('127.')) return []
  return [{ ip, protocol: port?.name === 'tcp' ? 'TCP' : 'UDP', internalPort: Number(port?.value) }]
}
