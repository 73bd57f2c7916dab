/**
 * Reads records directly from the tables of a volume. Unlike LevelDB, it writes nothing, doesn't
 * need an open database, and can read part of a value. For the format, see `doc/table_format.md` in
 * LevelDB's source.
 *
 * Deletion markers are ignored, because each key is written only once and deleted keys are never
 * requested.
 */
import { sep } from 'node:path'
import { DpsError } from '../../base/index.js'
import { fileNameOf, listTables, type OpenTables, type TableFile } from '../../leveldb/index.js'
import { findRecord } from './carving.js'
import type { PartOfChunk } from './chunk-store.js'
import { sequenceOfKey } from './keys.js'

/** Minimum interval between reloads of the table list while a volume is being written. */
const LIST_EVERY_MS = 1000
/**
 * Field offsets within one table's slot in the packed table list. A large disk has 100,000 tables,
 * so they are stored in a typed array instead of as objects.
 */
const [FIRST, LAST, NUMBER, SIZE, FIELDS] = [0, 1, 2, 3, 4]

/**
 * Error thrown when a table is readable but the requested record is corrupt. Repairing the volume
 * can't recover the record.
 */
export class CorruptRecordError extends DpsError {}

/** Finds and reads records in the table files of one volume, using a cached list of its tables. */
export class TableReader {
  readonly #path: string
  readonly #open: OpenTables
  #list: Promise<Float64Array> | undefined
  /** The resolved value of `#list`, once it is available. */
  #listed: Float64Array | undefined
  #listedAtMs = 0

  constructor(path: string, open: OpenTables) {
    this.#path = path
    this.#open = open
  }

  /**
   * Reads the value of a record from the tables. The caller must verify the bytes.
   *
   * @param options.mayChange true if LevelDB may be adding or deleting tables, in which case a
   *   failed read is retried with a fresh table list
   * @returns undefined if no table contains the key
   * @throws DATA_LOSS if the record or the table list is corrupt. File system errors are passed
   *   through
   */
  async read(
    key: Uint8Array,
    sizeBytes: number,
    { mayChange }: { mayChange: boolean },
  ): Promise<Uint8Array | undefined> {
    return this.#read(key, sizeBytes).catch((error) => {
      if (!mayChange) throw error
      this.invalidate()
      return this.#read(key, sizeBytes)
    })
  }

  async #read(key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    let corrupt: TableFile | undefined
    for (const file of await this.#filesOf(key)) {
      const value = await this.#open.use(file, async (table) => {
        const head = await table.readHead(key, sizeBytes)?.catch(() => undefined)
        const record = head && findRecord(head, key)
        // Copy the record out of a shared buffer, because a view would keep its neighbours in
        // memory.
        const isShared = head !== undefined && head.buffer.byteLength > head.length
        const found = record
          ? { value: isShared ? Buffer.from(record) : record }
          : await table.read(key)
        if (found === undefined || 'value' in found) return found?.value
        corrupt = file
        return findRecord(found.corruptBlock, key)
      })
      if (value !== undefined) return value
    }
    if (corrupt !== undefined)
      throw new CorruptRecordError('DATA_LOSS', `${corrupt.path} is corrupt`)
    return undefined
  }

  /**
   * Reads a record synchronously, blocking the event loop. Only tables that are already open are
   * tried.
   *
   * @returns the value, `'unlisted'` if no known table covers the record, or undefined if the
   *   caller must fall back to {@link read}
   */
  readSync(key: Uint8Array, sizeBytes: number): Uint8Array | 'unlisted' | undefined {
    if (this.#listed === undefined) return undefined
    const [file] = this.#filesIn(this.#listed, key)
    if (file === undefined) return 'unlisted'
    const head = this.#open.ifOpen(file.path)?.readHeadSync(key, sizeBytes)
    const record = head && findRecord(head, key)
    return record && Buffer.from(record)
  }

  /**
   * Reads a byte range of a value that is at least 4 KiB long. The bytes are not verified.
   *
   * @param options.mayChange true if LevelDB may be adding or deleting tables
   * @returns undefined if the value has not been flushed to a table yet or can't be read
   */
  async readPart(
    key: Uint8Array,
    part: PartOfChunk & { valueBytes: number },
    { mayChange }: { mayChange: boolean },
  ): Promise<Uint8Array | undefined> {
    const attempt = async () => {
      const [file] = await this.#filesOf(key)
      return file && this.#open.use(file, (table) => table.readPart(key, part))
    }
    const bytes = await attempt().catch(() => undefined)
    const isOld = mayChange && performance.now() - this.#listedAtMs >= LIST_EVERY_MS
    if (bytes !== undefined || !isOld) return bytes
    this.invalidate()
    return attempt().catch(() => undefined)
  }

  /** Invalidates the cached table list, so that the next read reloads it. */
  invalidate(): void {
    this.#list = undefined
    this.#listed = undefined
  }

  /**
   * Invalidates the table list and closes the open tables. Call it after tables were deleted,
   * because their space is freed only once they are closed.
   */
  async forget(): Promise<void> {
    this.invalidate()
    await this.#open.close()
  }

  async #filesOf(key: Uint8Array): Promise<TableFile[]> {
    this.#list ??= this.#readList()
    const reading = this.#list
    const list = await reading
    if (this.#list === reading) this.#listed = list
    return this.#filesIn(list, key)
  }

  /**
   * Returns the tables whose range covers a key. There is usually one, but tables overlap at their
   * edges until LevelDB has compacted them.
   */
  #filesIn(list: Float64Array, key: Uint8Array): TableFile[] {
    const sequence = sequenceOfKey(key)
    const files: TableFile[] = []
    for (let at = 0; at < list.length; at += FIELDS) {
      if (list[at + FIRST]! > sequence || list[at + LAST]! < sequence) continue
      const path = this.#path + sep + fileNameOf(list[at + NUMBER]!, 'ldb')
      files.push({ path, sizeBytes: list[at + SIZE]! })
    }
    return files
  }

  async #readList(): Promise<Float64Array> {
    this.#listedAtMs = performance.now()
    const tables = await listTables(this.#path).catch((error) => {
      this.invalidate()
      throw error
    })
    const list = new Float64Array(FIELDS * tables.size)
    let at = 0
    for (const [number, { first, last, bytes }] of tables) {
      list.set([sequenceOfKey(first), sequenceOfKey(last), number, bytes], at)
      at += FIELDS
    }
    return list
  }
}
