/** Opens the port of the API to the local network, and closes it again, while the node runs (decision 149). */
import { type AbortOptions, DpsError, SerialQueue, toDpsError } from '../base/index.js'
import { isForOthers } from './http/addresses.js'
import { isOnLink } from './http/interfaces.js'
import type { ApiListener } from './http/listener.js'
import type { Certificates } from './tls/certificates.js'
import { isLocalHost } from './tls/local-hosts.js'

/** The owner may close it from another machine, and should still get the answer. */
const CLOSE_GRACE_MS = 1_000

export interface LanSwitchComponents {
  listener: Pick<ApiListener, 'moveTo' | 'closeRefused'>
  certificates: Pick<Certificates, 'start' | 'ready'> | undefined
}

export interface LanSwitchInit {
  /** The host of `api.listen`. If other machines can reach it, the switch has no effect. */
  host: string
  isOn: boolean
  /** Makes the choice last. */
  save(isOn: boolean): Promise<void>
}

export class LanSwitch {
  readonly #components: LanSwitchComponents
  readonly #init: LanSwitchInit
  readonly #changes = new SerialQueue()
  readonly #isAlwaysOpen: boolean
  #isOn: boolean

  constructor(components: LanSwitchComponents, init: LanSwitchInit) {
    this.#components = components
    this.#init = init
    this.#isAlwaysOpen = isForOthers(init.host)
    this.#isOn = init.isOn && !this.#isAlwaysOpen
  }

  get isOn(): boolean {
    return this.#isOn
  }

  /** Whether other machines can connect, because of the switch or of `api.listen`. */
  get isOpen(): boolean {
    return this.#isOn || this.#isAlwaysOpen
  }

  /** Where the API must listen. All addresses include loopback, and those that DHCP gives later. */
  get host(): string {
    const { host } = this.#init
    if (!this.#isOn) return host
    return host.includes(':') ? '::' : '0.0.0.0'
  }

  /** Whether another machine may connect. The switch must not open a machine with a public address to the internet. */
  admits(address: string): boolean {
    if (this.#isAlwaysOpen) return true
    return this.#isOn && (isLocalHost(address, []) || isOnLink(address))
  }

  /**
   * If opening fails, nothing has changed. Closing also works if the choice can't be saved, but throws then.
   *
   * @throws FAILED_PRECONDITION if the port is in use on another address, or `api.listen` keeps the API open
   */
  set(isOn: boolean, options: AbortOptions): Promise<void> {
    return this.#changes.run(async () => {
      if (!this.#isAlwaysOpen) return isOn ? this.#open(options) : this.#close()
      if (isOn) return
      throw new DpsError('FAILED_PRECONDITION', 'api.listen keeps the drive open to others', {
        hint: 'run this and restart the node: dps-node config set api.listen 127.0.0.1:4180',
      })
    })
  }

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
      const what = `the drive is closed to the network only until the next start: ${message}`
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
