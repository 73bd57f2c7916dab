/**
 * Keeps a second copy of a replica's state, so that the replica can rebuild a corrupt state without any other member.
 *
 * The copy is a snapshot in a file of its own, plus all log entries since then. Raft's log is held in memory and read at each
 * start, so it can't keep that many entries. Instead they move to segment files beside the snapshot before they leave the log.
 *
 * Invariants:
 *
 * 1. The snapshot, the segments and the log have no gap between them. If they do, after an update from 0.2.0 or a snapshot from
 *    the leader, a new snapshot is written at once, and {@link StateCheckpoint.problem} reports a failure to do so.
 * 2. A file is deleted only after its replacement was read back, and the state's tables were found intact after that. On a
 *    disk without space for both, the old files go first, if the state's tables are intact.
 * 3. A new snapshot is written when the segments have half the size of the last one. So the work follows the number of
 *    changes, and the checkpoint takes at most about 1.5 times the size of the state.
 *
 * See docs/decisions/0160-recovery-from-corruption.md.
 */
import { mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DISK_REST_MS,
  DiskFullError,
  DpsError,
  delay,
  fileSystemSpace,
  humanBytes,
  PacedWorker,
  renamePath,
  restAfter,
  SerialQueue,
  syncFolder,
  type Timers,
  toDpsError,
  untilMultipleOf,
  writeFileDurably,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type Entry, encodeLogSegment, type LogArchive } from '../../raft/index.js'
import type { MetadataMachine } from '../machine/index.js'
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

/** An empty file that asks for a new snapshot, even after a restart. */
const OUTDATED_FILE = 'outdated'
/** An empty file whose time of modification says when the others were last verified. */
const VERIFIED_FILE = 'verified'
const VERIFY_EVERY_MS = 7 * DAY_MS
/** The size of the segments at which a new snapshot is due, relative to the size of the last one. */
const SEGMENTS_SHARE = 0.5
/** The share of the time in which a snapshot is written or read. */
const TIME_SHARE = 0.25
/** The machine may have slept during the work. */
const REST_MS_MAX = 1_000
/** Free space that a snapshot leaves for the log and the state. */
const SPARE_BYTES = 16 * 2 ** 20
/** Purges come in series, and one snapshot covers them all. */
const RENEW_WITHIN_MS = 1_000

export interface CheckpointComponents {
  state(): Pick<MetadataMachine, 'snapshot' | 'scrub' | 'sizeBytes'>
  /** The index of the oldest entry in Raft's log. */
  firstIndex(): number
  clock: Clock
  timers: Timers
  log: Log
}

export class StateCheckpoint implements LogArchive {
  readonly #components: CheckpointComponents
  readonly #folder: string
  readonly #worker: PacedWorker
  /** Changes and listings of the folder. The contents of a snapshot are written outside of it. */
  readonly #changing = new SerialQueue()
  /** As of the last change of the folder. */
  #chain: Chain = { snapshot: undefined, segments: [], end: { index: 0, term: 0 } }
  /** Counts the calls of {@link renew}. */
  #requests = 0
  #isOutdated = false
  #isCorrupt = false
  #failure: DpsError | undefined

