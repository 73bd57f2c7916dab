/** The single executable, for tests. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ensureBuilt, ROOT, type SpawnOptions } from './processes.js'
import { tempDir } from './temp.js'

/**
 * Builds the executable, unless `DPS_TEST_EXECUTABLE` names one for this machine. @returns its path
 */
export async function buildExecutable(arch = process.arch): Promise<string> {
  ensureBuilt()
  const { DPS_TEST_EXECUTABLE: built } = process.env
  if (built !== undefined && arch === process.arch) return built
  const build = [join(ROOT, 'scripts/executable/build.mjs'), tempDir(), '--arch', arch]
  return (await promisify(execFile)(process.execPath, build)).stdout.trim()
}

/**
 * Makes `spawnNode` run the node and its commands with the executable, and with a home folder of
 * their own.
 */
export function withExecutable(executable: string): Pick<SpawnOptions, 'prefix'> {
  const home = ['env', '-u', 'XDG_DATA_HOME', `HOME=${tempDir()}`]
  // The first two arguments are Node.js and the script of the normal build.
  return { prefix: [...home, 'sh', '-c', 'shift 2; exec "$0" "$@"', executable] }
}
