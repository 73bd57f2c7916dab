/**
 * Schedules a pair's passes: after change events on either side, after the computer wakes from
 * sleep, after errors, and periodically.
 */
import { isDeepStrictEqual } from 'node:util'
import { delay, MINUTE_MS, PacedWorker, systemTime, withDeadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { FolderDisk, FolderWatcher } from '../adapters/index.js'
import {
  type DiskLayout,
  MARKER,
  type PassOptions,
  type PassReport,
  type RescanOptions,
} from '../engine/index.js'
import type { SyncPair } from './pair-files.js'
import { PairSync, type PairSyncComponents } from './pair-sync.js'
import { isIdle, type SyncStatus } from './status.js'

/**
 * Delay, in milliseconds, between a file system event and the next sync pass. It lets the file
 * settle, and batches the events of one save into one pass.
 */
const LOCAL_WAIT_MS = 300
/**
 * Maximum delay, in milliseconds, between a file system event and the next sync pass. The delay
 * grows while passes make no progress, for example because a file is being written continuously.
 */
const LOCAL_WAIT_MAX_MS = 2_000
const REMOTE_WAIT_MS = 20
/**
 * Interval, in milliseconds, between full scans of the local folder. If the file system watcher has
 * failed, `UNWATCHED_SCAN_EVERY_MS` applies instead.
 */
const SCAN_EVERY_MS = 15 * MINUTE_MS
const UNWATCHED_SCAN_EVERY_MS = MINUTE_MS
const RETRY_MAX_MS = MINUTE_MS
const RECONNECT_MAX_MS = 15_000
/**
 * Time, in milliseconds, that a health check waits for the drive to respond and for the latest
 * changes to be synced.
 */
const CHECK_MS = 2_000
const BUSY_EVERY_MS = 1_000
/**
 * Interval at which the disk layout is polled while a disk may be missing, because no event reports
 * that a disk is back.
 */
const LAYOUT_POLL_MS = 2_000

export interface LivePairComponents extends PairSyncComponents {
  log: Log
  /**
   * Called once per second while the local folder is being read, even if the reading blocks the
   * event loop.
   */
  onBusy(): void
}

/**
 * Keeps one pair synced continuously, by watching the local folder and following the drive's change
 * feed.
 */
export class LivePair {
  readonly pair: SyncPair
  readonly #sync: PairSync
  readonly #disk: FolderDisk
  readonly #watcher: FolderWatcher
  readonly #worker: PacedWorker
  readonly #feed: PacedWorker
  readonly #layoutPoll: PacedWorker
  readonly #components: LivePairComponents
  readonly #log: Log
  #isFollowing = false
  /**
   * Counters of change notifications: `given` counts all of them, `seen` those received before the
   * latest scan, and `done` those covered by a finished sync pass.
   */
  readonly #hints = { given: 0, seen: 0, done: 0 }
  /**
   * Time of the last full scan, or 0 if one is due. It uses the wall clock, which keeps running
   * while the computer sleeps.
   */
  #scannedAtMs = 0
  #markerStamp = ''
  /** The disk layout at the last poll. Set only while the pair is asking about a missing disk. */
  #polledLayout: DiskLayout | undefined
  #said = ''
  #localWaitMs = LOCAL_WAIT_MS
  /**
   * The `performance.now()` time at which a running sync pass should rescan to pick up the events
   * received so far.
   */
  #checkAtMs = Infinity

  constructor(components: LivePairComponents, pair: SyncPair) {
    this.pair = pair
    this.#components = components
    this.#log = components.log.child({ component: 'sync', folder: pair.local })
    this.#watcher = new FolderWatcher(pair.local, { onHint: (path) => this.#onHint(path) })
    let busyAtMs = 0
    const onStat = () => {
      if (performance.now() - busyAtMs < BUSY_EVERY_MS) return
      busyAtMs = performance.now()
      components.onBusy()
    }
    this.#disk = new FolderDisk(pair.local, { watch: (path) => this.#watcher.add(path), onStat })
    const warning = () => {
      const { failure } = this.#watcher
      return failure && `${failure}, so it may take a minute to detect changes`
    }
    const onStatus = (status: SyncStatus) => {
      this.#say(status)
      if (asksAboutDisk(status)) this.#layoutPoll.wake()
      components.onStatus?.(status)
    }
    this.#sync = new PairSync({ ...components, disk: this.#disk, warning, onStatus }, pair)
    this.#worker = new PacedWorker({ ...systemTime, log: {} }, (signal) => this.#step(signal), {
      name: 'sync',
      retryMaxMs: RETRY_MAX_MS,
      onError: (err) => this.#log.debug({ err }, 'sync pass failed'),
    })
    this.#feed = new PacedWorker({ ...systemTime, log: {} }, (signal) => this.#follow(signal), {
      name: 'sync-feed',
      retryMaxMs: RECONNECT_MAX_MS,
    })
    this.#layoutPoll = new PacedWorker({ ...systemTime, log: {} }, async () => this.#pollLayout(), {
      name: 'sync-layout',
      retryMaxMs: RETRY_MAX_MS,
    })
  }

  /**
   * Starts syncing in the background. The pair is not reported as synced until the first pass has
   * finished.
   */
  start(): void {
    this.#sync.markUnverified()
    this.#worker.start()
    this.#feed.start()
    this.#layoutPoll.start()
  }

  /** Stops syncing, waits for the current pass to end, and closes the file system watches. */
  async stop(): Promise<void> {
    await Promise.all([this.#layoutPoll.stop(), this.#feed.stop(), this.#worker.stop()])
    this.#watcher.clear()
  }

  /**
   * Schedules a sync pass shortly. Call it when something may have changed in the cluster or the
   * user has answered a question.
   */
  wake(): void {
    this.#rescanWithin(REMOTE_WAIT_MS)
  }

  /**
   * Checks for conditions that no event reports: a disk that was mounted or unmounted, a sleep of
   * this computer, or a node that is unresponsive or has no quorum. Afterwards, the status is
   * `synced` or `incomplete` only if all known changes have been synced. Never rejects, and does
   * not resolve while the local folder hangs.
   */
  async check(): Promise<void> {
    await this.#disk.waitUntilResponsive()
    this.#layoutPoll.wake()
    if (this.#stampOfMarker() !== this.#markerStamp || this.#untilScanMs() === 0) this.wake()
    if (!isIdle(this.#components.files.readStatus(this.pair.id))) return
    const endMs = performance.now() + CHECK_MS
    const isConnected = await this.#isConnected()
    // Let the events that are queued in the system be delivered as hints.
    await systemTime.timers.settle()
    const { given } = this.#hints
    while (this.#hints.done < given && performance.now() < endMs) await delay(REMOTE_WAIT_MS)
    if (isConnected && this.#hints.done >= given) return
    this.#sync.markUnverified()
    this.#worker.wakeWithin(REMOTE_WAIT_MS)
  }

  async #isConnected(): Promise<boolean> {
    const request = { path: this.pair.remote }
    const call = (signal: AbortSignal) =>
      this.#components.client.sync.checkFolder(request, { signal })
    if ((await withDeadline(CHECK_MS, 'the drive', call).catch(() => {})) === undefined)
      return false
    if (!this.#isFollowing) this.#feed.wake()
    return this.#isFollowing
  }

  /**
   * Follows the drive's change feed, and wakes the pair when its remote folder changes. The first
   * response is a reset, so the pair catches up after being offline.
   */
  async #follow(signal: AbortSignal): Promise<number> {
    const feed = this.#components.client.namespace.followChanges({}, { signal })
    const concerns = (path: string) => path !== '' && overlap(path, this.pair.remote)
    try {
      for await (const { isReset, changes } of feed) {
        this.#isFollowing = true
        if (isReset || changes.some(({ path, from }) => concerns(path) || concerns(from)))
          this.wake()
      }
    } catch (error) {
      if (!this.#isFollowing) throw error
    }
    this.#isFollowing = false
    if (signal.aborted) return 0
    // The next pass determines whether the pair is now offline.
    this.#sync.markUnverified()
    this.wake()
    return 1_000
  }

  /**
   * Wakes the pair if the disk layout changes while it is asking about a missing disk. The status
   * is read from its file, because `sync run` in another process may have raised the question.
   */
  #pollLayout(): number | undefined {
    const isAsking = asksAboutDisk(this.#components.files.readStatus(this.pair.id))
    const layout = isAsking ? this.#disk.layout() : undefined
    if (layout && !isDeepStrictEqual(layout, this.#polledLayout)) this.wake()
    this.#polledLayout = layout
    return isAsking ? LAYOUT_POLL_MS : undefined
  }

  #onHint(path: string | undefined): void {
    if (path === undefined) this.#scannedAtMs = 0
    else this.#sync.hint(path)
    this.#rescanWithin(this.#localWaitMs)
  }

  #rescanWithin(delayMs: number): void {
    this.#hints.given++
    this.#checkAtMs = Math.min(this.#checkAtMs, performance.now() + delayMs)
    this.#worker.wakeWithin(delayMs)
  }

  readonly #nextRescan: NonNullable<PassOptions['nextRescan']> = async ({
    minMs,
    maxMs,
    signal,
  }) => {
    const endMs = performance.now() + maxMs
    await delay(Math.max(minMs, REMOTE_WAIT_MS), { signal })
    while (performance.now() < Math.min(endMs, this.#checkAtMs))
      await delay(REMOTE_WAIT_MS, { signal })
    return this.#beginRescan()
  }

  #beginRescan(): RescanOptions {
    this.#checkAtMs = Infinity
    this.#hints.seen = this.#hints.given
    const markerStamp = this.#stampOfMarker()
    if (markerStamp !== this.#markerStamp) this.#scannedAtMs = 0
    this.#markerStamp = markerStamp
    const isFull = this.#untilScanMs() === 0
    if (isFull) {
      this.#scannedAtMs = Date.now()
      // If events were lost, some watches may belong to folders that have since moved.
      this.#watcher.clear()
    }
    return { isFull }
  }

  async #step(signal: AbortSignal): Promise<number> {
    let report: PassReport
    try {
      report = await this.#sync.pass({
        ...this.#beginRescan(),
        signal,
        nextRescan: this.#nextRescan,
      })
    } catch (error) {
      // The pass may have failed before its scan.
      if (!this.#watcher.isWatching) this.#scannedAtMs = 0
      throw error
    }
    this.#hints.done = this.#hints.seen
    const { changes, retryInMs = Number.POSITIVE_INFINITY } = report
    const isInVain = changes === 0 && !report.isSettling && report.pending > 0
    this.#localWaitMs = isInVain
      ? Math.min(2 * this.#localWaitMs, LOCAL_WAIT_MAX_MS)
      : LOCAL_WAIT_MS
    if (changes > 0) this.#log.debug({ changes }, 'synced')
    return Math.max(REMOTE_WAIT_MS, Math.min(retryInMs, this.#untilScanMs()))
  }

  #untilScanMs(): number {
    const everyMs = this.#watcher.failure ? UNWATCHED_SCAN_EVERY_MS : SCAN_EVERY_MS
    return Math.max(0, everyMs - Math.abs(Date.now() - this.#scannedAtMs))
  }

  #stampOfMarker(): string {
    try {
      const { device, inode, ctimeMs } = this.#disk.stat(MARKER) ?? {}
      return `${device} ${inode} ${ctimeMs}`
    } catch {
      return 'unreadable'
    }
  }

  /**
   * Logs a warning if the status needs the user's attention, without repeating the previous
   * warning.
   */
  #say({ state, message, problemCount }: SyncStatus): void {
    if (state === 'syncing') return
    const problems =
      problemCount > 0
        ? `${problemCount} ${problemCount === 1 ? 'item' : 'items'} could not be synced`
        : ''
    const text = state === 'offline' ? '' : message || problems
    if (text !== '' && text !== this.#said) this.#log.warn(`${text}; see: dps-node sync status`)
    this.#said = text
  }
}

function asksAboutDisk({ halt }: SyncStatus): boolean {
  return halt?.cause === 'mass-change' && halt.hasDiskChanged === true
}

/** Checks whether two paths in the drive are equal, or one contains the other. */
function overlap(a: string, b: string): boolean {
  const [shorter, longer] = a.length < b.length ? [a, b] : [b, a]
  return shorter === '/' || longer === shorter || longer.startsWith(`${shorter}/`)
}
