/** Builds a released version from the history of this clone. */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from './processes.js'

const COMMITS = { '0.5.0': '8e798036f' }
type Release = keyof typeof COMMITS

/** Checks whether this clone has the release. A shallow clone doesn't. */
export function hasRelease(version: Release): boolean {
  return spawnSync('git', ['cat-file', '-e', COMMITS[version]], { cwd: ROOT }).status === 0
}

/** Installs the release with its own packages, keeps it for later runs, and returns its program. */
export async function buildRelease(version: Release): Promise<string> {
  const run = promisify(execFile)
  const cache = join(ROOT, 'node_modules', '.cache')
  const folder = join(cache, `built-${version}`)
  if (!existsSync(folder)) {
    mkdirSync(cache, { recursive: true })
    // Several test files may build the same release at once, so each uses a folder of its own.
    const cwd = mkdtempSync(`${folder}-`)
    try {
      await run('git', ['archive', '--output', join(cwd, 'tar'), COMMITS[version]], { cwd: ROOT })
      await run('tar', ['-xf', 'tar'], { cwd })
      await run('npm', ['ci', '--no-audit', '--no-fund'], { cwd })
      renameSync(cwd, folder)
    } catch (error) {
      rmSync(cwd, { recursive: true, force: true })
      if (!existsSync(folder)) throw error
    }
  }
  return join(folder, 'bin', 'dps-node.cjs')
}
