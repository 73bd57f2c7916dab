/**
 * Computes the roots of sealed states in the background, and signs their blocks.
 *
 * When a `seal` command is applied, the state machine hands over a snapshot of the state at exactly
 * that log index. Every member builds the tree from its own snapshot, and each voter signs the root
 * that it computed. A block exists once a majority has signed the same root, so sealing also
 * cross-checks the replicas. A member whose root differs from the block's has diverged, and reports
 * this through `onDiverged`.
 *
 * Only the first tree is built from scratch. Later trees are derived from the previous one using
 * the change journal, with a full comparison as the fallback if the journal is incomplete or the
 * stored pages may belong to a diverged history. Each incremental seal also compares a rolling
 * range of unchanged rows, so that a record that is wrong on one member is eventually detected.
 *
 * When no seal is pending, the worker fetches the retained states that this node didn't compute
 * itself, and repairs corrupt pages. It uses salvaged pages first, and then the other members. A
 * new seal interrupts this, because a block must not wait for older states. A failed seal is
 * retried once after repairing the store and then dropped, because the other voters may still form
 * a majority.
 *
 * A single worker performs all changes to the page store, which therefore needs no locking. The
 * worker runs in slices of a few milliseconds with pauses in between, so that it doesn't delay
 * writes to the Raft log. If the history is encrypted, no new pages are stored until the current
 * key is available.
 */
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DpsError,
  delay,
  PacedWorker,
  type Part,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import {
  type CutRule,
  cutRule,
  type HistoryKey,
  type HistoryKeys,
  type NewPage,
  type PageName,
  TreeBuilder,
} from '../../signed-history/index.js'
import type { SealRecord } from '../../wire/state/types.js'
import type { MetadataClient } from '../client/index.js'
import {
  blockAt,
  blockText,
  RETAINED,
  RETAINED_KEY,
  readSeal,
  retainedBlocks,
  SEAL_KEY,
  SEALS,
  type SignedBlock,
} from '../seals/index.js'
import {
  epochPosition,
  type Getter,
  isInHistory,
  type MetadataMachine,
  StateValue,
  type StoredSnapshot,
  type View,
} from '../state-machine/index.js'
import {
  type ChangeJournal,
  type ComparedUpTo,
  changedSince,
  comparedUpTo,
} from './change-journal.js'
import { comparePart, nextTree, type Pace } from './next-tree.js'
import type { PageStore } from './page-store.js'
import { nameOfKey, sealedRows } from './sealed-rows.js'
import { type RemotePageSource, StateFetcher } from './state-fetcher.js'
import type { StoredPages } from './stored-pages.js'

export interface StateSealerComponents {
  metadata: Pick<MetadataClient, 'execute'>
  signer: BlockSigner
  /**
   * The source of missing pages. If undefined, this node can't request pages from other members.
   */
  others?: RemotePageSource
  /** The source of encryption keys. If undefined, pages are never encrypted. */
  memberKeys?: KeySource
  /** Returns the current state. */
  state(): Getter & Pick<MetadataMachine, 'snapshot'>
  /**
   * Called when a majority has signed a different root than the one that this node computed for the
   * same block.
   */
  onDiverged(message: string): void
  pages: Pick<StoredPages, 'open' | 'reopen' | 'fileCorruption' | 'salvaged'>
  journal: Pick<ChangeJournal, 'noteStored'>
  clock: Clock
  timers: Timers
  log: Log
}

/** Provides the key used to encrypt pages. */
export interface KeySource {
  /** The keys known to this node. */
  readonly keys: HistoryKeys
  /** Returns the cluster's current key, or undefined if its history is not encrypted. */
  current(state: Getter, options: AbortOptions): Promise<HistoryKey | undefined>
}

export interface BlockSigner {
  readonly peerId: string
  /**
   * Signs `bytes` with this node's key.
   *
   * @returns a 64-byte Ed25519 signature (RFC 8032)
   */
  sign(bytes: Uint8Array): Promise<Uint8Array> | Uint8Array
}

/**
 * How long the sealer works between pauses. Each pause is three times as long as the work before
 * it, so that log writes aren't delayed.
 */
const SLICE_MS = 4
const REST_FACTOR = 3
/**
 * Maximum duration of a throttling pause. The cap is needed because the measured work time is
 * inflated if the machine was suspended.
 */
