/**
 * Keeps a second copy of a replica's state, so that the replica can rebuild a corrupt state without
 * help from another member.
 *
 * The copy consists of a snapshot file plus all log entries since that snapshot. The Raft log is
 * held in memory and read at every start, so it can't retain that many entries. Instead, entries
 * are archived in segment files next to the snapshot before they are dropped from the log.
 *
 * Invariants:
 *
 * - There is no gap between the snapshot, the segments and the log. If there is no snapshot yet, or
 *   a gap appears after installing a snapshot from the leader, a new snapshot is written
 *   immediately, and {@link StateCheckpoint.problem} reports any failure to do so.
 * - A file is deleted only after its replacement has been read back and the state's tables have
 *   then been found intact. If the disk has no space for both, the old files are deleted first,
 *   provided that the state's tables are intact.
 * - A new snapshot is written when the segments reach half the size of the last one. The work is
 *   therefore proportional to the number of changes, and the checkpoint takes at most about 1.5
 *   times the size of the state.
 *
 * See docs/decisions/0160-recovery-from-corruption.md.
 */
import { mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DISK_IDLE_INTERVAL_MS,
  DiskFullError,
  DpsError,
  delay,
  dutyCyclePauseMs,
  fileSystemSpace,
  humanBytes,
  PacedWorker,
  renamePath,
  SerialQueue,
  syncFolder,
  type Timers,
  toDpsError,
  untilMultipleOf,
  writeFileDurably,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type Entry, encodeLogSegment, type LogArchive } from '../../raft/index.js'
import type { MetadataMachine } from '../state-machine/index.js'
import {
  type Chain,
  entriesOf,
  fitOf,
  framed,
  type LogTail,
  namesIn,
  readChain,
  segmentName,
  snapshotName,
  verifyChain,
} from './checkpoint-files.js'

/** Name of an empty marker file that requests a new snapshot, even across a restart. */
const OUTDATED_FILE = 'outdated'
/**
 * Name of an empty marker file whose modification time records when the checkpoint was last
 * verified.
 */
const VERIFIED_FILE = 'verified'
const VERIFY_EVERY_MS = 7 * DAY_MS
/**
 * A new snapshot is due once the total size of the log segments exceeds this fraction of the last
 * snapshot's size.
 */
const SEGMENTS_SHARE = 0.5
/**
 * Duty cycle for writing and reading snapshots: the maximum fraction of the time spent working
 * rather than pausing.
 */
const TIME_SHARE = 0.25
/**
 * Maximum duration of a throttling pause. The cap is needed because the measured work time is
 * inflated if the machine was suspended.
 */
const REST_MS_MAX = 1_000
/** Free space, in bytes, that a snapshot must leave for the log and the state. */
const SPARE_BYTES = 16 * 2 ** 20
/**
 * Delay before a requested snapshot is written. Purges tend to come in bursts, and one snapshot
 * covers them all.
 */
const RENEW_WITHIN_MS = 1_000

export interface CheckpointComponents {
  state(): Pick<MetadataMachine, 'snapshot' | 'scrub' | 'sizeBytes'>
  /** The index of the oldest entry in Raft's log. */
  firstIndex(): number
  clock: Clock
  timers: Timers
  log: Log
}

/**
 * Maintains a replica's checkpoint in the background: archives log entries, writes new snapshots
 * and verifies the files weekly.
 */
export class StateCheckpoint implements LogArchive {
  readonly #components: CheckpointComponents
  readonly #folder: string
  readonly #worker: PacedWorker
  /**
   * Serializes changes to the folder and listings of it. The contents of a snapshot are written
   * outside of this queue.
   */
  readonly #changing = new SerialQueue()
  /** The checkpoint chain as of the last change to the folder. */
  #chain: Chain = { snapshot: undefined, segments: [], end: { index: 0, term: 0 } }
  /** Number of calls to {@link renew} so far. */
  #requests = 0
  #isOutdated = false
  #isCorrupt = false
  #failure: DpsError | undefined

