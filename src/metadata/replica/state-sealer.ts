/**
 * Computes the roots of sealed states in the background, and signs their blocks. States that this node has not
 * computed itself are fetched from other members.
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
import {
  type CutRule,
  cutRule,
  type HistoryKey,
  type HistoryKeys,
  type NewPage,
  type PageName,
  TreeBuilder,
} from '../../chain/index.js'
import type { Log } from '../../observability/index.js'
import type { SealRecord } from '../../wire/state/types.js'
import type { MetadataClient } from '../client/index.js'
import {
  epochPosition,
  type Getter,
  hasPassed,
  type MetadataMachine,
  StateValue,
  type StoredSnapshot,
  type View,
} from '../machine/index.js'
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
  type ChangeJournal,
  type ComparedUpTo,
  changedSince,
  comparedUpTo,
} from './change-journal.js'
import { comparePart, nextTree, type Pace } from './next-tree.js'
import type { PageStore } from './page-store.js'
import { nameOfKey, sealedRows } from './sealed-rows.js'
import { type OtherMembers, StateFetcher } from './state-fetcher.js'
import type { StoredPages } from './stored-pages.js'

export interface StateSealerComponents {
  metadata: Pick<MetadataClient, 'execute'>
  signer: BlockSigner
  /** Undefined: this node can't ask other members for pages. */
  others?: OtherMembers
  /** Undefined: the pages are never encrypted. */
  memberKeys?: KeySource
  /** The current state. */
  state(): Getter & Pick<MetadataMachine, 'snapshot'>
  /** Called when a majority has signed another root than this node has computed for the same block. */
  onDiverged(message: string): void
  pages: Pick<StoredPages, 'open' | 'reopen' | 'fileDamage' | 'salvaged'>
  journal: Pick<ChangeJournal, 'noteStored'>
  clock: Clock
  timers: Timers
  log: Log
}

/** Provides the key with which the pages are encrypted. */
export interface KeySource {
  /** The keys that this node knows. */
  readonly keys: HistoryKeys
  /** The key that the cluster uses, if it encrypts its history. */
  current(state: Getter, options: AbortOptions): Promise<HistoryKey | undefined>
}

export interface BlockSigner {
  readonly peerId: string
  /** @returns an Ed25519 signature (RFC 8032), 64 bytes */
  sign(bytes: Uint8Array): Promise<Uint8Array> | Uint8Array
}

/** Work for this long, then rest three times as long: the log's writes must not wait. */
const SLICE_MS = 4
const REST_FACTOR = 3
/** The machine may have slept during the work. */
const REST_MS_MAX = 1_000
/** New pages are written when there are this many, while the first tree is built. */
const PAGES_MAX = 512
/** In this time, seals compare as many unchanged rows with their pages as there are files, folders and links. */
const COMPARE_PERIOD_MS = 30 * DAY_MS
/** Each seal compares at least so many, and at most those of a day. */
const COMPARED_ROWS_MIN = 1000
/** The longest time until the next attempt to get a state that no member could send. */
const RETRY_MAX_MS = 10 * 60_000

/** Works on one state at a time. A newer one replaces one that waits. */
export class StateSealer implements Part {
  readonly serviceId = 'state-sealer'
  readonly #components: StateSealerComponents
  readonly #worker: PacedWorker
  readonly #fetcher: StateFetcher
  #waiting: StoredSnapshot | undefined
  /** Why the stored states can't be encrypted. Logged once. */
  #keyProblem = ''
  /** Interrupts the fetching of older states, because a new block must not wait for them. */
  #interrupt = new AbortController()

  constructor(components: StateSealerComponents) {
    this.#components = components
    const { pages, others } = components
    this.#fetcher = new StateFetcher(others ? [pages.salvaged, others] : [pages.salvaged])
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'sealed-states',
      retryMaxMs: RETRY_MAX_MS,
      onError: (err) =>
        components.log.debug({ component: 'history', err }, 'some sealed states are still missing'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#waiting?.close()
    this.#waiting = undefined
  }

  /** @param sealed the state after the command `seal`. It is closed here */
  seal(sealed: StoredSnapshot): void {
    void this.#waiting?.close()
    this.#waiting = sealed
    this.#interrupt.abort()
    this.#worker.wake()
  }

  /** Call this when there are new blocks, or damaged pages. */
  wake(): void {
    this.#worker.wake()
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    const { pages } = this.#components
    if (pages.fileDamage !== undefined) await pages.reopen(pages.fileDamage)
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
      // Not repeated: the other voters may be a majority, and the next seal tries again.
      signal.throwIfAborted()
      const { log } = this.#components
      log.warn({ component: 'history', err }, 'could not seal the metadata')
    } finally {
      await sealed.close()
    }
    return 0
  }

