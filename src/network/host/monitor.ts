/** The one timer with which a node or a device notices dead connections and changes of its own addresses. */
import type { Libp2p } from '@libp2p/interface'
import type { Log } from '../../observability/index.js'
import { type InterfaceAddress, readInterfaces } from './interfaces.js'
import { LIVENESS_CHECK_MS, Liveness } from './liveness.js'

export interface NetworkMonitorInit {
  /** Called with the first addresses of this machine, and whenever they change. Node.js has no event for that. */
  onChange?(interfaces: readonly InterfaceAddress[]): void
  log?: Log
}

export class NetworkMonitor {
  readonly liveness = new Liveness()
  readonly #init: NetworkMonitorInit
  #interfaces: readonly InterfaceAddress[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(init: NetworkMonitorInit = {}) {
    this.#init = init
  }

  /** Watches all connections that `node` opens or accepts from now on. */
  start(node: Libp2p): void {
    node.addEventListener('connection:open', ({ detail }) => this.liveness.watch(detail))
    this.#timer = setInterval(() => this.#check(), LIVENESS_CHECK_MS).unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Reads the addresses of this machine now, reports a change, and returns them. */
  refresh(): readonly InterfaceAddress[] {
    const before = JSON.stringify(this.#interfaces)
    try {
      this.#interfaces = readInterfaces()
    } catch (err) {
      // This happens when the process is out of file descriptors, and in some sandboxes.
      this.#init.log?.debug({ err }, 'could not list the network interfaces')
    }
    if (JSON.stringify(this.#interfaces) !== before) this.#init.onChange?.(this.#interfaces)
    return this.#interfaces
  }

  #check(): void {
    for (const { connection, reason } of this.liveness.check(this.refresh())) {
      const peer = connection.remotePeer.toString()
      this.#init.log?.info({ peer }, `closed a dead connection: ${reason}`)
    }
  }
}
