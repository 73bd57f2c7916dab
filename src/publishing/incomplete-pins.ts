/** Finds the pins that have lost chunks together with a disk or a volume. */
import { CID } from 'multiformats/cid'
import { type AbortOptions, PacedWorker, type Part, systemTime, type Table } from '../base/index.js'
import { formatCid } from '../content/index.js'
import type { Fact } from '../health/index.js'
import type { Log } from '../observability/index.js'
import { missingOf } from '../read/index.js'
import type { ChunkStore, Disks, References } from '../store/index.js'

const KEY = 'scan'
/** Interval at which the incomplete pins are checked again, if anything has changed. */
const POLL_MS = 2_000

export interface IncompletePinsComponents {
  store: Pick<ChunkStore, 'get' | 'has' | 'nextSequence'>
  disks: Pick<Disks, 'version' | 'onChange'>
  references: Pick<References, 'pins' | 'pinOf' | 'changes'>
  table: Pick<Table, 'get' | 'put'>
  log: Log
}

/**
 * Compares all pins with the chunk index whenever the set of working disks has changed. The result is
 * saved, so that a start with the same disks checks only the pins that were incomplete.
 */
export class IncompletePins implements Part {
  readonly serviceId = 'incomplete-pins'
  readonly #components: IncompletePinsComponents
  readonly #worker: PacedWorker | undefined
  /** The incomplete pins, and the version of the disks on which all pins were last checked. */
  #scan: { version: string; cids: string[] } = { version: '', cids: [] }
  /** Identifies the chunks and the pins at the last check. */
  #contents = ''

  /** @param init.isOffline if true, only the saved result is reported */
  constructor(components: IncompletePinsComponents, { isOffline }: { isOffline: boolean }) {
    this.#components = components
    const context = { ...systemTime, log: components.log }
    const follow = (worker: PacedWorker) => [components.disks.onChange(() => worker.wake())]
    const init = {
      name: this.serviceId,
      share: 0.1,
      slowsWhenIdle: true,
      isBestEffort: true,
      follow,
    }
    if (!isOffline)
      this.#worker = new PacedWorker(context, (signal) => this.#step({ signal }), init)
  }

  /** Loads the saved result, and starts following the disks. */
  async start(): Promise<void> {
    try {
      const saved = await this.#components.table.get(KEY)
      const { version, cids } = saved ? JSON.parse(Buffer.from(saved).toString()) : this.#scan
      this.#scan = { version, cids: cids.map((cid: string) => formatCid(CID.parse(cid))) }
    } catch (err) {
      this.#components.log.warn({ err }, 'could not read which pins are incomplete')
    }
    this.#worker?.start()
  }

  /** Stops checking. */
  async stop(): Promise<void> {
    await this.#worker?.stop()
  }

  /** Checks whether the last check found a pin incomplete. */
  has(cid: CID): boolean {
    return this.#scan.cids.includes(formatCid(cid))
  }

  /** Reports the incomplete pins that the last check found. */
  facts(): Fact[] {
    const { cids } = this.#scan
    const [cid] = cids
    return cid === undefined ? [] : [{ code: 'pins-incomplete', count: cids.length, cid }]
  }

  async #step(options: AbortOptions): Promise<number | undefined> {
    const { store, disks, references, table } = this.#components
    const { version } = disks
    const before = this.#scan
    const contents = `${store.nextSequence} ${references.changes}`
    const isSame = version === before.version
    if (isSame && before.cids.length === 0) return undefined
    if (isSame && contents === this.#contents) return POLL_MS
    this.#worker?.noteChange()
    const pins = isSame
      ? before.cids.map((cid) => ({ cid: CID.parse(cid) }))
      : references.pins(options)
    const cids: string[] = []
    let hasPins = before.cids.length > 0
    for await (const { cid } of pins) {
      hasPins = true
      const isMissing = (await missingOf(cid, store, options)) !== undefined
      if (isMissing && (await references.pinOf(cid)) !== undefined) cids.push(formatCid(cid))
    }
    // If the disks have changed during the check, it says nothing about either version.
    this.#scan = { version: version === disks.version ? version : '', cids }
    this.#contents = contents
    const text = JSON.stringify(this.#scan)
    if (hasPins && text !== JSON.stringify(before)) await table.put(KEY, Buffer.from(text))
    return cids.length > 0 ? POLL_MS : undefined
  }
}
