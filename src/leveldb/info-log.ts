/**
 * Limits the size of `LOG`, the text file in which LevelDB logs its compactions. LevelDB never
 * reads this file, and rotates it only when it opens the database.
 *
 * LevelDB doesn't open the file in append mode, so after a truncation it continues to write at its
 * previous offset and leaves a hole. The hole takes no disk space, except on Windows, exFAT and
 * HFS+.
 */
import { stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { HOUR_MS, SerialQueue } from '../base/index.js'

export const INFO_LOG_BYTES_MAX = 4 * 1024 * 1024

/**
 * Checks the `LOG` file of an open database every hour, and truncates it once it has grown by 4
 * MiB.
 *
 * @returns a function that stops the checks
 */
export function boundInfoLog(folder: string): () => void {
  const path = join(folder, 'LOG')
  let holeBytes = 0
  const truncateIfLarge = async () => {
    const { size } = await stat(path)
    // The file has shrunk, so the database was reopened and started a new `LOG`.
    if (size > 0 && size < holeBytes) holeBytes = 0
    if (size - holeBytes < INFO_LOG_BYTES_MAX) return
    await truncate(path)
    holeBytes = size
  }
  // Run one check at a time, because each call to a hung disk blocks a thread.
  const checks = new SerialQueue()
  const timer = setInterval(() => checks.run(truncateIfLarge).catch(() => {}), HOUR_MS).unref()
  return () => clearInterval(timer)
}
