/**
 * Stores a replica's Raft log and hard state in LevelDB.
 *
 * Entries are grouped into checksummed records, each of which holds the term of the preceding
 * entry, so that the records form a verifiable chain (`log-codec.ts`). After corruption, LevelDB
 * can silently open in an older state. A separate promises file therefore duplicates the term, the
 * vote and the durable end of the log (`promises-file.ts`), and `open` compares the two to detect
 * lost data (`recovery.ts`).
 *
 * Each batch is one synced write. The promises file costs a second one, so it is only synced when
 * necessary: on open and close, for a new term, vote or snapshot, before promised entries are
 * replaced, and after every few megabytes.
 *
 * Invariants:
 * - Writes run one at a time. After one fails, all later writes are rejected, because LevelDB may
 *   then acknowledge synced writes and still lose them.
 * - The promises file is never ahead of the database, so a database that is behind it has lost
 *   data.
 * - Compaction makes the snapshot record durable first. Obsolete records are then deleted in the
 *   background, in small steps so that saves are not delayed.
 */
import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import {
  type AbortOptions,
  AssertionError,
  assert,
  DpsError,
  SerialQueue,
} from '../../base/index.js'
import { levelError } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import type { Configuration } from '../core/configuration.js'
import type { SnapshotMeta } from '../core/types.js'
import { type FoundOnDisk, LogDatabase, type LogOperation } from './database.js'
import {
  decodePack,
  encodeHardState,
  encodePack,
  encodeSnapshot,
  HARD_STATE_KEY,
  type Pack,
  packKey,
  SNAPSHOT_KEY,
  type SnapshotRecord,
  type StoredHardState,
} from './log-codec.js'
import type { LogBatch, LogContents, LogRemains, LogStore } from './log-store.js'
import { PackTable, packsOf } from './packs.js'
import { PromisesFile } from './promises-file.js'
import { type Trusted, tailOf, trustedOf } from './recovery.js'

/**
 * Maximum number of bytes written to the log between updates of the promises file. It is less than
 * the size of one LevelDB file, so that losing a whole file is always detected. Each update costs
 * an additional synced write.
 */
const UNPROMISED_BYTES_MAX = 4 * 1024 * 1024
/**
 * Maximum number of obsolete log records to delete in one background step. Saves wait for the
 * current step, so it must take less than a millisecond.
 */
const DELETE_PACKS = 256
/**
 * Minimum number of deleted bytes that justifies a LevelDB compaction, which also rewrites the
 * remaining records.
 */
const COMPACT_BYTES_MIN = 16 * 1024 * 1024

const NO_POSITION = { index: 0, term: 0 }

export interface LevelLogStoreComponents {
  log?: Log
}

export interface LevelLogStoreInit {
  /**
   * Path of the `raft/log/` directory, which is created if it doesn't exist. Next to it are
   * `log.promises` and, after corruption, `log.damaged`, which preserves the database as it was
   * found.
   */
  path: string
}

interface Position {
  index: number
  term: number
}

/**
 * The LevelDB implementation of `LogStore`. It detects corruption and lost writes when it is
 * opened.
 */
export class LevelLogStore implements LogStore {
  readonly #path: string
  readonly #log: Log | undefined
  readonly #database: LogDatabase
  readonly #promisesFile: PromisesFile
  #state: 'new' | 'open' | 'closed' = 'new'
  /** Serializes writes, so that each error can be attributed to the batch that caused it. */
  readonly #writing = new SerialQueue()
  #failure: DpsError | undefined
  readonly #packs = new PackTable()
  /** The hard state as currently stored in the database. */
  #hardState: StoredHardState = { term: 0, vote: undefined, commit: 0, corrupt: false }
  #snapshot!: SnapshotRecord
  /** Position of the last entry, or of the snapshot if no entry follows it. */
  #last: Position = NO_POSITION
  /**
   * The entry that the promises file records as durable. Invariant: it is either durable in the
   * database or no longer part of the log.
   */
  #kept: Position = NO_POSITION
  /** Number of bytes written to the log since the promises file was last synced. */
  #unpromisedBytes = 0
  /**
   * The obsolete records that have not been deleted yet, in ascending order. Each is identified by
   * the index of its first entry.
   */
  #garbage: number[] = []
  readonly #deleting = new SerialQueue()
  /** Number of bytes deleted since the last LevelDB compaction. */
  readonly #deleted = { bytes: 0 }

