/**
 * Reads and writes MANIFEST, the log of edits that says which tables and logs belong to a database. The file CURRENT has
 * its name. (google/leveldb, db/version_edit.cc)
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError } from '../base/index.js'
import { userKeyOf } from './entries.js'
import { readWholeFile } from './file-reader.js'
import { completeRecords, encodeLevelLog, readLevelLog } from './log-format.js'
import { encodeFields, VarintReader } from './varint.js'

/** The field numbers of an edit. */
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

/** What MANIFEST says about a table. A table never changes, so this stays true even if later edits are lost. */
export interface ListedTable {
  number: number
  level: number
  bytes: number
  /** Its first and its last key. */
  first: Buffer
  last: Buffer
  /** The same as internal keys. */
  smallest: Buffer
  largest: Buffer
}

export interface LiveTable extends ListedTable {
  name: string
}

/** The result of all edits. */
export interface Version {
  /** The tables in use, by their numbers. */
  tables: Map<number, ListedTable>
  /** The number of the first log whose content is not in the tables yet. */
  log: number
  /** No file has this number or a higher one. 0 if no edit says so. */
  nextFile: number
  lastSequence: number
}

export interface LevelManifest extends Version {
  /** Empty if CURRENT can't be read. */
  name: string
  /** The size of its file. */
  bytes: number
  /** Set if CURRENT or MANIFEST is missing or corrupt. The other fields then reflect only the edits before the fault. */
  fault: string | undefined
}

/** The name of a table or a log, as LevelDB writes it. */
export function fileNameOf(number: number, ending: 'ldb' | 'log'): string {
  return `${String(number).padStart(6, '0')}.${ending}`
}

/** The number in the name of a table, a log or a MANIFEST. NaN for other names. */
export function numberOf(name: string): number {
  return Number.parseInt(name.replace('MANIFEST-', ''), 10)
}

/** Reads the MANIFEST of a database, which may be open. @throws the errors of the file system, except ENOENT */
export async function readManifest(path: string): Promise<LevelManifest> {
  const version: Version = { tables: new Map(), log: 0, nextFile: 0, lastSequence: 0 }
  const without = (fault: string, name = '') => ({ ...version, name, bytes: 0, fault })
  const current = await readIfThere(join(path, 'CURRENT'))
  if (current === undefined) return without('its file CURRENT is missing')
  const name = /^(MANIFEST-\d+)\n$/.exec(current.toString())?.[1]
  if (name === undefined) return without('its file CURRENT names no MANIFEST')
  const file = await readIfThere(join(path, name))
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

/** Undefined if the file doesn't exist. */
export function readIfThere(path: string, read = readWholeFile): Promise<Buffer | undefined> {
  return read(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return undefined
  })
}

/**
 * Lists the tables that MANIFEST names, by their numbers.
 *
 * @throws DATA_LOSS if CURRENT or MANIFEST is missing or corrupt, and other errors of the file system
 */
export async function listTables(path: string): Promise<Map<number, ListedTable>> {
  const { tables, fault } = await readManifest(path)
  if (fault !== undefined) throw new DpsError('DATA_LOSS', `${path} is corrupt: ${fault}`)
  return tables
}

/**
 * The tables that a database uses and that exist, the newest first. It may be open, because LevelDB lists only complete
 * tables in MANIFEST.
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
    // All other fields begin with a number. For those about files, it is the level.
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

/** Returns the content of a MANIFEST that describes this version in one edit. */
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
