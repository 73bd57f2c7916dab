/**
 * Reads records directly from the tables of a volume. Unlike LevelDB, this writes nothing, needs no open database, and
 * can read a part of a value. For the format see `doc/table_format.md` in LevelDB's sources.
 *
 * It ignores deletions: a key is written only once, and nobody asks for a deleted one.
 */
import { sep } from 'node:path'
import { DpsError } from '../../base/index.js'
import { fileNameOf, listTables, type OpenTables, type TableFile } from '../../leveldb/index.js'
import { findRecord } from './carving.js'
import type { PartOfChunk } from './chunk-store.js'
import { sequenceOfKey } from './keys.js'

/** While a volume is written, its list of tables is read again at most this often. */
const LIST_EVERY_MS = 1000
/** The numbers of one table in the list. A large disk has 100,000 tables, so they are no objects. */
const [FIRST, LAST, NUMBER, SIZE, FIELDS] = [0, 1, 2, 3, 4]

/** The table could be read, but the bytes of this record are corrupt. No repair can bring them back. */
export class CorruptRecordError extends DpsError {}

export class TableReader {
  readonly #path: string
  readonly #open: OpenTables
  #list: Promise<Float64Array> | undefined
  /** The result of `#list`, once it is known. */
  #listed: Float64Array | undefined
  #listedAtMs = 0

  constructor(path: string, open: OpenTables) {
    this.#path = path
    this.#open = open
  }

  /**
   * @param options.mayChange true while LevelDB adds and deletes tables
   * @returns undefined if no table has the key. The caller must verify the bytes
   * @throws DATA_LOSS if the record or the list of the tables is corrupt, and the errors of the file system
   */
  async read(
    key: Uint8Array,
    sizeBytes: number,
    { mayChange }: { mayChange: boolean },
  ): Promise<Uint8Array | undefined> {
    return this.#read(key, sizeBytes).catch((error) => {
      if (!mayChange) throw error
      this.outdate()
      return this.#read(key, sizeBytes)
    })
  }

  async #read(key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    let corrupt: TableFile | undefined
    for (const file of await this.#filesOf(key)) {
      const value = await this.#open.use(file, async (table) => {
        const head = await table.readHead(key, sizeBytes)?.catch(() => undefined)
        const record = head && findRecord(head, key)
        // A view would keep the neighbouring records in memory.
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
   * Like {@link read}, but blocks the event loop, and only tries tables that are open.
   *
   * @returns `'unlisted'` if the record is in none of the known tables, and undefined if {@link read} must decide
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
   * Reads a part of a value of at least 4 KiB. The bytes may be wrong.
   *
   * @param options.mayChange true while LevelDB adds and deletes tables
   * @returns undefined if the value isn't in a table yet, or can't be read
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
    this.outdate()
    return attempt().catch(() => undefined)
  }

  /** Makes the next read list the tables again. */
  outdate(): void {
    this.#list = undefined
    this.#listed = undefined
  }

  /** Call it after tables were deleted: they free their space only when nobody has them open. */
  async forget(): Promise<void> {
    this.outdate()
    await this.#open.close()
  }

  async #filesOf(key: Uint8Array): Promise<TableFile[]> {
    this.#list ??= this.#readList()
    const reading = this.#list
    const list = await reading
    if (this.#list === reading) this.#listed = list
    return this.#filesIn(list, key)
  }

  /** Mostly one. Tables overlap at their edges until LevelDB has merged them. */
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
      this.outdate()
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
