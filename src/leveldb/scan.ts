/**
 * Verifies the files of a database before LevelDB opens them. LevelDB's own checks are not
 * sufficient:
 *
 * - It silently skips unreadable log records. That is correct for a batch that was being written
 *   during a power failure, but wrong for one that was synced and became corrupt later. The remains
 *   of the record distinguish the two cases: a crash leaves a record that is truncated or ends in
 *   zeros.
 * - It treats MANIFEST the same way, and then deletes all tables that the skipped edits added. We
 *   detect lost edits through the files that they made obsolete: the MANIFEST still lists a log or
 *   table that no longer exists.
 * - It doesn't verify checksums in tables. A corrupt table can hide rows, or trip an assertion that
 *   aborts the process.
 *
 * Only the files that MANIFEST lists are checked, because a crash can leave behind half-written
 * tables and logs that have already been replayed.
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
  readIfExists,
  readManifest,
  TABLE_NAME,
} from './manifest.js'
import { isIntactTable } from './table.js'

/** Name of the subfolder to which a repair moves corrupt files. */
export const LOST_FOLDER = 'lost'

/** A position in a log (file number and byte offset) up to which all records have been synced. */
export interface LogOffset {
  number: number
  bytes: number
}

export interface ScanOptions {
  /**
   * Also verifies every table, which means reading the whole database.
   * @default false
   */
  readsTables?: boolean
  /**
   * The log position that is known to have been synced. A log that ends before it is reported as
   * truncated, even if it looks like the result of a crash.
   */
  syncedTo?: LogOffset | undefined
}

/** The result of a scan: the files of a database and any faults found in them. */
export interface LevelFiles {
  manifest: LevelManifest
  /** The names of all files in the folder. */
  names: string[]
  /** Names of the tables and the log that are listed in MANIFEST but missing from the folder. */
  missing: string[]
  /**
   * Human-readable descriptions of the faults. Empty if the database is safe to open or doesn't
   * exist yet.
   */
  faults: string[]
}

/**
 * Verifies CURRENT, MANIFEST and the logs of a database, and checks that all its tables exist,
 * without modifying any of them. Another process may have the database open; its concurrent changes
 * are never reported as faults.
 *
 * @throws file system errors
 */
export async function scanLevel(path: string, options: ScanOptions = {}): Promise<LevelFiles> {
  for (let manifest = await readManifest(path); ; ) {
    const files = await scan(path, manifest, options)
    if (files.faults.length === 0) return files
    // Rule out a race with LevelDB, which deletes a file only after it has updated MANIFEST or
    // CURRENT.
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
    const file = await readIfExists(join(path, name), read)
    if (file === undefined) continue
    const log = readLevelLog(file)
    if (log.corruptAt !== undefined) faults.push(`${name} at byte ${log.corruptAt}`)
    else if (endsBefore(name, log, syncedTo)) faults.push(`${name} is truncated`)
  }
  for (const name of readsTables ? tables : []) {
    if (!manifest.tables.has(numberOf(name))) continue
    const file = await readIfExists(join(path, name), read)
    if (file !== undefined && !isIntactTable(file)) faults.push(name)
  }
  return { manifest, names, missing, faults }
}

/**
 * Checks whether a folder with these files contains no database yet. A crash during creation can
 * leave LOCK, LOG and MANIFEST behind.
 */
function isNew(names: string[]): boolean {
  return !names.some((name) => name === 'CURRENT' || TABLE_NAME.test(name) || LOG_NAME.test(name))
}

/** Returns the names of the corrupt files that earlier repairs moved to `lost/`. */
export function lostFiles(path: string): Promise<string[]> {
  return readdir(join(path, LOST_FOLDER)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return []
  })
}

/** Returns the tables and the log that MANIFEST lists but that are not in `names`. */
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
 * Returns the names of a database's missing files, or an empty list if the database doesn't exist
 * yet. Unlike {@link scanLevel}, it reads only CURRENT and MANIFEST and ignores corruption. The
 * database may be open.
 */
export async function missingLevelFiles(path: string): Promise<string[]> {
  for (let manifest = await readManifest(path); ; ) {
    const names = await readdir(path).catch(() => [] as string[])
    if (isNew(names)) return []
    // A repair moves files to `lost/` before it switches to the MANIFEST that no longer lists them.
    if (names.includes(LOST_FOLDER)) names.push(...(await lostFiles(path)))
    const roots = ['CURRENT', manifest.name].filter((name) => name !== '' && !names.includes(name))
    const missing = [...roots, ...(manifest.fault ? [] : missingFrom(names, manifest))]
    if (missing.length === 0) return missing
    const now = await readManifest(path)
    if (now.name === manifest.name && now.bytes === manifest.bytes) return missing
    manifest = now
  }
}

/**
 * Checks whether a log ends before its synced position, which means that it has lost synced
 * records.
 */
export function endsBefore(name: string, { end }: LevelLogFile, syncedTo?: LogOffset): boolean {
  return numberOf(name) === syncedTo?.number && end < syncedTo.bytes
}

/** Creates the DATA_LOSS error that reports a fault in a database. */
export function corruptDatabase(path: string, fault: string): DpsError {
  return new DpsError('DATA_LOSS', `${path} is corrupt: ${fault}`)
}
