import { realpathSync } from 'node:fs'
import { isSingleExecutable } from '../../base/index.js'

/** The words before the arguments of this program, with absolute paths. */
export function ownCommand(): [string, ...string[]] {
  if (isSingleExecutable()) return [process.execPath]
  return [process.execPath, realpathSync(process.argv[1]!)]
}
