/** Sorted tables for plans of any size. What doesn't fit into the memory goes to the disk. They last until their task ends. */
import { batches, SerialQueue } from '../../base/index.js'
import { CheckedDb, type DbChange } from './checked-db.js'

/** Values may be what JSON has, bytes and bigints. Methods throw the errors of {@link CheckedDb}. */
export interface ScratchTable<T> {
  /** How often a value was set. */
  readonly size: number
  get(key: string): T | undefined
  /** Await the result, which limits the memory. Don't change the value afterwards, nor one that the table returns. */
  set(key: string, value: T): Promise<void> | undefined
  /** Sets the value for a key that begins with `rank`. Values of equal rank keep their order. */
  push(value: T, rank?: string): Promise<void> | undefined
  /** In the order of the keys, which must be ASCII for this. Don't set values meanwhile. */
  values(): AsyncGenerator<T>
  /** Frees the room on the disk. */
  drop(): Promise<void>
}

const PREFIX = 's'
/** No JSON begins with it. */
const RAW = Buffer.of(0)
/** About the memory of a value that is not bytes. */
const ROW_BYTES = 512
const ROWS_IN_A_WRITE = 2048

interface TableRows {
  prefix: string
  unwritten: Map<string, unknown>
  isOnDisk: boolean
}

export class Scratch {
  readonly #db: CheckedDb
  readonly #memoryBytes: number
  /** The tables that have unwritten rows. */
  readonly #changed = new Set<TableRows>()
  readonly #writes = new SerialQueue()
  /** See {@link takeNewTables}. */
  readonly #new = new Set<Pick<ScratchTable<unknown>, 'drop'>>()
  #unwrittenBytes = 0
  #tables = 0

  /**
   * The database may have other rows too. Call {@link clear} first if it was used before.
   *
   * @param memoryBytes all rows are written when the unwritten ones take about this much
   */
  constructor(db: CheckedDb, memoryBytes = 2 ** 20) {
    this.#db = db
    this.#memoryBytes = memoryBytes
  }

  /** In a database of its own. The caller closes it, and removes the folder. */
  static async open(path: string): Promise<Scratch> {
    return new Scratch(await CheckedDb.open(path))
  }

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

  /** The tables that were made since the last call, and are not dropped. */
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

  /** Rows stay in the memory until they are written, so that reads find them meanwhile. */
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

/** `node:v8` could do this, but its native objects keep the garbage collector busy. */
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

/** A whole number below 36^9 (10^14), as text that sorts like it. */
export function sortable(number: number): string {
  return number.toString(36).padStart(9, '0')
}
