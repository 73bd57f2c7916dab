/** Log rotation for the files to which a service or a mount writes its output. */
import {
  closeSync,
  openSync,
  readlinkSync,
  readSync,
  realpathSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { MINUTE_MS, replaceOwnedFile } from '../../base/index.js'

/**
 * The environment variable that holds the path of the log file to which this process's output is
 * appended.
 */
export const LOG_FILE_VARIABLE = 'DPS_ROTATE_LOG'
/**
 * A value for {@link LOG_FILE_VARIABLE} on Linux that refers to the open log itself, so that the
 * owner of its folder can't put another file in its place.
 */
export const OWN_STDERR = '/proc/self/fd/2'
export const LOG_BYTES_MAX = 10_000_000
const COPY_BYTES = 1024 * 1024

/**
 * Starts rotating the log file given by {@link LOG_FILE_VARIABLE}, checking it now and then once a
 * minute. At 10 MB, the file is copied to `<file>.1` and truncated. It isn't renamed, because other
 * processes append to it too. If there is not enough free space for the copy, the content is
 * discarded. After any other failure, the file is left for the next check.
 *
 * @param env the environment; the variable is deleted from it so that child processes don't also
 *   rotate the file
 */
export function rotateLog(env: NodeJS.ProcessEnv): void {
  const path = env[LOG_FILE_VARIABLE]
  delete env[LOG_FILE_VARIABLE]
  if (!path) return
  const rotateIfLarge = () => {
    try {
      if (statSync(path).size < LOG_BYTES_MAX) return
      try {
        copy(path, `${nameOf(path)}.1`)
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException
        if (code !== 'ENOSPC' && code !== 'EDQUOT') return
      }
      truncateSync(path)
    } catch {
      // Ignore the error, because the only place to report it is the log file itself.
    }
  }
  rotateIfLarge()
  setInterval(rotateIfLarge, MINUTE_MS).unref()
}

/** Returns the path of the log, without symlinks in its folders. */
function nameOf(path: string): string {
  if (path === OWN_STDERR) return readlinkSync(path)
  return join(realpathSync(dirname(path)), basename(path))
}

function copy(from: string, to: string): void {
  const source = openSync(from, 'r')
  let target: number | undefined
  try {
    target = replaceOwnedFile(to)
    const buffer = Buffer.allocUnsafe(COPY_BYTES)
    for (let size = readSync(source, buffer); size > 0; size = readSync(source, buffer)) {
      writeFileSync(target, buffer.subarray(0, size))
    }
  } finally {
    closeSync(source)
    if (target !== undefined) closeSync(target)
  }
}
