/**
 * Packs what is in `dist/` now, and prints the path of the tarball. `npm run package` builds first.
 *
 *   node scripts/pack.mjs [FOLDER]   writes the tarball and the executables there, or into the current folder
 *   … --no-executable                only the tarball, which needs no download
 *
 * The program is bundled, so the package needs a shorter `package.json` than the repository. npm
 * packs a staging folder that has one. See docs/decisions/0030-short-list-of-dependencies.md.
 */
import { execSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { EXTERNAL } from './bundled.mjs'
import { buildExecutable, packagedArchitectures } from './executable/build.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
/** Fields of `package.json` that only concern a clone. */
const UNPUBLISHED = ['private', 'scripts', 'devDependencies', 'overrides', 'allowScripts']

const readJson = (name) => JSON.parse(readFileSync(join(ROOT, name), 'utf8'))

function publishedManifest() {
  const manifest = readJson('package.json')
  for (const field of UNPUBLISHED) delete manifest[field]
  const { packages } = readJson('package-lock.json')
  const addonsOf = (name) => Object.entries(packages[`node_modules/${name}`].optionalDependencies)
  return {
    ...manifest,
    dependencies: Object.fromEntries(EXTERNAL.map((name) => [name, manifest.dependencies[name]])),
    // The native addons of bundled packages, one for each system. npm installs only those that fit.
    optionalDependencies: Object.fromEntries([
      ...addonsOf('@chainsafe/libp2p-quic'),
      ...addonsOf('koffi').filter(([name]) => name.includes('linux')),
    ]),
  }
}

const { values, positionals } = parseArgs({
  options: { 'no-executable': { type: 'boolean' } },
  allowPositionals: true,
})
const folder = positionals[0] ?? '.'
const staging = mkdtempSync(join(tmpdir(), 'dps-staging-'))
try {
  const manifest = publishedManifest()
  writeFileSync(join(staging, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`)
  // npm applies the exclusions. Simulations that run meanwhile replace their files, so those can't
  // even be copied.
  const filter = (path) => path !== join(ROOT, 'dist', 'sim')
  for (const name of manifest.files.filter((name) => !name.startsWith('!'))) {
    cpSync(join(ROOT, name), join(staging, name), { recursive: true, filter })
  }
  // Through a shell, because npm is a batch file on Windows.
  const name = execSync('npm pack --loglevel error', { cwd: staging, encoding: 'utf8' }).trim()
  const tarball = resolve(folder, name)
  cpSync(join(staging, name), tarball)
  console.log(tarball)
} finally {
  rmSync(staging, { recursive: true, force: true })
}
if (!values['no-executable']) {
  const architectures = packagedArchitectures()
  // Scripts take stdout as the path of the tarball.
  if (architectures.length === 0) console.error('no executable: npm has no Node.js for this system')
  for (const arch of architectures) console.error(`built ${buildExecutable(folder, arch)}`)
}
