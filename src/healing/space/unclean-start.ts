/**
 * After an unclean stop, this node frees nothing until every other member has reported that it has all its
 * files. A power cut may have hit the other members too. Then this node may have the last copy of a file,
 * even if the file is not placed here any more.
 */
import { type AbortOptions, DpsError, delay, type Part, type Table } from '../../base/index.js'

export interface UncleanStartComponents {
  /** The peer ids of the other members. */
  others(): readonly string[]
  /** Whether a member has reported, since this node started, that it has all its files. */
  wasComplete(peerId: string): boolean
  /** Stores that the stop was unclean, also over further restarts. */
  table: Pick<Table, 'get' | 'put'>
}

export interface UncleanStartInit {
  /** True if the last process was killed, or lost its power. */
  wasUnclean: boolean
  /** Milliseconds that `check` waits for the others. They report every few seconds. @default 15_000 */
  waitMs?: number
}

const POLL_MS = 250
const KEY = 'unclean'
const YES = Uint8Array.of(1)
const NO = Uint8Array.of(0)

export class UncleanStart implements Part {
  readonly serviceId = 'unclean-start'
  readonly #components: UncleanStartComponents
  readonly #init: UncleanStartInit
  /** True until all other members have reported. */
  #isWaiting = true

  constructor(components: UncleanStartComponents, init: UncleanStartInit) {
    this.#components = components
    this.#init = init
  }

  async start(): Promise<void> {
    const { table } = this.#components
    if (this.#init.wasUnclean) await table.put(KEY, YES)
    else this.#isWaiting = (await table.get(KEY))?.[0] === YES[0]
  }

  async stop(): Promise<void> {}

  /** @throws UNAVAILABLE if nothing may be freed yet */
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
        `nothing is freed yet: this node was not stopped cleanly, and ${nodes} not confirmed their files since`,
        { hint: 'start them, or remove those that are gone for good; see: dps-node node ls' },
      )
    }
    await table.put(KEY, NO)
    this.#isWaiting = false
  }
}
