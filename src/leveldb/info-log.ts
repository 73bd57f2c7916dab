/**
 * Bounds `LOG`, the text file in which LevelDB describes its compactions. LevelDB never reads it, and begins a new one
 * only when it opens the database.
 *
 * LevelDB doesn't open the file for appending. So after a truncation it writes on at its former position, behind a hole.
 * The hole takes no space, except on Windows, exFAT and HFS+.
 */
import { stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { HOUR_MS, SerialQueue } from '../base/index.js'

export const INFO_LOG_BYTES_MAX = 4 * 1024 * 1024

/**
 * Looks at the `LOG` of an open database each hour, and empties it when it has grown by 4 MiB.
 *
 * @returns a function that ends this
 */
export function boundInfoLog(folder: string): () => void {
  const path = join(folder, 'LOG')
  let holeBytes = 0
  const look = async () => {
    const { size } = await stat(path)
    // The files were opened again.
    if (size > 0 && size < holeBytes) holeBytes = 0
    if (size - holeBytes < INFO_LOG_BYTES_MAX) return
    await truncate(path)
    holeBytes = size
  }
  // One at a time, because each call to a disk that hangs blocks a thread.
  const looks = new SerialQueue()
  const timer = setInterval(() => looks.run(look).catch(() => {}), HOUR_MS).unref()
  return () => clearInterval(timer)
}
