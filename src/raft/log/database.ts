/**
 * The LevelDB database that holds the log. It is read completely when it is opened, and then mostly
 * written.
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
  /** Keys of records in an unknown format. */
  unknownKeys: Uint8Array[]
}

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
   * @param reportDamage records that there is damage. It is called before the database is replaced: if this start were interrupted right after that, no trace of the damage would be left
   * @throws FAILED_PRECONDITION when another process uses the database or a newer version wrote it;
   * DATA_LOSS; RESOURCE_EXHAUSTED
   */
  async open(
    replaceable: boolean,
    reportDamage: () => Promise<void>,
    options: AbortOptions = {},
  ): Promise<FoundOnDisk> {
    const [path, salvaged] = [this.#path, `${this.#path}.salvaged`]
    await finishReplacing(path, salvaged)
    await mkdir(path, { recursive: true })
    try {
      return await this.#openAndRead([], options)
    } catch (error) {
      const known = unreadableAsDamage(levelError(error, path))
      await this.close()
      if (known.code !== 'DATA_LOSS' || !replaceable) throw known
      await reportDamage()
      await salvageLevel(path, salvaged)
      await replaceLevel(path, salvaged, `${path}.damaged`)
      return this.#openAndRead([`data, because ${known.message}`], options)
    }
  }

  async #openAndRead(damage: string[], options: AbortOptions): Promise<FoundOnDisk> {
    this.#opened = await openLevel(
      () =>
        levelDb(this.#path, {
          writeBufferSize: memoryFor('metadataWrites'),
          maxFileSize: 8 * 1024 * 1024,
          // Everything is read only once, at open.
          cacheSize: 256 * 1024,
        }),
      this.#path,
      { readsTables: true },
    )
    const found: FoundOnDisk = {
      packs: [],
      hardState: 'missing',
      snapshot: 'missing',
      damage: [...damage],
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

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.#db.get(key, { fillCache: false })
  }

  /**
   * Writes all operations or none. A single put is written directly, at half the cost of a batch.
   */
  async write(operations: LogOperation[], { sync }: { sync: boolean }): Promise<void> {
    const [first] = operations
    if (operations.length === 1 && first?.type === 'put') {
      return this.#db.put(first.key, first.value, { sync })
    }
    return writeBatch(this.#db, operations, { sync })
  }

  /** Frees the disk space of deleted records, beside other writes. */
  async compact(from: number, to: number): Promise<void> {
    await this.#db.compactRange(packKey(from), packKey(to))
  }

  async close(): Promise<void> {
    const db = this.#opened
    this.#opened = undefined
    await db?.close()
  }
}

/** Reports files that are shorter than they should be, and unreadable sectors, as DATA_LOSS. */
function unreadableAsDamage(error: DpsError): DpsError {
  const { code, message, cause } = error
  const unreadable = code === 'UNAVAILABLE' && isUnreadable(cause)
  return unreadable ? new DpsError('DATA_LOSS', message, { cause }) : error
}

function addRecord(found: FoundOnDisk, key: Uint8Array, value: Uint8Array): void {
  const first = firstOfPackKey(key)
  if (first !== undefined) {
    const pack = unlessDamaged(() => decodePack(key, value))
    found.packs.push({ first, bytes: value.byteLength, pack })
  } else if (Buffer.compare(key, HARD_STATE_KEY) === 0) {
    found.hardState = unlessDamaged(() => decodeHardState(value)) ?? 'damaged'
  } else if (Buffer.compare(key, SNAPSHOT_KEY) === 0) {
    found.snapshot = unlessDamaged(() => decodeSnapshot(value)) ?? 'damaged'
  } else {
    found.unknownKeys.push(key)
    found.damage.push(`a record with an unknown key: ${Buffer.from(key).toString('hex')}`)
  }
}

/**
 * Decodes a record. Returns undefined when it is damaged; throws when a newer version wrote it,
 * because such a record must not be changed.
 */
function unlessDamaged<T>(decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (error instanceof DpsError && error.code === 'DATA_LOSS') return undefined
    throw error
  }
}
