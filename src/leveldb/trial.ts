/** Tests whether LevelDB works on a file system by running a small trial database. */
import { levelDb, levelMessage } from './database.js'
import { type Requirement, requirementMissingInTrial } from './requirements.js'

const SIZES = { writeBufferSize: 64 * 1024, maxFileSize: 1024 * 1024, cacheSize: 0 }
const KEY = Uint8Array.of(1)

/**
 * Runs a small database through its life cycle: it takes the lock, renames and syncs files, writes
 * a table, and memory-maps it. Without this trial, missing mmap support would show up only when the
 * first table is written, after writes have already been acknowledged.
 *
 * @param path a new folder, which the caller must remove
 * @returns the feature that the file system doesn't support. The result is undefined if it supports
 *   all of them, or if the trial fails for another reason, such as a full disk
 */
export async function tryLevel(path: string): Promise<Requirement | undefined> {
  const db = levelDb(path, SIZES)
  try {
    await db.open()
    await db.put(KEY, KEY)
    await db.compactRange(KEY, KEY)
    // A compaction doesn't report its own errors, but the next write does.
    await db.put(KEY, KEY)
    return undefined
  } catch (error) {
    return requirementMissingInTrial(levelMessage(error))
  } finally {
    await db.close().catch(() => {})
  }
}
