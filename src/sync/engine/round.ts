/**
 * Executes one plan in order: folders, moves, small files, and finally removals. Large files are
 * transferred concurrently with the last two phases.
 *
 * Small files are sent in batches whose size adapts to the speed of the connection, with edits
 * ahead of new files. Large files are handed to `Transfers`, and may outlive the round. Removals
 * come last and are deferred while small files remain, because an apparent removal may be one half
 * of a move whose other half has not been transferred yet.
 *
 * A round has a time limit, after which it starts no new batches. The engine then saves the tree
 * and plans again, so a new change does not wait for the whole backlog. The first batch always
 * starts, which guarantees progress.
 *
 * An error that affects one item is reported through `onEnd`, and the round continues. An abort, an
 * unreachable node, a rejected token or a bug in this program fails the whole round.
 */
import {
  type AbortOptions,
  DpsError,
  forEachConcurrently,
  isMemoryTight,
  type MonotonicClock,
  toDpsError,
  yieldEvery,
} from '../../base/index.js'
import {
  isTransfer,
  type Side,
  type SyncAction,
  type SyncItem,
  type SyncTree,
} from '../plan/index.js'
import type { BatchSize } from './batch-size.js'
import { type LocalActions, remoteVersionOf } from './local-actions.js'
import type { SyncRemote } from './ports.js'
import type { RemoteActions } from './remote-actions.js'
import type { LargeWork, TransferScope, Transfers } from './transfers.js'

/**
 * Maximum size, in bytes, of a file that is transferred in a batch. Larger files, and files that
 * exceed the current batch size, are transferred individually as deltas.
 */
const SMALL_FILE_BYTES = 512 * 1024
/** Maximum number of small files in one batch. */
const BATCH_FILES = 256
const BATCHES_AT_ONCE = 3
/**
 * Maximum number of files in a batch when memory is tight, in which case only one batch runs at a
 * time. Each file in flight takes about 25 kB in the node.
 */
const TIGHT_BATCH_FILES = 128
/**
 * Number of small files that are written concurrently. Each write spends most of its time waiting
 * for `fsync`.
 */
const WRITES_AT_ONCE = 8
const VERIFIED_AT_ONCE = 4
/**
 * Time limit, in milliseconds, after which a sync round starts no more transfers, so that the state
 * gets saved and new changes do not wait for the whole backlog.
 */
export const ROUND_MS = 5_000
/**
 * Shorter time limit, in milliseconds, that applies to a sync round once a new change has been
 * detected.
 */
const INTERRUPTED_ROUND_MS = 1_500

export interface BothActions {
  localActions: LocalActions
  remoteActions: RemoteActions
}

export interface RoundComponents extends BothActions {
  tree: SyncTree
  transfers: Transfers
  /** Creates the action executors for the transfer of one large file. */
  actionsIn(scope: TransferScope): BothActions
  remote: Pick<SyncRemote, 'read'>
  /** Adaptive batch sizes, keyed by the receiving side. */
  batchSizes: Record<Side, BatchSize>
  clock: MonotonicClock
  /**
   * Called after each action, with the error if it failed. `action` is undefined if the item was
   * only read.
   */
  onEnd(item: SyncItem, action: SyncAction | undefined, error?: unknown): void
}

/**
 * Executes the actions of one plan within a time limit. Errors that affect a single item are
 * reported through `onEnd` and do not stop the round.
 */
export class Round {
  readonly #components: RoundComponents
  readonly #options: AbortOptions
  readonly #startMs: number
  #isInterrupted = false
  /** Yields to the event loop periodically, because most disk calls are synchronous. */
  readonly #turn = yieldEvery(200)
  /** The first error that aborts the whole sync round, as opposed to affecting a single item. */
  #failure: { error: unknown } | undefined

  constructor(components: RoundComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
    this.#startMs = components.clock.monotonicMs()
  }

  /**
   * Hashes each local file that has no hash yet, and compares the remaining files with their remote
   * counterparts.
   */
  async read(items: readonly SyncItem[]): Promise<void> {
    const { localActions } = this.#components
    for (const item of items) {
      await this.#attempt(item, undefined, () =>
        item.local!.content === undefined ? localActions.hash(item) : localActions.compare(item),
      )
    }
    if (this.#failure) throw this.#failure.error
  }

