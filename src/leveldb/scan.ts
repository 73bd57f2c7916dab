/**
 * Checks LevelDB's files for damage before LevelDB opens them. LevelDB's own checks are not enough:
 *
 * - It silently skips what it can't read in its log files. That is right for a batch that was being
 *   written when the power failed. It is wrong for a batch that had been synced and was damaged
 *   later, because confirmed data would be lost. The rest of the record tells which one it is: a
 *   crash leaves the beginning of a record, or zeros at its end.
 * - A damaged table can trigger an assertion, which ends the process, again at every start.
 *
 * Only files named in MANIFEST count, because a crash can leave half-written tables and logs that
 * were already replayed.
 */
import { open, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError } from '../base/index.js'
import { readLevelLog } from './log-format.js'
import { isWholeTable } from './table.js'
import { VarintReader } from './varint.js'

/** Field numbers of a record in MANIFEST, see db/version_edit.cc. */
const COMPARATOR = 1
const LOG_NUMBER = 2
const NEXT_FILE = 3
const LAST_SEQUENCE = 4
const COMPACT_POINTER = 5
const DELETED_FILE = 6
const NEW_FILE = 7
const PREVIOUS_LOG_NUMBER = 9

const TABLE_NAME = /^\d+\.(ldb|sst)$/

export interface LevelDamage {
  /** LevelDB would not report the loss of their data. */
  logs: string[]
  /** Using them can end the process. */
  tables: string[]
}

/**
 * Reads and checks every file in this directory that LevelDB would replay or use. Call it before the database is
 * opened. For the formats see `doc/log_format.md` and `doc/table_format.md` in LevelDB's sources.
 *
 * @returns descriptions of the damaged files. Both lists are empty if there is no database
 */
export async function damagedLevelFiles(
  path: string,
  { skipsTables = false } = {},
): Promise<LevelDamage> {
  const damage: LevelDamage = { logs: [], tables: [] }
  const manifest = await readManifest(path).catch(unlessMissing)
  if (manifest === undefined) return damage
  const { damagedAt, records } = manifest
  if (damagedAt !== undefined) damage.logs.push(`${manifest.name} at byte ${damagedAt}`)
  const { tables, log } = liveFiles(records)
  const names = (await readdir(path)).sort()
  const read = fileReader()
  for (const name of names) {
    const number = Number.parseInt(name, 10)
    if (TABLE_NAME.test(name) && tables.has(number) && !skipsTables) {
      if (!isWholeTable(await read(join(path, name)))) damage.tables.push(name)
    } else if (/^\d+\.log$/.test(name) && number >= log) {
      const found = readLevelLog(await read(join(path, name))).damagedAt
      if (found !== undefined) damage.logs.push(`${name} at byte ${found}`)
    }
  }
  const present = names.some((name) => /\.log$/.test(name) && Number.parseInt(name, 10) === log)
  if (log > 0 && !present) damage.logs.push(`log ${log}, which is missing`)
  return damage
}

/** The damage concerns the whole database, not one table. */
export class ManifestError extends DpsError {
  constructor(path: string, what: string) {
    super('DATA_LOSS', `${path} is damaged: ${what}`)
  }
}

/** @throws ManifestError if there is none, and other errors of the file system */
async function readManifest(path: string) {
  const bytesOf = (name: string) =>
    readFile(join(path, name)).catch((error: NodeJS.ErrnoException) => {
      throw error.code === 'ENOENT' ? new ManifestError(path, `its file ${name} is missing`) : error
    })
  const name = (await bytesOf('CURRENT')).toString().trim()
  if (!/^MANIFEST-\d+$/.test(name))
    throw new ManifestError(path, 'its file CURRENT names no MANIFEST')
  return { name, ...readLevelLog(await bytesOf(name)) }
}

/** Without a MANIFEST, the database is new, or LevelDB itself reports the loss. */
function unlessMissing(error: unknown): undefined {
  if (!(error instanceof ManifestError)) throw error
}

