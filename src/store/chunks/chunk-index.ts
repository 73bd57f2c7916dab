/**
 * The `index/` database: where each chunk is stored, and the totals.
 *
 * It can be rebuilt from the keys of the chunk log, so its writes are not synced one by one. An
 * entry is written only after its record is durable (see LevelChunkStore). So after a power loss
 * the index may lack entries, but never has one without a record. Entries that were written after
 * the last checkpoint are found again in the log.
 */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import type { AbortOptions } from '../../base/index.js'
import { DpsError, memoryFor, SerialQueue } from '../../base/index.js'
import { DIGEST_BYTES, type Digest, digestKey } from '../../content/index.js'
import { type LevelDb, levelDb, levelError, openLevel, writeBatch } from '../../leveldb/index.js'
import {
  decodeLocation,
  decodeQuarantine,
  encodeLocation,
  encodeQuarantine,
  type Location,
  QUARANTINE_KEY_BYTES,
  quarantineKey,
  STATE_KEY,
} from './keys.js'

/** The index of a million chunks takes 60 MB, so a larger buffer would bring nothing. */
const WRITE_BUFFER_BYTES = 4 * 1024 * 1024
const LIST_BATCH = 1000
const AFTER_ALL = new Uint8Array(DIGEST_BYTES + 2).fill(0xff)

export interface IndexState {
  format: 1
  /** Every live record with a smaller sequence is durably indexed. */
  checkpoint: number
  /** This sequence and all larger ones were never used. */
  nextSequence: number
  /** Totals. They are only correct after a clean stop; otherwise they are counted again. */
  chunks: number
  bytes: number
  clean: boolean
  /** A range of the log without live records that is being cleared. The next start finishes it. */
  clearing?: { from: number; to: number }
}

/** The part of the state that the caller of a checkpoint provides. */
export type Checkpoint = Omit<IndexState, 'format' | 'chunks' | 'bytes'>

export interface IndexEntry {
  digest: Digest
  at: Location
}

export interface IndexMove extends IndexEntry {
  /** The old sequence. An entry that has changed meanwhile is not moved. */
  from: number
}

type IndexOp =
  | { type: 'put'; digest: Digest; at: Location; before: Location | undefined }
  | { type: 'del'; digest: Digest; before: Location | undefined }
  | { type: 'quarantine'; digest: Digest; before: Location; reason: string }

export class ChunkIndex {
  readonly #path: string
  #opened: LevelDb | undefined
  #chunks = 0
  #bytes = 0
  #counted: Promise<void> = Promise.resolve()
  /** Runs changes one at a time, because each one reads, decides and writes. */
  readonly #changing = new SerialQueue()
  /** The records that {@link quarantined} lists, by the keys of their digests. */
  readonly #quarantine = new Map<string, Location>()

  constructor(path: string) {
    this.#path = path
  }

