/** The replicated state machine of one replica. */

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

/** See `View.checkFiles`. */
const CHECK_VALID_MS = 10 * 60_000

export interface MachineComponents {
  store: StateStore
  handlerOf: HandlerLookup
  timers: Timers
  log: Log
  /** Told about each change of the namespace, and when the state was opened (with this state) or replaced. */
  feed?: { restart(index: number, opened?: Getter): void; add(changes: readonly Change[]): void }
  /** Called with a complete state from another member. If it throws, this replica keeps its own. */
  checkReceived?(received: StateGeneration): Promise<void>
  /** Called when the state needs a higher feature level than before. The machine waits, and stops if it throws. */
  onLevel?: ((level: number) => Promise<void>) | undefined
  /** Adds rows to each batch that only this replica has. Their keys must be outside of `STATE_RANGE`. */
  journal?: { writesFor(batch: LocalBatch): StoreWrite[] }
}

/** A batch that is about to be written. */
export interface LocalBatch {
  /** The state before the batch. */
  store: Pick<StateGeneration, 'get'>
  /** The keys that it writes or removes. */
  keys: readonly KeyText[]
  /** The index of the state before and after it. */
  from: number
  through: number
}

export interface MachineInit {
  /** The configuration at index 0. */
  boot: Configuration
  /**
   * Limit for changes that are applied but not durable. Above it, applying waits for the disk. @default 16
   * MiB
   */
  overlayBytesMax?: number
  /** Unwritten changes of this size start a flush at once. @default 4 MiB */
  flushBytes?: number
  /**
   * Milliseconds between applying a change and writing it. The log already has the change, so the delay only
   * makes the replay after a crash longer. In return the log's disk barriers are disturbed less, and a key
   * that changes several times is written once. @default 1_000
   */
  flushDelayMs?: number
}

// Limits for one turn of the event loop, a few milliseconds each: timers and sockets must not wait longer.
const APPLY_TURN_ENTRIES = 256
const APPLY_TURN_BYTES = 2 ** 16
const FLUSH_TURN_WRITES = 1024
const PAGE_ROWS = 1000
/**
 * Pages read with one cursor. An open cursor keeps replaced records on disk, and each cursor takes some
 * memory until it is collected.
 */
const CURSOR_PAGES = 32

/**
 * Applies committed entries. Reads see them at once. The disk gets them in batches, and each batch contains
 * the mark with the index that the state has reached, so a crash never separates the two.
 */
export class MetadataMachine implements StateMachine, View {
  readonly #components: MachineComponents
  readonly #init: Required<MachineInit>
  readonly #overlay = new Overlay()
  readonly #durableListeners = new Set<() => void>()
  readonly #appliedListeners = new AppliedListeners()
  /** Callbacks that run at the end of a flush, before the next one may begin. */
  #atRest: (() => void)[] = []
  /** Resolvers of the calls that wait for the end of a flush. */
  #settled: (() => void)[] = []
  #current: StateGeneration | undefined
  /** The state's current position. The object is never changed, only replaced, so a flush can keep it. */
  #mark: StateMark
  /** The position of the state on disk. Invariant: durable.index <= mark.index. */
  #durable: StateMark
  #flushing = false
  #cancelFlush: (() => void) | undefined
  #install: GenerationInstall | undefined
  /** The generation of `#install`, or one that an earlier install has left. Never one that is being adopted. */
  #unfinished: number | undefined
  /** False after an install has filled the disk: the next ones begin without a copy of this state. */
  #copiesOwnRows = true
  /** Resolves when no install is being started. */
  readonly #beginning = new SerialQueue()
  #failure: DpsError | undefined
  /** The level that `onLevel` has got. */
  #reportedLevel = FIRST_LEVEL

