/**
 * Reads parts of large values directly from LevelDB's tables, because LevelDB itself always reads
 * whole values. The bytes may be wrong, for example when a table is closed during the read. So compare
 * them with a checksum of your own. If they don't match, or if there is no answer, ask LevelDB for the
 * whole value.
 */

import { read } from 'node:fs'
import { type FileHandle, open, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { LRUCache } from 'lru-cache'
import { readLevelLog } from './log-format.js'
import { keyOf, liveFiles, type TableKeys } from './scan.js'
import { type BlockEntry, FOOTER_BYTES, readFooter, readIndex } from './table.js'

/** LevelDB ends a block at this size. So a value of this size is the last one in its block. */
const BLOCK_BYTES = 4096
/**
 * A block with up to 16 entries ends with a position and a count, 4 bytes each, after the last value. Blocks with more entries are rare beside large values, and get a wrong result here.
 */
const BLOCK_END_BYTES = 8
const OPEN_TABLES_MAX = 64
/** The list of tables is read again at most this often. */
const LIST_EVERY_MS = 1000

interface Table extends TableKeys {
  path: string
}

interface OpenTable {
  file: FileHandle
  index: BlockEntry[]
}

/**
 * Reads a byte range of a large value directly from LevelDB's table files. The caller must verify the bytes. For the
 * format see `doc/table_format.md` in LevelDB's sources.
 */
export class PartReader {
  readonly #path: string
  /** Sorted by their keys. */
  #tables: Table[] = []
  #listedBytes = 0
  #listedAtMs = Number.NEGATIVE_INFINITY
  #listing: Promise<void> | undefined
  readonly #open = new LRUCache<string, Promise<OpenTable>>({
    max: OPEN_TABLES_MAX,
    dispose: (table, _, reason) => {
      // `close` waits for its tables itself.
      if (reason === 'evict') void closeTable(table)
    },
  })

  /** @param path of a database without compression, whose tables have no keys in common */
  constructor(path: string) {
    this.#path = path
  }

  /**
   * @param valueBytes length of the whole value, at least 4 KiB
   * @returns `undefined` if the value isn't in a table yet, or can't be read
   */
  async read(
    key: Uint8Array,
    valueBytes: number,
    { offset, length }: { offset: number; length: number },
  ): Promise<Uint8Array | undefined> {
    if (valueBytes < BLOCK_BYTES) return undefined
    try {
      const table = this.#tableOf(key) ?? (await this.#list().then(() => this.#tableOf(key)))
      if (table === undefined) return undefined
      const { file, index } = await this.#opened(table.path)
      const { block } = index[firstIndex(index, ({ last }) => Buffer.compare(last, key) >= 0)]!
      const valueAt = block.offset + block.size - BLOCK_END_BYTES - valueBytes
      return await readAt(file, valueAt + offset, length)
    } catch {
      // LevelDB has deleted the table, or it is damaged.
      await this.close()
      return undefined
    }
  }

  /** Closes the tables, so that deleted ones free their space. They are opened again when needed. */
  async close(): Promise<void> {
    const tables = [...this.#open.values()]
    this.#open.clear()
    this.#tables = []
    this.#listedBytes = 0
    this.#listedAtMs = Number.NEGATIVE_INFINITY
    for (const table of tables) await closeTable(table)
  }

  #tableOf(key: Uint8Array): Table | undefined {
    const table =
      this.#tables[firstIndex(this.#tables, ({ last }) => Buffer.compare(last, key) >= 0)]
    return table !== undefined && Buffer.compare(table.first, key) <= 0 ? table : undefined
  }

  #list(): Promise<void> {
    const now = performance.now()
    if (this.#listing === undefined && now - this.#listedAtMs >= LIST_EVERY_MS) {
      this.#listedAtMs = now
      this.#listing = this.#readManifest().finally(() => {
        this.#listing = undefined
      })
    }
    return this.#listing ?? Promise.resolve()
  }

  async #readManifest(): Promise<void> {
    const manifest = join(this.#path, (await readFile(join(this.#path, 'CURRENT'), 'utf8')).trim())
    const { size } = await stat(manifest)
    if (size === this.#listedBytes) return
    this.#listedBytes = size
    const { tables } = liveFiles(readLevelLog(await readFile(manifest)).records)
    this.#tables = [...tables]
      .map(([number, range]) => ({ ...range, path: join(this.#path, nameOf(number)) }))
      .sort((a, b) => Buffer.compare(a.first, b.first))
  }

  async #opened(path: string): Promise<OpenTable> {
    const table = this.#open.get(path) ?? openTable(path)
    this.#open.set(path, table)
    return table
  }
}

async function openTable(path: string): Promise<OpenTable> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    const footer = await readAt(file, size - FOOTER_BYTES, FOOTER_BYTES)
    const { index } = readFooter(footer)
    const entries = readIndex(await readAt(file, index.offset, index.size))
    return { file, index: entries.map(({ last, block }) => ({ last: keyOf(last), block })) }
  } catch (error) {
    await file.close()
    throw error
  }
}

function closeTable(table: Promise<OpenTable>): Promise<void> {
  return table.then(({ file }) => file.close()).catch(() => {})
}

/** Uses a callback, because `file.read` takes twice as much processor time. */
function readAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const buffer = Buffer.allocUnsafeSlow(length)
  return new Promise((resolve, reject) => {
    read(file.fd, buffer, 0, length, position, (error, bytesRead) => {
      if (error) reject(error)
      else resolve(buffer.subarray(0, bytesRead))
    })
  })
}

function nameOf(table: number): string {
  return `${String(table).padStart(6, '0')}.ldb`
}

/** Binary search for the first item with this property, which all items after it have, too. */
function firstIndex<T>(items: readonly T[], has: (item: T) => boolean): number {
  let from = 0
  let to = items.length
  while (from < to) {
    const middle = (from + to) >> 1
    if (has(items[middle]!)) to = middle
    else from = middle + 1
  }
  return from
}
