/** Runs passes over one pair and maintains its status. */
import { randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  type AbortOptions,
  type Clock,
  childController,
  DpsError,
  systemClock,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import { ApiRemote, FolderDisk, PairDatabase, type SyncClient } from '../adapters/index.js'
import {
  type Halt,
  type PassOptions,
  type PassProgress,
  type PassReport,
  type PlannedStep,
  type SyncDisk,
  SyncEngine,
} from '../engine/index.js'
import { LocalTrash } from './local-trash.js'
import type { PairFiles, SyncPair } from './pair-files.js'
import {
  asUnverified,
  isIdle,
  type SyncStatus,
  statusAfter,
  statusAfterError,
  statusDuring,
} from './status.js'
import { StatusWriter } from './status-writer.js'

/**
 * Interval, in milliseconds, at which a running sync pass saves its progress. A pass that finishes
 * sooner saves no progress.
 */
const PROGRESS_MS = 1_000
/**
 * Time, in milliseconds, to wait for a sync pass that uses outdated settings to end. A pass notices
 * new settings within a second and the daemon kills a hung one, but the system may not terminate it
 * immediately.
 */
const SETTLED_MS = 10_000

export interface PairSyncComponents {
  client: SyncClient
  files: PairFiles
  /** Name of this computer, used in the names of conflict copies. */
  device: string
  /**
   * Access to the local folder.
   * @default the pair's local folder, without a watcher
   */
  disk?: SyncDisk
  /**
   * Source of wall-clock and monotonic time.
   * @default the system clock
   */
  clock?: Pick<Clock, 'now' | 'monotonicMs'>
  /** Called with each new status. */
  onStatus?(status: SyncStatus): void
  /**
   * Returns a reason why changes may go undetected, if there is one. The pair is then not reported
   * as synced.
   */
  warning?(): string | undefined
}

export interface PairSyncOptions extends Omit<PassOptions, 'answer'> {
  /** Called repeatedly while waiting for another process that is syncing the pair. */
  onWait?(): void
}

/** Connects the sync engine to one pair's database, trash, status file and activity log. */
export class PairSync {
  readonly pair: SyncPair
  readonly #components: PairSyncComponents
  readonly #clock: Pick<Clock, 'now' | 'monotonicMs'>
  readonly #engine: SyncEngine
  readonly #trash: LocalTrash
  readonly #status: StatusWriter
  /**
   * Whether the database tables have been verified. Only the first pass does this, because the
   * state's checksum detects later corruption.
   */
  #hasVerifiedTables = false

  constructor(components: PairSyncComponents, pair: SyncPair) {
    const { client, device, disk = new FolderDisk(pair.local), clock = systemClock } = components
    this.pair = pair
    this.#components = components
    this.#clock = clock
    const remote = new ApiRemote(client, pair.remote, pair.limitBytesPerSecond, pair.id)
    const init = { ...pair, pairId: pair.id, device }
    const trash = new LocalTrash(pair.local, remote)
    this.#engine = new SyncEngine({ disk, remote, trash, clock, newId: randomUUID }, init)
    this.#trash = trash
    this.#status = new StatusWriter(components.files, pair.id, clock)
  }

  /**
   * Waits until no sync pass with the previous settings is running. If `erase` is set, then deletes
   * the pair's state.
   *
   * @returns false if the wait timed out because a pass is hung
   */
  static async settled(
    files: PairFiles,
    id: string,
    { erase = false, ...options }: AbortOptions & { erase?: boolean },
  ): Promise<boolean> {
    const isSettled = await withDeadline(
      SETTLED_MS,
      'waiting for the running sync',
      async (signal) => (await PairDatabase.open(databasePath(files, id), { signal })).close(),
      options,
    ).then(
      () => true,
      // If the database cannot be opened, no other process can be syncing either.
      (error) => toDpsError(error).code !== 'DEADLINE_EXCEEDED',
    )
    options.signal?.throwIfAborted()
    if (erase) await rm(files.stateFolder(id), { recursive: true, force: true, maxRetries: 3 })
    return isSettled
  }

  /** Marks a local folder to be rescanned by the next pass. See {@link SyncEngine.hint}. */
  hint(path: string): void {
    this.#engine.hint(path)
  }

  /**
   * Runs one pass, after waiting for any pass in another process to finish. The result or error is
   * saved in the status, except in a dry run.
   *
   * @throws ABORTED if the pair was paused, changed or removed, and the errors of
   *   {@link SyncEngine.pass}
   */
  async pass(options: PairSyncOptions = {}): Promise<PassReport> {
    const { files } = this.#components
    const { isDryRun, signal } = options
    const stopping = childController(signal)
    let database: PairDatabase | undefined
    // A command in another process may pause, change or remove the pair.
    const timer = setInterval(() => this.#isCurrent() || stopping.abort(CHANGED), PROGRESS_MS)
    try {
      if (!this.#isCurrent()) throw CHANGED
      const own = { ...options, signal: stopping.signal }
      const opening = { ...own, skipsTables: this.#hasVerifiedTables }
      database = await PairDatabase.open(databasePath(files, this.pair.id), opening)
      this.#hasVerifiedTables = true
      if (!this.#isCurrent()) throw CHANGED
      return await (isDryRun ? this.#engine.pass(database, own) : this.#sync(database, own))
    } catch (error) {
      // No pass can succeed until there is free space for the database.
      if (!isDryRun && toDpsError(error).code === 'RESOURCE_EXHAUSTED')
        await this.#prune({ ...options, isFull: true })
      if (!isDryRun && !stopping.signal.aborted && error !== CHANGED) this.noteError(error)
      throw error
    } finally {
      clearInterval(timer)
      stopping.dispose()
      await database?.close()
    }
  }

  /**
   * Prunes the local trash. Errors are ignored, which leaves the trash as it is until the next
   * attempt.
   */
  async #prune({ isFull, ...options }: AbortOptions & Pick<PassOptions, 'isFull'>): Promise<void> {
    if (isFull) await this.#trash.prune(this.#clock.now(), options).catch(() => {})
    await this.#trash.freeUpSpace(0, options).catch(() => {})
  }

  #isCurrent(): boolean {
    try {
      return isSamePair(this.#components.files.read(this.pair.id), this.pair)
    } catch {
      return false
    }
  }

  async #sync(database: PairDatabase, options: PairSyncOptions): Promise<PassReport> {
    const { files, warning } = this.#components
    const { id } = this.pair
    const answer = files.readAnswer(id)
    let progress: PassProgress = { doneItems: 0, totalItems: 0, doneBytes: 0, totalBytes: 0 }
    const onProgress = (now: PassProgress) => {
      progress = now
      options.onProgress?.(now)
    }
    const onStep = (step: PlannedStep) => {
      this.#status.log.add({ atMs: this.#clock.now(), event: 'change', ...step })
      options.onStep?.(step)
    }
    let question: Halt | undefined
    const onQuestion = (now: Halt | undefined) => {
      question = now
    }
    // The user may answer while large files are being transferred.
    const nextRescan: PassOptions['nextRescan'] =
      options.nextRescan &&
      (async (wait) => ({ ...(await options.nextRescan!(wait)), answer: files.readAnswer(id) }))
    const timer = setInterval(() => {
      // Keep the status that the daemon wrote when it found the folder hung.
      const { state, progress: last } = files.readStatus(id)
      if (state === 'stopped' && isDeepStrictEqual(last, progress)) return
      // A pass that is only waiting for a node leaves the pair offline.
      const isBusy = progress.totalItems + progress.totalBytes > 0
      this.#setStatus((before) =>
        isBusy || isIdle(before) ? statusDuring(before, progress, question) : before,
      )
    }, PROGRESS_MS)
    // An answer to adopt the folder is used only once, because next time the folder could be the
    // mount point of an unplugged disk.
    let isAnswerUsed = answer?.choice === 'merge' && answer.cause === 'marker-missing'
    try {
      const report = await this.#engine.pass(database, {
        ...options,
        answer,
        onProgress,
        onStep,
        onQuestion,
        ...(nextRescan && { nextRescan }),
      })
      isAnswerUsed ||= !report.isSettling
      // After a halt, the trash may hold files that the drive no longer has.
      if (!report.halt) await this.#prune(options)
      report.problems = report.problems.concat(await this.#trash.rescued(options))
      this.#setStatus((before) => {
        const status = statusAfter(before, report, this.#clock.now())
        const message = warning?.()
        return message && isIdle(status) ? { ...status, state: 'incomplete', message } : status
      })
      return report
    } finally {
      clearInterval(timer)
      this.#status.log.flush()
      if (answer && isAnswerUsed && files.readAnswer(id)?.id === answer.id) files.removeAnswer(id)
    }
  }

  /** Updates the status after a pass has failed or could not start. */
  noteError(error: unknown): void {
    this.#setStatus((before) => statusAfterError(before, error))
  }

  /** Reports the pair as `syncing` until the next pass has checked it. See {@link asUnverified}. */
  markUnverified(): void {
    this.#setStatus(asUnverified)
  }

  #setStatus(change: (before: SyncStatus) => SyncStatus): void {
    const status = this.#status.change(change)
    this.#components.onStatus?.(status)
  }
}

const CHANGED = new DpsError(
  'ABORTED',
  'sync was interrupted because the pair was paused, changed or removed',
)

/**
 * Checks whether `a` has the same values as `b` for all of `b`'s settings, regardless of key order.
 */
export function isSamePair(a: SyncPair | undefined, b: SyncPair): boolean {
  const keys = Object.keys(b).sort()
  return JSON.stringify(a, keys) === JSON.stringify(b, keys)
}

function databasePath(files: PairFiles, id: string): string {
  return join(files.stateFolder(id), 'db')
}
