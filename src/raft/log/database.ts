/**
 * The LevelDB database that stores the Raft log. It is read in full when it is opened, and after
 * that it is mostly written.
 */
import { mkdir } from 'node:fs/promises'
import { type AbortOptions, DpsError, memoryFor } from '../../base/index.js'
import {
  finishReplacing,
  isUnreadable,
  type LevelDb,
  levelDb,
  levelError,
  openLevel,
  replaceLevel,
  salvageLevel,
  writeBatch,
} from '../../leveldb/index.js'
import {
  decodeHardState,
  decodePack,
  decodeSnapshot,
  firstOfPackKey,
  HARD_STATE_KEY,
  packKey,
  SNAPSHOT_KEY,
} from './log-codec.js'
import type { Found } from './recovery.js'

export type LogOperation =
  | { type: 'put'; key: Uint8Array; value: Uint8Array }
  | { type: 'del'; key: Uint8Array }

const READ_BATCH = 256

export type FoundOnDisk = Omit<Found, 'promises'> & {
  /** Keys that don't belong to any known record type. */
  unknownKeys: Uint8Array[]
}

/** Wraps the Raft log's LevelDB database, and salvages its readable records if it is corrupt. */
export class LogDatabase {
  readonly #path: string
  #opened: LevelDb | undefined

  constructor(path: string) {
    this.#path = path
  }

  get #db(): LevelDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.#path} is not open`)
    return this.#opened
  }

  /**
   * Opens the database and reads every record.
   *
   * @param replaceable whether a corrupt database may be replaced by a copy of its readable records
   * @param reportCorruption durably records that corruption was found. It is called before the database
   *   is replaced, because a crash right after the replacement would otherwise leave no trace of it
   * @throws FAILED_PRECONDITION if another process is using the database, or a newer version wrote
   *   it
   * @throws DATA_LOSS if the database is corrupt and can't be replaced
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  async open(
    replaceable: boolean,
    reportCorruption: () => Promise<void>,
    options: AbortOptions = {},
  ): Promise<FoundOnDisk> {
    const [path, salvaged] = [this.#path, `${this.#path}.salvaged`]
    await finishReplacing(path, salvaged)
    await mkdir(path, { recursive: true })
    try {
      return await this.#openAndRead([], options)
    } catch (error) {
      const known = unreadableAsCorruption(levelError(error, path))
      await this.close()
      if (known.code !== 'DATA_LOSS' || !replaceable) throw known
      await reportCorruption()
      await salvageLevel(path, salvaged)
      await replaceLevel(path, salvaged, `${path}.damaged`)
      return this.#openAndRead([`data, because ${known.message}`], options)
    }
  }

  async #openAndRead(corruption: string[], options: AbortOptions): Promise<FoundOnDisk> {
    this.#opened = await openLevel(
      () =>
        levelDb(this.#path, {
          writeBufferSize: memoryFor('metadataWrites'),
          maxFileSize: 8 * 1024 * 1024,
          // A small cache is enough, because the records are only read once, on open.
          cacheSize: 256 * 1024,
        }),
      this.#path,
      { readsTables: true },
    )
    const found: FoundOnDisk = {
      packs: [],
      hardState: 'missing',
      snapshot: 'missing',
      corruptions: [...corruption],
      unknownKeys: [],
    }
    const iterator = this.#db.iterator({ fillCache: false })
    try {
      for (;;) {
        options.signal?.throwIfAborted()
        const rows = await iterator.nextv(READ_BATCH)
        if (rows.length === 0) break
        for (const [key, value] of rows) addRecord(found, key, value)
      }
    } finally {
      await iterator.close()
    }
    return found
  }

  /** Returns the value stored under a key, or undefined if there is none. */
  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#db.get(key, { fillCache: false })
  }

  /**
   * Writes the operations atomically. A single put is written directly, which costs half as much as
   * a batch.
   */
  async write(operations: LogOperation[], { sync }: { sync: boolean }): Promise<void> {
    const [first] = operations
    if (operations.length === 1 && first?.type === 'put') {
      return this.#db.put(first.key, first.value, { sync })
    }
    return writeBatch(this.#db, operations, { sync })
  }

  /**
   * Reclaims the disk space of deleted records between two log indexes. Can run concurrently with
   * writes.
   */
  async compact(from: number, to: number): Promise<void> {
    await this.#db.compactRange(packKey(from), packKey(to))
  }

  /** Closes the database. Does nothing if it is not open. */
  async close(): Promise<void> {
    const db = this.#opened
    this.#opened = undefined
    await db?.close()
  }
}

/** Converts errors caused by truncated files or unreadable sectors to DATA_LOSS. */
function unreadableAsCorruption(error: DpsError): DpsError {
  const { code, message, cause } = error
  const unreadable = code === 'UNAVAILABLE' && isUnreadable(cause)
  return unreadable ? new DpsError('DATA_LOSS', message, { cause }) : error
}

function addRecord(found: FoundOnDisk, key: Uint8Array, value: Uint8Array): void {
  const first = firstOfPackKey(key)
  if (first !== undefined) {
    const pack = unlessCorrupt(() => decodePack(key, value))
    found.packs.push({ first, bytes: value.byteLength, pack })
  } else if (Buffer.compare(key, HARD_STATE_KEY) === 0) {
    found.hardState = unlessCorrupt(() => decodeHardState(value)) ?? 'damaged'
  } else if (Buffer.compare(key, SNAPSHOT_KEY) === 0) {
    found.snapshot = unlessCorrupt(() => decodeSnapshot(value)) ?? 'damaged'
  } else {
    found.unknownKeys.push(key)
    found.corruptions.push(`a record with an unknown key: ${Buffer.from(key).toString('hex')}`)
  }
}

/**
 * Decodes a record, or returns undefined if it is corrupt. Throws if a newer version wrote the
 * record, because it must not be modified in that case.
 */
function unlessCorrupt<T>(decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (error instanceof DpsError && error.code === 'DATA_LOSS') return undefined
    throw error
  }
}
