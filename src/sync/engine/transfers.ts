/**
 * Transfers and hashes large files in the background while a pass continues with other work. See
 * docs/internals/network.md#slow-links.
 *
 * Two rules keep the tree consistent. First, a transfer changes the tree only when it is given its
 * turn, which never happens during a scan, a plan or a save. Second, the engine ends a transfer
 * before anything else changes its file, or one of its ancestors, in the tree.
 */
import { type AbortOptions, childController, DpsError } from '../../base/index.js'
import { SIDES, type SyncAction, type SyncItem, type SyncPlan } from '../plan/index.js'

/** Maximum number of concurrent transfers per direction and size class. */
const LARGE_FILES_AT_ONCE = 2
/**
 * Ratio between the largest and smallest file size in a size class. Each class has its own queue,
 * so a file never waits behind a much larger file or a stream of smaller ones.
 */
const CLASS_FACTOR = 16

export interface LargeWork {
  item: SyncItem
  /** The action to execute, or undefined if the local file is only hashed. */
  action: SyncAction | undefined
  sizeBytes: number
}

export interface TransferScope {
  signal: AbortSignal
  /** Resolves when the transfer may change the tree. The transfer must then finish promptly. */
  inTurn(): Promise<void>
  onBytes(bytes: number): void
}

export interface TransferRunner {
  begin(work: LargeWork, scope: TransferScope): Promise<void>
  /**
   * Called when a transfer has finished, unless the engine cancelled it. The callback may modify
   * the sync tree. An exception thrown here ends the sync pass.
   */
  onEnd(work: LargeWork, error?: unknown): void
}

interface Transfer extends LargeWork {
  lane: string
  /** The item and its ancestors on both sides. */
  chain: Set<SyncItem>
  doneBytes: number
  /** True if the transfer is waiting for permission to modify the sync tree. */
  isReady: boolean
  /** True if a scan saw the local file change and deferred that change to a later scan. */
  hasChanged: boolean
  abort(): void
  /** Allows the transfer to modify the sync tree, and waits for it to finish. */
  finish(): Promise<void>
}

const BROKEN_OFF = new DpsError('ABORTED', 'the file or its folder changed during the transfer')

/**
 * Schedules the background transfers of one sync pass, and controls when each of them may modify
 * the sync tree.
 */
export class Transfers {
  readonly #running = new Map<SyncItem, Transfer>()
  readonly #onChanged: (item: SyncItem) => void
  readonly #options: AbortOptions
  #wake = () => {}

  /**
   * Creates an empty set of transfers.
   * @param onChanged called after a transfer for which {@link defersChange} has returned true
   */
  constructor(onChanged: (item: SyncItem) => void, options: AbortOptions) {
    this.#onChanged = onChanged
    this.#options = options
  }

  /** Checks whether a transfer is running for the item. */
  has(item: SyncItem): boolean {
    return this.#running.has(item)
  }

  /** Total number of bytes that the running transfers have processed so far. */
  get doneBytes(): number {
    return [...this.#running.values()].reduce((sum, { doneBytes }) => sum + doneBytes, 0)
  }

  /**
   * Starts the given transfers as slots become free, smallest first, and lets finished transfers
   * record their results in the tree. Running transfers continue after this method returns.
   *
   * @param goesOn decides whether to keep scheduling. It is called whenever a transfer finishes,
   *   and after {@link wake}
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

  /** Wakes {@link run}, so that it evaluates its `goesOn` condition again. */
  wake(): void {
    this.#wake()
  }

  /**
   * Checks whether a scan must defer a change to this file because a transfer is running, and if
   * so, notes the change. The transfer detects the change itself when it reads the file.
   */
  defersChange(item: SyncItem): boolean {
    const transfer = this.#running.get(item)
    if (transfer) transfer.hasChanged = true
    return transfer !== undefined
  }

  /**
   * Stops the transfers at or below the items that a scan is about to change, as well as downloads
   * that would overwrite a local edit.
   *
   * @returns whether any transfer was stopped. If so, the tree may have changed and the scan must
   *   be repeated
   */
  endBeforeScan(changes: (item: SyncItem) => boolean): Promise<boolean> {
    return this.#end(
      ({ chain, action, hasChanged }) =>
        (hasChanged && action?.side === 'local') || [...chain].some(changes),
    )
  }

  /**
   * Checks whether a plan's corrections affect a running transfer. If so, they must wait for
   * {@link endUnplanned}.
   */
  conflictsWith(plan: SyncPlan): boolean {
    return this.#where((transfer) => isCorrected(transfer, plan)).length > 0
  }

  /**
   * Stops the transfers that are no longer in the plan, or whose path the plan changes.
   *
   * @returns whether any transfer was stopped, as in {@link endBeforeScan}
   */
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

  /**
   * Stops all transfers and waits for them to finish. Never rejects, because a failed transfer is
   * simply planned again.
   */
  async endAll(): Promise<void> {
    while (this.#running.size > 0) await this.#end(() => true).catch(() => {})
  }

  async #end(isWanted: (transfer: Transfer) => boolean): Promise<boolean> {
    const ending = this.#where(isWanted)
    for (const { action, doneBytes, sizeBytes, abort } of ending) {
      // Do not abort an upload that has sent all of its data. The cluster may have stored it, and
      // only the response will tell.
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
