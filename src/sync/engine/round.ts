/** Carries out one plan: folders, then moves, then small contents, then removals. Large files travel beside the last two. */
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

/** Larger files travel alone, and only their changed chunks. So do those that are too large for a batch on this line. */
const SMALL_FILE_BYTES = 512 * 1024
/** A batch of small files has at most this many. */
const BATCH_FILES = 256
const BATCHES_AT_ONCE = 3
/** Each file on its way takes about 25 kB in the node, so a tight memory budget allows one small batch at a time. */
const TIGHT_BATCH_FILES = 128
/** Each of them mostly waits for its `fsync`. */
const WRITES_AT_ONCE = 8
const VERIFIED_AT_ONCE = 4
/** No transfer begins after this time, so that the state is saved and new changes don't wait for all earlier ones. */
export const ROUND_MS = 5_000
/** The same, once something has changed. */
const INTERRUPTED_ROUND_MS = 1_500

export interface BothActions {
  localActions: LocalActions
  remoteActions: RemoteActions
}

export interface RoundComponents extends BothActions {
  tree: SyncTree
  transfers: Transfers
  /** The actions for one large file. */
  actionsIn(scope: TransferScope): BothActions
  remote: Pick<SyncRemote, 'read'>
  /** By the side that receives. */
  batchSizes: Record<Side, BatchSize>
  clock: MonotonicClock
  /** Called after each action, with its error if it has failed. `action` is undefined if the item was only read. */
  onEnd(item: SyncItem, action: SyncAction | undefined, error?: unknown): void
}

export class Round {
  readonly #components: RoundComponents
  readonly #options: AbortOptions
  readonly #startMs: number
  #isInterrupted = false
  /** Most calls of the disk are synchronous. */
  readonly #turn = yieldEvery(200)
  /** The first error that concerns no single item. */
  #failure: { error: unknown } | undefined

  constructor(components: RoundComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
    this.#startMs = components.clock.monotonicMs()
  }

  /** Finds the hashes of local files. Compares those that have one with their remote files. */
  async read(items: readonly SyncItem[]): Promise<void> {
    const { localActions } = this.#components
    for (const item of items) {
      await this.#attempt(item, undefined, () =>
        item.local!.content === undefined ? localActions.hash(item) : localActions.compare(item),
      )
    }
    if (this.#failure) throw this.#failure.error
  }

  /** @returns the items of those conflicts in which the other side's file begins with all bytes of this side's */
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

  /** @returns the actions without the evictions whose bytes were not found good on both sides, or not read in this round */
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

  /** Says that something may have changed. {@link run} then returns soon, and large files travel on. */
  interrupt(): void {
    this.#isInterrupted = true
    this.#components.transfers.wake()
  }

  /**
   * If there is only large work, it returns when some of that has ended.
   *
   * @param unread large local files to hash
   * @throws if the cluster can't be reached. The errors of single items go to `onEnd`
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

  /** Lets large files travel for as long as `other` runs. Without it, until another plan is due. */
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
      // On a line that has become faster, the waiting files may fit into batches.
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
    // Of other files, only a part may travel.
    const showsSpeed = action.type === 'create' && sizeBytes <= SMALL_FILE_BYTES
    await (showsSpeed ? this.#components.batchSizes[action.side].measure(sizeBytes, run) : run())
  }

  async #runSmall(contents: readonly SyncAction[], removals: SyncAction[]): Promise<void> {
    // Somebody may be waiting for an edit, and new files come by the thousand.
    const rank = ({ type, side }: SyncAction) =>
      (type === 'update' ? 0 : 2) + (side === 'remote' ? 0 : 1)
    let begun = 0
    await this.#inBatches(
      contents.toSorted((a, b) => rank(a) - rank(b)),
      (batch) => {
        begun += batch.length
        return batch[0]!.side === 'remote' ? this.#send(batch) : this.#fetch(batch)
      },
      // The first batch begins in any case, so that each round makes progress.
      () => begun === 0 || !this.#isOver(),
    )
    // A removal waits for a later round if a content that it may belong to has not travelled yet.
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

  /** Cuts each batch just before it begins, by what is known about the line by then. A batch has only one side. */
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
      if (files.length > 0) await localActions.makeRoom(sizeBytes)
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

  /** A call for several items. If the cluster refuses it as a whole, that is the error of each of them. */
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
    // Errors of the system have a code too. Anything else is a fault of this program.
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

/** The bytes that the action transfers. */
function sizeOf(action: SyncAction): number {
  if (!isTransfer(action)) return 0
  const { item, side } = action
  return (side === 'local' ? item.remote : item.local)!.sizeBytes
}

function sizeOfAll(actions: readonly SyncAction[]): number {
  return actions.reduce((sum, each) => sum + sizeOf(each), 0)
}

/** Leaves out the removals of files that may have been moved and changed: a large new file on their side has their name. */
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
