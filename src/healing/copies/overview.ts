/** Keeps an index of all extents up to date with this node's replica. */

import { type AbortOptions, PacedWorker, type Part, WorkerPart } from '../../base/index.js'
import { ExtentIndex, type Getter, type KeyText, type Metadata } from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { CopyRate } from './rate.js'

export interface ExtentOverviewComponents extends WorkerComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
}

export class ExtentOverview extends WorkerPart implements Part {
  readonly serviceId = 'extent-overview'
  readonly #components: ExtentOverviewComponents
  protected readonly worker: PacedWorker
  /** Undefined until all extents were read. */
  index: Pick<ExtentIndex, 'groups' | 'extentsIn' | 'extentsLargerThan' | 'policies'> | undefined
  /** The index that follows the state. */
  #followed: ExtentIndex | undefined
  /** Speed at which the members copy extents. */
  readonly rate: CopyRate

  constructor(components: ExtentOverviewComponents) {
    super()
    this.#components = components
    this.rate = new CopyRate(components.clock)
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#load({ signal }), {
      name: 'extent-overview',
      follow: () => [
        components.metadata.onApplied((keys, state) => {
          if (keys !== 'all') this.#update(keys, state)
          else {
            this.index = this.#followed = undefined
            this.worker.wake()
          }
        }),
      ],
      onError: (err) => log.debug({ err }, 'could not read the extents; trying again'),
    })
  }

  /** Reads the extents in the background. Takes about a second for each million. */
  #update(keys: readonly KeyText[], state: Getter): void {
    const index = this.#followed
    if (index === undefined) return
    const before = index.copiedBytes
    index.update(keys, state)
    if (index.copiedBytes > before) this.rate.add(index.copiedBytes - before)
  }

  async #load(options: AbortOptions): Promise<undefined> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const index = new ExtentIndex()
    this.#followed = index
    await index.load(view, options)
    // Another state may have replaced this one meanwhile.
    if (this.#followed === index) this.index = index
  }
}