const REST_MS_MAX = 1_000
/** Number of new pages to buffer before writing them, while the first tree is being built. */
const PAGES_MAX = 512
/**
 * Time in which the rolling comparison covers the whole namespace. Over this period, seals check as
 * many unchanged rows against their pages as there are files, folders and links.
 */
const COMPARE_PERIOD_MS = 30 * DAY_MS
/**
 * Minimum number of unchanged rows that each seal checks against the stored pages. The maximum is
 * one day's worth of `COMPARE_PERIOD_MS`.
 */
const COMPARED_ROWS_MIN = 1000
/** Maximum delay before retrying to fetch a state that no member could provide. */
const RETRY_MAX_MS = 10 * 60_000

/**
 * Stores and signs sealed states, one at a time. A newer seal replaces one that is still waiting.
 */
export class StateSealer implements Part {
  readonly serviceId = 'state-sealer'
  readonly #components: StateSealerComponents
  readonly #worker: PacedWorker
  readonly #fetcher: StateFetcher
  #waiting: StoredSnapshot | undefined
  /**
   * Message of the last error from encrypting the stored states. It is kept so that the same error
   * is logged only once.
   */
  #keyProblem = ''
  /** Interrupts the fetching of older states, because a new block must not wait for it. */
  #interrupt = new AbortController()