  /** Encrypts the stored pages if the cluster has a new key. Until this works, no new pages are stored. */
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
        log.warn({ component: 'history', err }, `this node can't make blocks: ${message}`)
      }
      this.#keyProblem = message
      throw err
    }
  }

  /** Compares the stored states with the blocks, and fetches missing and damaged pages. */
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
    // The oldest first, because each state shares most pages with those before and after it.
    for (const block of missing) {
      await fetcher.fetch(store, block, { signal, pace: this.#pace(signal) }).catch((error) => {
        signal.throwIfAborted()
        failure = error
      })
    }
    // Without other members, another attempt would find the same pages.
    if (failure !== undefined && others?.canAsk) throw failure
    return undefined
  }

  /** Stores the pages of the current state, which older states share. */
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

  /** The state of this node is wrong. It is replaced by the state of another member. */
  async #diverge(block: SignedBlock, own: PageName, signal: AbortSignal): Promise<void> {
    const { log, onDiverged, pages, state } = this.#components
    const store = await pages.open()
    const key = await this.#fetcher.firstDifference(store, own, block.root, { signal })
    const where = key === undefined ? '' : `; the first difference is ${nameOfKey(state(), key)}`
    const message = `this node computed another state for block ${block.height} than a majority${where}`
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
   * Stores the pages of the state.
   *
   * @returns its root, or undefined if a later state is stored already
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
    // After a crash, the log may repeat a seal.
    if (last.index >= index) return store.versions.find((version) => version.index === index)?.root
    const init = { pages: store, cut, pace: this.#pace(signal) }
    const view = viewOf(snapshot)
    // Undefined if this state has replaced the one from which the pages were made, which may have been damaged.
    const compared = comparedUpTo(snapshot)
    // The pages may be from another past, if the files were restored from a backup.
    const isPast = store.position !== undefined && hasPassed(view, store.position)
    const changes =
      compared && isPast ? await changedSince(snapshot, last.index, init.pace) : undefined
    const part = compared && partToCompare(seal.block, compared)
    const key = changes && part ? await comparePart(last, { snapshot, changes }, part, init) : ''
    const update = await nextTree(last, { snapshot, changes }, init)
    await store.add(index, { ...update, position: epochPosition(view) })
    journal.noteStored(index, { timeMs, key })
    return update.root
  }

  /** Opens the pages again, because LevelDB refuses all writes after one has failed. Damaged ones are replaced. */
  async #repair(snapshot: StoredSnapshot, failure: unknown, signal: AbortSignal): Promise<void> {
    const pace = this.#pace(signal)
    // If the replica's own state is damaged, and not the pages, this throws.
    if (toDpsError(failure).code === 'DATA_LOSS') {
      for await (const _ of sealedRows(snapshot)) await pace()
    }
    const { others, pages } = this.#components
    const store = await pages.open()
    if (others?.canAsk === true && store.damaged.size > 0) {
      const isRepaired = await this.#fetcher.repairPages(store, { signal }).then(
        () => true,
        () => false,
      )
      if (isRepaired) return
    }
    await pages.reopen(failure)
  }

  /** Deletes the states that the cluster no longer keeps, unless somebody reads: then the next seal does it. */
  async #release(snapshot: StoredSnapshot, retained: ReadonlySet<number>): Promise<void> {
    const store = await this.#components.pages.open()
    for (const { index } of store.versions) {
      if (store.isRead) return
      if (index < snapshot.meta.index && !retained.has(index)) await store.remove(index)
    }
  }

  /** Builds the first tree. */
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

  /** Returns a function to be called after each small piece of work. It rests when enough was done. */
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
