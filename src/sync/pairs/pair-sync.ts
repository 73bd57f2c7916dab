/** Makes passes over one pair, and keeps its status. */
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
  doubted,
  isAtRest,
  type SyncStatus,
  statusAfter,
  statusAfterError,
  statusDuring,
} from './status.js'
import { StatusWriter } from './status-writer.js'

/** A pass that takes longer than this writes its progress, and then at this interval. */
const PROGRESS_MS = 1_000
/** A pass notices new settings within a second, and the daemon kills one that hangs. The system may not end it at once. */
const SETTLED_MS = 10_000

export interface PairSyncComponents {
  client: SyncClient
  files: PairFiles
  /** The name of this computer, for the names of conflict copies. */
  device: string
  /** @default the local folder of the pair, without a watcher */
  disk?: SyncDisk
  /** @default that of the system */
  clock?: Pick<Clock, 'now' | 'monotonicMs'>
  /** Called with each new status. */
  onStatus?(status: SyncStatus): void
  /** Why changes may go unnoticed. The pair is then not said to be synced. */
  warning?(): string | undefined
}

export interface PairSyncOptions extends Omit<PassOptions, 'answer'> {
  /** Called again and again while another process syncs the pair. */
  onWait?(): void
}

export class PairSync {
  readonly pair: SyncPair
  readonly #components: PairSyncComponents
  readonly #clock: Pick<Clock, 'now' | 'monotonicMs'>
  readonly #engine: SyncEngine
  readonly #trash: LocalTrash
  readonly #status: StatusWriter
  /** Only the first pass verifies the tables of the database. The checksum of the state reveals later corruption. */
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
   * Waits until no pass with earlier settings runs any more. With `erase`, it then deletes the state of the pair.
   *
   * @returns false if it has given up, because a pass hangs
   */
  static async settled(
    files: PairFiles,
    id: string,
    { erase = false, ...options }: AbortOptions & { erase?: boolean },
  ): Promise<boolean> {
    const isSettled = await withDeadline(
      SETTLED_MS,
      'the last pass',
      async (signal) => (await PairDatabase.open(databasePath(files, id), { signal })).close(),
      options,
    ).then(
      () => true,
      // If the database can't be opened, nobody can sync.
      (error) => toDpsError(error).code !== 'DEADLINE_EXCEEDED',
    )
    options.signal?.throwIfAborted()
    if (erase) await rm(files.stateFolder(id), { recursive: true, force: true, maxRetries: 3 })
    return isSettled
  }

  /** See {@link SyncEngine.hint}. */
  hint(path: string): void {
    this.#engine.hint(path)
  }

  /**
   * Runs one pass, after waiting for that of another process. The status then has its result or error, unless it was a
   * dry run.
   *
   * @throws like {@link SyncEngine.pass}; ABORTED if the pair was paused, changed or removed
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
      // No pass succeeds until the database has room again.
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

  /** If it fails, the trash stays as it is until the next time. */
  async #prune({ isFull, ...options }: AbortOptions & Pick<PassOptions, 'isFull'>): Promise<void> {
    if (isFull) await this.#trash.prune(this.#clock.now(), options).catch(() => {})
    await this.#trash.makeRoom(0, options).catch(() => {})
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
    // The user may answer while large files travel.
    const nextLook: PassOptions['nextLook'] =
      options.nextLook &&
      (async (wait) => ({ ...(await options.nextLook!(wait)), answer: files.readAnswer(id) }))
    const timer = setInterval(() => {
      // The daemon has found that the folder hangs.
      const { state, progress: last } = files.readStatus(id)
      if (state === 'stopped' && isDeepStrictEqual(last, progress)) return
      // A pass that only waits for a node leaves the pair offline.
      const isBusy = progress.totalItems + progress.totalBytes > 0
      this.#setStatus((before) =>
        isBusy || isAtRest(before) ? statusDuring(before, progress, question) : before,
      )
    }, PROGRESS_MS)
    // A folder is taken for the new one only once. It may be the place of an unplugged disk the next time.
    let isAnswerUsed = answer?.choice === 'merge' && answer.cause === 'marker-missing'
    try {
      const report = await this.#engine.pass(database, {
        ...options,
        answer,
        onProgress,
        onStep,
        onQuestion,
        ...(nextLook && { nextLook }),
      })
      isAnswerUsed ||= !report.isSettling
      // After a halt, the trash may have what the drive no longer has.
      if (!report.halt) await this.#prune(options)
      report.problems = report.problems.concat(await this.#trash.rescued(options))
      this.#setStatus((before) => {
        const status = statusAfter(before, report, this.#clock.now())
        const message = warning?.()
        return message && isAtRest(status) ? { ...status, state: 'incomplete', message } : status
      })
      return report
    } finally {
      clearInterval(timer)
      this.#status.log.flush()
      if (answer && isAnswerUsed && files.readAnswer(id)?.id === answer.id) files.removeAnswer(id)
    }
  }

  /** Sets the status after a pass that has failed, or could not begin. */
  noteError(error: unknown): void {
    this.#setStatus((before) => statusAfterError(before, error))
  }

  /** See {@link doubted}. */
  doubt(): void {
    this.#setStatus(doubted)
  }

  #setStatus(change: (before: SyncStatus) => SyncStatus): void {
    const status = this.#status.change(change)
    this.#components.onStatus?.(status)
  }
}

const CHANGED = new DpsError('ABORTED', 'the pair was paused, changed or removed meanwhile')

export function isSamePair(a: SyncPair | undefined, b: SyncPair): boolean {
  const keys = Object.keys(b).sort()
  return JSON.stringify(a, keys) === JSON.stringify(b, keys)
}

function databasePath(files: PairFiles, id: string): string {
  return join(files.stateFolder(id), 'db')
}