  constructor(components: StateSealerComponents) {
    this.#components = components
    const { pages, others } = components
    this.#fetcher = new StateFetcher(others ? [pages.salvaged, others] : [pages.salvaged])
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'sealed-states',
      retryMaxMs: RETRY_MAX_MS,
      onError: (err) =>
        components.log.debug(
          { component: 'history', err },
          'some history snapshots are still missing',
        ),
    })
  }

  /** Starts the background worker. */
  async start(): Promise<void> {
    this.#worker.start()
  }

  /** Stops the background worker, and discards any snapshot that is still waiting to be sealed. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#waiting?.close()
    this.#waiting = undefined
  }

  /**
   * Queues a state to be stored and signed, replacing any state that is still waiting.
   *
   * @param sealed the snapshot taken after the `seal` command. The sealer takes ownership and
   *   closes it
   */
  seal(sealed: StoredSnapshot): void {
    void this.#waiting?.close()
    this.#waiting = sealed
    this.#interrupt.abort()
    this.#worker.wake()
  }

  /** Wakes the background worker. Call this when there are new blocks or corrupt pages. */
  wake(): void {
    this.#worker.wake()
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    const { pages } = this.#components
    if (pages.fileCorruption !== undefined) await pages.reopen(pages.fileCorruption)
    await this.#encrypt(signal)
    const sealed = this.#waiting
    this.#waiting = undefined
    if (sealed === undefined) {
      this.#interrupt = new AbortController()
      const { signal: interrupted } = this.#interrupt
      try {
        return await this.#complete(AbortSignal.any([signal, interrupted]))
      } catch (error) {
        if (interrupted.aborted && !signal.aborted) return 0
        throw error
      } finally {
        await pages.salvaged.close()
      }
    }
    try {
      await this.#seal(sealed, signal)
    } catch (err) {
      // Don't retry: the other voters may form a majority, and the next seal tries again.
      signal.throwIfAborted()
      const { log } = this.#components
      log.warn({ component: 'history', err }, 'could not seal the metadata')
    } finally {
      await sealed.close()
    }
    return 0
  }

  /**
   * Re-encrypts the stored pages if the cluster has a new key. No new pages are stored until this
   * succeeds.
   */
  async #encrypt(signal: AbortSignal): Promise<void> {
    const { log, memberKeys, pages, state } = this.#components
    try {
      const key = await memberKeys?.current(state(), { signal })
      if (key !== undefined) await (await pages.open()).encryptWith(key)
      this.#keyProblem = ''
    } catch (err) {
      signal.throwIfAborted()
      const { message } = toDpsError(err)
      if (message !== this.#keyProblem) {
        log.warn({ component: 'history', err }, `this node can't create history blocks: ${message}`)
      }
      this.#keyProblem = message
      throw err
    }
  }

  /** Checks the stored states against the blocks, and fetches missing and corrupt pages. */
  async #complete(signal: AbortSignal): Promise<undefined> {
    const { others, pages, state } = this.#components
    const blocks = retainedBlocks(state()).flatMap(({ height }) => blockAt(state(), height) ?? [])
    if (blocks.length === 0) return undefined
    const store = await pages.open()
    const stored = new Map(store.versions.map(({ index, root }) => [index, root]))
    const wrong = blocks.find(({ index, root }) => (stored.get(index) ?? root) !== root)
    if (wrong !== undefined) {
      await this.#diverge(wrong, stored.get(wrong.index)!, signal)
      return undefined
    }
    const fetcher = this.#fetcher
    if (!others?.canAsk && !pages.salvaged.canAsk) return undefined
    if (others?.canAsk) await fetcher.repairPages(store, { signal })
    const missing = blocks.filter(({ index }) => !stored.has(index))
    const newest = store.versions.at(-1)?.index ?? 0
    if (missing.some(({ index }) => index > newest)) await this.#storeCurrent(signal)
    let failure: unknown
    // Fetch the oldest first, because each state shares most of its pages with its neighbours.
    for (const block of missing) {
      await fetcher.fetch(store, block, { signal, pace: this.#pace(signal) }).catch((error) => {
        signal.throwIfAborted()
        failure = error
      })
    }
    // Without other members, a retry would find only the same pages.
    if (failure !== undefined && others?.canAsk) throw failure
    return undefined
  }

  /**
   * Stores the pages of the current state. Older states share most of these pages, which then don't
   * have to be fetched.
   */
  async #storeCurrent(signal: AbortSignal): Promise<void> {
    const state = this.#components.state()
    const seal = readSeal(state)
    if (seal === undefined) return
    const snapshot = await state.snapshot({ signal })
    try {
      await this.#store(snapshot, seal, signal)
    } finally {
      await snapshot.close()
    }
  }

  /**
   * Handles the discovery that this node's state is wrong: logs the first difference, sets the
   * pages aside, and calls `onDiverged` so that the state is replaced with another member's.
   */
  async #diverge(block: SignedBlock, own: PageName, signal: AbortSignal): Promise<void> {
    const { log, onDiverged, pages, state } = this.#components
    const store = await pages.open()
    const key = await this.#fetcher.firstDifference(store, own, block.root, { signal })
    const where = key === undefined ? '' : `; the first difference is ${nameOfKey(state(), key)}`
    const message = `this node computed a different state for block ${block.height} than the majority${where}`
    log.error({ component: 'history', height: block.height }, message)
    await pages.reopen(new DpsError('DATA_LOSS', message))
    onDiverged(message)
  }

  async #seal(sealed: StoredSnapshot, signal: AbortSignal): Promise<void> {
    const { metadata, signer } = this.#components
    const record = sealed.get(SEAL_KEY)
    if (record === undefined) return
    const seal = SEALS.decode(record)
    const retained = sealed.get(RETAINED_KEY)
    const blocks = retained === undefined ? [] : RETAINED.decode(retained)
    const attempt = async () => {
      const root = await this.#store(sealed, seal, signal)
      await this.#release(sealed, new Set(blocks.map(({ index }) => index)))
      return root
    }
    const root = await attempt().catch(async (error) => {
      signal.throwIfAborted()
      await this.#repair(sealed, error, signal)
      return attempt()
    })
    if (root === undefined || !seal.block.voters.includes(signer.peerId)) return
    const signature = await signer.sign(new TextEncoder().encode(blockText(seal, root)))
    const { index } = seal.block
    await metadata
      .execute({ type: 'signBlock', index, root, signer: signer.peerId, signature }, { signal })
      .catch((error) => {
        // ABORTED means that a later seal has replaced this one.
        if (toDpsError(error).code !== 'ABORTED') throw error
      })
  }

  /**
   * Builds and stores the pages of a state.
   *
   * @returns the state's root, or undefined if a later state is already stored
   */
  async #store(
    snapshot: StoredSnapshot,
    seal: SealRecord,
    signal: AbortSignal,
  ): Promise<PageName | undefined> {
    const { index } = snapshot.meta
    const cut = cutRule(seal.secret)
    const store = await this.#components.pages.open()
    const last = store.versions.at(-1)
    const { journal } = this.#components
    const { timeMs } = seal.block
    if (last === undefined) {
      const root = await this.#build(store, snapshot, cut, signal)
      journal.noteStored(index, { timeMs, key: '' })
      return root
    }
    // After a crash, replaying the log may repeat a seal.
    if (last.index >= index) return store.versions.find((version) => version.index === index)?.root
    const init = { pages: store, cut, pace: this.#pace(signal) }
    const view = viewOf(snapshot)
    // Undefined if this state has replaced the one that the pages were built from, which may have
    // been corrupt.
    const compared = comparedUpTo(snapshot)
    // The pages may belong to a diverged history if the files were restored from a backup.
    const isPast = store.position !== undefined && isInHistory(view, store.position)
    const changes =
      compared && isPast ? await changedSince(snapshot, last.index, init.pace) : undefined
    const part = compared && partToCompare(seal.block, compared)
    const key = changes && part ? await comparePart(last, { snapshot, changes }, part, init) : ''
    const update = await nextTree(last, { snapshot, changes }, init)
    await store.add(index, { ...update, position: epochPosition(view) })
    journal.noteStored(index, { timeMs, key })
    return update.root
  }

  /**
   * Recovers from a failed seal by replacing corrupt pages, or else by reopening the page store,
   * because LevelDB rejects all writes after one has failed.
   */
  async #repair(snapshot: StoredSnapshot, failure: unknown, signal: AbortSignal): Promise<void> {
    const pace = this.#pace(signal)
    // This throws if the corruption is in the replica's own state rather than in the pages.
    if (toDpsError(failure).code === 'DATA_LOSS') {
      for await (const _ of sealedRows(snapshot)) await pace()
    }
    const { others, pages } = this.#components
    const store = await pages.open()
    if (others?.canAsk === true && store.corrupt.size > 0) {
      const isRepaired = await this.#fetcher.repairPages(store, { signal }).then(
        () => true,
        () => false,
      )
      if (isRepaired) return
    }
    await pages.reopen(failure)
  }

  /**
   * Deletes the sealed states that the cluster no longer retains. If the store has active readers,
   * the deletion is deferred to the next seal.
   */
  async #release(snapshot: StoredSnapshot, retained: ReadonlySet<number>): Promise<void> {
    const store = await this.#components.pages.open()
    for (const { index } of store.versions) {
      if (store.hasReaders) return
      if (index < snapshot.meta.index && !retained.has(index)) await store.remove(index)
    }
  }

  /** Builds and stores the first tree from scratch, and returns its root. */
  async #build(
    store: PageStore,
    snapshot: StoredSnapshot,
    cut: CutRule,
    signal: AbortSignal,
  ): Promise<PageName> {
    const { index } = snapshot.meta
    const pace = this.#pace(signal)
    const pages: NewPage[] = []
    const builder = new TreeBuilder(cut, (page) => pages.push(page))
    for await (const row of sealedRows(snapshot)) {
      builder.add(row)
      if (pages.length >= PAGES_MAX) await store.addPages(index, pages.splice(0))
      await pace()
    }
    const root = builder.finish()
    await store.addPages(index, pages)
    const position = epochPosition(viewOf(snapshot))
    await store.add(index, { root, added: new Map(), removed: new Set(), position })
    return root
  }

  /**
   * Returns a function to call after each small unit of work. It pauses whenever a full slice of
   * work has been done.
   */
  #pace(signal: AbortSignal): Pace {
    const { clock } = this.#components
    let startedMs = clock.monotonicMs()
    const rest = async (tookMs: number) => {
      await delay(Math.min(REST_MS_MAX, tookMs * REST_FACTOR), { signal })
      startedMs = clock.monotonicMs()
    }
    return () => {
      const tookMs = clock.monotonicMs() - startedMs
      return tookMs < SLICE_MS ? undefined : rest(tookMs)
    }
  }
}

function partToCompare(
  { files, folders, links, timeMs }: SealRecord['block'],
  before: ComparedUpTo,
): { from: string; rows: number } {
  const share = Math.min(DAY_MS, timeMs - before.timeMs) / COMPARE_PERIOD_MS
  const rows = Math.ceil((files + folders + links) * share)
  return { from: before.key, rows: Math.max(COMPARED_ROWS_MIN, rows) }
}

function viewOf(snapshot: StoredSnapshot): Pick<View, 'get' | 'appliedIndex'> {
  const get = (key: string) => {
    const bytes = snapshot.get(key)
    return bytes && StateValue.ofBytes(bytes)
  }
  return { get, appliedIndex: snapshot.meta.index }
}
