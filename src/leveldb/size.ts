/** Measures the disk usage of a database. */
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { LevelDb } from './database.js'
import { INFO_LOG_BYTES_MAX } from './info-log.js'

const FIRST_KEY = Uint8Array.of(0)
const LAST_KEY = new Uint8Array(64).fill(0xff)

/**
 * Returns the size of a database on disk, in bytes. If the database is open, LevelDB supplies the
 * table sizes, which avoids a `stat` call per table.
 */
export async function levelBytes(
  db: Pick<LevelDb, 'approximateSize'> | undefined,
  path: string,
): Promise<number> {
  const tables = await db?.approximateSize(FIRST_KEY, LAST_KEY).catch(() => undefined)
  if (tables === undefined) return fileBytes(path)
  return tables + (await fileBytes(path, (name) => !name.includes('.ldb')))
}

/**
 * Returns the total size, in bytes, of the files in a folder, excluding subfolders. Returns 0 if
 * the folder can't be read.
 */
export async function fileBytes(
  path: string,
  counts: (name: string) => boolean = () => true,
): Promise<number> {
  let bytes = 0
  for (const name of (await readdir(path).catch((): string[] => [])).filter(counts)) {
    // The file may have been deleted since the folder was listed.
    const stats = await stat(join(path, name)).catch(() => undefined)
    if (!stats?.isFile()) continue
    const mayHaveHole = name.startsWith('LOG') && stats.size > INFO_LOG_BYTES_MAX
    bytes += mayHaveHole ? stats.blocks * 512 : stats.size
  }
  return bytes
}
