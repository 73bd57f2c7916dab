/** Decides when a pair gets its passes: after hints from both sides, after a sleep, after errors, and regularly. */
import { delay, MINUTE_MS, PacedWorker, systemTime } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { FolderDisk, FolderWatcher } from '../adapters/index.js'
import { type Look, MARKER, type PassOptions, type PassReport } from '../engine/index.js'
import type { SyncPair } from './pair-files.js'
import { PairSync, type PairSyncComponents } from './pair-sync.js'
import type { SyncStatus } from './status.js'

/** A pass begins this long after a local event. The file is then quiet, and the events of a save share one pass. */
const LOCAL_WAIT_MS = 300
/** The wait grows to this while passes find nothing to do, as beside a file that is written all the time. */
const LOCAL_WAIT_MAX_MS = 2_000
const REMOTE_WAIT_MS = 20
/** Time between two scans of the whole folder, with and without a watcher that works. */
const SCAN_EVERY_MS = 15 * MINUTE_MS
const UNWATCHED_SCAN_EVERY_MS = MINUTE_MS
const RETRY_MAX_MS = MINUTE_MS

export class LivePair {
  readonly pair: SyncPair
  readonly #sync: PairSync
  readonly #disk: FolderDisk
  readonly #watcher: FolderWatcher
  readonly #worker: PacedWorker
  readonly #log: Log
  /** By the clock on the wall, which goes on during a sleep. 0: a scan is due. */
  #scannedAtMs = 0
  #markerStamp = ''
  #said = ''
  #localWaitMs = LOCAL_WAIT_MS
  /** When the events so far should be looked at, by `performance.now`. For a pass that is running. */
  #lookAtMs = Infinity

  constructor(components: PairSyncComponents & { log: Log }, pair: SyncPair) {
    this.pair = pair
    this.#log = components.log.child({ component: 'sync', folder: pair.local })
    this.#watcher = new FolderWatcher(pair.local, { onHint: (path) => this.#onHint(path) })
    this.#disk = new FolderDisk(pair.local, { watch: (path) => this.#watcher.add(path) })
    const warning = () => {
      const { failure } = this.#watcher
      return failure && `${failure}, so changes may take a minute to be noticed`
    }
    const onStatus = (status: SyncStatus) => {
      this.#say(status)
      components.onStatus?.(status)
    }
    this.#sync = new PairSync({ ...components, disk: this.#disk, warning, onStatus }, pair)
    this.#worker = new PacedWorker({ ...systemTime, log: {} }, (signal) => this.#step(signal), {
      name: 'sync',
      retryMaxMs: RETRY_MAX_MS,
      onError: (err) => this.#log.debug({ err }, 'a pass has failed'),
    })
  }

  start(): void {
    this.#sync.doubt()
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
    this.#watcher.clear()
  }

  /** Says that something may have changed in the cluster, or that the user has answered. */
  wake(): void {
    this.#lookWithin(REMOTE_WAIT_MS)
  }

  /** Notices what no event tells: a disk that has come or gone, and a sleep. Cheap. */
  poll(): void {
    if (this.#stampOfMarker() !== this.#markerStamp || this.#untilScanMs() === 0) this.wake()
  }

  #onHint(path: string | undefined): void {
    if (path === undefined) this.#scannedAtMs = 0
    else this.#sync.hint(path)
    this.#lookWithin(this.#localWaitMs)
  }

  #lookWithin(delayMs: number): void {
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
