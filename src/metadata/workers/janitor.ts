/**
 * Runs on the leader: removes expired entries, deletes the entries of removed directories, closes expired
 * transactions, deletes locks of former nodes, and drops old past versions.
 */
import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  type Clock,
  confirmedNow,
  PacedWorker,
  type Part,
  type Timers,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import { abandonedLocks } from '../locks/index.js'
import { bytesOfKey, type Getter, type KeyText } from '../machine/index.js'
import {
  CLOSE_TRANSACTIONS_MAX,
  detachedDirectories,
  EXPIRED_MAX,
  expiredEntries,
  isExpiryKey,
  isKeptVersion,
  namesOf,
  PRUNE_NAMES_MAX,
  pastVersions,
  quotasAbove,
  readExpiryKey,
  spanOf,
  touchesTrash,
  transactions,
  undoWindows,
  versioningOf,
} from '../namespace/index.js'
import { isRetained, retainedBlocks } from '../seals/index.js'

export interface NamespaceJanitorComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: Clock
  timers: Pick<Timers, 'after'>
  log: Log
}

/** Time between two searches for expired transactions. */
const INTERVAL_MS = 60_000
/** Number of directories to prune before searching for more. */
const DIRECTORIES_AT_ONCE = 64
/** Number of past versions that one step drops. */
const DROPPED_AT_ONCE = 256
/** Deleting a large folder takes long, so half of the time stays free for other commands. */
const PRUNE_SHARE = 0.5

export class NamespaceJanitor implements Part {
  readonly serviceId = 'namespace-janitor'
  readonly #components: NamespaceJanitorComponents
  readonly #pruning: PacedWorker
  readonly #sweeping: PacedWorker
  readonly #dropping: PacedWorker
  readonly #expiring: PacedWorker
  /** When the expiries were set that are younger than an unconfirmed jump of the clock, by their keys. */
  readonly #expirySetMs = new Map<KeyText, number>()
  #unhook: () => void = () => {}

