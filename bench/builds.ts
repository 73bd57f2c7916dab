/** Builds the baseline from the history of this clone, and builds executables. */
import { execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { BIN, note, ROOT, tempPath } from './harness.js'

const PREVIOUS_RELEASE = { version: '0.5.0', commit: '8e798036f' }

/**
 * The name of the build with which all benchmarks compare this clone. It is the previous release,
 * unless `BENCH_COMMIT` names another commit, or is `none`.
 */
export const BASELINE = process.env.BENCH_COMMIT ?? PREVIOUS_RELEASE.version

/**
 * Builds the baseline with its own packages and patches. The build is kept for later runs.
 *
 * @returns the path of its program; undefined, with a note, if the clone doesn't have the commit
 */
export function buildBaseline(): string | undefined {
  const name = process.env.BENCH_COMMIT ?? PREVIOUS_RELEASE.commit
  const found = spawnSync('git', ['rev-parse', '--verify', `${name}^{commit}`], {
    cwd: ROOT,
    encoding: 'utf8',
  })
  if (found.status !== 0) {
    note(`the baseline is skipped: this clone has no commit ${name}`)
    return undefined
  }
  const commit = found.stdout.trim()
  const folder = path.join(ROOT, 'dist/bench', commit)
  if (!fs.existsSync(path.join(folder, 'dist/node.cjs'))) {
    note(`building commit ${name}`)
    fs.mkdirSync(folder, { recursive: true })
    const input = execFileSync('git', ['archive', commit], { cwd: ROOT, maxBuffer: 2 ** 30 })
    execFileSync('tar', ['-x', '-C', folder], { input })
    execFileSync('npm', ['ci', '--no-audit', '--no-fund'], { cwd: folder, stdio: 'pipe' })
  }
  return path.join(folder, 'bin/dps-node.cjs')
}

/**
 * Builds the executable of a clone. For this clone, `BENCH_EXECUTABLE` can name one that exists
 * already.
 *
 * @param bin the clone's program, as {@link buildBaseline} returns it
 * @returns the path of the executable, which is deleted when the benchmark ends
 */
export function buildExecutable(bin = BIN): string {
  if (bin === BIN && process.env.BENCH_EXECUTABLE) return process.env.BENCH_EXECUTABLE
  const script = fs.realpathSync(path.join(bin, '../../scripts/executable/build.mjs'))
  const words = [script, tempPath('executable')]
  return execFileSync(process.execPath, words, { encoding: 'utf8' }).trim()
}
