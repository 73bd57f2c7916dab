/** Log rotation for the files to which a service or a mount writes its output. */
import { copyFileSync, statSync, truncateSync } from 'node:fs'
import { MINUTE_MS } from '../../base/index.js'

/**
 * The environment variable that holds the path of the log file to which this process's output is
 * appended.
 */
export const LOG_FILE_VARIABLE = 'DPS_ROTATE_LOG'
export const LOG_BYTES_MAX = 10_000_000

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
        copyFileSync(path, `${path}.1`)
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