  constructor(components: NamespaceJanitorComponents) {
    this.#components = components
    const report = (what: string) => (err: unknown) =>
      components.log.debug({ component: 'metadata', err }, `could not ${what}; trying again`)
    // The next leader continues. Pruning the same names twice is harmless.
    this.#pruning = new PacedWorker(components, (signal) => this.#prune({ signal }), {
      name: 'removed-folders',
      share: PRUNE_SHARE,
      onError: report('delete the entries of removed folders'),
    })
    this.#sweeping = new PacedWorker(components, (signal) => this.#sweep({ signal }), {
      name: 'transaction-expiry',
      retryMinMs: INTERVAL_MS,
      onError: report('close expired transactions'),
    })
    this.#dropping = new PacedWorker(components, (signal) => this.#drop({ signal }), {
      name: 'version-expiry',
      share: PRUNE_SHARE,
      onError: report('drop old past versions'),
    })
    this.#expiring = new PacedWorker(components, (signal) => this.#expire({ signal }), {
      name: 'entry-expiry',
      retryMinMs: INTERVAL_MS,
      onError: report('remove expired entries'),
    })
  }

  async start(): Promise<void> {
    const { metadata } = this.#components
    const offChange = metadata.onChange(() => {
      this.#pruning.wake()
      this.#expiring.wake()
    })
    const offApplied = metadata.onApplied((keys, state) => {
      if (keys === 'all' || touchesTrash(keys)) this.#pruning.wake()
      if (keys !== 'all' && !keys.some(isExpiryKey)) return
      this.#noteExpiries(keys, state)
      this.#expiring.wake()
    })
    this.#unhook = () => {
      offChange()
      offApplied()
    }
    this.#pruning.start()
    this.#sweeping.start(INTERVAL_MS)
    this.#dropping.start(INTERVAL_MS)
    this.#expiring.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    const workers = [this.#pruning, this.#sweeping, this.#dropping, this.#expiring]
    await Promise.all(workers.map((worker) => worker.stop()))
  }

  /** Resolves when this node, if it is the leader, has no directory left to prune. */
  async settled(options: AbortOptions = {}): Promise<void> {
    await this.#pruning.settled(options)
  }

  async #prune(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata, log } = this.#components
    if (!isLeading(metadata)) return undefined
    const view = await metadata.read({ stale: true })
    const directories = await detachedDirectories(view, DIRECTORIES_AT_ONCE, options)
    let done = false
    for (const directoryId of directories) {
      for (;;) {
        const names = await namesOf(view, directoryId, PRUNE_NAMES_MAX, options)
        const { left } = await metadata.execute({ type: 'prune', directoryId, names }, options)
        done ||= names.length > 0 || left === 0
        if (left === 0) break
        if (names.length > 0) continue
        log.error(
          { component: 'metadata', directory: directoryId, left },
          'a removed folder has fewer entries than its record says',
        )
        break
      }
    }
    return done ? 0 : undefined
  }

  /**
   * Drops expired past versions, the oldest first. Versions whose content a kept block needs stay longer. Under a quota they
   * leave the trash all the same, so that they take none of its room.
   */
  async #drop(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, clock } = this.#components
    if (!isLeading(metadata)) return INTERVAL_MS
    const view = await metadata.read({ stale: true })
    const nowMs = clock.now()
    const windows = undoWindows(view)
    const [unneeded, onlySealed]: [number[], number[]] = [[], []]
    let isLeft = false
    const drop = async (waiting: number[]) => {
      const versions = waiting.splice(0)
      const keepsHistory = waiting === onlySealed
      const command = { type: 'dropVersions' as const, versions, expiredOnly: true, keepsHistory }
      const { dropped } = await metadata.execute(command, options)
      // A command with large files ends early.
      isLeft ||= dropped > 0 && dropped < versions.length
    }
    const blocks = retainedBlocks(view)
    for await (const page of pastVersions(view, options)) {
      for (const version of page) {
        if (windows.keptUntilMs(version) > confirmedNow(clock, version.endedAtMs)) continue
        if (isKeptVersion(versioningOf(view, version.directoryId), version)) continue
        const isSealed = isRetained(blocks, spanOf(version))
        if (
          isSealed &&
          (version.isHistoryOnly || quotasAbove(view, version.directoryId).length === 0)
        )
          continue
        const waiting = isSealed ? onlySealed : unneeded
        if (waiting.push(version.number) === DROPPED_AT_ONCE) await drop(waiting)
      }
      if (page.at(-1)!.endedAtMs > nowMs - windows.shortestMs) break
    }
    for (const waiting of [unneeded, onlySealed]) if (waiting.length > 0) await drop(waiting)
    return isLeft ? 0 : INTERVAL_MS
  }

  #noteExpiries(keys: readonly KeyText[] | 'all', state: Getter): void {
    const { clock } = this.#components
    const nowMs = clock.now()
    if (keys === 'all' || confirmedNow(clock) >= nowMs) {
      this.#expirySetMs.clear()
      return
    }
    for (const key of keys.filter(isExpiryKey)) {
      if (state.get(key) === undefined) this.#expirySetMs.delete(key)
      // An expiry that is over already was only moved.
      else if (readExpiryKey(bytesOfKey(key)).expiresAtMs > nowMs - CLOCK_TOLERANCE_MS)
        this.#expirySetMs.set(key, nowMs)
    }
  }

  async #expire(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata, clock } = this.#components
    if (!isLeading(metadata)) return undefined
    const view = await metadata.read({ stale: true })
    const nowMs = clock.now()
    const isDue = (key: KeyText, expiresAtMs: number) =>
      expiresAtMs <= confirmedNow(clock, this.#expirySetMs.get(key))
    const due = await expiredEntries(view, { nowMs, isDue, limit: EXPIRED_MAX, ...options })
    const { entries, nextMs } = due
    if (entries.length > 0) await metadata.execute({ type: 'expire', entries }, options)
    // The clock may be corrected meanwhile.
    return nextMs === undefined ? undefined : Math.min(INTERVAL_MS, nextMs - nowMs)
  }

  async #sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, clock } = this.#components
    if (!isLeading(metadata)) return INTERVAL_MS
    let expired: number[] = []
    const close = async () => {
      const transactionIds = expired
      expired = []
      await metadata.execute(
        { type: 'closeTransactions', transactionIds, expiredOnly: true },
        options,
      )
    }
    const view = await metadata.read({ stale: true })
    for await (const { transactionId, startedAtMs, expiresAtMs } of transactions(view)) {
      if (expiresAtMs > confirmedNow(clock, startedAtMs)) continue
      expired.push(transactionId)
      if (expired.length === CLOSE_TRANSACTIONS_MAX) await close()
    }
    if (expired.length > 0) await close()
    const files = await abandonedLocks(await metadata.read({ stale: true }), options)
    if (files.length > 0) await metadata.execute({ type: 'reviewLocks', files }, options)
    return INTERVAL_MS
  }
}
