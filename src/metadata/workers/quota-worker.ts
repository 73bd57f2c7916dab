/** Runs on the leader: counts the files below folders with a quota, after a folder was moved there or removed. */
import { type Clock, PacedWorker, type Part, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import { FolderSizes, quotas, touchesQuotas } from '../namespace/index.js'
import { wakeOnChanges } from './wake-on-changes.js'

export interface QuotaWorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

/** While files change all the time, a folder is counted again and again. This leaves most of the time for others. */
const SHARE = 0.1
const NO_LIMIT = { folderEntriesMax: 1e15, listingEntriesMax: 1e15 }

export class QuotaWorker implements Part {
  readonly serviceId = 'quotas'
  readonly #components: QuotaWorkerComponents
  readonly #worker: PacedWorker
  #unhook = () => {}

  constructor(components: QuotaWorkerComponents) {
    this.#components = components
    const { log } = components
    this.#worker = new PacedWorker(components, (signal) => this.#count({ signal }), {
      name: 'quota-counts',
      share: SHARE,
      onError: (err) => log.debug({ component: 'metadata', err }, 'could not count a folder'),
    })
  }

  async start(): Promise<void> {
    this.#unhook = wakeOnChanges(this.#components.metadata, this.#worker, touchesQuotas)
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker.stop()
  }

  async #count(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata } = this.#components
    if (!isLeading(metadata)) return undefined
    const view = await metadata.read({ ...options, stale: true })
    const quota = quotas(view).find(({ marked }) => marked > 0)
    if (quota === undefined) return undefined
    const { directoryId, usedBytes, marked } = quota
    const { sizeBytes } = await new FolderSizes(view, NO_LIMIT).below(directoryId, options)
    const before = { usedBytes, marked }
    const command = { type: 'countFolder' as const, directoryId, usedBytes: sizeBytes, before }
    await metadata.execute(command, options)
    return 0
  }
}
