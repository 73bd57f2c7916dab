/** Log rotation for the files to which a service or a mount writes its output. */
import { copyFileSync, statSync, truncateSync } from 'node:fs'
import { MINUTE_MS } from '../../base/index.js'

/** Names the file to which the output of this process is appended. */
export const LOG_FILE_VARIABLE = 'DPS_ROTATE_LOG'
export const LOG_BYTES_MAX = 10_000_000

/**
 * Looks at the file that {@link LOG_FILE_VARIABLE} names, now and each minute. From 10 MB on, its content moves to
 * `<file>.1`. The file itself stays, because other processes append to it too. If the disk has no room for the copy, the
 * content is dropped. After any other failure it stays until the next look.
 *
 * @param env loses the variable, so that no child process does the same
 */
export function rotateLog(env: NodeJS.ProcessEnv): void {
  const path = env[LOG_FILE_VARIABLE]
  delete env[LOG_FILE_VARIABLE]
  if (!path) return
  const look = () => {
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
      // The only place to report this is the file itself.
    }
  }
  look()
  setInterval(look, MINUTE_MS).unref()
}
