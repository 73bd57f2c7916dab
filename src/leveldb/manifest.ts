/**
 * Reads and writes MANIFEST, the log of version edits that records which tables and logs belong to
 * a database. The file CURRENT contains the name of the active MANIFEST. (google/leveldb,
 * db/version_edit.cc)
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError } from '../base/index.js'
import { userKeyOf } from './entries.js'
import { readWholeFile } from './file-reader.js'
import { completeRecords, encodeLevelLog, readLevelLog } from './log-format.js'
import { encodeFields, VarintReader } from './varint.js'

/** Field tags of a version edit. */
const COMPARATOR = 1
const LOG_NUMBER = 2
const NEXT_FILE = 3
const LAST_SEQUENCE = 4
const COMPACT_POINTER = 5
const DELETED_FILE = 6
const NEW_FILE = 7
const PREVIOUS_LOG_NUMBER = 9

export const TABLE_NAME = /^\d+\.(ldb|sst)$/
export const LOG_NAME = /^\d+\.log$/

/**
 * A table's metadata as recorded in MANIFEST. Because tables are immutable, the metadata remains
 * valid even if later edits are lost.
 */
export interface ListedTable {
  number: number
  level: number
  bytes: number
  /** The first and last user key in the table. */
  first: Buffer
  last: Buffer
  /** The first and last key in the table, as internal keys. */
  smallest: Buffer
  largest: Buffer
}

export interface LiveTable extends ListedTable {
  name: string
}

/** The state of a database that results from applying all version edits in MANIFEST. */
export interface Version {
  /** The tables in use, keyed by file number. */
  tables: Map<number, ListedTable>
  /** File number of the oldest log whose entries have not been flushed to tables yet. */
  log: number
  /**
   * The next file number to allocate; all existing files have lower numbers. It is 0 if no edit has
   * set it.
   */
  nextFile: number
  lastSequence: number
}

export interface LevelManifest extends Version {
  /** File name of the MANIFEST, or an empty string if CURRENT can't be read. */
  name: string
  /** Size of the MANIFEST file, in bytes. */
  bytes: number
  /**
   * Describes the problem if CURRENT or MANIFEST is missing or corrupt. The other fields then
   * reflect only the edits before the fault.
   */
  fault: string | undefined
}

/** Returns the file name that LevelDB uses for the table or log with this number. */
export function fileNameOf(number: number, ending: 'ldb' | 'log'): string {
  return `${String(number).padStart(6, '0')}.${ending}`
}

/**
 * Parses the file number from the name of a table, log or MANIFEST. Returns NaN for other names.
 */
export function numberOf(name: string): number {
  return Number.parseInt(name.replace('MANIFEST-', ''), 10)
}

/**
 * Reads and parses the MANIFEST of a database, which may be open. Missing or corrupt files are
 * reported in `fault`.
 *
 * @throws file system errors other than ENOENT
 */
export async function readManifest(path: string): Promise<LevelManifest> {
  const version: Version = { tables: new Map(), log: 0, nextFile: 0, lastSequence: 0 }
  const without = (fault: string, name = '') => ({ ...version, name, bytes: 0, fault })
  const current = await readIfExists(join(path, 'CURRENT'))
  if (current === undefined) return without('its file CURRENT is missing')
  const name = /^(MANIFEST-\d+)\n$/.exec(current.toString())?.[1]
  if (name === undefined) return without('its file CURRENT does not point to a MANIFEST')
  const file = await readIfExists(join(path, name))
  if (file === undefined) return without(`its file ${name} is missing`, name)
  const log = readLevelLog(file)
  let fault = log.corruptAt === undefined ? undefined : `${name} at byte ${log.corruptAt}`
  try {
    for (const edit of completeRecords(log, log.corruptAt)) applyEdit(edit, version)
  } catch {
    fault ??= `${name} has an invalid record`
  }
  if (version.nextFile === 0) fault ??= `${name} is truncated`
  return { ...version, name, bytes: file.length, fault }
}

/** Reads a file, or returns undefined if it doesn't exist. */
export function readIfExists(path: string, read = readWholeFile): Promise<Buffer | undefined> {
  return read(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return undefined
  })
}

/**
 * Returns the tables that MANIFEST lists, keyed by file number.
 *
 * @throws DATA_LOSS if CURRENT or MANIFEST is missing or corrupt. Other file system errors are
 *   passed through
 */
export async function listTables(path: string): Promise<Map<number, ListedTable>> {
  const { tables, fault } = await readManifest(path)
  if (fault !== undefined) throw new DpsError('DATA_LOSS', `${path} is corrupt: ${fault}`)
  return tables
}

/**
 * Returns the tables that MANIFEST lists and that exist on disk, newest first. The database may be
 * open, because LevelDB lists a table in MANIFEST only once it is complete.
 */
export async function liveTables(path: string): Promise<LiveTable[]> {
  const { tables } = await readManifest(path)
  const names = tables.size === 0 ? [] : await readdir(path)
  const found = names.flatMap((name) => {
    const table = TABLE_NAME.test(name) ? tables.get(numberOf(name)) : undefined
    return table === undefined ? [] : [{ name, ...table }]
  })
  return found.sort((a, b) => b.number - a.number)
}

function applyEdit(edit: Buffer, version: Version): void {
  for (const reader = new VarintReader(edit); !reader.ended; ) {
    const field = reader.number()
    if (field === COMPARATOR) {
      reader.sized()
      continue
    }
    // All other fields start with a number. In fields that describe files, that number is the
    // level.
    const value = reader.number()
    if (field === LOG_NUMBER) version.log = value
    else if (field === NEXT_FILE) version.nextFile = value
    else if (field === LAST_SEQUENCE) version.lastSequence = value
    else if (field === COMPACT_POINTER) reader.sized()
    else if (field === DELETED_FILE) version.tables.delete(reader.number())
    else if (field === NEW_FILE) {
      const [number, bytes] = [reader.number(), reader.number()]
      const [smallest, largest] = [reader.sized(), reader.sized()]
      const [first, last] = [userKeyOf(smallest), userKeyOf(largest)]
      version.tables.set(number, { number, level: value, bytes, first, last, smallest, largest })
    } else if (field !== PREVIOUS_LOG_NUMBER)
      throw new DpsError('DATA_LOSS', `unknown field ${field}`)
  }
}

/** Encodes a version as a MANIFEST file with a single edit. */
export function encodeManifest({ tables, log, nextFile, lastSequence }: Version): Buffer {
  const edit = [
    encodeFields(COMPARATOR, Buffer.from('leveldb.BytewiseComparator')),
    encodeFields(LOG_NUMBER, log, NEXT_FILE, nextFile, LAST_SEQUENCE, lastSequence),
    ...[...tables.values()].map(({ level, number, bytes, smallest, largest }) =>
      encodeFields(NEW_FILE, level, number, bytes, smallest, largest),
    ),
  ]
  return encodeLevelLog([Buffer.concat(edit)])
}
