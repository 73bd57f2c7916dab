/** Reports the migrated pins that let anyone fetch a private file of the drive. */
import type { CID } from 'multiformats/cid'
import { DAY_MS, PacedWorker, type Part, systemTime } from '../base/index.js'
import { formatCid } from '../content/index.js'
import type { Fact } from '../health/index.js'
import { isPrivate, type StateReader } from '../metadata/index.js'
import type { Log } from '../observability/index.js'
import type { Pin, References } from '../store/index.js'

/** Interval at which the reported pins are checked again, so that the problem clears soon. */
const RECHECK_MS = 5_000
/** Lets the replica catch up before the first scan. */
const START_MS = 3_000

export interface ExposedPinsComponents {
  references: Pick<References, 'pins' | 'pinOf'>
  metadata: StateReader
  log: Log
}

/** Scans the pins at startup and once a day. */
export class ExposedPins implements Part {
  readonly serviceId = 'exposed-pins'
  readonly #components: ExposedPinsComponents
  readonly #worker: PacedWorker
  #exposed: CID[] = []

  constructor(components: ExposedPinsComponents) {
    this.#components = components
    const context = { ...systemTime, log: components.log }
    const init = {
      name: this.serviceId,
      share: 0.1,
      delayMs: START_MS,
      retryMaxMs: DAY_MS,
      isBestEffort: true,
    }
    this.#worker = new PacedWorker(context, (signal) => this.#step(signal), init)
  }

  /** Schedules the first scan. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Stops scanning. */
  async stop(): Promise<void> {
    await this.#worker.stop()
  }

  /** Reports the exposed files that the last check found. */
  facts(): Fact[] {
    const [first] = this.#exposed
    if (first === undefined) return []
    return [{ code: 'private-file-pinned', count: this.#exposed.length, cid: formatCid(first) }]
  }

  async #step(signal: AbortSignal): Promise<number> {
    const { references, metadata } = this.#components
    const view = await metadata.read({ stale: true })
    const pins =
      this.#exposed.length === 0
        ? references.pins({ signal })
        : await Promise.all(this.#exposed.map((cid) => references.pinOf(cid)))
    const exposed: CID[] = []
    for await (const pin of pins as AsyncIterable<Pin | undefined>)
      if (pin !== undefined && !pin.isIntended && isPrivate(view, pin.cid)) exposed.push(pin.cid)
    this.#exposed = exposed
    return exposed.length > 0 ? RECHECK_MS : DAY_MS
  }
}
