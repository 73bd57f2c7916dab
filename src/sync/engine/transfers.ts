/**
 * The large files that travel, or are hashed, while a pass goes on with other work. See docs/decisions/0136.
 *
 * Two rules keep the tree right. A transfer changes the tree only in its turn, which never comes during a scan, a plan or
 * a save. And the engine ends a transfer before anything else changes its file, or a folder above it, in the tree.
 */
import { type AbortOptions, childController, DpsError } from '../../base/index.js'
import { SIDES, type SyncAction, type SyncItem, type SyncPlan } from '../plan/index.js'

/** For each direction and class of size. */
const LARGE_FILES_AT_ONCE = 2
/** The files of a class differ in size by less than this factor. So no file waits for a much larger one, nor for a stream of smaller ones. */
const CLASS_FACTOR = 16

export interface LargeWork {
  item: SyncItem
  /** Undefined: the local file is only hashed. */
  action: SyncAction | undefined
  sizeBytes: number
}

export interface TransferScope {
  signal: AbortSignal
  /** Resolves when the transfer may change the tree. It must then end without much delay. */
  inTurn(): Promise<void>
  onBytes(bytes: number): void
}

export interface TransferRunner {
  begin(work: LargeWork, scope: TransferScope): Promise<void>
  /** Called in the turn of the transfer, unless the engine has broken it off. What it throws ends the pass. */
  onEnd(work: LargeWork, error?: unknown): void
}

interface Transfer extends LargeWork {
  lane: string
  /** The item and the folders above it, on both sides. */
  chain: Set<SyncItem>
  doneBytes: number
  /** True if it waits for its turn. */
  isReady: boolean
  /** True if a scan has seen the local file change, and has left that to a later scan. */
  hasChanged: boolean
  abort(): void
  /** Gives it its turn, and waits for its end. */
  finish(): Promise<void>
}

const BROKEN_OFF = new DpsError('ABORTED', 'the file or its folder has changed meanwhile')

export class Transfers {
  readonly #running = new Map<SyncItem, Transfer>()
  readonly #onChanged: (item: SyncItem) => void
  readonly #options: AbortOptions
  #wake = () => {}

  /** @param onChanged called after a transfer for which {@link defersChange} has returned true */
  constructor(onChanged: (item: SyncItem) => void, options: AbortOptions) {
    this.#onChanged = onChanged
    this.#options = options
  }

  has(item: SyncItem): boolean {
    return this.#running.has(item)
  }

