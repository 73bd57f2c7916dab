/**
 * Reads records directly from the tables of a volume. Unlike LevelDB, this writes nothing, needs no open database, and
 * can read a part of a value. For the format see `doc/table_format.md` in LevelDB's sources.
 *
 * It ignores deletions: a key is written only once, and nobody asks for a deleted one. The caller verifies the bytes.
 */
import { join } from 'node:path'
import { listTables, type OpenTables, type TableFile } from '../../leveldb/index.js'
import type { PartOfChunk } from './chunk-store.js'
import { sequenceOfKey } from './keys.js'

/** While a volume is written, its list of tables is read again at most this often. */
const LIST_EVERY_MS = 1000
/** The numbers of one table in the list. A large disk has 100,000 tables, so they are no objects. */
const [FIRST, LAST, NUMBER, SIZE, FIELDS] = [0, 1, 2, 3, 4]

export class TableReader {
  readonly #path: string
  readonly #open: OpenTables
  #list: Promise<Float64Array> | undefined
  #listedAtMs = 0

  constructor(path: string, open: OpenTables) {
    this.#path = path
    this.#open = open
  }

  /**
   * @returns undefined if no table has the key
   * @throws ManifestError if the list of the tables is damaged. Other errors concern one table, or may pass
   */
  async read(key: Uint8Array): Promise<Uint8Array | undefined> {
    for (const file of await this.#filesOf(key)) {
      const value = await this.#open.use(file, (table) => table.read(key))
      if (value !== undefined) return value
    }
    return undefined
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
    this.#list = undefined
    return attempt().catch(() => undefined)
  }

  /** Call it after tables were deleted: they free their space only when nobody has them open. */
  async forget(): Promise<void> {
    this.#list = undefined
    await this.#open.close()
  }

  /** Mostly one. Tables overlap at their edges until LevelDB has merged them. */
  async #filesOf(key: Uint8Array): Promise<TableFile[]> {
    this.#list ??= this.#readList()
    const list = await this.#list
    const sequence = sequenceOfKey(key)
    const files: TableFile[] = []
    for (let at = 0; at < list.length; at += FIELDS) {
      if (list[at + FIRST]! > sequence || list[at + LAST]! < sequence) continue
      const name = `${String(list[at + NUMBER]).padStart(6, '0')}.ldb`
      files.push({ path: join(this.#path, name), sizeBytes: list[at + SIZE]! })
    }
    return files
  }

  async #readList(): Promise<Float64Array> {
    this.#listedAtMs = performance.now()
    const tables = await listTables(this.#path).catch((error) => {
      this.#list = undefined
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