/**
 * Lists the tables that MANIFEST names, by their numbers.
 *
 * @throws ManifestError (DATA_LOSS) if CURRENT or MANIFEST is missing or damaged, and other errors of the file system
 */
export async function listTables(path: string): Promise<Map<number, TableKeys>> {
  const { name, records, damagedAt } = await readManifest(path)
  if (damagedAt !== undefined || records.length === 0)
    throw new ManifestError(path, `${name} can't be read`)
  return liveFiles(records).tables
}

export interface LiveTable extends TableKeys {
  name: string
  number: number
}

/** The tables that a database uses, the newest first. It may be open: LevelDB names only complete tables in MANIFEST. */
export async function liveTables(path: string): Promise<LiveTable[]> {
  const { tables } = liveFiles((await readManifest(path).catch(unlessMissing))?.records ?? [])
  const names = tables.size === 0 ? [] : await readdir(path)
  const found = names.flatMap((name) => {
    const number = Number.parseInt(name, 10)
    const table = TABLE_NAME.test(name) ? tables.get(number) : undefined
    return table === undefined ? [] : [{ name, number, ...table }]
  })
  return found.sort((a, b) => b.number - a.number)
}

/**
 * Reads files into one buffer, so the bytes of a file are valid only until the next is read. With a buffer for each, a large
 * database would fill the memory faster than it is collected.
 */
export function fileReader(): (path: string) => Promise<Buffer> {
  let buffer = Buffer.alloc(0)
  return async (path) => {
    const file = await open(path)
    try {
      const { size } = await file.stat()
      // With room to spare, because most tables are about as large as the first.
      if (size > buffer.length) buffer = Buffer.allocUnsafe(Math.ceil(size * 1.25))
      let length = 0
      while (length < size) {
        const { bytesRead } = await file.read(buffer, length, size - length, length)
        if (bytesRead === 0) break
        length += bytesRead
      }
      return buffer.subarray(0, length)
    } finally {
      await file.close()
    }
  }
}

/** The first and the last key of a table, and the size of its file. */
interface TableKeys {
  first: Uint8Array
  last: Uint8Array
  bytes: number
}

interface LiveFiles {
  /** The tables in use, by their numbers. */
  tables: Map<number, TableKeys>
  /** Number of the first log whose content is not in the tables yet. */
  log: number
}

/** Reads the records of a MANIFEST. */
function liveFiles(records: readonly Buffer[]): LiveFiles {
  const live: LiveFiles = { tables: new Map(), log: 0 }
  for (const record of records) {
    try {
      readEdit(new VarintReader(record), live)
    } catch (error) {
      // The record is complete but not a valid edit. LevelDB refuses to open such a database.
      if (!(error instanceof RangeError)) throw error
    }
  }
  return live
}

function readEdit(reader: VarintReader, live: LiveFiles): void {
  while (!reader.ended) {
    const field = reader.number()
    switch (field) {
      case COMPARATOR:
        reader.skip(reader.number())
        break
      case LOG_NUMBER:
        live.log = reader.number()
        break
      case NEXT_FILE:
      case LAST_SEQUENCE:
      case PREVIOUS_LOG_NUMBER:
        reader.number()
        break
      case COMPACT_POINTER:
        reader.number()
        reader.skip(reader.number())
        break
      case DELETED_FILE:
        reader.number()
        live.tables.delete(reader.number())
        break
      case NEW_FILE: {
        reader.number()
        const number = reader.number()
        const bytes = reader.number()
        live.tables.set(number, { first: readKey(reader), last: readKey(reader), bytes })
        break
      }
      default:
        return
    }
  }
}

/** LevelDB appends a sequence number and a type to each key in its files. */
function readKey(reader: VarintReader): Uint8Array {
  const key = reader.bytes(reader.number() - 8)
  reader.skip(8)
  return key
}
