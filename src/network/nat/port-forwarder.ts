/** Keeps the ports of this node forwarded by the home router, with UPnP. */
import { isPrivateIp } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DpsError, PacedWorker, systemTime, toDpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type PortMapping, UpnpRouter } from './upnp.js'

/** The router forgets a port after this time, for example if the node has crashed. */
const LEASE_SECONDS = 3600
/** Also the longest time until the node notices a restart of the router or a new public address. */
const RENEW_MS = 5 * 60_000
const RETRY_MIN_MS = 5000
/** Ports that are tried if the router forwards the usual one to another machine. */
const PORTS_MAX = 10
/** A router that doesn't answer must not delay the end of the node for long. */
const STOP_TIMEOUT_MS = 3000

export interface PortForwarderComponents {
  listenAddrs(): Multiaddr[]
  /** Called when `addrs` has changed. */
  onChange(): void
  log: Log
}

type Listener = Omit<PortMapping, 'externalPort'> & { ip: string }

export class PortForwarder {
  /** The ports that the router forwards, or the reason why it forwards none. */
  summary = 'searching with UPnP'
  readonly #parts: PortForwarderComponents
  readonly #worker: PacedWorker
  /** The forwarded ports, by protocol and internal port. */
  readonly #mappings = new Map<string, PortMapping>()
  #router: UpnpRouter | undefined
  #addrs: string[] = []

  constructor(parts: PortForwarderComponents) {
    this.#parts = parts
    const context = { ...systemTime, log: parts.log }
    this.#worker = new PacedWorker(context, (signal) => this.#renew(signal), {
      name: 'port-forwarding',
      retryMinMs: RETRY_MIN_MS,
      retryMaxMs: RENEW_MS,
      onError: (error) => {
        this.#router = undefined
        this.#report([], toDpsError(error).message)
      },
    })
  }

  start(): void {
    this.#worker.start()
  }

  /** Also asks the router to close the ports. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    const signal = AbortSignal.timeout(STOP_TIMEOUT_MS)
    const mappings = [...this.#mappings.values()]
    this.#mappings.clear()
    await Promise.allSettled(mappings.map((mapping) => this.#router?.remove(mapping, signal)))
  }

  /** The forwarded public addresses, without the peer id. */
  addrs(): string[] {
    return this.#addrs
  }

  async #renew(signal: AbortSignal): Promise<number> {
    const listeners = this.#parts.listenAddrs().flatMap(privateListenerOf)
    if (listeners.length === 0) {
      this.#report([], 'not asked, because this node listens in no private network')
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

  /** @returns the public port */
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
    throw new DpsError('FAILED_PRECONDITION', `the router refuses to forward port ${first}`)
  }

  #report(addrs: string[], summary: string): void {
    if (summary !== this.summary) this.#parts.log.info(`router: ${summary}`)
    this.summary = summary
    const hasChanged = addrs.join() !== this.#addrs.join()
    this.#addrs = addrs
    if (hasChanged) this.#parts.onChange()
  }
}

/** Returns nothing for public and loopback addresses, and for IPv6: no router translates them. */
function privateListenerOf(addr: Multiaddr): Listener[] {
  const [host, port] = addr.getComponents()
  const ip = host?.value ?? ''
  if (host?.name !== 'ip4' || !isPrivateIp(ip) || ip.startsWith('127.')) return []
  return [{ ip, protocol: port?.name === 'tcp' ? 'TCP' : 'UDP', internalPort: Number(port?.value) }]
}