  /**
   * Returns the conflicting items whose file on the other side only has data appended to this
   * side's file.
   */
  async grown(conflicts: readonly SyncAction[]): Promise<SyncItem[]> {
    const grown: SyncItem[] = []
    for (const { item, side } of conflicts) {
      await this.#attempt(item, undefined, async () => {
        if (await this.#components.localActions.isPrefix(item, side)) grown.push(item)
      })
    }
    if (this.#failure) throw this.#failure.error
    return grown
  }

  /**
   * Verifies both copies of the files that are to be evicted.
   * @returns the actions, without the evictions that failed verification or could not be checked
   *   within this round
   */
  async verified(actions: readonly SyncAction[]): Promise<SyncAction[]> {
    const evictions = actions.filter(({ type }) => type === 'evict')
    const unverified = new Set(evictions)
    await forEachConcurrently(VERIFIED_AT_ONCE, evictions, async (action) => {
      if (action !== evictions[0] && this.#isOver()) return
      await this.#attempt(action.item, undefined, async () => {
        await this.#components.localActions.verify(action.item)
        unverified.delete(action)
      })
    })
    if (this.#failure) throw this.#failure.error
    return actions.filter((action) => !unverified.has(action))
  }

  /**
   * Signals that something may have changed. {@link run} then returns soon, while large transfers
   * continue in the background.
   */
  interrupt(): void {
    this.#isInterrupted = true
    this.#components.transfers.wake()
  }

