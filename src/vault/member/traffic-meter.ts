/** Counts what this member asks of the stores, and adds it to the totals of the cluster. Providers charge for it. */
import { MINUTE_MS, PacedWorker, type Part, systemTime, WorkerPart } from '../../base/index.js'
import {
  addTraffic,
  type Metadata,
  NO_TRAFFIC,
  type StoreTraffic,
  trafficOf,
  type VaultRecord,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'

/** The traffic of this time shares a command. A crash loses its count. */
const GATHER_MS = MINUTE_MS
/** A node without a quorum must still stop. */
const STOP_MS = 1_000

export class TrafficMeter extends WorkerPart implements Part {
  readonly serviceId = 'vault-traffic'
  readonly #metadata: Pick<Metadata, 'execute'>
  /** By the id of the vault. */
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

  /** @param id of the vault */
  count(id: string, traffic: Partial<StoreTraffic>): void {
    const unsaved = this.#unsaved.get(id)
    this.#unsaved.set(id, addTraffic(unsaved ?? NO_TRAFFIC, traffic))
    if (unsaved === undefined) this.worker.wakeWithin(GATHER_MS)
  }

  /** Of all members, in the month of the cluster's time `nowMs`. That of the others may be a minute old. */
  total(vault: VaultRecord, nowMs: number): StoreTraffic {
    return addTraffic(trafficOf(vault, nowMs), this.#unsaved.get(vault.id) ?? {})
  }

  override async stop(): Promise<void> {
    await super.stop()
    if (this.#unsaved.size > 0) await this.#save(AbortSignal.timeout(STOP_MS)).catch(() => {})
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
