/**
 * Counts this member's requests and bytes to vault stores, and adds them to the cluster's totals.
 * They are tracked because providers charge for them.
 */
import {
  MINUTE_MS,
  PacedWorker,
  type Part,
  systemTime,
  WorkerPart,
  withDeadline,
} from '../../base/index.js'
import {
  addTraffic,
  type Metadata,
  NO_TRAFFIC,
  type StoreTraffic,
  trafficOf,
  type VaultRecord,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'

/**
 * Time for which traffic counts are accumulated before they are saved in a single command. A crash
 * loses the unsaved counts.
 */
const GATHER_MS = MINUTE_MS
/** Timeout for saving the counts at shutdown, so that a node without a quorum can still stop. */
const STOP_MS = 1_000

/**
 * Accumulates store traffic in memory, and periodically adds it to each vault's record in the
 * replicated state.
 */
export class TrafficMeter extends WorkerPart implements Part {
  readonly serviceId = 'vault-traffic'
  readonly #metadata: Pick<Metadata, 'execute'>
  /** The traffic that has not been saved yet, keyed by vault id. */
  readonly #unsaved = new Map<string, StoreTraffic>()
  protected readonly worker: PacedWorker

  constructor({ metadata, log }: { metadata: Pick<Metadata, 'execute'>; log: Log }) {
    super()
    this.#metadata = metadata
    this.worker = new PacedWorker({ ...systemTime, log }, (signal) => this.#save(signal), {
      name: this.serviceId,
      retryMinMs: GATHER_MS,
    })
  }

  /** Adds traffic to the unsaved counts of the vault with this id, and schedules a save. */
  count(id: string, traffic: Partial<StoreTraffic>): void {
    const unsaved = this.#unsaved.get(id)
    this.#unsaved.set(id, addTraffic(unsaved ?? NO_TRAFFIC, traffic))
    if (unsaved === undefined) this.worker.wakeWithin(GATHER_MS)
  }

  /**
   * Returns a vault's traffic from all members in the month that contains the cluster time `nowMs`.
   * The counts of other members may be up to a minute old.
   */
  total(vault: VaultRecord, nowMs: number): StoreTraffic {
    return addTraffic(trafficOf(vault, nowMs), this.#unsaved.get(vault.id) ?? {})
  }

  /** Stops the periodic saves, and makes a last attempt to save the remaining counts. */
  override async stop(): Promise<void> {
    await super.stop()
    if (this.#unsaved.size === 0) return
    await withDeadline(STOP_MS, 'saving the traffic', (signal) => this.#save(signal)).catch(
      () => {},
    )
  }

  async #save(signal: AbortSignal): Promise<undefined> {
    for (const [id, traffic] of [...this.#unsaved]) {
      await this.#metadata.execute({ type: 'countVaultTraffic', id, traffic }, { signal })
      const now = this.#unsaved.get(id)!
      if (now === traffic) this.#unsaved.delete(id)
      else this.#unsaved.set(id, addTraffic(now, traffic, -1))
    }
    if (this.#unsaved.size > 0) this.worker.wakeWithin(GATHER_MS)
  }
}
