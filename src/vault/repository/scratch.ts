/** Sorted tables on the disk, for plans that would not fit into the memory. They last until their task ends. */
import { SerialQueue } from '../../base/index.js'
import { CheckedDb } from './checked-db.js'

/** Values may be what JSON has, bytes and bigints. Methods throw the errors of {@link CheckedDb}. */
export interface ScratchTable<T> {
  /** How often a value was set. */
  readonly size: number
  get(key: string): T | undefined
  /** Await the result, which limits the memory. */
  set(key: string, value: T): Promise<void> | undefined
  /** Sets the value for a key that begins with `rank`. Values of equal rank keep their order. */
  push(value: T, rank?: string): Promise<void> | undefined
  /** In the order of the keys. Don't set values meanwhile. */
  values(): AsyncGenerator<T>
  /** Frees the room on the disk. */
  drop(): Promise<void>
}

const PREFIX = 's'
/** No JSON begins with it. */
const RAW = Buffer.of(0)
const UNWRITTEN_BYTES_MAX = 256 * 1024

export class Scratch {
  readonly #db: CheckedDb
  readonly #unwritten = new Map<string, Buffer>()
  readonly #writes = new SerialQueue()
  #unwrittenBytes = 0
  #tables = 0

  /** The database may have other rows too. Call {@link clear} first if it was used before. */
  constructor(db: CheckedDb) {
    this.#db = db
  }

  /** In a database of its own. The caller closes it, and removes the folder. */
  static async open(path: string): Promise<Scratch> {
    return new Scratch(await CheckedDb.open(path))
  }

  table<T>(): ScratchTable<T> {
    const prefix = `${PREFIX}${this.#tables++}/`
    const table = {
      size: 0,
      get: (key: string): T | undefined => {
        if (table.size === 0) return undefined
        const bytes = this.#unwritten.get(prefix + key) ?? this.#db.get(Buffer.from(prefix + key))
        return bytes && deserialize<T>(bytes)
      },
      set: (key: string, value: T) => {
        const bytes = serialize(value)
        table.size++
        this.#unwritten.set(prefix + key, bytes)
        this.#unwrittenBytes += key.length + bytes.length
        return this.#unwrittenBytes > UNWRITTEN_BYTES_MAX ? this.#flush() : undefined
      },
      push: (value: T, rank = '') => table.set(rank + sortable(table.size), value),
      values: () => this.#values<T>(prefix),
      drop: () => this.#clear(prefix),
    }
    return table
  }

  /** Drops all tables. */
  clear(): Promise<void> {
    return this.#clear(PREFIX)
  }

  close(): Promise<void> {
    return this.#db.close()
  }

  async *#values<T>(prefix: string): AsyncGenerator<T> {
    await this.#flush()
    for await (const [, bytes] of this.#db.rows(prefix)) yield deserialize(bytes)
  }

  #flush(): Promise<void> {
    this.#unwrittenBytes = 0
    return this.#writes.run(async () => {
      const rows = [...this.#unwritten]
      await this.#db.write(rows.map(([key, bytes]) => [Buffer.from(key), bytes]))
      for (const [key, bytes] of rows)
        if (this.#unwritten.get(key) === bytes) this.#unwritten.delete(key)
    })
  }

  #clear(prefix: string): Promise<void> {
    for (const key of this.#unwritten.keys())
      if (key.startsWith(prefix)) this.#unwritten.delete(key)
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
