/**
 * Builds `dist/`: the executable's code and the library, bundled, with type declarations, and the
 * licences and the list of all packages that were bundled.
 *
 *   node scripts/build.mjs            the whole of it, into an empty dist/
 *   node scripts/build.mjs --if-stale only the code, and only if a source changed since the last build
 *   … --if-stale --whole              the whole of it, unless that is current. npm runs this to install or pack
 *   node scripts/build.mjs --out DIR  the code alone, elsewhere (the test of determinism)
 *
 * With `DPS_BUILD_HEIC=off` in the environment, the build has no decoder for HEIC.
 *
 * Bundled because start-up pays for every module that is looked up on disk: the libp2p stack takes
 * 139 ms bundled and 501 ms as separate files. See
 * docs/decisions/0030-short-list-of-dependencies.md. `bundle.mjs` explains how the code is divided.
 */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { buildWeb, WEB_STAMP } from './build-web.mjs'
import { billOfMaterials, bundledPackages, licenceTexts } from './bundled.mjs'
import { decoders, hasHeic } from './decoders.mjs'
import { generateWire } from './protos.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const args = process.argv.slice(2)
const ifStale = args.includes('--if-stale')
const outFlag = args.indexOf('--out')
const OUT = outFlag === -1 ? join(ROOT, 'dist') : resolve(args[outFlag + 1])
const isWhole = outFlag === -1 && (!ifStale || args.includes('--whole'))
const STAMP = join(OUT, '.stamp')
/** Ends the stamp of a build that has the declarations and the man page too. */
const WHOLE = ' whole'

/**
 * The commit of the sources, with `-dirty` if they have changes. Undefined without git, or without
 * a clone.
 */
function commitOfSources() {
  // Otherwise git would answer for a repository above this folder.
  if (!existsSync(join(ROOT, '.git'))) return undefined
  const git = (...words) => spawnSync('git', words, { cwd: ROOT, encoding: 'utf8' })
  const head = git('rev-parse', 'HEAD')
  if (head.status !== 0) return undefined
  const sources = ['src', 'web', 'bin', 'patches', 'scripts', 'package.json', 'package-lock.json']
  const changes = git('--no-optional-locks', 'status', '--porcelain', '--', ...sources).stdout
  // The length of git's own abbreviation depends on the clone.
  return head.stdout.slice(0, 8) + (changes ? '-dirty' : '')
}
const COMMIT = commitOfSources()

/**
 * A hash over everything the bundle is made from; the lock file and the patches stand for
 * node_modules.
 */
function sourceHash() {
  const hash = createHash('sha256')
  const add = (path) => hash.update(`${relative(ROOT, path)}\0`).update(readFileSync(path))
  const walk = (dir) => {
    const entries = readdirSync(dir, { withFileTypes: true })
    for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      if (entry.isDirectory()) walk(join(dir, entry.name))
      else if (/\.(ts|patch)$/.test(entry.name)) add(join(dir, entry.name))
    }
  }
  walk(join(ROOT, 'src'))
  walk(join(ROOT, 'patches'))
  const others = ['package.json', 'package-lock.json', 'tsconfig.json']
  const steps = ['build', 'bundle', 'bundled', 'decoders', 'declarations', 'help-texts', 'man-page']
  const scripts = steps.map((name) => `scripts/${name}.mjs`)
  for (const name of [...others, ...scripts]) add(join(ROOT, name))
  return hash.digest('hex')
}

/** Written whole or not at all, so that a node that starts meanwhile never reads half a file. */
function writeAtomically(path, contents) {
  mkdirSync(dirname(path), { recursive: true })
  const temporary = `${path}.${process.pid}.tmp`
  writeFileSync(temporary, contents)
  renameSync(temporary, path)
}

/** Empties `dist/`, except for the web app, which is built again only when it has changed. */
function removeOldBuild() {
  if (!existsSync(OUT)) return
  for (const name of readdirSync(OUT)) {
    if (name !== 'web' && name !== WEB_STAMP) rmSync(join(OUT, name), { recursive: true })
  }
}

const startedAt = performance.now()
await generateWire()
const webInputs = await buildWeb(ROOT, OUT)
if (webInputs === undefined) {
  process.stderr.write('the web app is left out: its packages are missing (run: npm ci)\n')
}
const hash = `${sourceHash()} ${COMMIT} ${hasHeic()} ${webInputs?.join()}`
const stamp = isWhole ? hash + WHOLE : hash
if (ifStale && existsSync(STAMP) && [stamp, hash + WHOLE].includes(readFileSync(STAMP, 'utf8'))) {
  process.exit(0)
}
if (isWhole || !ifStale) removeOldBuild()
const { bundle } = await import('./bundle.mjs')
const { files, inputs } = await bundle({ root: ROOT, out: OUT, commit: COMMIT }).catch((error) => {
  process.stderr.write(`${error.message}\n`)
  process.exit(1)
})
const shipped = decoders({ root: ROOT, out: join(OUT, 'decoders') })
if (!hasHeic()) rmSync(join(OUT, 'decoders', 'libheif'), { recursive: true, force: true })
for (const { path, contents } of [...files, ...shipped.files]) writeAtomically(path, contents)
for (const name of readdirSync(OUT).filter((name) => /\.cjs(\.map)?$/.test(name))) {
  if (!files.some(({ path }) => path === join(OUT, name))) rmSync(join(OUT, name), { force: true })
}
const packages = bundledPackages([...inputs, ...(webInputs ?? [])], ROOT)
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
writeAtomically(join(OUT, 'THIRD-PARTY-LICENSES'), licenceTexts(packages))
const separate = shipped.packages.filter(({ name }) => !packages.some((one) => one.name === name))
writeAtomically(join(OUT, 'sbom.cdx.json'), billOfMaterials([...packages, ...separate], manifest))
if (isWhole) {
  const { writeDeclarations } = await import('./declarations.mjs')
  await writeDeclarations({ root: ROOT, output: join(OUT, 'index.d.ts') })
  const { manPage } = await import('./man-page.mjs')
  writeAtomically(join(OUT, 'dps-node.1'), await manPage(ROOT))
}
writeAtomically(STAMP, stamp)
const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
process.stderr.write(
  `built ${relative(ROOT, OUT) || OUT} in ${seconds} s (${packages.length} packages bundled)\n`,
)