  /**
   * Executes the actions. If the plan consists only of large files, it returns once some of them
   * have finished.
   *
   * @param unread large local files to hash
   * @throws if the cluster is unreachable. Errors of single items are passed to `onEnd` instead
   */
  async run(actions: readonly SyncAction[], unread: readonly SyncItem[]): Promise<void> {
    const { tree, transfers, batchSizes } = this.#components
    const none = (): SyncAction[] => []
    const [places, small, large, all] = [none(), none(), none(), none()]
    for (const action of actions) {
      const { type, item, side } = action
      const smallBytes = Math.min(SMALL_FILE_BYTES, batchSizes[side].bytes)
      if (type === 'remove' || type === 'evict') all.push(action)
      else if ('to' in action || item.folder) places.push(action)
      else if (transfers.has(item) || sizeOf(action) > smallBytes) large.push(action)
      else small.push(action)
    }
    const removals = withoutPossibleMoves(tree, all, large)
    const works: LargeWork[] = [
      ...unread.map((item) => ({ item, action: undefined, sizeBytes: item.local!.sizeBytes })),
      ...large.map((action) => ({ item: action.item, action, sizeBytes: sizeOf(action) })),
    ].filter(({ item }) => !transfers.has(item))
    await this.#change(places)
    const rest = places.length + small.length + removals.length > 0
    await this.#beside(works, rest ? () => this.#runSmall(small, removals) : undefined)
    if (this.#failure) throw this.#failure.error
  }

  /**
   * Runs large transfers alongside `other` until it finishes. Without `other`, runs them until it
   * is time to plan again.
   */
  async #beside(works: readonly LargeWork[], other: (() => Promise<void>) | undefined) {
    const { transfers, batchSizes } = this.#components
    if (this.#failure) return
    const speed = () => batchSizes.local.bytes + batchSizes.remote.bytes
    const speedAtFirst = speed()
    let isOtherDone = false
    const running = other?.().finally(() => {
      isOtherDone = true
      transfers.wake()
    })
    const runner = {
      begin: (work: LargeWork, scope: TransferScope) => this.#runLarge(work, scope),
      onEnd: ({ item, action }: LargeWork, error?: unknown) => {
        if (error !== undefined && this.#isFatal(error)) throw error
        this.#components.onEnd(item, action, error)
      },
    }
    const travelling = transfers.run(works, runner, ({ running, waiting, ended }) => {
      if (other) return !isOtherDone && !this.#failure
      if (this.#isInterrupted || running + waiting === 0) return false
      // If the connection has become faster, the waiting files may now fit into batches.
      return ended === 0 || (waiting > 0 && !this.#isOver() && speed() < 2 * speedAtFirst)
    })
    const fail = (error: unknown) => {
      this.#failure ??= { error }
    }
    await Promise.all([running?.catch(fail), travelling.catch(fail)])
  }

  async #runLarge({ item, action, sizeBytes }: LargeWork, scope: TransferScope): Promise<void> {
    const { localActions, remoteActions } = this.#components.actionsIn(scope)
    if (action === undefined) return await localActions.hash(item)
    const run = () =>
      action.side === 'local' ? localActions.run(action) : remoteActions.upload(action)
    // Other transfers may send only part of the file, so they do not measure the speed.
    const showsSpeed = action.type === 'create' && sizeBytes <= SMALL_FILE_BYTES
    await (showsSpeed ? this.#components.batchSizes[action.side].measure(sizeBytes, run) : run())
  }

  async #runSmall(contents: readonly SyncAction[], removals: SyncAction[]): Promise<void> {
    // Edits go first, because someone may be waiting for one, whereas new files arrive by the
    // thousand.
    const rank = ({ type, side }: SyncAction) =>
      (type === 'update' ? 0 : 2) + (side === 'remote' ? 0 : 1)
    let begun = 0
    await this.#inBatches(
      contents.toSorted((a, b) => rank(a) - rank(b)),
      (batch) => {
        begun += batch.length
        return batch[0]!.side === 'remote' ? this.#send(batch) : this.#fetch(batch)
      },
      // Always start the first batch, so that every round makes progress.
      () => begun === 0 || !this.#isOver(),
    )
    // Defer removals while files remain to be transferred, because a removed file's data may have
    // moved into one of them.
    if (begun < contents.length) return
    const { tree } = this.#components
    const lengths = new Map(
      removals.map((each) => [each, tree.pathOf(each.item, each.side).length]),
    )
    // Children first.
    await this.#change(removals.sort((a, b) => lengths.get(b)! - lengths.get(a)!))
  }

  async #change(actions: readonly SyncAction[]): Promise<void> {
    if (actions.length === 0) return
    const { localActions } = this.#components
    const remote: SyncAction[] = []
    for (const action of actions) {
      const { item, side, type } = action
      if (side === 'remote' && type !== 'conflict') remote.push(action)
      else {
        await this.#attempt(item, action, async () => {
          if (side === 'local') await localActions.run(action)
          else await this.#components.remoteActions.run([action], rethrow)
        })
      }
    }
    // The move of a folder changes the paths of other actions.
    const isAlone = (action: SyncAction) => 'to' in action && action.item.folder !== undefined
    for (const action of remote.filter(isAlone)) await this.#send([action])
    const others = remote.filter((action) => !isAlone(action))
    await this.#inBatches(others, (batch) => this.#send(batch))
  }

  /**
   * Runs the actions in batches that each affect only one side. A batch is formed just before it
   * starts, so that its size reflects the latest speed estimate.
   */
  async #inBatches(
    actions: readonly SyncAction[],
    run: (batch: SyncAction[]) => Promise<void>,
    mayBegin = () => true,
  ): Promise<void> {
    let at = 0
    const [filesMax, atOnce] = isMemoryTight()
      ? [TIGHT_BATCH_FILES, 1]
      : [BATCH_FILES, BATCHES_AT_ONCE]
    const next = () => {
      const [from, { side }] = [at, actions[at]!]
      const { bytes } = this.#components.batchSizes[side]
      for (let sum = 0; actions[at]?.side === side; at++) {
        sum += Math.max(sizeOf(actions[at]!), bytes / filesMax)
        if (sum > bytes && at > from) break
      }
      return actions.slice(from, at)
    }
    await forEachConcurrently(atOnce, actions.slice(0, atOnce), async () => {
      while (at < actions.length && mayBegin()) await run(next())
    })
  }

  async #send(batch: readonly SyncAction[]): Promise<void> {
    const { remoteActions, batchSizes, onEnd } = this.#components
    await this.#call(batch, () =>
      batchSizes.remote.measure(sizeOfAll(batch), () =>
        remoteActions.run(batch, (action, error) => onEnd(action.item, action, error)),
      ),
    )
  }

  async #fetch(batch: readonly SyncAction[]): Promise<void> {
    const { tree, remote, localActions, batchSizes } = this.#components
    const files = batch.filter(
      ({ type, item }) => type !== 'attributes' && item.remote!.kind === 'file',
    )
    await this.#call(batch, async () => {
      const sizeBytes = sizeOfAll(files)
      if (files.length > 0) await localActions.freeUpSpace(sizeBytes)
      const versions = files.map(({ item }) => remoteVersionOf(tree, item))
      const read = () => remote.read(versions, this.#options)
      const outcomes = files.length === 0 ? [] : await batchSizes.local.measure(sizeBytes, read)
      const contents = new Map(files.map((action, at) => [action, outcomes[at]]))
      await forEachConcurrently(WRITES_AT_ONCE, batch, (action) =>
        this.#attempt(action.item, action, async () => {
          const bytes = contents.get(action)
          if (bytes instanceof DpsError) throw bytes
          await localActions.run(action, bytes)
        }),
      )
    })
  }

  /**
   * Runs a call that covers several items. If the cluster rejects the whole call, the error is
   * reported for each item.
   */
  async #call(batch: readonly SyncAction[], work: () => Promise<void>): Promise<void> {
    if (this.#failure) return
    try {
      await work()
    } catch (error) {
      const { code } = toDpsError(error)
      if (this.#isFatal(error) || code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED')
        this.#failure ??= { error }
      else for (const action of batch) this.#components.onEnd(action.item, action, error)
    }
  }

  async #attempt(
    item: SyncItem,
    action: SyncAction | undefined,
    work: () => Promise<void>,
  ): Promise<void> {
    const turn = this.#turn()
    if (turn) await turn
    if (this.#failure) return
    try {
      this.#options.signal?.throwIfAborted()
      await work()
    } catch (error) {
      if (this.#isFatal(error)) this.#failure ??= { error }
      else this.#components.onEnd(item, action, error)
      return
    }
    this.#components.onEnd(item, action)
  }

  #isFatal(error: unknown): boolean {
    if (this.#options.signal?.aborted) return true
    // System errors also have a code. Anything else is a bug in this program.
    if (!(error instanceof DpsError)) return (error as { code?: unknown }).code === undefined
    return (
      error.code === 'UNAUTHENTICATED' ||
      error.reason === 'NODE_UNREACHABLE' ||
      error.reason === 'NODE_STOPPING'
    )
  }

  #isOver(): boolean {
    const tookMs = this.#components.clock.monotonicMs() - this.#startMs
    const limitMs = this.#isInterrupted ? INTERRUPTED_ROUND_MS : ROUND_MS
    return this.#failure !== undefined || tookMs > limitMs
  }
}

/** Returns the size, in bytes, of the file that an action transfers, or 0 if it transfers none. */
function sizeOf(action: SyncAction): number {
  if (!isTransfer(action)) return 0
  const { item, side } = action
  return (side === 'local' ? item.remote : item.local)!.sizeBytes
}

function sizeOfAll(actions: readonly SyncAction[]): number {
  return actions.reduce((sum, each) => sum + sizeOf(each), 0)
}

/**
 * Filters out the removals of files that may have been moved and modified, as indicated by a large
 * new file with the same name on the same side.
 */
function withoutPossibleMoves(
  tree: SyncTree,
  removals: SyncAction[],
  large: readonly SyncAction[],
): SyncAction[] {
  if (removals.length === 0 || large.length === 0) return removals
  const created = large.filter(({ type }) => type === 'create')
  const names = new Set(
    created.map(({ item, side }) => `${side} ${(item.local ?? item.remote)!.name}`),
  )
  return removals.filter(
    ({ item, side }) =>
      !tree.subtree(item, side).some((each) => names.has(`${side} ${each[side]!.name}`)),
  )
}

function rethrow(_: SyncAction, error?: unknown): void {
  if (error !== undefined) throw error
}