  /**
   * Creates the checkpoint manager without accessing the disk.
   *
   * @param folder the checkpoint folder, which is created on demand
   */
  constructor(components: CheckpointComponents, folder: string) {
    this.#components = components
    this.#folder = folder
    this.#worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'checkpoint',
      share: TIME_SHARE,
      retryMinMs: 10_000,
      retryMaxMs: DISK_IDLE_INTERVAL_MS,
      onError: (err) => {
        this.#failure = toDpsError(err)
        components.log.warn(
          { component: 'metadata', err },
          'could not update the metadata checkpoint',
        )
      },
    })
  }

  /**
   * True if the state could be rebuilt from the checkpoint now. This does not read the files, so it
   * can miss corruption.
   */
  get isComplete(): boolean {
    return !this.#isCorrupt && this.#chain.end.index + 1 >= this.#components.firstIndex()
  }

  /**
   * Returns an error that explains why the checkpoint is missing or outdated. Returns undefined if
   * it is up to date, or while the first attempt to replace it is still running.
   */
  problem(): DpsError | undefined {
    const failure = this.#failure
    if (failure === undefined || (this.isComplete && !this.#isOutdated)) return undefined
    const what = this.isComplete
      ? 'the second copy of the list of files is outdated, and may still describe purged files'
      : 'the list of files has no second copy on this machine, so a bad sector could destroy it'
    const hint = failure.hint ?? 'check the disk of the data directory'
    return new DpsError(failure.code, `${what}: ${failure.message}`, { hint })
  }

  /**
   * Loads the existing checkpoint and deletes unfinished files. Deletes the whole checkpoint if it
   * doesn't belong to `log`.
   */
  async open(log: LogTail): Promise<void> {
    await this.#change(async () => {
      const names = await namesIn(this.#folder)
      this.#isOutdated = names.includes(OUTDATED_FILE)
      const isForeign = fitOf((await readChain(this.#folder)).end, log) === 'foreign'
      await this.#remove(names.filter((name) => isForeign || name.endsWith('.new')))
    })
  }

  /** Starts the background worker that writes and verifies snapshots. */
  start(): void {
    this.#worker.start()
  }

  /** Stops the background worker and waits for pending changes to the folder. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#changing.settled()
  }

  /**
   * Archives log entries in a segment file before they are dropped from the Raft log. Entries that
   * the checkpoint already covers are skipped.
   */
  async keep(entries: readonly Entry[]): Promise<void> {
    try {
      await this.#change(() => this.#writeSegment(entries, this.#chain.end.index))
    } finally {
      this.#worker.wake()
    }
  }

  /**
   * Writes the entries after the index `after` to a segment file, and verifies the file by reading
   * it back.
   */
  async #writeSegment(entries: readonly Entry[], after: number): Promise<void> {
    const added = entries.filter(({ index }) => index > after)
    if (added.length === 0) return
    const segment = { name: segmentName(added), first: added[0]!.index }
    await this.#create()
    await writeFileDurably(join(this.#folder, segment.name), encodeLogSegment(added))
    await entriesOf(this.#folder, segment).catch(async (error) => {
      await this.#remove([segment.name])
      throw error
    })
  }

  /**
   * Schedules a new snapshot. Call this when the state has been replaced, or has dropped data that
   * must not remain on disk.
   */
  renew(): void {
    this.#requests++
    if (!this.#isOutdated) {
      const mark = () => this.#create().then(() => this.#touch(OUTDATED_FILE))
      this.#change(mark).catch(() => {})
    }
    this.#isOutdated = true
    this.#worker.wakeWithin(RENEW_WITHIN_MS)
  }

  /**
   * Deletes the checkpoint. Call this if the state that it was created from is wrong, and only
   * while the worker is stopped.
   */
  async discard(): Promise<void> {
    await this.#change(() => rm(this.#folder, { recursive: true, force: true }))
  }

  /**
   * Verifies all checkpoint files now. A corrupt checkpoint is replaced in the background.
   *
   * @throws file system errors that don't indicate corruption
   */
  async verify(options: AbortOptions = {}): Promise<void> {
    const { snapshot, segments } = await this.#change(async () => {})
    try {
      await verifyChain(this.#folder, { snapshot, segments }, this.#pacer(options))
    } catch (err) {
      if (toDpsError(err).code !== 'DATA_LOSS') throw err
      // A new snapshot has replaced these files in the meantime.
      if (this.#chain.snapshot?.name !== snapshot?.name) return
      const { log } = this.#components
      log.warn(
        { component: 'metadata', err },
        'the metadata checkpoint is corrupt; writing a new one',
      )
      this.#isCorrupt = true
      this.renew()
    }
    if (!this.isComplete) this.#worker.wake()
    else if (this.#chain.end.index > 0) await this.#touch(VERIFIED_FILE).catch(() => {})
  }

  async #step(options: AbortOptions): Promise<number> {
    const { clock } = this.#components
    const { snapshot, segments, end } = this.#chain
    const segmentBytes = segments.reduce((sum, { bytes }) => sum + bytes, 0)
    const hasGrown = segmentBytes > SEGMENTS_SHARE * (snapshot?.bytes ?? 0)
    if (this.#isOutdated || !this.isComplete || hasGrown) await this.#writeSnapshot(options)
    else if (end.index > 0) {
      const verified = await stat(join(this.#folder, VERIFIED_FILE)).catch(() => undefined)
      // Use the absolute difference, because the clock may have been turned back.
      if (Math.abs(clock.now() - (verified?.mtimeMs ?? 0)) > VERIFY_EVERY_MS)
        await this.verify(options)
    }
    this.#failure = undefined
    return untilMultipleOf(DISK_IDLE_INTERVAL_MS, clock)
  }

  async #writeSnapshot(options: AbortOptions): Promise<void> {
    const state = this.#components.state()
    const requests = this.#requests
    await this.#create()
    await this.#freeUpSpace(options)
    const snapshot = await state.snapshot(options)
    const { index } = snapshot.meta
    const name = snapshotName(snapshot.meta)
    const unverified = `${name}.new`
    try {
      const content = framed(snapshot.chunks(), this.#pacer(options))
      await writeFileDurably(join(this.#folder, unverified), content).finally(() =>
        snapshot.close(),
      )
      const written = { snapshot: { name: unverified }, segments: [] }
      await verifyChain(this.#folder, written, this.#pacer(options))
      // A table that became corrupt after it was first read may have caused this snapshot to miss
      // rows.
      await state.scrub(options)
      await this.#change(() => this.#adopt(unverified, name, { index, requests }))
    } finally {
      await this.#remove([unverified])
    }
  }

  /** Installs a verified snapshot as the newest one, and deletes the files that it replaces. */
  async #adopt(from: string, name: string, made: { index: number; requests: number }) {
    await renamePath(join(this.#folder, from), join(this.#folder, name))
    await syncFolder(this.#folder)
    // A concurrent log compaction may have archived a segment that spans the snapshot's index.
    for (const segment of (await readChain(this.#folder)).segments) {
      if (segment.first > made.index) continue
      const entries = await entriesOf(this.#folder, segment)
      await this.#writeSegment(entries, made.index)
    }
    const isReplaced = (other: string) =>
      other !== name && Number(/^(?:snapshot|log)-(\d+)-[\d-]+$/.exec(other)?.[1]) <= made.index
    await this.#remove((await namesIn(this.#folder)).filter(isReplaced))
    await this.#touch(VERIFIED_FILE)
    this.#isCorrupt = false
    if (made.requests !== this.#requests) return
    this.#isOutdated = false
    await this.#remove([OUTDATED_FILE])
  }

  /**
   * Ensures that a new snapshot won't use up the free space that the log needs, deleting the old
   * checkpoint files if necessary.
   */
  async #freeUpSpace(options: AbortOptions): Promise<void> {
    const state = this.#components.state()
    const neededBytes = (await state.sizeBytes()) + SPARE_BYTES
    const { freeBytes } = await fileSystemSpace(this.#folder)
    if (freeBytes >= neededBytes) return
    const { snapshot, segments } = this.#chain
    const ownBytes = segments.reduce((sum, { bytes }) => sum + bytes, snapshot?.bytes ?? 0)
    const wouldFit = freeBytes + ownBytes >= neededBytes
    if (wouldFit || !this.isComplete) {
      await state.scrub(options)
      await this.#change(async () => this.#remove(await namesIn(this.#folder)))
    }
    if (wouldFit) return
    throw new DiskFullError(`${this.#folder} needs ${humanBytes(neededBytes)} of free space`, {
      hint: 'free up space on that disk',
    })
  }

  /**
   * Returns a throttling function that pauses in proportion to the work done since its last call,
   * so that checkpoint work doesn't slow down requests.
   */
  #pacer(options: AbortOptions): () => Promise<void> {
    const { clock } = this.#components
    let startedMs = clock.monotonicMs()
    return async () => {
      const restMs = dutyCyclePauseMs(clock.monotonicMs() - startedMs, TIME_SHARE)
      await delay(Math.min(REST_MS_MAX, restMs), options)
      startedMs = clock.monotonicMs()
    }
  }

  /** Runs a change to the folder, and then re-reads the checkpoint chain. */
  #change(work: () => Promise<void>): Promise<Chain> {
    return this.#changing.run(async () => {
      try {
        await work()
      } finally {
        this.#chain = await readChain(this.#folder)
      }
      return this.#chain
    })
  }

  async #create(): Promise<void> {
    if (await mkdir(this.#folder, { recursive: true, mode: 0o700 }))
      await syncFolder(dirname(this.#folder))
  }

  #touch(name: string): Promise<void> {
    return writeFile(join(this.#folder, name), '')
  }

  async #remove(names: readonly string[]): Promise<void> {
    for (const name of names) await rm(join(this.#folder, name), { force: true })
  }
}
