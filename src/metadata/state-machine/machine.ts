/**
 * The replicated state machine of one replica. It applies committed log entries, serves reads, and
 * sends and receives snapshots.
 *
 * Each command is applied synchronously, and its writes go to an in-memory overlay, where reads see
 * them immediately. A background flush writes the overlay to the store in batches. The Raft log
 * already makes the entries durable, so delaying the flush risks only a longer replay after a
 * crash, and a key that changes often is written only once. If the overlay exceeds its memory
 * limit, applying waits for the disk.
 *
 * The main invariants are:
 *
 * - Every batch atomically includes the mark with the index that it brings the state to, so the
 *   store always holds the exact state at some log index, and `durableIndex <= appliedIndex`.
 * - A write leaves the overlay only after the store has it, so a read that merges the two misses
 *   nothing.
 * - A received snapshot is written to a new generation and replaces the current one only when it is
 *   complete.
 *
 * The machine is fail-stop. After corruption, a failed write or an unknown command, it applies and
 * writes nothing more, because skipping an entry would make it diverge from the other replicas. A
 * command that is merely rejected is not a failure, since every replica rejects it in the same way.
 */

import {
  type AbortOptions,
  assert,
  DpsError,
  raceSignal,
  SerialQueue,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import type { ScrubOptions } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import {
  type Configuration,
  changeConfiguration,
  type Entry,
  entryBytes,
  type SnapshotMeta,
  type StateInstall,
  type StateMachine,
} from '../../raft/index.js'
import type { Outcome } from '../../wire/state/types.js'
import { apply } from './apply.js'
import { decodeEntry, decodeMark, encodeMark, encodeOutcome, type StateMark } from './codec.js'
import type { HandlerLookup } from './command.js'
import { epochWrites } from './epochs.js'
import { FIRST_LEVEL, raiseLevel, readFeatureLevel, requiredLevel } from './feature-level.js'
import type { Change } from './feed.js'
import { GenerationInstall, prepareInstall } from './install.js'
import { bytesOfKey, type KeyText, keyAfter, STATE_RANGE } from './keys.js'
import { type AppliedListener, AppliedListeners } from './listeners.js'
import { bootMark, checkLevel, MARK_KEY, markAt, timeOfCommand } from './mark.js'
import { mergeRows, Overlay } from './overlay.js'
import { StoredSnapshot } from './snapshot.js'
import type { StateGeneration, StateStore, StoreWrite } from './state-store.js'
import { StateValue } from './state-value.js'
import { checkedValue, plainBytes, pooledKey, storeWrite, withChecksum } from './values.js'
import type { Getter, KeyRange, PageRange, Row, View } from './view.js'

/** How long a verification of a database file remains valid for `View.checkFiles`. */
const CHECK_VALID_MS = 10 * 60_000

export interface MachineComponents {
  store: StateStore
  handlerOf: HandlerLookup
  timers: Timers
  log: Log
  /**
   * The change feed, which receives every namespace change. It is restarted when the state is
   * opened or replaced. On opening, `restart` is also passed the state.
   */
  feed?: { restart(index: number, opened?: Getter): void; add(changes: readonly Change[]): void }
  /**
   * Validates a complete state received from another member. If this throws, the replica keeps its
   * own state.
   */
  checkReceived?(received: StateGeneration): Promise<void>
  /**
   * Called when the state's required feature level increases. The machine waits for the callback,
   * and stops if it throws.
   */
  onLevel?: ((level: number) => Promise<void>) | undefined
  /**
   * Adds rows that are local to this replica to each batch. Their keys must be outside
   * `STATE_RANGE`.
   */
  journal?: { writesFor(batch: LocalBatch): StoreWrite[] }
}

/** A batch of writes that is about to be flushed to the store. */
export interface LocalBatch {
  /** The state before the batch. */
  store: Pick<StateGeneration, 'get'>
  /** The keys that the batch writes or deletes. */
  keys: readonly KeyText[]
  /** Log index of the state before the batch. */
  from: number
  /** Log index of the state after the batch. */
  through: number
}

export interface MachineInit {
  /** The Raft configuration at log index 0. */
  boot: Configuration
  /**
   * Maximum memory, in bytes, for changes that are applied but not yet durable. Above it, applying
   * waits for the disk.
   *
   * @default 16 MiB
   */
  overlayBytesMax?: number
  /**
   * Size of unflushed changes, in bytes, that triggers an immediate flush.
   *
   * @default 4 MiB
   */
  flushBytes?: number
  /**
   * Delay between applying a change and flushing it, in milliseconds. The log already has the
   * change, so the delay only lengthens the replay after a crash. In return, flushes interfere less
   * with the log's disk syncs, and a key that changes several times is written only once.
   *
   * @default 5_000
   */
  flushDelayMs?: number
}

// Limits on the work per event loop turn. Each amounts to a few milliseconds, so that timers and
// sockets are not starved.
const APPLY_TURN_ENTRIES = 256
const APPLY_TURN_BYTES = 2 ** 16
const FLUSH_TURN_WRITES = 1024
const PAGE_ROWS = 1000
/**
 * Maximum number of pages read with one cursor. It is a compromise: an open cursor keeps
 * overwritten records on disk, while each new cursor uses memory until it is garbage collected.
 */
const CURSOR_PAGES = 32

/**
 * Applies committed log entries to the replicated state. Reads see the changes immediately, while
 * the disk receives them in batches. Each batch includes the mark with the index that the state has
 * reached, so the data and its index stay consistent after a crash.
 */
export class MetadataMachine implements StateMachine, View {
  readonly #components: MachineComponents
  readonly #init: Required<MachineInit>
  readonly #overlay = new Overlay()
  readonly #durableListeners = new Set<() => void>()
  readonly #appliedListeners = new AppliedListeners()
  /** Callbacks to run at the end of a flush, before the next one can start. */
  #atRest: (() => void)[] = []
  /** Resolvers of the calls that are waiting for the current flush to finish. */
  #settled: (() => void)[] = []
  #current: StateGeneration | undefined
  /** The state's current position. The object is immutable, so a flush can hold on to it. */
  #mark: StateMark
  /** The position of the state on disk. Invariant: durable.index <= mark.index. */
  #durable: StateMark
  #flushing = false
  #cancelFlush: (() => void) | undefined
  #install: GenerationInstall | undefined
  /**
   * Number of the generation that `#install` writes to, or that an earlier snapshot install left
   * behind. Never refers to a generation that is being adopted.
   */
  #unfinished: number | undefined
  /**
   * Whether a new snapshot install starts from a copy of the current state. Set to false after an
   * install has filled the disk.
   */
  #copiesOwnRows = true
  /** Serializes starting and discarding snapshot installs. */
  readonly #beginning = new SerialQueue()
  #failure: DpsError | undefined
  /** The highest feature level that has been reported to `onLevel`. */
  #reportedLevel = FIRST_LEVEL

  constructor(components: MachineComponents, init: MachineInit) {
    this.#components = components
    this.#init = {
      overlayBytesMax: 16 * 2 ** 20,
      flushBytes: 4 * 2 ** 20,
      flushDelayMs: 5_000,
      ...init,
    }
    this.#mark = bootMark(init.boot)
    this.#durable = this.#mark
  }

  /** Index of the last applied log entry, as seen by reads. */
  get appliedIndex(): number {
    return this.#mark.index
  }

  /** Index of the last log entry whose changes are on disk. It never exceeds `appliedIndex`. */
  get durableIndex(): number {
    return this.#durable.index
  }

  /** The configuration, term and time at `appliedIndex`. */
  get mark(): StateMark {
    return this.#mark
  }

  /** The error that stopped the machine, if any. */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /** True if corruption was detected, which means that the state on disk can no longer be used. */
  get isCorrupt(): boolean {
    return this.#failure?.code === 'DATA_LOSS'
  }

  /** Estimated memory, in bytes, used by changes that are not on disk yet. */
  get overlayBytes(): number {
    return this.#overlay.bytes
  }

  /**
   * Registers a listener that is called when `durableIndex` advances, and when the machine fails.
   */
  onDurable(listener: () => void): void {
    this.#durableListeners.add(listener)
  }

  /**
   * Registers a listener for applied writes, optionally limited to keys with the given prefixes.
   *
   * @returns a function that removes the listener
   */
  onApplied(listener: AppliedListener, prefixes?: readonly KeyText[]): () => void {
    return this.#appliedListeners.add(listener, prefixes)
  }

  /**
   * Opens the given generation of the state and deletes all others, except the newest unfinished
   * install, whose rows can be reused.
   *
   * @throws DATA_LOSS if the state is corrupt
   * @throws UNIMPLEMENTED if a newer program wrote it
   */
  async open(generation: number, options: AbortOptions = {}): Promise<void> {
    const { store } = this.#components
    const found = await store.generations(options)
    this.#unfinished = found.findLast((other) => other > generation)
    for (const other of found) {
      if (other !== generation && other !== this.#unfinished) await store.remove(other, options)
    }
    const current = await this.#openGeneration(generation, options).catch((error) => {
      throw this.#fail(error)
    })
    try {
      this.#mark = await this.#readMark(current)
      if (this.#mark.level > this.#reportedLevel) await this.#reportLevel(this.#mark)
    } catch (error) {
      await current.close()
      throw this.#fail(error)
    }
    this.#durable = this.#mark
    this.#current = current
    this.#components.feed?.restart(this.#mark.index, this)
  }

  async #reportLevel({ level }: StateMark): Promise<void> {
    await this.#components.onLevel?.(level)
    this.#reportedLevel = level
  }

  #openGeneration(generation: number, options: AbortOptions): Promise<StateGeneration> {
    const onCorruption = (error: DpsError) => {
      if (this.#current?.generation === generation) this.#fail(error)
    }
    return this.#components.store.open(generation, { ...options, onCorruption })
  }

  async #readMark(store: StateGeneration): Promise<StateMark> {
    const stored = store.get(MARK_KEY)
    if (stored !== undefined) {
      const mark = decodeMark(checkedValue(MARK_KEY, stored))
      checkLevel(mark)
      return mark
    }
    const cursor = store.cursor(STATE_RANGE)
    const [row] = await cursor.next(1)
    await cursor.close()
    if (row === undefined) return bootMark(this.#init.boot)
    throw new DpsError('DATA_LOSS', `state ${store.generation} is corrupt: its mark is missing`)
  }

  /**
   * Returns the current value of a key, including changes that are not on disk yet.
   *
   * @throws DATA_LOSS if the record is corrupt
   */
  get(key: KeyText): StateValue | undefined {
    const write = this.#overlay.get(key)
    if (write !== undefined) return write.value
    const known = this.#overlay.known(key)
    if (known instanceof StateValue) return known
    // A closed state must throw instead of reporting a key as missing, because a missing key could
    // cause a copy of a file to be freed.
    const store = this.#generation()
    if (known === 'nothing') return undefined
    const bytes = pooledKey(key)
    const stored = store.get(bytes)
    const value = stored && StateValue.ofBytes(this.#open(bytes, stored))
    this.#overlay.learn(key, value ?? 'nothing')
    return value
  }

  /**
   * Verifies the database files that cover the given keys, or all files, unless they were verified
   * in the last ten minutes.
   */
  checkFiles(keys?: readonly KeyText[]): Promise<void> {
    const spans = keys?.map((key) => bytesOfKey(key)).map((gte) => ({ gte, lt: keyAfter(gte) }))
    return this.scrub({ validMs: CHECK_VALID_MS, ...(spans && { spans }) })
  }

  /**
   * Reads and verifies the database files of the state now.
   *
   * @throws DATA_LOSS if they are corrupt
   * @throws UNAVAILABLE if they can't be read
   */
  async scrub(options?: ScrubOptions): Promise<void> {
    await this.#generation().scrub?.(options)
    if (this.isCorrupt) throw this.#failure
  }

  /** Returns the size of the state on disk, in bytes. */
  async sizeBytes(): Promise<number> {
    return (await this.#generation().sizeBytes?.()) ?? 0
  }

  /**
   * Verifies the checksum of a stored value and returns the value. Corruption in any record stops
   * the whole replica, even if it was only found by a read.
   */
  #open(key: Uint8Array, stored: Uint8Array): Uint8Array {
    try {
      return checkedValue(key, stored)
    } catch (error) {
      throw this.#fail(error)
    }
  }

  /**
   * Yields the rows of a range in pages, merging the store with the changes that are not on disk
   * yet. See {@link View.range} for the consistency guarantees.
   */
  async *range(
    range: KeyRange,
    { signal }: AbortOptions = {},
  ): AsyncGenerator<readonly Row[], void, undefined> {
    let { gte, lt, limit: left = Number.POSITIVE_INFINITY } = range
    const { reverse = false } = range
    while (left > 0) {
      const store = this.#generation()
      // Create the cursor and read the overlay in the same turn. A write leaves the overlay only
      // once the store has it, so every write is in at least one of the two.
      const cursor = store.cursor({ gte, lt, reverse })
      const writes = this.#overlay.within({ gte, lt, reverse })
      try {
        for (let page = 0; page < CURSOR_PAGES; page++) {
          signal?.throwIfAborted()
          const page = await cursor.next(Math.min(PAGE_ROWS, left))
          const stored = page.map(([key, value]): Row => [plainBytes(key), this.#open(key, value)])
          const rows = mergeRows(stored, writes, reverse).slice(0, left)
          left -= rows.length
          for (let at = 0; at < rows.length; at += PAGE_ROWS) yield rows.slice(at, at + PAGE_ROWS)
          if (left === 0 || stored.length === 0) return
          const [through] = stored.at(-1)!
          if (reverse) lt = through
          else gte = keyAfter(through)
        }
      } catch (error) {
        // If the state was replaced during the read, continue in the new one.
        if (this.#current === store || this.#current === undefined) throw error
      } finally {
        await cursor.close()
      }
    }
  }

  /**
   * Reads one page of a range and passes it to `use` synchronously, so that the rows and any `get`
   * calls in `use` see the same state.
   */
  async page<T>(
    { gte, lt, limit }: PageRange,
    use: (rows: readonly Row[], next: Uint8Array | undefined) => T,
    { signal }: AbortOptions = {},
  ): Promise<T> {
    for (;;) {
      signal?.throwIfAborted()
      const store = this.#generation()
      const durable = this.#durable
      const cursor = store.cursor({ gte, lt, reverse: false })
      const stored: Row[] = []
      try {
        for (;;) {
          const fetched = await cursor.next(limit)
          // If a flush has finished in the meantime, its writes are neither in the overlay nor
          // visible to the cursor, so read the page again.
          if (this.#durable !== durable || this.#current !== store) break
          for (const [key, value] of fetched) {
            stored.push([plainBytes(key), this.#open(key, value)])
          }
          const isLast = fetched.length === 0
          if (!isLast && stored.length < limit) continue
          const through = isLast ? lt : keyAfter(stored.at(-1)![0])
          // Read the overlay only now, so that all rows reflect this moment.
          const writes = this.#overlay.within({ gte, lt: through })
          const rows = mergeRows(stored, writes, false)
          rows.push(...mergeRows([], writes, false))
          if (rows.length < limit && !isLast) continue
          const page = rows.slice(0, limit)
          return use(page, page.length < limit ? undefined : keyAfter(page.at(-1)![0]))
        }
      } catch (error) {
        if (this.#current === store || this.#current === undefined) throw error
      } finally {
        await cursor.close()
      }
    }
  }

  /**
   * Applies consecutive log entries in order, yielding to the event loop regularly. It resolves
   * when reads see the changes, which may be before they are durable. Any error stops the machine
   * permanently.
   *
   * @returns the encoded outcome of each command, and undefined for each entry that is not a
   *   command
   */
  async apply(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]> {
    const results: (Uint8Array | undefined)[] = []
    const keys: KeyText[] = []
    let turnEntries = 0
    let turnBytes = 0
    try {
      for (const entry of entries) {
        if (turnEntries >= APPLY_TURN_ENTRIES || turnBytes >= APPLY_TURN_BYTES) {
          this.#announce(keys.splice(0))
          await this.#components.timers.settle()
          turnEntries = 0
          turnBytes = 0
        }
        turnEntries++
        turnBytes += entryBytes(entry)
        // After a failed flush the overlay never shrinks, so don't wait for it.
        while (this.#failure === undefined && this.#overlay.bytes > this.#init.overlayBytesMax) {
          this.#announce(keys.splice(0))
          await this.#flushOnce()
        }
        if (this.#failure !== undefined) throw this.#failure
        results.push(this.#applyOne(entry, keys))
      }
      if (this.#mark.level > this.#reportedLevel) await this.#reportLevel(this.#mark)
    } catch (error) {
      throw this.#fail(error)
    }
    this.#announce(keys)
    this.#scheduleFlush()
    if (entries.length > 0 && this.#isInstallNeedless) {
      // Ignore a failure, because the next startup finds the leftover generation again.
      void this.#beginning
        .run(async () => (this.#isInstallNeedless ? this.#discardInstall() : undefined))
        .catch(() => {})
    }
    return results
  }

  /**
   * True if an unfinished snapshot install is no longer needed, because the replica has already
   * reached its index or the transfer was abandoned. Meaningful only while the replica is applying
   * entries.
   */
  get #isInstallNeedless(): boolean {
    return this.#unfinished !== undefined && (this.#install?.meta.index ?? 0) <= this.#mark.index
  }

  #applyOne(entry: Entry, keys: KeyText[]): Uint8Array | undefined {
    const { index, term } = entry
    const mark = this.#mark
    assert(index === mark.index + 1, `entry ${index} after ${mark.index}`)
    if (entry.kind !== 'command') this.#noteEpoch(entry, keys)
    if (entry.kind === 'config') {
      const configuration = changeConfiguration(mark.configuration, entry.change)
      this.#mark = markAt(mark, index, term, mark.timeMs, configuration)
      return undefined
    }
    if (entry.kind === 'noop') {
      this.#mark = markAt(mark, index, term, mark.timeMs)
      return undefined
    }
    const decoded = unlessMalformed(entry.data)
    this.#noteEpoch(entry, keys, 'status' in decoded ? undefined : decoded.timeMs)
    if ('status' in decoded) {
      this.#mark = markAt(mark, index, term, mark.timeMs)
      return encodeOutcome(decoded)
    }
    const { confirmedMs, proposal } = decoded
    const isCorrection = this.#components.handlerOf(proposal).type === 'correctTime'
    const { timeMs, isTimeEstimated } = timeOfCommand(decoded, isCorrection ? 0 : mark.timeMs)
    const { voters } = mark.configuration
    const logged = { index, term, timeMs, confirmedMs, isTimeEstimated, voters, proposal }
    const { writes, changes, result } = apply(this, logged, this.#components.handlerOf)
    this.#overlay.add(writes)
    const raised = proposal.tag === raiseLevel.tag ? readFeatureLevel(this) : FIRST_LEVEL
    const level = Math.max(mark.level, requiredLevel(proposal), raised)
    const unconfirmedMs = timeMs - (confirmedMs ?? timeMs)
    this.#mark = markAt({ ...mark, level, unconfirmedMs }, index, term, timeMs)
    this.#components.feed?.add(changes)
    if (this.#appliedListeners.size > 0) {
      for (const key of writes.keys()) keys.push(key)
    }
    return result
  }

  #noteEpoch(entry: Entry, keys: KeyText[], leaderMs?: number): void {
    const writes = epochWrites(this, entry, leaderMs)
    if (writes === undefined) return
    this.#overlay.add(writes)
    keys.push(...writes.keys())
  }

  #announce(keys: readonly KeyText[] | 'all'): void {
    if (keys.length === 0) return
    this.#appliedListeners.announce(keys, this)
  }

  /**
   * Stops the machine, so that it no longer applies entries or writes to disk. The state remains
   * readable.
   */
  #fail(error: unknown): DpsError {
    if (this.#failure === undefined) {
      this.#failure = toDpsError(error)
      this.#components.log.error(
        { component: 'metadata', err: this.#failure, index: this.#mark.index },
        'the state machine stopped',
      )
      this.#cancelFlush?.()
      for (const listener of this.#durableListeners) listener()
    }
    return this.#failure
  }

  #scheduleFlush(): void {
    if (this.#flushing || this.#failure !== undefined) return
    if (this.#overlay.waitingBytes >= this.#init.flushBytes) {
      void this.#flushOnce()
    } else if (this.#mark.index > this.#durable.index) {
      this.#cancelFlush ??= this.#components.timers.after(this.#init.flushDelayMs, () => {
        this.#cancelFlush = undefined
        void this.#flushOnce()
      })
    }
  }

  /** Waits for the flush that is in progress, or starts one and waits for it. */
  async #flushOnce(): Promise<void> {
    if (this.#flushing) return new Promise((resolve) => this.#settled.push(resolve))
    if (this.#failure !== undefined || this.#mark.index === this.#durable.index) return
    this.#cancelFlush?.()
    this.#cancelFlush = undefined
    this.#flushing = true
    const mark = this.#mark
    try {
      await this.#generation().write(await this.#batch(mark))
      this.#overlay.written()
      this.#durable = mark
    } catch (error) {
      this.#fail(error)
    }
    this.#flushing = false
    for (const rest of this.#atRest.splice(0)) rest()
    for (const settle of this.#settled.splice(0)) settle()
    if (this.#failure === undefined) for (const listener of this.#durableListeners) listener()
    this.#scheduleFlush()
  }

  async #batch(mark: StateMark): Promise<StoreWrite[]> {
    const writes = [...this.#overlay.take()]
    const batch =
      this.#components.journal?.writesFor({
        store: this.#generation(),
        keys: writes.map(({ key }) => key),
        from: this.#durable.index,
        through: mark.index,
      }) ?? []
    for (const { key, value } of writes) {
      batch.push(storeWrite(key, value))
      if (batch.length % FLUSH_TURN_WRITES === 0) await this.#components.timers.settle()
    }
    batch.push({ key: MARK_KEY, value: withChecksum(MARK_KEY, encodeMark(mark)) })
    return batch
  }

  /**
   * Returns a consistent snapshot of the state on disk, first flushing everything that has been
   * applied so far. The caller must close it.
   */
  async snapshot({ signal }: AbortOptions = {}): Promise<StoredSnapshot> {
    const wanted = this.#mark.index
    const open = (key: Uint8Array, stored: Uint8Array) => this.#open(key, stored)
    let snapshot: StoredSnapshot | undefined
    // The store is guaranteed to match the durable mark only between flushes.
    const take = () => {
      if (snapshot !== undefined || this.#failure !== undefined) return
      if (this.#durable.index < wanted) this.#atRest.push(take)
      else snapshot = new StoredSnapshot(this.#durable, this.#generation().snapshot(), open)
    }
    if (this.#flushing || this.#durable.index < wanted) this.#atRest.push(take)
    else take()
    while (snapshot === undefined) {
      await this.#flushOnce()
      if (this.#failure !== undefined) throw this.#failure
    }
    if (signal?.aborted) {
      await snapshot.close()
      throw signal.reason
    }
    return snapshot
  }

  /**
   * Starts receiving a snapshot, or resumes the install of the same snapshot. Calls are serialized
   * because all installs share one generation. If the signal aborts, the preparation continues in
   * the background for the next call, because it has to read all of this replica's rows.
   */
  install(meta: SnapshotMeta, { signal }: AbortOptions = {}): Promise<StateInstall> {
    return raceSignal(
      this.#beginning.run(() => this.#beginInstall(meta)),
      signal,
    )
  }

  async #beginInstall(meta: SnapshotMeta): Promise<StateInstall> {
    const begun = this.#install
    if (begun?.meta.index === meta.index && begun.meta.term === meta.term) return begun
    const { store, checkReceived: check } = this.#components
    const current = this.#generation()
    const own = this.#copiesOwnRows ? { store: current, open: this.#open.bind(this) } : undefined
    this.#install = undefined
    await begun?.close()
    const generation =
      this.#unfinished ?? Math.max(current.generation, ...(await store.generations())) + 1
    this.#unfinished = generation
    let opened: StateGeneration | undefined
    try {
      opened = await this.#openGeneration(generation, {})
      const summary = await prepareInstall(opened, own, () => this.#generation())
      // This does nothing once the install has been adopted or replaced, because a slower transfer
      // may still call it.
      const onAbort = async (cause?: unknown) =>
        this.#install === install ? this.#discardInstall(cause) : undefined
      const install = new GenerationInstall(opened, { meta, summary, onAbort, check })
      this.#install = install
      return install
    } catch (error) {
      await opened?.close()
      // Keep the rows on shutdown. After any other failure, they are corrupt or a full disk needs
      // their space.
      if (this.#current !== undefined) await this.#discardInstall(error)
      // Retry right away, because a full disk may also cause the replica to be reopened with a new
      // machine.
      if (own !== undefined && !this.#copiesOwnRows) return this.#beginInstall(meta)
      throw error
    }
  }

  async #discardInstall(cause?: unknown): Promise<void> {
    if (cause instanceof DpsError && cause.code === 'RESOURCE_EXHAUSTED')
      this.#copiesOwnRows = false
    const install = this.#install
    const generation = this.#unfinished
    this.#install = undefined
    this.#unfinished = undefined
    await install?.close()
    if (generation !== undefined) await this.#components.store.remove(generation)
  }

  /**
   * Replaces the current state with a fully received snapshot, notifies the listeners, and deletes
   * the previous generation.
   */
  async adopt(install: StateInstall): Promise<void> {
    assert(install === this.#install, 'only the begun install is adopted')
    const { mark, store } = this.#install
    assert(mark !== undefined, 'only a finished install is adopted')
    // From here on the install can't be aborted.
    this.#install = undefined
    this.#unfinished = undefined
    if (mark.level > this.#reportedLevel)
      await this.#reportLevel(mark).catch((error) => this.#fail(error))
    while (this.#flushing) await this.#flushOnce()
    if (this.#failure !== undefined) {
      await store.close()
      throw this.#failure
    }
    const old = this.#generation()
    this.#cancelFlush?.()
    this.#cancelFlush = undefined
    this.#overlay.clear()
    this.#current = store
    this.#copiesOwnRows = true
    this.#mark = mark
    this.#durable = mark
    this.#announce('all')
    this.#components.feed?.restart(mark.index)
    for (const listener of this.#durableListeners) listener()
    await old.close()
    await this.#components.store.remove(old.generation)
  }

  /** Closes the state, first flushing all applied changes unless the machine has failed. */
  async close(): Promise<void> {
    const current = this.#current
    if (current === undefined) return
    while (this.#failure === undefined && this.#durable.index < this.#mark.index) {
      await this.#flushOnce()
    }
    while (this.#flushing) await this.#flushOnce()
    this.#current = undefined
    await this.#beginning.settled()
    await this.#install?.close()
    this.#install = undefined
    await current.close()
  }

  #generation(): StateGeneration {
    if (this.#current === undefined) throw new DpsError('UNAVAILABLE', 'the state is not open')
    return this.#current
  }
}

/**
 * Decodes a log entry, or returns a `refused` outcome if it is malformed. Every replica rejects a
 * malformed entry in the same way, so it doesn't have to stop them.
 */
function unlessMalformed(data: Uint8Array): ReturnType<typeof decodeEntry> | Outcome {
  try {
    return decodeEntry(data)
  } catch (error) {
    if (!(error instanceof DpsError) || error.code !== 'INVALID_ARGUMENT') throw error
    return { status: 'refused', code: error.code, message: error.message, hint: '' }
  }
}