  /** Of the running ones. */
  get doneBytes(): number {
    return [...this.#running.values()].reduce((sum, { doneBytes }) => sum + doneBytes, 0)
  }

  /**
   * Begins the works as places become free, the smallest first, and gives finished transfers their turn. Transfers go on
   * after it has returned.
   *
   * @param goesOn is asked after each end of a transfer, and after {@link wake}
   */
  async run(
    works: readonly LargeWork[],
    runner: TransferRunner,
    goesOn: (counts: { running: number; waiting: number; ended: number }) => boolean,
  ): Promise<void> {
    const lanes = new Map<string, LargeWork[]>()
    for (const work of works.toSorted((a, b) => b.sizeBytes - a.sizeBytes)) {
      const lane = laneOf(work)
      if (!lanes.has(lane)) lanes.set(lane, [])
      lanes.get(lane)!.push(work)
    }
    let [waiting, ended] = [works.length, 0]
    const fill = () => {
      for (const [lane, queue] of lanes) {
        let free = LARGE_FILES_AT_ONCE - this.#where((each) => each.lane === lane).length
        for (; free > 0 && queue.length > 0; free--, waiting--) this.#begin(queue.pop()!, runner)
      }
    }
    for (fill(); ; fill()) {
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve
      })
      const ready = this.#where(({ isReady }) => isReady)
      for (const transfer of ready) await transfer.finish()
      ended += ready.length
      if (!goesOn({ running: this.#running.size, waiting, ended })) return
      if (ready.length === 0) await woken
    }
  }

  wake(): void {
    this.#wake()
  }

  /** Whether a scan must leave a change of this file's bytes to a later scan. The reader of the file notices it by itself. */
  defersChange(item: SyncItem): boolean {
    const transfer = this.#running.get(item)
    if (transfer) transfer.hasChanged = true
    return transfer !== undefined
  }

  /**
   * Ends the transfers at or below the items that a scan is about to change, and downloads that would replace an edit.
   *
   * @returns whether there were any. The tree may have changed then, so the scan must look again
   */
  endBeforeScan(changes: (item: SyncItem) => boolean): Promise<boolean> {
    return this.#end(
      ({ chain, action, hasChanged }) =>
        (hasChanged && action?.side === 'local') || [...chain].some(changes),
    )
  }

  /** Whether the corrections of a plan concern a transfer. They must wait for {@link endUnplanned} then. */
  hinders(plan: SyncPlan): boolean {
    return this.#where((transfer) => isCorrected(transfer, plan)).length > 0
  }

  /** Ends the transfers that the plan no longer has, or whose path it changes. @returns like {@link endBeforeScan} */
  endUnplanned(plan: SyncPlan): Promise<boolean> {
    return this.#end((transfer) => {
      if (plan.corrections.length > 0) return isCorrected(transfer, plan)
      const { item, action, chain } = transfer
      const isSame = (each: SyncAction) =>
        each.item === item && each.type === action?.type && each.side === action.side
      const isPlanned = action ? plan.actions.some(isSame) : plan.unread.includes(item)
      return !isPlanned || plan.actions.some((each) => 'to' in each && chain.has(each.item))
    })
  }

  /** Never rejects: a transfer that has failed is planned again. */
  async endAll(): Promise<void> {
    while (this.#running.size > 0) await this.#end(() => true).catch(() => {})
  }

  async #end(isWanted: (transfer: Transfer) => boolean): Promise<boolean> {
    const ending = this.#where(isWanted)
    for (const { action, doneBytes, sizeBytes, abort } of ending) {
      // The cluster may have stored an upload whose bytes are all on their way. Only its answer tells.
      if (action?.side !== 'remote' || doneBytes < sizeBytes) abort()
    }
    for (const transfer of ending) await transfer.finish()
    return ending.length > 0
  }

  #where(isWanted: (transfer: Transfer) => boolean): Transfer[] {
    return [...this.#running.values()].filter(isWanted)
  }

  #begin(work: LargeWork, runner: TransferRunner): void {
    const controller = childController(this.#options.signal)
    const { signal } = controller
    let giveTurn!: () => void
    const turn = new Promise<void>((resolve) => {
      giveTurn = resolve
    })
    const inTurn = () => {
      transfer.isReady = true
      this.#wake()
      return turn
    }
    const onBytes = (bytes: number) => {
      transfer.doneBytes += bytes
    }
    const transfer: Transfer = {
      ...work,
      lane: laneOf(work),
      chain: chainOf(work.item),
      doneBytes: 0,
      isReady: false,
      hasChanged: false,
      abort: () => controller.abort(BROKEN_OFF),
      finish: async () => {
        giveTurn()
        const error = await outcome
        controller.dispose()
        this.#running.delete(work.item)
        if (transfer.hasChanged) this.#onChanged(work.item)
        if (error === undefined || signal.reason !== BROKEN_OFF) runner.onEnd(work, error)
      },
    }
    this.#running.set(work.item, transfer)
    const outcome: Promise<unknown> = runner
      .begin(work, { signal, inTurn, onBytes })
      .catch((error) => error)
      .finally(inTurn)
  }
}

function laneOf({ action, sizeBytes }: LargeWork): string {
  return `${action?.side} ${Math.floor(Math.log2(sizeBytes) / Math.log2(CLASS_FACTOR))}`
}

function chainOf(item: SyncItem): Set<SyncItem> {
  const chain = new Set([item])
  for (const side of SIDES) {
    // The root has no entries.
    for (let at = item[side]?.parent; at?.[side]; at = at[side]!.parent) chain.add(at)
  }
  return chain
}

function isCorrected({ chain }: Transfer, { corrections }: SyncPlan): boolean {
  return corrections.some((each) =>
    each.type === 'join' ? chain.has(each.local) || chain.has(each.remote) : chain.has(each.item),
  )
}
