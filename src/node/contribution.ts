/** Tracks how much this node has stored, served and proven for other nodes. */
import { PacedWorker, type Part, systemTime, type Table } from '../base/index.js'
import type { Contribution } from '../gateway/index.js'
import type { Log } from '../observability/index.js'

const KEY = 'totals'
/**
 * Maximum delay, in milliseconds, before changed totals are saved. It bounds how much a crash can
 * lose.
 */
export const CONTRIBUTION_SAVE_MS = 10_000
const FIELDS = ['storedBytes', 'servedBytes', 'provenRanges'] as const

export interface ContributionLedgerComponents {
  table: Pick<Table, 'get' | 'put'>
  log: Log
  /**
   * Clock and timers to use.
   * @default the system clock and timers
   */
  time?: Pick<ConstructorParameters<typeof PacedWorker>[0], 'clock' | 'timers'>
}

/**
 * Tracks how much this node has stored, served and proven for other nodes since its data directory
 * was created. It writes to disk only after a change, so that an idle node's disk can spin down.
 */
export class ContributionLedger implements Part {
  readonly serviceId = 'contribution'
  readonly #table: ContributionLedgerComponents['table']
  readonly #log: Log
  readonly #worker: PacedWorker
  readonly #totals: Contribution = { storedBytes: 0, servedBytes: 0, provenRanges: 0 }
  /**
   * True once the saved totals have been added to `#totals`. Until then, saving would overwrite
   * them.
   */
  #isLoaded = false
  #isSaved = true

  constructor({ table, log, time = systemTime }: ContributionLedgerComponents) {
    this.#table = table
    this.#log = log.child({ component: 'contribution' })
    const step = () => this.#save().then(() => undefined)
    const init = { name: 'contribution', retryMinMs: CONTRIBUTION_SAVE_MS }
    this.#worker = new PacedWorker({ ...time, log }, step, init)
  }

  /**
   * Loads the saved totals. Never rejects, because the node can run without them and the worker
   * retries the read.
   */
  async start(): Promise<void> {
    await this.#load().catch(() => {})
    this.#worker.start()
  }

  /** Stops the worker and saves any unsaved totals. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#save().catch((err) =>
      this.#log.warn({ err }, 'could not save the contribution totals'),
    )
  }

  /** Returns a copy of the current totals. */
  totals(): Contribution {
    return { ...this.#totals }
  }

  /**
   * Adds `amount` to one of the totals and schedules a save. Amounts of zero or less are ignored.
   */
  add(field: keyof Contribution, amount: number): void {
    if (amount <= 0) return
    this.#totals[field] += amount
    if (this.#isSaved) this.#worker.wakeWithin(CONTRIBUTION_SAVE_MS)
    this.#isSaved = false
  }

  async #load(): Promise<void> {
    if (this.#isLoaded) return
    const bytes = await this.#table.get(KEY)
    this.#isLoaded = true
    if (bytes === undefined) return
    try {
      const saved = JSON.parse(Buffer.from(bytes).toString())
      for (const field of FIELDS) {
        if (Number.isFinite(saved[field])) this.#totals[field] += saved[field]
      }
    } catch (err) {
      this.#log.warn({ err }, 'the contribution totals are corrupt and were reset to zero')
    }
  }

  async #save(): Promise<void> {
    await this.#load()
    if (this.#isSaved) return
    this.#isSaved = true
    try {
      await this.#table.put(KEY, Buffer.from(JSON.stringify(this.#totals)))
    } catch (error) {
      this.#isSaved = false
      throw error
    }
  }
}