  constructor(components: MachineComponents, init: MachineInit) {
    this.#components = components
    this.#init = {
      overlayBytesMax: 16 * 2 ** 20,
      flushBytes: 4 * 2 ** 20,
      flushDelayMs: 1_000,
      ...init,
    }
    this.#mark = bootMark(init.boot)
    this.#durable = this.#mark
  }

  get appliedIndex(): number {
    return this.#mark.index
  }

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

  /** True if the disk returned other bytes than were written. The state on disk can't be used any more. */
  get isDamaged(): boolean {
    return this.#failure?.code === 'DATA_LOSS'
  }

  /** Estimated memory of the changes that are not on disk yet. */
  get overlayBytes(): number {
    return this.#overlay.bytes
  }

  onDurable(listener: () => void): void {
    this.#durableListeners.add(listener)
  }

  /** @returns removes the listener */
  onApplied(listener: AppliedListener, prefixes?: readonly KeyText[]): () => void {
    return this.#appliedListeners.add(listener, prefixes)
  }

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
    const onDamage = (error: DpsError) => {
      if (this.#current?.generation === generation) this.#fail(error)
    }
    return this.#components.store.open(generation, { ...options, onDamage })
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

  get(key: KeyText): StateValue | undefined {
    const write = this.#overlay.get(key)
    if (write !== undefined) return write.value
    const known = this.#overlay.known(key)
    if (known instanceof StateValue) return known
    // A closed state never says that a key is missing, because that may release a copy.
    const store = this.#generation()
    if (known === 'nothing') return undefined
    const bytes = pooledKey(key)
    const stored = store.get(bytes)
    const value = stored && StateValue.ofBytes(this.#open(bytes, stored))
    this.#overlay.learn(key, value ?? 'nothing')
    return value
  }

  checkFiles(keys?: readonly KeyText[]): Promise<void> {
    const spans = keys?.map((key) => bytesOfKey(key)).map((gte) => ({ gte, lt: keyAfter(gte) }))
    return this.scrub({ validMs: CHECK_VALID_MS, ...(spans && { spans }) })
  }

  /** Reads and verifies the files of the state now. @throws DATA_LOSS, UNAVAILABLE */
  async scrub(options?: ScrubOptions): Promise<void> {
    await this.#generation().scrub?.(options)
    if (this.isDamaged) throw this.#failure
  }

  /** The size of the state on disk. */
  async sizeBytes(): Promise<number> {
    return (await this.#generation().sizeBytes?.()) ?? 0
  }

  /** Damage in any record stops the whole replica, even if a reader finds it. */
  #open(key: Uint8Array, stored: Uint8Array): Uint8Array {
    try {
      return checkedValue(key, stored)
    } catch (error) {
      throw this.#fail(error)
    }
  }

  async *range(
    range: KeyRange,
    { signal }: AbortOptions = {},
  ): AsyncGenerator<readonly Row[], void, undefined> {
    let { gte, lt, limit: left = Number.POSITIVE_INFINITY } = range
    const { reverse = false } = range
    while (left > 0) {
      const store = this.#generation()
      // Both are created in the same turn. A write leaves the overlay only once the store has it, so each
      // write is in at least one of them.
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
        // If another state replaced the one that was being read, continue in the new one.
        if (this.#current === store || this.#current === undefined) throw error
      } finally {
        await cursor.close()
      }
    }
  }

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
          // If a flush has ended since, its writes are no longer in the overlay, and the cursor doesn't see
          // them either: read the page again.
          if (this.#durable !== durable || this.#current !== store) break
          for (const [key, value] of fetched) {
            stored.push([plainBytes(key), this.#open(key, value)])
          }
          const isLast = fetched.length === 0
          if (!isLast && stored.length < limit) continue
          const through = isLast ? lt : keyAfter(stored.at(-1)![0])
          // Reads the overlay as it is now, so that all rows are of this moment.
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
      // After a failure, the next start finds the generation again.
      void this.#beginning
        .run(async () => (this.#isInstallNeedless ? this.#discardInstall() : undefined))
        .catch(() => {})
    }
    return results
  }

  /** Only for a replica that applies entries: it needs no state that it has reached, or that nobody sends any more. */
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

  /** Stops the machine: it no longer applies or writes. What it has applied stays readable. */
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

  /** Resolves at the end of the running flush, or starts one and waits for it. */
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

  async snapshot({ signal }: AbortOptions = {}): Promise<StoredSnapshot> {
    const wanted = this.#mark.index
    const open = (key: Uint8Array, stored: Uint8Array) => this.#open(key, stored)
    let snapshot: StoredSnapshot | undefined
    // Only between flushes does the store hold exactly the state of its mark.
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
   * Starts installs one after the other, because they share one generation. After an abort of the signal, the preparation
   * continues for the next call: it reads all rows that this replica has.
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
      // Does nothing after the install was adopted or replaced: a slower transfer may still call this.
      const onAbort = async (cause?: unknown) =>
        this.#install === install ? this.#discardInstall(cause) : undefined
      const install = new GenerationInstall(opened, { meta, summary, onAbort, check })
      this.#install = install
      return install
    } catch (error) {
      await opened?.close()
      // A stop keeps the rows. After other failures they are damaged, or a full disk needs their space.
      if (this.#current !== undefined) await this.#discardInstall(error)
      // At once, because a full disk may also make the replica open again, with a new machine.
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

  /** Writes the applied changes to disk first, unless the machine has failed. */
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
 * Decodes an entry. Every replica refuses a malformed one in the same way, so it need not stop them.
 */
function unlessMalformed(data: Uint8Array): ReturnType<typeof decodeEntry> | Outcome {
  try {
    return decodeEntry(data)
  } catch (error) {
    if (!(error instanceof DpsError) || error.code !== 'INVALID_ARGUMENT') throw error
    return { status: 'refused', code: error.code, message: error.message, hint: '' }
  }
}
