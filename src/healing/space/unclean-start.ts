/**
 * Blocks garbage collection after an unclean shutdown until every other member has reported that it
 * has all its files. A power cut may have hit the other members too, in which case this node may
 * have the last copy of a file that is no longer placed on it.
 */
import { type AbortOptions, DpsError, delay, type Part, type Table } from '../../base/index.js'

export interface UncleanStartComponents {
  /** Returns the peer ids of the other members. */
  others(): readonly string[]
  /** Returns whether a member has reported having all its files since this node started. */
  wasComplete(peerId: string): boolean
  /** Table that persists the unclean-shutdown flag, so that it survives further restarts. */
  table: Pick<Table, 'get' | 'put'>
}

export interface UncleanStartInit {
  /** True if the previous process was killed or the machine lost power. */
  wasUnclean: boolean
  /**
   * Maximum time, in milliseconds, that `check` waits for reports from the other members. Members
   * report every few seconds.
   * @default 15_000
   */
  waitMs?: number
}

const POLL_MS = 250
const KEY = 'unclean'
const YES = Uint8Array.of(1)
const NO = Uint8Array.of(0)

/**
 * Guard that prevents this node from freeing data after an unclean shutdown until the other members
 * have confirmed their files.
 */
export class UncleanStart implements Part {
  readonly serviceId = 'unclean-start'
  readonly #components: UncleanStartComponents
  readonly #init: UncleanStartInit
  /** True until all other members have reported that they have their files. */
  #isWaiting = true

  constructor(components: UncleanStartComponents, init: UncleanStartInit) {
    this.#components = components
    this.#init = init
  }

  /** Records an unclean shutdown, or loads the flag left by an earlier one. */
  async start(): Promise<void> {
    const { table } = this.#components
    if (this.#init.wasUnclean) await table.put(KEY, YES)
    else this.#isWaiting = (await table.get(KEY))?.[0] === YES[0]
  }

  /** Does nothing, because this service has no background work. */
  async stop(): Promise<void> {}

  /**
   * Checks that it is safe to free data, waiting briefly for the other members' reports if
   * necessary.
   * @throws UNAVAILABLE if some members have not confirmed their files yet
   */
  async check(options: AbortOptions = {}): Promise<void> {
    if (!this.#isWaiting) return
    const { others, wasComplete, table } = this.#components
    const countLeft = () => others().filter((peerId) => !wasComplete(peerId)).length
    const { waitMs = 15_000 } = this.#init
    for (let ms = 0; ms < waitMs && countLeft() > 0; ms += POLL_MS) await delay(POLL_MS, options)
    const left = countLeft()
    if (left > 0) {
      const nodes = left === 1 ? '1 other node has' : `${left} other nodes have`
      throw new DpsError(
        'UNAVAILABLE',
        `can't free space yet: this node did not shut down cleanly, and ${nodes} not confirmed having all files since then`,
        {
          hint: 'start the other nodes, or remove any that are permanently gone; see: dps-node node ls',
        },
      )
    }
    await table.put(KEY, NO)
    this.#isWaiting = false
  }
}
