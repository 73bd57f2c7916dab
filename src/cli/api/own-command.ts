import { realpathSync } from 'node:fs'
import { isSingleExecutable } from '../../base/index.js'

/**
 * Returns the command line that launches this program, without arguments: the absolute path of the
 * executable, followed by that of the script if there is one.
 */
export function ownCommand(): [string, ...string[]] {
  if (isSingleExecutable()) return [process.execPath]
  return [process.execPath, realpathSync(process.argv[1]!)]
}
