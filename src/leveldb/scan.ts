/**
 * Verifies the files of a database before LevelDB opens them. LevelDB's own checks are not enough:
 *
 * - It silently skips what it can't read in its logs. That is right for a batch that was being written when the power
 *   failed, but wrong for one that was synced and corrupted later. The rest of the record tells which one it is: a crash
 *   leaves the beginning of a record, or zeros at its end.
 * - It treats MANIFEST in the same way, and then deletes all tables that the skipped edits have named. A MANIFEST that has
 *   lost edits is recognised by the files that these edits have made obsolete: it names a log or a table that is gone.
 * - It verifies no checksums in tables. A corrupt one can hide rows, or fail an assertion that ends the process.
 *
 * Only files that MANIFEST names count, because a crash can leave half-written tables, and logs that were replayed already.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError } from '../base/index.js'
import { fileReader } from './file-reader.js'
import { type LevelLogFile, readLevelLog } from './log-format.js'
import {
  fileNameOf,
  type LevelManifest,
  LOG_NAME,
  numberOf,
  readIfThere,
  readManifest,
  TABLE_NAME,
} from './manifest.js'
import { isWholeTable } from './table.js'

/** The folder in which a repair keeps the corrupt files. */
export const LOST_FOLDER = 'lost'

/** A place in a log up to which all records were synced. */
export interface LogOffset {
  number: number
  bytes: number
}

export interface ScanOptions {
  /** Also verifies all tables, and so reads the whole database. @default false */
  readsTables?: boolean
  /** A log that ends before this position was truncated, even though that looks like a crash. */
  syncedTo?: LogOffset | undefined
}

/** The files of a database, and what is wrong with them. */
export interface LevelFiles {
  manifest: LevelManifest
  /** The names of all files in the folder. */
  names: string[]
  /** The tables and the log that MANIFEST names, but that don't exist. */
  missing: string[]
  /** Descriptions for people. Empty if LevelDB may open the database, or if there is none yet. */
  faults: string[]
}

/**
 * Verifies CURRENT, MANIFEST and the logs of a database, and checks that all its tables exist. Writes nothing to them.
 * Another process may have the database open: its changes are never mistaken for faults.
 *
 * @throws the errors of the file system
 */
export async function scanLevel(path: string, options: ScanOptions = {}): Promise<LevelFiles> {
  for (let manifest = await readManifest(path); ; ) {
    const files = await scan(path, manifest, options)
    if (files.faults.length === 0) return files
    // LevelDB deletes a file only after it has changed MANIFEST or CURRENT.
    const now = await readManifest(path)
    if (now.name === manifest.name && now.bytes === manifest.bytes) return files
    manifest = now
  }
}

async function scan(
  path: string,
  manifest: LevelManifest,
  { readsTables = false, syncedTo }: ScanOptions,
): Promise<LevelFiles> {
  const names = await readdir(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return [] as string[]
  })
  const [tables, logs] = [TABLE_NAME, LOG_NAME].map((kind) =>
    names.filter((name) => kind.test(name)).sort(),
  ) as [string[], string[]]
  if (isNew(names)) return { manifest, names, missing: [], faults: [] }
  const missing = missingFrom(names, manifest)
  const faults = manifest.fault === undefined ? [] : [manifest.fault]
  faults.push(...missing.map((name) => `its file ${name} is missing`))
  const read = fileReader()
  for (const name of logs.filter((each) => numberOf(each) >= manifest.log)) {
    const file = await readIfThere(join(path, name), read)
    if (file === undefined) continue
    const log = readLevelLog(file)
    if (log.corruptAt !== undefined) faults.push(`${name} at byte ${log.corruptAt}`)
    else if (endsBefore(name, log, syncedTo)) faults.push(`${name} is truncated`)
  }
  for (const name of readsTables ? tables : []) {
    if (!manifest.tables.has(numberOf(name))) continue
    const file = await readIfThere(join(path, name), read)
    if (file !== undefined && !isWholeTable(file)) faults.push(name)
  }
  return { manifest, names, missing, faults }
}

/** Whether a folder with these files has no database yet. A crash during its creation can leave LOCK, LOG and MANIFEST. */
function isNew(names: string[]): boolean {
  return !names.some((name) => name === 'CURRENT' || TABLE_NAME.test(name) || LOG_NAME.test(name))
}

/** Returns the names of the corrupt files that repairs have kept. */
export function lostFiles(path: string): Promise<string[]> {
  return readdir(join(path, LOST_FOLDER)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return []
  })
}

/** Returns the tables and the log that MANIFEST names, but that are not among `names`. */
function missingFrom(names: string[], manifest: LevelManifest): string[] {
  const files = names.filter((name) => TABLE_NAME.test(name) || LOG_NAME.test(name))
  const present = new Set(files.map(numberOf))
  const missing = [...manifest.tables.keys()]
    .filter((number) => !present.has(number))
    .map((number) => fileNameOf(number, 'ldb'))
  if (manifest.log > 0 && !present.has(manifest.log)) missing.push(fileNameOf(manifest.log, 'log'))
  return missing
}

/**
 * Returns the names of the files that a database is missing, and none if it is new. Unlike {@link scanLevel}, it
 * reads only CURRENT and MANIFEST, and ignores corruption. The database may be open.
 */
export async function missingLevelFiles(path: string): Promise<string[]> {
  for (let manifest = await readManifest(path); ; ) {
    const names = await readdir(path).catch(() => [] as string[])
    if (isNew(names)) return []
    // A repair moves files there before it switches to the MANIFEST that no longer names them.
    if (names.includes(LOST_FOLDER)) names.push(...(await lostFiles(path)))
    const roots = ['CURRENT', manifest.name].filter((name) => name !== '' && !names.includes(name))
    const missing = [...roots, ...(manifest.fault ? [] : missingFrom(names, manifest))]
    if (missing.length === 0) return missing
    const now = await readManifest(path)
    if (now.name === manifest.name && now.bytes === manifest.bytes) return missing
    manifest = now
  }
}

/** Whether a log has lost records that were synced. */
export function endsBefore(name: string, { end }: LevelLogFile, syncedTo?: LogOffset): boolean {
  return numberOf(name) === syncedTo?.number && end < syncedTo.bytes
}

/** The error for a database with a fault. */
export function corruptDatabase(path: string, fault: string): DpsError {
  return new DpsError('DATA_LOSS', `${path} is corrupt: ${fault}`)
}
