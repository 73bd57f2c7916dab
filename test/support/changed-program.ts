/** Builds the program from a copy of the sources with some changes. */
import { execFile } from 'node:child_process'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

/** The same folder from here and from `dist/bench/`. */
const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const SOURCES = ['bin', 'patches', 'protos', 'scripts', 'src']
const MANIFESTS = ['package.json', 'package-lock.json', 'tsconfig.json']

/** A file, a place in it, and the replacement. `$&` is the text at that place. */
export type SourceChange = [path: string, place: string | RegExp, text: string]

/** The web app takes longer to build than all the rest. */
const NO_WEB_APP: SourceChange = [
  'scripts/build-web.mjs',
  /function buildWeb\(.*\{/,
  '$& return [];',
]

/**
 * Builds the changed program in `folder`, without the web app.
 *
 * @returns the path of the program
 * @throws if a file no longer contains the place of a change
 */
export async function buildChanged(
  folder: string,
  changes: readonly SourceChange[],
): Promise<string> {
  for (const name of [...SOURCES, ...MANIFESTS]) {
    cpSync(join(ROOT, name), join(folder, name), { recursive: true })
  }
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction')
  for (const [path, place, text] of [...changes, NO_WEB_APP]) {
    const before = readFileSync(join(folder, path), 'utf8')
    const isThere = typeof place === 'string' ? before.includes(place) : place.test(before)
    if (!isThere) throw new Error(`${path} no longer contains ${place}`)
    writeFileSync(join(folder, path), before.replace(place, text))
  }
  await promisify(execFile)(process.execPath, ['scripts/build.mjs', '--if-stale'], { cwd: folder })
  return join(folder, 'bin', 'dps-node.cjs')
}
