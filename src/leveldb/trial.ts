/** Finds out whether LevelDB works on a file system, by trying it. */
import { levelDb, levelMessage } from './database.js'
import { type Requirement, requirementMissingInTrial } from './requirements.js'

const SIZES = { writeBufferSize: 64 * 1024, maxFileSize: 1024 * 1024, cacheSize: 0 }
const KEY = Uint8Array.of(1)

/**
 * Takes a small database through its life: it is locked, renames and syncs its files, writes a table, and maps it.
 * Without such a trial, a missing mmap would only show when the first table is written, after writes were acknowledged.
 *
 * @param path a new folder, which the caller removes
 * @returns the requirement that the file system is missing. Undefined if it has all of them, and also if the trial fails
 * for another reason, such as a full disk
 */
export async function tryLevel(path: string): Promise<Requirement | undefined> {
  const db = levelDb(path, SIZES)
  try {
    await db.open()
    await db.put(KEY, KEY)
    await db.compactRange(KEY, KEY)
    // A compaction hides its error, but the next write reports it.
    await db.put(KEY, KEY)
    return undefined
  } catch (error) {
    return requirementMissingInTrial(levelMessage(error))
  } finally {
    await db.close().catch(() => {})
  }
}
