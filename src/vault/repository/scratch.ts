/**
 * Temporary sorted tables that spill to disk when they don't fit in memory, so that plans can have
 * any size. A table lasts until its task ends.
 */
import { batches, SerialQueue } from '../../base/index.js'
import { CheckedDb, type DbChange } from './checked-db.js'

/**
 * A temporary key-value table. Values may consist of JSON types, byte arrays and bigints. Its
 * methods throw the errors of {@link CheckedDb}.
 */
export interface ScratchTable<T> {
  /** The number of times that a value was set, including overwrites. */
  readonly size: number
  get(key: string): T | undefined
  /**
   * Stores a value. Await the result, which applies backpressure to limit memory use. Values must
   * not be modified after they are stored or retrieved.
   */
  set(key: string, value: T): Promise<void> | undefined
  /**
   * Appends a value under a generated key that starts with `rank`. Values of equal rank keep their
   * insertion order.
   */
  push(value: T, rank?: string): Promise<void> | undefined
  /**
   * Yields all values in key order, which requires ASCII keys. Don't modify the table during the
   * iteration.
   */
  values(): AsyncGenerator<T>
  /** Deletes the table and frees its disk space. */
  drop(): Promise<void>
}

const PREFIX = 's'
/** The marker byte for a value that is stored as raw bytes. No JSON text starts with it. */
const RAW = Buffer.of(0)
/** Estimated memory use, in bytes, of a value that is not a byte array. */
const ROW_BYTES = 512
const ROWS_IN_A_WRITE = 2048

interface TableRows {
  prefix: string
  unwritten: Map<string, unknown>
  isOnDisk: boolean
}

/** Creates temporary tables that share one memory budget and one database. */
export class Scratch {
  readonly #db: CheckedDb
  readonly #memoryBytes: number
  /** The tables with rows that have not been written to disk yet. */
  readonly #changed = new Set<TableRows>()
  readonly #writes = new SerialQueue()
  /** The tables that {@link takeNewTables} will return next. */
  readonly #new = new Set<Pick<ScratchTable<unknown>, 'drop'>>()
  #unwrittenBytes = 0
  #tables = 0

  /**
   * Creates a scratch space in a database, which may also contain other rows. Call {@link clear}
   * first if the database has been used before.
   *
   * @param memoryBytes the approximate size of the buffered rows at which they are all written to
   *   disk
   */
  constructor(db: CheckedDb, memoryBytes = 2 ** 20) {
    this.#db = db
    this.#memoryBytes = memoryBytes
  }

  /**
   * Opens a scratch space in its own database at `path`. The caller must close it and remove the
   * folder.
   */
  static async open(path: string): Promise<Scratch> {
    return new Scratch(await CheckedDb.open(path))
  }

  /** Creates an empty table. */
  table<T>(): ScratchTable<T> {
    const prefix = `${PREFIX}${this.#tables++}/`
    const unwritten = new Map<string, T>()
    const rows = { prefix, unwritten, isOnDisk: false }
    const table = {
      size: 0,
      get: (key: string): T | undefined => {
        if (unwritten.has(key) || !rows.isOnDisk) return unwritten.get(key)
        const bytes = this.#db.get(Buffer.from(prefix + key))
        return bytes && deserialize<T>(bytes)
      },
      set: (key: string, value: T) => {
        table.size++
        unwritten.set(key, value)
        this.#changed.add(rows)
        this.#unwrittenBytes +=
          key.length + (value instanceof Uint8Array ? value.length : ROW_BYTES)
        return this.#unwrittenBytes > this.#memoryBytes ? this.#flush() : undefined
      },
      push: (value: T, rank = '') => table.set(rank + sortable(table.size), value),
      values: () => this.#values<T>(rows),
      drop: (): Promise<void> => {
        this.#new.delete(table)
        return this.#drop([rows], prefix)
      },
    }
    this.#new.add(table)
    return table
  }

  /** Returns the tables that were created since the last call and have not been dropped. */
  takeNewTables(): Pick<ScratchTable<unknown>, 'drop'>[] {
    const tables = [...this.#new]
    this.#new.clear()
    return tables
  }

  /** Drops all tables. */
  clear(): Promise<void> {
    this.#new.clear()
    return this.#drop([...this.#changed], PREFIX)
  }

  /** Closes the underlying database. */
  close(): Promise<void> {
    return this.#db.close()
  }

  async *#values<T>(rows: TableRows): AsyncGenerator<T> {
    const { prefix, unwritten, isOnDisk } = rows
    if (isOnDisk) {
      await this.#flush()
      for await (const [, bytes] of this.#db.rows(prefix)) yield deserialize(bytes)
    } else yield* [...unwritten.keys()].sort().map((key) => unwritten.get(key) as T)
  }

  /**
   * Writes all buffered rows to disk. Each row stays in memory until it has been written, so that
   * concurrent reads still find it.
   */
  #flush(): Promise<void> {
    this.#unwrittenBytes = 0
    return this.#writes.run(async () => {
      for (const rows of [...this.#changed]) {
        const { prefix, unwritten } = rows
        rows.isOnDisk = true
        for await (const some of batches([...unwritten], ROWS_IN_A_WRITE)) {
          await this.#db.write(
            some.map(([key, value]): DbChange => [Buffer.from(prefix + key), serialize(value)]),
          )
          for (const [key, value] of some) if (unwritten.get(key) === value) unwritten.delete(key)
        }
        if (unwritten.size === 0) this.#changed.delete(rows)
      }
    })
  }

  #drop(tables: readonly TableRows[], prefix: string): Promise<void> {
    for (const rows of tables) {
      rows.unwritten.clear()
      this.#changed.delete(rows)
    }
    return this.#writes.run(() => this.#db.clear(prefix))
  }
}

/**
 * Serializes a value as raw bytes or as JSON. `node:v8` is not used, because its native objects put
 * pressure on the garbage collector.
 */
function serialize(value: unknown): Buffer {
  if (value instanceof Uint8Array) return Buffer.concat([RAW, value])
  return Buffer.from(JSON.stringify(tagged(value)))
}

function deserialize<T>(bytes: Buffer): T {
  return (bytes[0] === RAW[0] ? bytes.subarray(1) : untagged(JSON.parse(bytes.toString()))) as T
}

function tagged(value: unknown): unknown {
  if (typeof value === 'bigint') return { $bigint: String(value) }
  if (value instanceof Uint8Array) return { $bytes: Buffer.from(value).toString('base64') }
  return mapped(value, tagged)
}

function untagged(value: unknown): unknown {
  const { $bigint, $bytes } = (value ?? {}) as { $bigint?: string; $bytes?: string }
  if ($bigint !== undefined) return BigInt($bigint)
  return $bytes === undefined ? mapped(value, untagged) : Buffer.from($bytes, 'base64')
}

function mapped(value: unknown, change: (inner: unknown) => unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(change)
  const copy: Record<string, unknown> = { ...value }
  for (const key in copy) copy[key] = change(copy[key])
  return copy
}

/**
 * Encodes a non-negative integer below 36^9 (about 10^14) as a fixed-length string that sorts in
 * numeric order.
 */
export function sortable(number: number): string {
  return number.toString(36).padStart(9, '0')
}