  remains: LogRemains | undefined

  constructor({ log }: LevelLogStoreComponents, { path }: LevelLogStoreInit) {
    this.#path = path
    this.#log = log?.child({ component: 'raft-log' })
    this.#database = new LogDatabase(path)
    this.#promisesFile = new PromisesFile(`${path}.promises`)
  }

  /**
   * Opens the database and the promises file, and returns the part of the log that can be trusted.
   * See {@link LogStore.open}.
   */
  async open(boot: Configuration, options: AbortOptions = {}): Promise<LogContents> {
    assert(this.#state === 'new', 'a log is opened once')
    try {
      await mkdir(dirname(this.#path), { recursive: true })
      const promises = await this.#promisesFile.open()
      const reportCorruption = async () => {
        if (promises !== undefined)
          await this.#promisesFile.write({ ...promises, isClosed: false, corrupt: true })
      }
      const found = await this.#database.open(promises !== undefined, reportCorruption, options)
      const trusted = trustedOf({ ...found, promises }, boot) ?? emptyLog(boot)
      const { hardState, snapshot, packs, entries } = trusted
      if (trusted.losses.length > 0) {
        const closedAt = promises?.isClosed ? promises.kept : undefined
        this.remains = { tail: tailOf(found.packs), closedAt }
      }
      this.#hardState = hardState
      this.#snapshot = snapshot
      for (const { first, bytes } of packs) this.#packs.push(first, bytes)
      this.#last = positionOf(entries.at(-1) ?? snapshot.meta)
      await this.#writeTrusted(trusted, found)
      this.#state = 'open'
      this.#deleteGarbage()
      const { term, vote, commit, corrupt } = hardState
      const { meta, generation } = snapshot
      return { hardState: { term, vote, commit }, snapshot: meta, entries, generation, corrupt }
    } catch (error) {
      await this.close()
      options.signal?.throwIfAborted()
      throw levelError(error, this.#path)
    }
  }

  /**
   * Persists the recovered state and deletes all untrusted records, before any new entries are
   * added.
   */
  async #writeTrusted({ losses, packs }: Trusted, found: FoundOnDisk): Promise<void> {
    const kept = new Set(packs.map(({ first }) => first))
    const dead = found.packs.map(({ first }) => first).filter((first) => !kept.has(first))
    for (const loss of losses)
      this.#log?.error({ path: this.#path }, `the Raft log has lost ${loss}`)
    if (losses.length > 0 || found.hardState === 'missing') {
      await this.#database.write(
        [
          ...[...dead.map(packKey), ...found.unknownKeys].map((key) => ({
            type: 'del' as const,
            key,
          })),
          { type: 'put', key: SNAPSHOT_KEY, value: encodeSnapshot(this.#snapshot) },
          { type: 'put', key: HARD_STATE_KEY, value: encodeHardState(this.#hardState) },
        ],
        { sync: true },
      )
    } else {
      this.#garbage = dead
    }
    await this.#updatePromises(this.#last)
  }

  /** Writes a batch atomically, after all earlier writes. See {@link LogStore.save}. */
  save(batch: LogBatch): Promise<void> {
    return this.#enqueue(() => this.#save(batch))
  }

  async #save(batch: LogBatch): Promise<void> {
    const { hardState, entries, snapshot, sync } = batch
    const operations: LogOperation[] = []
    const before = this.#hardState
    const corrupt = batch.corrupt ?? (before.corrupt && batch.healed !== true)
    const after = { ...before, ...hardState, corrupt }
    const marks = corrupt !== before.corrupt
    const votes = after.term !== before.term || after.vote !== before.vote
    assert(after.term >= before.term, 'terms never decrease')
    assert(
      after.vote === before.vote || after.term > before.term || before.vote === undefined,
      'a node votes once in a term',
    )
    if (snapshot !== undefined) await this.#replaceAll(snapshot, operations)
    if (entries.length > 0) await this.#append(entries, after.commit, operations)
    // Only a commit index is ever written without a sync. Several unsynced writes followed by a
    // synced one are not safe if LevelDB changes its log file between them (google/leveldb#193).
    const durable = sync || votes || marks || operations.length > 0
    // Entry records also store the commit index, so it needs no separate record when there are
    // entries. The hard state goes last in the batch, so that what LevelDB writes for the batch
    // ends with a CRC (see src/leveldb/scan.ts).
    const commits = after.commit !== before.commit && entries.length === 0
    if (votes || marks || commits || (sync && operations.length === 0)) {
      operations.push({ type: 'put', key: HARD_STATE_KEY, value: encodeHardState(after) })
    }
    if (operations.length === 0) return
    await this.#database.write(operations, { sync: durable })
    this.#hardState = after
    const due = votes || snapshot !== undefined || this.#unpromisedBytes >= UNPROMISED_BYTES_MAX
    if (due) await this.#updatePromises(this.#last)
    else if (entries.length > 0) this.#noteEnd()
    if (snapshot !== undefined) this.#deleteGarbage()
  }

  async #append(
    entries: LogBatch['entries'],
    commit: number,
    operations: LogOperation[],
  ): Promise<void> {
    const from = entries[0]!.index
    const { index, term } = this.#last
    assert(from > this.#snapshot.meta.index, `entry ${from} is not in the snapshot`)
    assert(from <= index + 1, `entry ${from} leaves no gap behind ${index}`)
    const packs =
      from > index
        ? packsOf(term, commit, entries)
        : await this.#replaceSuffix(from, commit, entries, operations)
    for (const pack of packs) {
      const { index: first } = pack.entries[0]!
      const key = packKey(first)
      const value = encodePack(key, pack)
      operations.push({ type: 'put', key, value })
      this.#packs.push(first, value.byteLength)
      this.#unpromisedBytes += value.byteLength
    }
    this.#last = positionOf(entries.at(-1)!)
  }

  /**
   * Replaces all entries from index `from` onward. The record that contains `from` may also hold
   * earlier entries, which are rewritten together with the new ones.
   */
  async #replaceSuffix(
    from: number,
    commit: number,
    entries: LogBatch['entries'],
    operations: LogOperation[],
  ): Promise<Pack[]> {
    // The promises file still records the replaced entries as durable, so correct it first.
    if (from <= this.#kept.index) await this.#updatePromises(NO_POSITION)
    const first = this.#packs.recordOf(from)
    assert(first !== undefined, `entry ${from} is in the log`)
    const key = packKey(first)
    const value = await this.#database.get(key)
    assert(value !== undefined, `the record at ${first} is in the database`)
    const { prevTerm, entries: held } = decodePack(key, value)
    for (const dead of this.#packs.truncate(first)) {
      operations.push({ type: 'del', key: packKey(dead) })
    }
    return packsOf(prevTerm, commit, [...held.slice(0, from - first), ...entries])
  }

  async #replaceAll(
    { meta, generation }: NonNullable<LogBatch['snapshot']>,
    operations: LogOperation[],
  ): Promise<void> {
    if (this.#kept.index > 0) await this.#updatePromises(NO_POSITION)
    // Records after the snapshot must be deleted in the same batch, because they could be mistaken
    // for its continuation or share a key with a new record. Older records lie below `first` and
    // can be deleted later.
    const first = meta.index + 1
    const dead = [...this.#garbage.filter((each) => each >= first), ...this.#packs.truncate(first)]
    for (const each of dead) operations.push({ type: 'del', key: packKey(each) })
    this.#garbage = this.#garbage.filter((each) => each < first)
    this.#dropBefore(first)
    this.#snapshot = { meta, generation, first }
    this.#last = positionOf(meta)
    operations.push({ type: 'put', key: SNAPSHOT_KEY, value: encodeSnapshot(this.#snapshot) })
  }

  /**
   * Durably records a snapshot, then deletes the records before `through` in the background. See
   * {@link LogStore.compact}.
   */
  async compact(meta: SnapshotMeta, through: number): Promise<void> {
    assert(through <= meta.index, 'only what a snapshot holds may leave the log')
    await this.#enqueue(async () => {
      // A newer snapshot from the leader has replaced the log in the meantime.
      if (meta.index < this.#snapshot.meta.index) return
      assert(meta.index <= this.#last.index, 'the log contains the index of the snapshot')
      const first = this.#packs.recordOf(through) ?? this.#snapshot.first
      this.#snapshot = { ...this.#snapshot, meta, first }
      const value = encodeSnapshot(this.#snapshot)
      await this.#database.write([{ type: 'put', key: SNAPSHOT_KEY, value }], { sync: true })
      this.#dropBefore(first)
    })
    this.#deleteGarbage()
  }

  #dropBefore(first: number): void {
    const { firsts, bytes } = this.#packs.removeBefore(first)
    for (const each of firsts) this.#garbage.push(each)
    this.#deleted.bytes += bytes
  }

  /**
   * Deletes obsolete records in small steps between saves. After a crash, `open` resumes the
   * deletion.
   */
  #deleteGarbage(): void {
    const deleted = this.#deleting.run(async () => {
      while (this.#garbage.length > 0 && this.#state === 'open' && this.#failure === undefined) {
        await this.#enqueue(async () => {
          const firsts = this.#garbage.splice(0, DELETE_PACKS)
          const operations = firsts.map((first) => ({ type: 'del' as const, key: packKey(first) }))
          await this.#database.write(operations, { sync: false })
        })
      }
      await this.#compactDeleted()
    })
    // A failure here also makes every later save fail, so it is reported there.
    deleted.catch(() => {})
  }

  /**
   * Compacts the LevelDB database. Because this also rewrites the remaining records, it only runs
   * when it frees at least as much as it rewrites.
   */
  async #compactDeleted(): Promise<void> {
    const { bytes } = this.#deleted
    if (this.#state !== 'open' || bytes < Math.max(COMPACT_BYTES_MIN, this.#packs.bytes)) return
    this.#deleted.bytes = 0
    await this.#database.compact(0, this.#snapshot.first)
  }

  /** Closes the store once the operations in progress have finished. Later calls are rejected. */
  async close(): Promise<void> {
    const wasOpen = this.#state === 'open'
    this.#state = 'closed'
    await this.#writing.settled()
    await this.#deleting.settled()
    try {
      await this.#database.close()
      // Updating the promises file can't delay a save at this point, and it lets the next start
      // detect any missing entry.
      const outdated = wasOpen && this.#failure === undefined && this.#unpromisedBytes > 0
      if (outdated) await this.#updatePromises(this.#last)
      if (wasOpen && this.#failure === undefined)
        this.#noteEnd({ isClosed: !this.#hardState.corrupt })
    } finally {
      await this.#promisesFile.close()
    }
  }

  /** Durably writes the current term and vote, and the last durable entry, to the promises file. */
  async #updatePromises(kept: Position): Promise<void> {
    const { term, vote } = this.#hardState
    const { generation } = this.#snapshot
    await this.#promisesFile.write({ term, vote, kept, generation })
    this.#kept = kept
    this.#unpromisedBytes = 0
  }

  /**
   * Records the end of the log without a sync, so that the next start can distinguish a truncated
   * log from one that a crash interrupted.
   */
  #noteEnd(options?: { isClosed: boolean }): void {
    this.#kept = this.#last
    this.#promisesFile.noteEnd(this.#last, options)
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    return this.#writing.run(async () => {
      if (this.#failure !== undefined) throw this.#failure
      if (this.#state !== 'open') throw new DpsError('UNAVAILABLE', 'the Raft log is not open')
      try {
        return await work()
      } catch (error) {
        // After a failure the database may acknowledge synced writes and still lose them, so stop
        // using it.
        this.#failure ??= levelError(error, this.#path)
        throw error instanceof AssertionError ? error : this.#failure
      }
    })
  }
}

function positionOf({ index, term }: Position): Position {
  return { index, term }
}

/** Returns the contents of a new log, with no vote cast and no entry acknowledged. */
function emptyLog(boot: Configuration): Trusted {
  return {
    hardState: { term: 0, vote: undefined, commit: 0, corrupt: false },
    snapshot: { meta: { ...NO_POSITION, configuration: boot }, generation: 0, first: 1 },
    packs: [],
    entries: [],
    losses: [],
  }
}
