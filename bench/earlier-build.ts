/** Builds an earlier commit from the history of this clone, as a baseline. */
import { execFileSync, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { note, ROOT } from './harness.js'

/** The last commit whose holders kept whole files. `BENCH_COMMIT` names another one, or `none`. */
export const EARLIER_COMMIT = process.env.BENCH_COMMIT ?? '5ca7d905'
/** The same for small requests, sync and restores: the last commit before their steps were counted. */
export const BASELINE_COMMIT = process.env.BENCH_COMMIT ?? 'bb18ac4f'

/**
 * The build uses the packages of this clone, so both programs have the same LevelDB and libp2p.
 *
 * @returns the path of its program; undefined, with a note, if the clone doesn't have the commit
 */
export function buildEarlier(name = EARLIER_COMMIT): string | undefined {
  const found = spawnSync('git', ['rev-parse', '--verify', `${name}^{commit}`], {
    cwd: ROOT,
    encoding: 'utf8',
  })
  if (found.status !== 0) {
    note(`the baseline is skipped: this clone has no commit ${name}`)
    return undefined
  }
  const commit = found.stdout.trim()
  // Below the clone, so that its packages are found.
  const folder = path.join(ROOT, 'dist/bench', commit)
  fs.mkdirSync(folder, { recursive: true })
  const input = execFileSync('git', ['archive', commit], { cwd: ROOT, maxBuffer: 2 ** 30 })
  execFileSync('tar', ['-x', '-C', folder], { input })
  installDropped(folder)
  execFileSync(process.execPath, ['scripts/build.mjs', '--if-stale'], {
    cwd: folder,
    stdio: 'pipe',
  })
  return path.join(folder, 'bin/dps-node.cjs')
}

/** Installs the dependencies of the commit in `folder` that this clone no longer has, one folder above it. */
function installDropped(folder: string): void {
  const prefix = path.dirname(folder)
  const read = (name: string) => JSON.parse(fs.readFileSync(path.join(folder, name), 'utf8'))
  const { packages } = read('package-lock.json')
  const dropped = Object.keys(read('package.json').dependencies)
    .filter((name) => ![ROOT, prefix].some((at) => fs.existsSync(`${at}/node_modules/${name}`)))
    .map((name) => `${name}@${packages[`node_modules/${name}`].version}`)
  if (dropped.length === 0) return
  note(`installing for the baseline: ${dropped.join(' ')}`)
  execFileSync('npm', ['install', '--prefix', prefix, '--no-save', '--ignore-scripts', ...dropped])
}
