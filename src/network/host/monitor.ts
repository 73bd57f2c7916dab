/**
 * Runs the single timer that a node or device uses to detect dead connections and changes to its
 * own IP addresses.
 */
import type { Libp2p } from '@libp2p/interface'
import type { Log } from '../../observability/index.js'
import { type InterfaceAddress, readInterfaces } from '../addresses/interfaces.js'
import { LIVENESS_CHECK_MS, Liveness } from './liveness.js'

export interface NetworkMonitorInit {
  /**
   * Called with this machine's initial addresses and whenever they change. They are polled, because
   * Node.js has no event for this.
   */
  onChange?(interfaces: readonly InterfaceAddress[]): void
  log?: Log
}

/** Periodically checks for dead connections and for changes to this machine's IP addresses. */
export class NetworkMonitor {
  readonly liveness = new Liveness()
  readonly #init: NetworkMonitorInit
  #interfaces: readonly InterfaceAddress[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(init: NetworkMonitorInit = {}) {
    this.#init = init
  }

  /**
   * Starts the periodic checks, and monitors all connections that `node` opens or accepts from now
   * on.
   */
  start(node: Libp2p): void {
    node.addEventListener('connection:open', ({ detail }) => this.liveness.watch(detail))
    this.#timer = setInterval(() => this.#check(), LIVENESS_CHECK_MS).unref()
  }

  /** Stops the periodic checks, leaving connections open. */
  stop(): void {
    clearInterval(this.#timer)
  }

  /**
   * Reads and returns this machine's current addresses, calling `onChange` if they have changed.
   */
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
