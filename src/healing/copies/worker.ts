/**
 * Runs on the leader: gives each extent the holders that it should have, the most endangered ones first. When all
 * have them, it moves files from fuller nodes to emptier ones.
 *
 * The worker only changes which nodes must hold an extent. The holders then fetch the bytes and confirm them.
 * After a crash or a change of the leader nothing has to be cleaned up, because each look starts from the
 * current state.
 */
import { type Clock, PacedWorker, type Part, type Timers } from '../../base/index.js'
import {
  CHANGED_EXTENTS_MAX,
  type ExtentPlacement,
  isLeading,
  type MetadataClient,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { nextMoves } from './balance.js'
import type { CopyMember } from './members.js'
import { nextPlacements } from './next-extents.js'
import type { ExtentOverview } from './overview.js'

export interface CopiesWorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

/** Milliseconds between two looks. */
const LOOK_MS = 1_000

export class CopiesWorker implements Part {
  readonly serviceId = 'copies'
  readonly #components: CopiesWorkerComponents
  readonly #log: Log
  readonly #worker: PacedWorker
  #unhook = () => {}

  constructor(components: CopiesWorkerComponents) {
    this.#components = components
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#look(signal), {
      name: 'extent-placement',
      slowsWhenIdle: true,
      retryMinMs: LOOK_MS,
      onError: (err) => this.#log.debug({ err }, 'could not place extents; trying again'),
    })
  }

  async start(): Promise<void> {
    const { metadata } = this.#components
    const offChange = metadata.onChange(() => this.#worker.wake())
    const offApplied = metadata.onApplied(() => this.#worker.noteChange())
    this.#unhook = () => {
      offChange()
      offApplied()
    }
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker.stop()
  }

  async #look(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, overview, members } = this.#components
    if (!isLeading(metadata)) return undefined
    const { index } = overview
    if (index === undefined) return LOOK_MS
    const state = await metadata.read({ stale: true, signal })
    const input = { members: members(), index, state }
    const repairs = nextPlacements(input)
    await this.#place(repairs, 'placed extents on other nodes', signal)
    // Repairs come first.
    if (repairs.length === 0)
      await this.#place(nextMoves(input), 'extents move to emptier nodes', signal)
    return LOOK_MS
  }

  async #place(
    placements: readonly ExtentPlacement[],
    message: string,
    signal: AbortSignal,
  ): Promise<void> {
    for (let at = 0; at < placements.length; at += CHANGED_EXTENTS_MAX) {
      const extents = placements.slice(at, at + CHANGED_EXTENTS_MAX)
      await this.#components.metadata.execute({ type: 'placeExtents', extents }, { signal })
      this.#log.debug({ extents: extents.length }, message)
    }
  }
}
