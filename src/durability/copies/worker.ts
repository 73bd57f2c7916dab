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
  type Authority,
  CHANGED_EXTENTS_MAX,
  type ExtentPlacement,
  extentOf,
  isLeading,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { nextMoves } from './balance.js'
import { CodingWait } from './coding-wait.js'
import { nextPlacements } from './look.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'
import { extentsToUnslice } from './unslicing.js'
import { placementsByFile, type WholeFilesInput } from './whole-files.js'

export interface CopiesWorkerComponents {
  authority: Pick<Authority, 'status' | 'read' | 'execute' | 'onChange'>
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
  readonly #codingWait: CodingWait
  #unhook = () => {}

  constructor(components: CopiesWorkerComponents) {
    this.#components = components
    this.#codingWait = new CodingWait(components.clock)
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#look(signal), {
      name: 'extent-placement',
      retryMinMs: LOOK_MS,
      onError: (err) => this.#log.debug({ err }, 'could not place extents; trying again'),
    })
  }

  async start(): Promise<void> {
    this.#unhook = this.#components.authority.onChange(() => this.#worker.wake())
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker.stop()
  }

  async #look(signal: AbortSignal): Promise<number | undefined> {
    const { authority, overview, members } = this.#components
    if (!isLeading(authority)) return undefined
    const { index } = overview
    if (index === undefined) return LOOK_MS
    const state = await authority.read({ stale: true, signal })
    const input = { members: members(), index, state }
    const repairs = nextPlacements(input)
    const placed = await this.#withLargeFiles(repairs, input, signal)
    await this.#execute('placeExtents', placed, 'placed extents on other nodes', signal)
    const unsliced = (await placementsByFile(extentsToUnslice(input), input, { signal })).flat()
    await this.#execute('unsliceExtents', unsliced, 'coded extents get whole copies', signal)
    // Repairs come first.
    if (repairs.length + unsliced.length > 0) return LOOK_MS
    const moves = await nextMoves(input, { signal })
    await this.#execute('placeExtents', moves, 'files move to emptier nodes', signal)
    return LOOK_MS
  }

  /** Adds the other extents of large files, and leaves out the files that will be erasure coded in a moment. */
  async #withLargeFiles(
    placements: readonly ExtentPlacement[],
    input: WholeFilesInput,
    signal: AbortSignal,
  ): Promise<ExtentPlacement[]> {
    const { state } = input
    this.#codingWait.forgetDone(state)
    const isCoded = ({ extent }: ExtentPlacement) => extentOf(state, extent)?.coding !== undefined
    const chosen = placements.filter(isCoded)
    const whole = placements.filter((each) => !isCoded(each))
    for (const file of await placementsByFile(whole, input, { signal })) {
      if (!(await this.#codingWait.isWaiting(file, input, { signal }))) chosen.push(...file)
    }
    return chosen
  }

  async #execute(
    type: 'placeExtents' | 'unsliceExtents',
    placements: readonly ExtentPlacement[],
    message: string,
    signal: AbortSignal,
  ): Promise<void> {
    for (let at = 0; at < placements.length; at += CHANGED_EXTENTS_MAX) {
      const extents = placements.slice(at, at + CHANGED_EXTENTS_MAX)
      await this.#components.authority.execute({ type, extents }, { signal })
      this.#log.debug({ extents: extents.length }, message)
    }
  }
}
