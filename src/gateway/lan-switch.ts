/** Opens and closes the API port to the local network while the node is running (see docs/internals/gateway.md#other-machines). */
import { type AbortOptions, DpsError, SerialQueue, toDpsError } from '../base/index.js'
import { isReachableRemotely } from './http/addresses.js'
import { isOnLink } from './http/interfaces.js'
import type { ApiListener } from './http/listener.js'
import type { Certificates } from './tls/certificates.js'
import { isLocalHost } from './tls/local-hosts.js'

/**
 * Delay before remote connections are closed, so that an owner who turns off access from another
 * machine still gets the response.
 */
const CLOSE_GRACE_MS = 1_000

export interface LanSwitchComponents {
  listener: Pick<ApiListener, 'moveTo' | 'closeRefused'>
  certificates: Pick<Certificates, 'start' | 'ready'> | undefined
}

export interface LanSwitchInit {
  /**
   * The host part of `api.listen`. If other machines can already reach it, the switch has no
   * effect.
   */
  host: string
  isOn: boolean
  /** Persists the choice across restarts. */
  save(isOn: boolean): Promise<void>
}

/**
 * Turns local network access on and off by moving the listener between its configured address and
 * all addresses.
 */
export class LanSwitch {
  readonly #components: LanSwitchComponents
  readonly #init: LanSwitchInit
  readonly #changes = new SerialQueue()
  readonly #isAlwaysOpen: boolean
  #isOn: boolean

  constructor(components: LanSwitchComponents, init: LanSwitchInit) {
    this.#components = components
    this.#init = init
    this.#isAlwaysOpen = isReachableRemotely(init.host)
    this.#isOn = init.isOn && !this.#isAlwaysOpen
  }

  /**
   * Whether LAN access has been switched on. Always false if `api.listen` already allows other
   * machines to connect.
   */
  get isOn(): boolean {
    return this.#isOn
  }

  /**
   * Whether other machines can connect, either because the switch is on or because of `api.listen`.
   */
  get isOpen(): boolean {
    return this.#isOn || this.#isAlwaysOpen
  }

  /**
   * The address that the API must listen on. While the switch is on, this is the wildcard address,
   * which covers loopback and any address that DHCP assigns later.
   */
  get host(): string {
    const { host } = this.#init
    if (!this.#isOn) return host
    return host.includes(':') ? '::' : '0.0.0.0'
  }

  /**
   * Returns whether another machine may connect from this address. The switch admits only the local
   * network, so that it never exposes a machine with a public address to the internet.
   */
  admits(address: string): boolean {
    if (this.#isAlwaysOpen) return true
    return this.#isOn && (isLocalHost(address, []) || isOnLink(address))
  }

  /**
   * Turns local network access on or off, and saves the choice. If turning it on fails, nothing
   * changes. If turning it off can't be saved, access is still turned off and an error is thrown.
   *
   * @throws FAILED_PRECONDITION if the port is in use on another address, or if `api.listen` keeps
   *   the API open
   */
  set(isOn: boolean, options: AbortOptions): Promise<void> {
    return this.#changes.run(async () => {
      if (!this.#isAlwaysOpen) return isOn ? this.#open(options) : this.#close()
      if (isOn) return
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the api.listen setting keeps the drive open to other machines',
        {
          hint: 'run this and restart the node: dps-node config set api.listen 127.0.0.1:4180',
        },
      )
    })
  }

  /** Closes the queue of changes, so that the switch can no longer be turned on or off. */
  stop(): Promise<void> {
    return this.#changes.close()
  }

  async #open(options: AbortOptions): Promise<void> {
    const { certificates } = this.#components
    const wasOn = this.#isOn
    await certificates?.start()
    await certificates?.ready(options)
    try {
      await this.#move(true).catch((cause) => {
        const { code, message } = toDpsError(cause)
        const hint =
          'stop that program, or restart the node with another port: dps-node config set api.listen 127.0.0.1:4190'
        throw code === 'FAILED_PRECONDITION' ? new DpsError(code, message, { cause, hint }) : cause
      })
      await this.#init.save(true)
    } catch (error) {
      await this.#move(wasOn)
      throw error
    }
  }

  async #close(): Promise<void> {
    await this.#move(false)
    await this.#init.save(false).catch((cause) => {
      const { code, message } = toDpsError(cause)
      const what = `network access is off, but only until the node restarts, because the setting could not be saved: ${message}`
      throw new DpsError(code, what, { cause })
    })
  }

  async #move(isOn: boolean): Promise<void> {
    const { listener } = this.#components
    if (isOn === this.#isOn) return
    this.#isOn = isOn
    if (!isOn) setTimeout(() => listener.closeRefused(), CLOSE_GRACE_MS).unref()
    await listener.moveTo(this.host)
  }
}