  get #db(): LevelDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.#path} is not open`)
    return this.#opened
  }

  /** @throws DATA_LOSS when the index is damaged: move it aside and rebuild it. */
  async open(): Promise<IndexState | undefined> {
    const make = () =>
      levelDb(this.#path, {
        writeBufferSize: WRITE_BUFFER_BYTES,
        maxFileSize: 2 * 1024 * 1024,
        cacheSize: memoryFor('indexBlocks'),
      })
    this.#opened = await openLevel(make, this.#path)
    const value = await this.#guard(this.#db.get(STATE_KEY))
    if (value === undefined) return undefined
    const state = parseState(value)
    if (state === undefined) {
      await this.#db.close()
      throw new DpsError('DATA_LOSS', `${this.#path}: its state is damaged`)
    }
    this.#chunks = state.chunks
    this.#bytes = state.bytes
    for await (const { digest, at } of this.quarantined())
      this.#quarantine.set(digestKey(digest), at)
    return state
  }

  async close(): Promise<void> {
    await this.#changing.close()
    await this.#opened?.close()
  }

  /** Makes everything written so far survive a power loss, then saves the state that says so. */
  checkpoint(part: Checkpoint): Promise<void> {
    return this.#changing.run(async () => {
      await this.#guard(this.#db.compactRange(AFTER_ALL, AFTER_ALL))
      await this.#save(part)
    })
  }

  /** Saves only the state, synced. */
  save(part: Checkpoint): Promise<void> {
    return this.#changing.run(() => this.#save(part))
  }

  async #save(part: Checkpoint): Promise<void> {
    if (part.clean) await this.#counted
    const state: IndexState = { format: 1, chunks: this.#chunks, bytes: this.#bytes, ...part }
    const value = Buffer.from(JSON.stringify(state))
    await this.#guard(this.#db.put(STATE_KEY, value, { sync: true }))
  }

  /** Like {@link find}, but blocks the event loop. @throws LevelDB's own errors */
  findSync(digest: Digest): Location | undefined {
    const value = this.#db.getSync(digest)
    return value && decodeLocation(value)
  }

  async find(digests: readonly Digest[]): Promise<(Location | undefined)[]> {
    const [only] = digests
    if (only !== undefined && digests.length === 1) {
      const value = await this.#guard(this.#db.get(only))
      return [value && decodeLocation(value)]
    }
    const values = await this.#guard(this.#db.getMany([...digests]))
    return values.map((value) => value && decodeLocation(value))
  }

  /**
   * Adds entries of durable records. If a chunk has several records, the latest one wins. A chunk
   * that is stored again is no longer listed as damaged.
   *
   * @param applied called in the same turn in which the totals change.
   */
  add(entries: readonly IndexEntry[], applied?: () => void): Promise<void> {
    return this.#changing.run(() => this.#add(entries, applied))
  }

  async #add(entries: readonly IndexEntry[], applied?: () => void): Promise<void> {
    const before = await this.find(entries.map(({ digest }) => digest))
    const latest = new Map<string, Extract<IndexOp, { type: 'put' }>>()
    for (const [i, { digest, at }] of entries.entries()) {
      const key = digestKey(digest)
      const seen = latest.get(key)
      const known = seen?.at ?? before[i]
      if (known !== undefined && known.sequence >= at.sequence) continue
      latest.set(key, { type: 'put', digest, at, before: before[i] })
    }
    await this.#apply([...latest.values()])
    applied?.()
  }

  /**
   * Updates the locations of records that a reclaim copied. Entries that changed meanwhile stay
   * unchanged.
   */
  move(entries: readonly IndexMove[]): Promise<void> {
    return this.#changing.run(async () => {
      const now = await this.find(entries.map(({ digest }) => digest))
      const ops = entries.flatMap(({ digest, at, from }, i): IndexOp[] => {
        const before = now[i]
        return before?.sequence === from ? [{ type: 'put', digest, at, before }] : []
      })
      await this.#apply(ops)
    })
  }

  /**
   * Removes entries, also quarantined ones, that have not changed since the caller read them. @returns the removed ones.
   */
  remove(entries: readonly IndexEntry[]): Promise<IndexEntry[]> {
    return this.#changing.run(async () => {
      const now = await this.find(entries.map(({ digest }) => digest))
      const same: IndexEntry[] = []
      const ops: IndexOp[] = []
      for (const [i, { digest, at }] of entries.entries()) {
        if ((now[i] ?? this.findQuarantined(digest))?.sequence !== at.sequence) continue
        same.push({ digest, at })
        ops.push({ type: 'del', digest, before: now[i] })
      }
      await this.#apply(ops)
      return same
    })
  }

  /** @returns false when the chunk was moved or deleted meanwhile. */
  quarantine(digest: Digest, at: Location, reason: string): Promise<boolean> {
    return this.#changing.run(async () => {
      const [now] = await this.find([digest])
      if (now?.sequence !== at.sequence) return false
      await this.#apply([{ type: 'quarantine', digest, before: at, reason }])
      return true
    })
  }

  async #apply(ops: readonly IndexOp[]): Promise<void> {
    if (ops.length === 0) return
    const batch: (
      | { type: 'put'; key: Uint8Array; value: Uint8Array }
      | { type: 'del'; key: Uint8Array }
    )[] = []
    let chunks = 0
    let bytes = 0
    for (const op of ops) {
      if (op.before !== undefined) {
        chunks--
        bytes -= op.before.sizeBytes
      }
      if (op.type === 'put') {
        chunks++
        bytes += op.at.sizeBytes
        batch.push({ type: 'put', key: op.digest, value: encodeLocation(op.at) })
      } else {
        batch.push({ type: 'del', key: op.digest })
      }
      if (op.type === 'quarantine') {
        const value = encodeQuarantine(op.before, op.reason)
        batch.push({ type: 'put', key: quarantineKey(op.digest), value })
        this.#quarantine.set(digestKey(op.digest), op.before)
      } else if (this.#quarantine.delete(digestKey(op.digest))) {
        batch.push({ type: 'del', key: quarantineKey(op.digest) })
      }
    }
    await this.#guard(writeBatch(this.#db, batch))
    this.#chunks += chunks
    this.#bytes += bytes
  }

  /** Lists entries in digest order, as they were when the iteration began. */
  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<IndexEntry[]> {
    const { after, signal } = options
    const iterator = this.#db.iterator(after ? { gt: after } : {})
    try {
      while (true) {
        signal?.throwIfAborted()
        const rows = await this.#guard(iterator.nextv(LIST_BATCH))
        if (rows.length === 0) return
        const entries: IndexEntry[] = []
        for (const [digest, value] of rows) {
          if (digest.length !== DIGEST_BYTES) continue
          const at = decodeLocation(value)
          if (at !== undefined) entries.push({ digest, at })
        }
        yield entries
      }
    } finally {
      await iterator.close()
    }
  }

  findQuarantined(digest: Digest): Location | undefined {
    return this.#quarantine.get(digestKey(digest))
  }

  /** In the order of the log. */
  quarantinedRecords(): Location[] {
    return [...this.#quarantine.values()].sort((a, b) => a.sequence - b.sequence)
  }

  async *quarantined(): AsyncGenerator<IndexEntry & { reason: string }> {
    const range = { gte: quarantineKey(new Uint8Array(DIGEST_BYTES)), lt: AFTER_QUARANTINE }
    for await (const [key, value] of this.#db.iterator(range)) {
      if (key.length !== QUARANTINE_KEY_BYTES) continue
      const row = decodeQuarantine(key, value)
      if (row !== undefined) yield row
    }
  }

  /**
   * Counts the entries in the background. Changes that happen meanwhile are added to the result.
   */
  recount(): void {
    this.#chunks = 0
    this.#bytes = 0
    // The iterator reads a snapshot of this moment, whatever is written while it runs.
    const entries = this.list()
    this.#counted = (async () => {
      for await (const batch of entries) {
        this.#chunks += batch.length
        for (const { at } of batch) this.#bytes += at.sizeBytes
      }
    })()
    this.#counted.catch(() => {})
  }

  async totals(): Promise<{ chunks: number; bytes: number }> {
    await this.#counted
    return { chunks: this.#chunks, bytes: this.#bytes }
  }

  async #guard<T>(work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (error) {
      const hint = 'restart the node: the index is rebuilt from the chunks'
      const failure = levelError(error, this.#path, hint)
      // Without its folder, the index isn't damaged: the disk was emptied or removed.
      const isHere = failure.code === 'DATA_LOSS' && existsSync(this.#path)
      if (isHere) await writeFile(`${this.#path}${REBUILD_SUFFIX}`, '')
      throw failure
    }
  }
}

/** Suffix of a file beside the database that requests a rebuild at the next start. */
export const REBUILD_SUFFIX = '.rebuild'
const AFTER_QUARANTINE = quarantineKey(new Uint8Array(DIGEST_BYTES).fill(0xff))

function parseState(value: Uint8Array): IndexState | undefined {
  try {
    const state = JSON.parse(new TextDecoder().decode(value)) as Partial<IndexState>
    const numbers = [state.checkpoint, state.nextSequence, state.chunks, state.bytes]
    const valid = numbers.every((each) => Number.isSafeInteger(each)) && state.format === 1
    return valid ? (state as IndexState) : undefined
  } catch {
    return undefined
  }
}
