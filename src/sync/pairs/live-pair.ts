/** Decides when a pair gets its passes: after hints from both sides, after a sleep, after errors, and regularly. */
import { isDeepStrictEqual } from 'node:util'
import { delay, MINUTE_MS, PacedWorker, systemTime, withDeadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { FolderDisk, FolderWatcher } from '../adapters/index.js'
import {
  type DiskLayout,
  type Look,
  MARKER,
  type PassOptions,
  type PassReport,
} from '../engine/index.js'
import type { SyncPair } from './pair-files.js'
import { PairSync, type PairSyncComponents } from './pair-sync.js'
import { isAtRest, type SyncStatus } from './status.js'

/** A pass begins this long after a local event. The file is then quiet, and the events of a save share one pass. */
const LOCAL_WAIT_MS = 300
/** The wait grows to this while passes find nothing to do, as beside a file that is written all the time. */
const LOCAL_WAIT_MAX_MS = 2_000
const REMOTE_WAIT_MS = 20
/** Time between two scans of the whole folder, with and without a watcher that works. */
const SCAN_EVERY_MS = 15 * MINUTE_MS
const UNWATCHED_SCAN_EVERY_MS = MINUTE_MS
const RETRY_MAX_MS = MINUTE_MS
const RECONNECT_MAX_MS = 15_000
/** A check waits this long for the drive, and for the pass over the latest changes. */
const CHECK_MS = 2_000
const BUSY_EVERY_MS = 1_000
/** No event announces that a disk has returned. */
const LAYOUT_POLL_MS = 2_000

export interface LivePairComponents extends PairSyncComponents {
  log: Log
  /** Called each second while the local folder is being read, also if that blocks the event loop. */
  onBusy(): void
}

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
  /** The numbers of hints: all, those before the latest look, and those before the last look of a finished pass. */
  readonly #hints = { given: 0, seen: 0, done: 0 }
  /** By the clock on the wall, which goes on during a sleep. 0: a scan is due. */
  #scannedAtMs = 0
  #markerStamp = ''
  /** The layout at the last poll. Undefined unless the pair asks about a missing disk. */
  #polledLayout: DiskLayout | undefined
  #said = ''
  #localWaitMs = LOCAL_WAIT_MS
  /** When the events so far should be looked at, by `performance.now`. For a pass that is running. */
  #lookAtMs = Infinity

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
      return failure && `${failure}, so changes may take a minute to be noticed`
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
      onError: (err) => this.#log.debug({ err }, 'a pass has failed'),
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

  start(): void {
    this.#sync.doubt()
    this.#worker.start()
    this.#feed.start()
    this.#layoutPoll.start()
  }

  async stop(): Promise<void> {
    await Promise.all([this.#layoutPoll.stop(), this.#feed.stop(), this.#worker.stop()])
    this.#watcher.clear()
  }

  /** Says that something may have changed in the cluster, or that the user has answered. */
  wake(): void {
    this.#lookWithin(REMOTE_WAIT_MS)
  }

  /**
   * Notices what no event tells: a disk that has come or gone, a sleep, a node that is silent or has no quorum. Afterwards the
   * status is at rest only if all known changes are synced. It never ends while the local folder hangs, and never rejects.
   */
  async check(): Promise<void> {
    await this.#disk.answers()
    this.#layoutPoll.wake()
    if (this.#stampOfMarker() !== this.#markerStamp || this.#untilScanMs() === 0) this.wake()
    if (!isAtRest(this.#components.files.readStatus(this.pair.id))) return
    const endMs = performance.now() + CHECK_MS
    const isConnected = await this.#isConnected()
    // Events that wait in the system's queue are hints afterwards.
    await systemTime.timers.settle()
    const { given } = this.#hints
    while (this.#hints.done < given && performance.now() < endMs) await delay(REMOTE_WAIT_MS)
    if (isConnected && this.#hints.done >= given) return
    this.#sync.doubt()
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

  /** Wakes the pair when its remote folder changes. The first answer is a reset, so it catches up after a time offline. */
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
    // The pass finds out whether it is offline now.
    this.#sync.doubt()
    this.wake()
    return 1_000
  }

  /**
   * Wakes the pair when the layout changes during a question about a missing disk. It reads the status from its file,
   * because `sync run` in another process may have raised the question.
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
    this.#lookWithin(this.#localWaitMs)
  }

  #lookWithin(delayMs: number): void {
    this.#hints.given++
    this.#lookAtMs = Math.min(this.#lookAtMs, performance.now() + delayMs)
    this.#worker.wakeWithin(delayMs)
  }

  readonly #nextLook: NonNullable<PassOptions['nextLook']> = async ({ minMs, maxMs, signal }) => {
    const endMs = performance.now() + maxMs
    await delay(Math.max(minMs, REMOTE_WAIT_MS), { signal })
    while (performance.now() < Math.min(endMs, this.#lookAtMs))
      await delay(REMOTE_WAIT_MS, { signal })
    return this.#beginLook()
  }

  #beginLook(): Look {
    this.#lookAtMs = Infinity
    this.#hints.seen = this.#hints.given
    const markerStamp = this.#stampOfMarker()
    if (markerStamp !== this.#markerStamp) this.#scannedAtMs = 0
    this.#markerStamp = markerStamp
    const isFull = this.#untilScanMs() === 0
    if (isFull) {
      this.#scannedAtMs = Date.now()
      // After lost events, watches may belong to folders that are elsewhere now.
      this.#watcher.clear()
    }
    return { isFull }
  }

  async #step(signal: AbortSignal): Promise<number> {
    let report: PassReport
    try {
      report = await this.#sync.pass({ ...this.#beginLook(), signal, nextLook: this.#nextLook })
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

  /** Logs what the user must know, once. */
  #say({ state, message, problemCount }: SyncStatus): void {
    if (state === 'syncing') return
    const problems = problemCount > 0 ? `not synced: ${problemCount} of its entries` : ''
    const text = state === 'offline' ? '' : message || problems
    if (text !== '' && text !== this.#said) this.#log.warn(`${text}; see: dps-node sync status`)
    this.#said = text
  }
}

function asksAboutDisk({ halt }: SyncStatus): boolean {
  return halt?.cause === 'mass-change' && halt.hasDiskChanged === true
}

/** Whether one of two paths of the drive is at or below the other. */
function overlap(a: string, b: string): boolean {
  const [shorter, longer] = a.length < b.length ? [a, b] : [b, a]
  return shorter === '/' || longer === shorter || longer.startsWith(`${shorter}/`)
}