  /** @param folder created when it is needed */
  constructor(components: CheckpointComponents, folder: string) {
    this.#components = components
    this.#folder = folder
    this.#worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'checkpoint',
      share: TIME_SHARE,
      retryMinMs: 10_000,
      retryMaxMs: DISK_REST_MS,
      onError: (err) => {
        this.#failure = toDpsError(err)
        components.log.warn({ component: 'metadata', err }, 'could not copy the state')
      },
    })
  }

  /** Whether the state could be rebuilt now, as far as that is known without reading the files. */
  get isComplete(): boolean {
    return !this.#isCorrupt && this.#chain.end.index + 1 >= this.#components.firstIndex()
  }

  /** Why the checkpoint is missing or outdated. Undefined if it isn't, or while the first attempt to replace it is running. */
  problem(): DpsError | undefined {
    const failure = this.#failure
    if (failure === undefined || (this.isComplete && !this.#isOutdated)) return undefined
    const what = this.isComplete
      ? 'the second copy of the list of files is outdated, and may still describe purged files'
      : 'the list of files has no second copy on this machine, so a bad sector could destroy it'
    const hint = failure.hint ?? 'check the disk of the data directory'
    return new DpsError(failure.code, `${what}: ${failure.message}`, { hint })
  }

  async open(log: LogTail): Promise<void> {
    await this.#change(async () => {
      const names = await namesIn(this.#folder)
      this.#isOutdated = names.includes(OUTDATED_FILE)
      const isForeign = fitOf((await readChain(this.#folder)).end, log) === 'foreign'
      await this.#remove(names.filter((name) => isForeign || name.endsWith('.new')))
    })
  }

  start(): void {
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#changing.settled()
  }

  async keep(entries: readonly Entry[]): Promise<void> {
    try {
      await this.#change(() => this.#writeSegment(entries, this.#chain.end.index))
    } finally {
      this.#worker.wake()
    }
  }

  /** Writes the entries after this index, and reads them back. */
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

  /** Replaces the checkpoint soon, because the state has dropped something that must not stay on the disk, or was replaced. */
  renew(): void {
    this.#requests++
    if (!this.#isOutdated) {
      const mark = () => this.#create().then(() => this.#touch(OUTDATED_FILE))
      this.#change(mark).catch(() => {})
    }
    this.#isOutdated = true
    this.#worker.wakeWithin(RENEW_WITHIN_MS)
  }

  /** Deletes the checkpoint, because the state from which it was made is wrong. Call it only while it is stopped. */
  async discard(): Promise<void> {
    await this.#change(() => rm(this.#folder, { recursive: true, force: true }))
  }

  /** Reads all files now. A corrupt checkpoint is replaced in the background. @throws the errors of the file system */
  async verify(options: AbortOptions = {}): Promise<void> {
    const { snapshot, segments } = await this.#change(async () => {})
    try {
      await verifyChain(this.#folder, { snapshot, segments }, this.#pacer(options))
    } catch (err) {
      if (toDpsError(err).code !== 'DATA_LOSS') throw err
      // A new snapshot has replaced these files meanwhile.
      if (this.#chain.snapshot?.name !== snapshot?.name) return
      const { log } = this.#components
      log.warn(
        { component: 'metadata', err },
        'the copy of the state is corrupt; writing a new one',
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
      // The clock may have been set back.
      if (Math.abs(clock.now() - (verified?.mtimeMs ?? 0)) > VERIFY_EVERY_MS)
        await this.verify(options)
    }
    this.#failure = undefined
    return untilMultipleOf(DISK_REST_MS, clock)
  }

  async #writeSnapshot(options: AbortOptions): Promise<void> {
    const state = this.#components.state()
    const requests = this.#requests
    await this.#create()
    await this.#makeRoom(options)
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
      // A table that has become corrupt since it was first read may have hidden rows from this snapshot.
      await state.scrub(options)
      await this.#change(() => this.#adopt(unverified, name, { index, requests }))
    } finally {
      await this.#remove([unverified])
    }
  }

  /** Makes a verified snapshot the newest one, and deletes the files that it replaces. */
  async #adopt(from: string, name: string, made: { index: number; requests: number }) {
    await renamePath(join(this.#folder, from), join(this.#folder, name))
    await syncFolder(this.#folder)
    // A compaction meanwhile may have archived entries from both sides of the snapshot.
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

  /** A snapshot must not take the space that the log needs. If necessary, the old files make way for it. */
  async #makeRoom(options: AbortOptions): Promise<void> {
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
      hint: 'free space on that disk',
    })
  }

  /** Returns a function that rests in proportion to the work since its last call, so that requests stay fast. */
  #pacer(options: AbortOptions): () => Promise<void> {
    const { clock } = this.#components
    let startedMs = clock.monotonicMs()
    return async () => {
      const restMs = restAfter(clock.monotonicMs() - startedMs, TIME_SHARE)
      await delay(Math.min(REST_MS_MAX, restMs), options)
      startedMs = clock.monotonicMs()
    }
  }

  /** Runs a change of the folder, and then lists it again. */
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
