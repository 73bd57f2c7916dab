/** Carries out one plan: folders, then moves, then contents, then removals. */
import {
  type AbortOptions,
  DpsError,
  forEachConcurrently,
  type MonotonicClock,
  runs,
  toDpsError,
  yieldEvery,
} from '../../base/index.js'
import { isTransfer, type SyncAction, type SyncItem, type SyncTree } from '../plan/index.js'
import { type LocalActions, remoteVersionOf } from './local-actions.js'
import type { SyncRemote } from './ports.js'
import type { RemoteActions } from './remote-actions.js'

/** Larger files travel alone, and only their changed chunks. */
const SMALL_FILE_BYTES = 512 * 1024
/** A batch of small files has at most this many. */
const BATCH_FILES = 256
const BATCHES_AT_ONCE = 3
const LARGE_FILES_AT_ONCE = 2
/** Each of them mostly waits for its `fsync`. */
const WRITES_AT_ONCE = 8
const VERIFIED_AT_ONCE = 4
/** No transfer begins after this time, so that the state is saved and new changes don't wait for all earlier ones. */
const ROUND_MS = 5_000

export interface RoundComponents {
  tree: SyncTree
  localActions: LocalActions
  remoteActions: RemoteActions
  remote: Pick<SyncRemote, 'batchBytes' | 'read'>
  clock: MonotonicClock
  /** Called after each action, with its error if it has failed. `action` is undefined if the item was only read. */
  onEnd(item: SyncItem, action: SyncAction | undefined, error?: unknown): void
}

export class Round {
  readonly #components: RoundComponents
  readonly #options: AbortOptions
  readonly #endMs: number
  /** Most calls of the disk are synchronous. */
  readonly #turn = yieldEvery(200)
  /** The first error that concerns no single item. */
  #failure: { error: unknown } | undefined

  constructor(components: RoundComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
    this.#endMs = components.clock.monotonicMs() + ROUND_MS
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

  /** @throws if the cluster can't be reached. The errors of single items go to `onEnd` */
  async run(actions: readonly SyncAction[]): Promise<void> {
    const [places, contents, removals]: [SyncAction[], SyncAction[], SyncAction[]] = [[], [], []]
    for (const action of actions) {
      if (action.type === 'remove' || action.type === 'evict') removals.push(action)
      else if ('to' in action || action.item.folder) places.push(action)
      else contents.push(action)
    }
    await this.#change(places)
    await this.#transfer(contents)
    // Children first. A removal waits for a later round if a content that it may belong to has not travelled yet.
    const { tree } = this.#components
    const lengths = new Map(
      removals.map((each) => [each, tree.pathOf(each.item, each.side).length]),
    )
    if (contents.length === 0 || !this.#isOver())
      await this.#change(removals.sort((a, b) => lengths.get(b)! - lengths.get(a)!))
    if (this.#failure) throw this.#failure.error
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
    await forEachConcurrently(BATCHES_AT_ONCE, await this.#batches(others), (batch) =>
      this.#send(batch),
    )
  }

  async #transfer(actions: readonly SyncAction[]): Promise<void> {
    if (actions.length === 0) return
    const { localActions, remoteActions } = this.#components
    const large = actions
      .filter((each) => sizeOf(each) > SMALL_FILE_BYTES)
      .sort((a, b) => sizeOf(a) - sizeOf(b))
    const small = actions.filter((each) => sizeOf(each) <= SMALL_FILE_BYTES)
    const batches = [
      ...(await this.#batches(small.filter(({ side }) => side === 'remote'))),
      ...(await this.#batches(small.filter(({ side }) => side === 'local'))),
    ]
    // The first transfer begins in any case, so that each round makes progress.
    const mayBegin = (work: unknown) => work === (batches[0] ?? large[0]) || !this.#isOver()
    await forEachConcurrently(BATCHES_AT_ONCE, batches, async (batch) => {
      if (mayBegin(batch))
        await (batch[0]!.side === 'remote' ? this.#send(batch) : this.#fetch(batch))
    })
    await forEachConcurrently(LARGE_FILES_AT_ONCE, large, async (action) => {
      if (!mayBegin(action)) return
      await this.#attempt(action.item, action, () =>
        action.side === 'local' ? localActions.run(action) : remoteActions.upload(action),
      )
    })
  }

  async #batches(actions: readonly SyncAction[]): Promise<SyncAction[][]> {
    const { batchBytes } = this.#components.remote
    const weighed = actions.map((action) => ({
      action,
      sizeBytes: Math.max(sizeOf(action), batchBytes / BATCH_FILES),
    }))
    const batches: SyncAction[][] = []
    for await (const run of runs(weighed, batchBytes)) batches.push(run.map(({ action }) => action))
    return batches
  }

  async #send(batch: readonly SyncAction[]): Promise<void> {
    const { remoteActions, onEnd } = this.#components
    await this.#call(batch, () =>
      remoteActions.run(batch, (action, error) => onEnd(action.item, action, error)),
    )
  }

  async #fetch(batch: readonly SyncAction[]): Promise<void> {
    const { tree, remote, localActions } = this.#components
    const files = batch.filter(
      ({ type, item }) => type !== 'attributes' && item.remote!.kind === 'file',
    )
    await this.#call(batch, async () => {
      if (files.length > 0)
        await localActions.makeRoom(files.reduce((sum, each) => sum + sizeOf(each), 0))
      const versions = files.map(({ item }) => remoteVersionOf(tree, item))
      const outcomes = files.length === 0 ? [] : await remote.read(versions, this.#options)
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
    return this.#failure !== undefined || this.#components.clock.monotonicMs() > this.#endMs
  }
}

/** The bytes that the action transfers. */
function sizeOf(action: SyncAction): number {
  if (!isTransfer(action)) return 0
  const { item, side } = action
  return (side === 'local' ? item.remote : item.local)!.sizeBytes
}

function rethrow(_: SyncAction, error?: unknown): void {
  if (error !== undefined) throw error
}
