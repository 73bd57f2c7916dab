/**
 * Keeps the files that this member had before it rejoined the drive, if the drive is missing them.
 *
 * Every way of joining leaves the former state on disk, marked as unreviewed. This service compares
 * each such state with the drive before the member releases any data. If it has newer files, all
 * data that it had placed here is held, and a problem is raised until a person imports or discards
 * the files, or another member's import has brought them back.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  PacedWorker,
  type Part,
  SerialQueue,
  systemTime,
  toDpsError,
  WorkerPart,
} from '../base/index.js'
import { cidOfBytes, digestOf } from '../content/index.js'
import type { PlacementSync } from '../healing/index.js'
import type { Fact } from '../health/index.js'
import { withScratchFolder } from '../localfs/index.js'
import {
  areRelated,
  type Cluster,
  contentOf,
  contentsPlacedOn,
  type FormerState,
  type MemberKeys,
  type Metadata,
  markReviewed,
  markUnreviewed,
  type NewerSummary,
  readSavedMetadata,
  summarizeNewer,
  type View,
} from '../metadata/index.js'
import type { Log } from '../observability/index.js'
import { ExtentSession, type FilesNetwork, getIfIntact, OpenExtents } from '../read/index.js'
import type { HistoryKeys } from '../signed-history/index.js'
import type { ChunkStore, References } from '../store/index.js'
import {
  type ImportComponents,
  type ImportNewerOptions,
  importNewer,
  type ReadableBranch,
} from './import-newer.js'

export interface KeptBranchesComponents extends ImportComponents {
  metadata: Pick<Metadata, 'read' | 'execute' | 'onApplied'>
  cluster: Pick<Cluster, 'lineage' | 'unreviewedStates'>
  memberKeys: Pick<MemberKeys, 'keys'>
  references: Pick<References, 'placed' | 'holdFormer' | 'keepFormer' | 'releaseFormer'>
  store: Pick<ChunkStore, 'get' | 'has'>
  network: FilesNetwork
  isConnected(peerId: string): boolean
  placementSync: Pick<PlacementSync, 'claimFormer'>
  /** Whether files of the drive are still being restored from the data of former clusters. */
  isRestoring(): boolean
  log: Log
}

/** The files that a member keeps. If its former state can't be read, only `failure` is known. */
export interface KeptNewerFiles extends NewerSummary {
  failure?: string
}

/** Delay, after a change to the drive, before kept files are compared with it again. */
const RECHECK_MS = 15_000
const RECHECK_SHARE = 0.02
const STALL_MS = 15_000
const BATCH = 512

/** Service that reviews this member's former states, and imports or discards their newer files. */
export class KeptBranches extends WorkerPart implements Part {
  readonly serviceId = 'kept-branches'
  protected readonly worker: PacedWorker
  readonly #components: KeptBranchesComponents
  readonly #peerId: string
  readonly #queue = new SerialQueue()
  /** The states with newer files, keyed by path. */
  readonly #kept = new Map<string, KeptNewerFiles>()
  #isComparing = false
  #stopKeeping: (() => void) | undefined

  constructor(components: KeptBranchesComponents, init: { peerId: string }) {
    super()
    this.#components = components
    this.#peerId = init.peerId
    const step = async (signal: AbortSignal) => {
      if (this.#kept.size > 0) await this.review({ signal })
      return undefined
    }
    this.worker = new PacedWorker({ ...systemTime, log: components.log }, step, {
      name: 'kept-branches',
      share: RECHECK_SHARE,
      retryMinMs: RECHECK_MS,
      follow: (worker) => [
        components.metadata.onApplied(() => this.#kept.size > 0 && worker.wakeWithin(RECHECK_MS)),
      ],
      onError: (err) => components.log.debug({ err }, 'could not compare a former state'),
    })
  }

  /** Reports the newer files, or that it is not known yet whether there are any. */
  facts(): Fact[] {
    const [largest] = this.known().sort((a, b) => b.count - a.count)
    if (largest !== undefined) return [{ code: 'newer-files', ...largest }]
    return this.#isComparing ? [{ code: 'comparing-histories' }] : []
  }

  /**
   * Compares every unreviewed state of this drive with the current one. It must have resolved before
   * this member drops any placement of a former state.
   *
   * @returns the files that are kept, for each state that has any
   * @throws UNAVAILABLE without a quorum
   */
  review(options: AbortOptions = {}): Promise<KeptNewerFiles[]> {
    return this.#queue.run(async () => {
      const states = await this.#unreviewed(options)
      for (const state of states) await this.#compare(state, options)
      this.#isComparing = false
      // Nothing is released before all states are known, because they may need the same data.
      for (const state of states.filter(({ path }) => !this.#kept.has(path))) {
        await this.#settle(state, options)
      }
      return this.known()
    })
  }

  /** Returns the kept files, and reviews the states first only if that has not happened yet. */
  async list(options: AbortOptions = {}): Promise<KeptNewerFiles[]> {
    const states = await this.#unreviewed(options)
    return states.every(({ path }) => this.#kept.has(path)) ? this.known() : this.review(options)
  }

  /** Returns the result of the last {@link review}. */
  known(): KeptNewerFiles[] {
    return [...this.#kept.values()]
  }

  /** Imports the kept files. A state's review ends once all of its files are on the drive. */
  async import(options: ImportNewerOptions): Promise<void> {
    await this.review(options)
    await this.#queue.run(async () => {
      for (const state of await this.#unreviewed(options)) {
        const { failure } = this.#kept.get(state.path) ?? {}
        if (failure !== undefined) {
          await options.onFile({ path: state.path, sizeBytes: 0, failure })
          continue
        }
        const failed = await this.#open(state, (view) =>
          importNewer(this.#components, this.#readable(view), options),
        )
        if (failed === 0) await this.#settle(state, options)
      }
    })
  }

  /** Gives up the kept files, so that garbage collection frees their data. */
  async discard(options: AbortOptions = {}): Promise<void> {
    await this.review(options)
    await this.#queue.run(async () => {
      for (const state of await this.#unreviewed(options))
        await this.#settle(state, { ...options, discards: true })
    })
  }

  /** Lists the unreviewed states of this drive. Those of other drives wait for a later join. */
  async #unreviewed(options: AbortOptions): Promise<FormerState[]> {
    const { metadata, cluster } = this.#components
    const all = await cluster.unreviewedStates()
    if (all.length > 0) {
      this.#isComparing ||= all.some(({ path }) => !this.#kept.has(path))
      await metadata.read(options)
    }
    const related = all.filter(({ lineage }) => areRelated(lineage, cluster.lineage))
    for (const path of this.#kept.keys())
      if (related.every((state) => state.path !== path)) this.#note(path, undefined)
    this.#isComparing = related.some(({ path }) => !this.#kept.has(path))
    return related
  }

  async #compare(state: FormerState, options: AbortOptions): Promise<void> {
    const drive = await this.#components.metadata.read(options)
    const found = await this.#open(state, async (view): Promise<KeptNewerFiles> => {
      const newer = await summarizeNewer({ view }, { view: drive }, options)
      if (newer.count > 0) await this.#hold(state, view, options)
      return newer
    }).catch(async (error) => {
      // The drive's replica may have been closed or replaced in the meantime.
      if ((await this.#components.metadata.read(options)) !== drive) throw error
      await this.#hold(state, undefined, options)
      return { count: 0, sizeBytes: 0, examples: [], failure: toDpsError(error).message }
    })
    this.#note(state.path, found.count > 0 || found.failure !== undefined ? found : undefined)
  }

  #note(path: string, files: KeptNewerFiles | undefined): void {
    if (files === undefined) this.#kept.delete(path)
    else this.#kept.set(path, files)
    if (this.#kept.size > 0) this.#stopKeeping ??= this.#components.references.keepFormer()
    else {
      this.#stopKeeping?.()
      this.#stopKeeping = undefined
    }
  }

  /**
   * Holds everything that the state had placed on this member, because newer files may share
   * segments and slices with files that the drive deletes later.
   */
  async #hold(state: FormerState, view: View | undefined, options: AbortOptions): Promise<void> {
    if (state.isHeld) return
    const { references, store } = this.#components
    const clusterId = state.lineage.at(-1)!
    let batch: CID[] = []
    for await (const { cid } of references.placed(options)) {
      if (batch.push(cid) < BATCH) continue
      await references.holdFormer(batch, clusterId)
      batch = []
    }
    await references.holdFormer(batch, clusterId)
    // The last writes may not have been recorded as placements yet.
    for await (const fileIds of view ? contentsPlacedOn(view, this.#peerId, options) : []) {
      const cids = fileIds.map(cidOfBytes)
      const isStored = await store.has(cids.map(digestOf))
      await references.holdFormer(
        cids.filter((_, at) => isStored[at]),
        clusterId,
      )
    }
    await markUnreviewed({ ...state, isHeld: true })
  }

  /**
   * Ends a state's review, and hands the drive the data that it knows. The rest, such as the trash
   * and earlier versions, stays until `gc --former`, unless a person `discards` it.
   */
  async #settle(
    state: FormerState,
    { discards = false, ...options }: AbortOptions & { discards?: boolean },
  ): Promise<void> {
    const { metadata, references, placementSync, isRestoring, log } = this.#components
    const of = state.lineage.at(-1)!
    this.#note(state.path, undefined)
    await placementSync.claimFormer(of, options)
    await markReviewed(state)
    if (!discards) return
    log.warn({ state: state.path, reason: 'the owner has discarded them' }, 'releasing newer files')
    if (isRestoring()) return
    const view = await metadata.read(options)
    const select = async (cids: CID[]) => cids.filter(({ bytes }) => !contentOf(view, bytes))
    await references.releaseFormer({ ...options, of, select })
  }

  #open<T>(state: FormerState, use: (view: View) => Promise<T>): Promise<T> {
    return withFormerState(state, () => this.#components.memberKeys.keys, use)
  }

  /** Reads a former state's files from this member and the others, wherever that state had them. */
  #readable(view: View): ReadableBranch {
    const { store, network } = this.#components
    const components = {
      ...{ store, network, openExtents: new OpenExtents({ store, network }) },
      metadata: { read: async () => view },
      isConnected: (peerId: string) =>
        peerId !== this.#peerId && this.#components.isConnected(peerId),
    }
    return {
      view,
      open: (root) => {
        const members = network.openSession(root, { timeoutMs: STALL_MS, membersOnly: true })
        const session = new ExtentSession(components, root, members)
        return {
          load: async (cid, where) =>
            (await getIfIntact(store, digestOf(cid))) ??
            (await session.fetch({ cid, offset: where?.offset })),
          close: () => session.close(),
        }
      },
    }
  }
}

/**
 * Opens a former state without modifying it, and closes it after `use`.
 *
 * @param keys returns the keys of an encrypted history
 * @throws DATA_LOSS if no file names can be read from it
 */
export function withFormerState<T>(
  { path }: FormerState,
  keys: () => HistoryKeys,
  use: (view: View) => Promise<T>,
): Promise<T> {
  return withScratchFolder(async (scratch) => {
    const saved = await readSavedMetadata(path, scratch)
    if (saved === undefined) throw new DpsError('DATA_LOSS', `${path} is empty`)
    const { view } = await saved.open(keys)
    return await use(view).finally(() => view.close())
  })
}
