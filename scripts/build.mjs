/**
 * Builds `dist/`: the executable's code and the library, bundled, with type declarations, and the
 * licences and the list of all packages that were bundled.
 *
 *   node scripts/build.mjs            the whole of it, into an empty dist/
 *   node scripts/build.mjs --if-stale only the code, and only if a source changed since the last build
 *   node scripts/build.mjs --out DIR  the code alone, elsewhere (the test of determinism)
 *
 * Bundled because start-up pays for every module that is looked up on disk: the libp2p stack takes
 * 139 ms bundled and 501 ms as separate files. See docs/decisions/0030-short-list-of-dependencies.md.
 *
 * There are four main bundles. `device.cjs` has what a device needs to reach its cluster, and `sync.cjs` two-way sync.
 * `cli.cjs` has the commands and nothing of a node. `node.cjs` has
 * the node and the library, and commands load it when they start a node. See
 * docs/decisions/0039-commands-have-their-own-bundle.md.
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
import { basename, dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { buildWeb, WEB_STAMP } from './build-web.mjs'
import { billOfMaterials, bundledPackages, licenceTexts } from './bundled.mjs'
import { generateWire } from './protos.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const args = process.argv.slice(2)
const ifStale = args.includes('--if-stale')
const outFlag = args.indexOf('--out')
const OUT = outFlag === -1 ? join(ROOT, 'dist') : resolve(args[outFlag + 1])
const STAMP = join(OUT, '.stamp')

/** The compiled parts of other packages. The JavaScript of `classic-level` is bundled, because it has many files. */
const EXTERNAL = ['@node-rs/crc32', 'classic-level/binding.js']
const LIBRARY = 'src/index.ts'
/** Modules of the node that commands import dynamically. */
const LOADED_BY_COMMANDS = ['gateway', 'mount', 'node', 'recovery', 'sharing', 'store', 'vault']
/** Modules that commands import dynamically, and that have a bundle of their own. */
const OWN_BUNDLES = ['device', 'sync']
/** Files that are large, or have large libraries. They are imported dynamically. Most nodes and commands never do. */
const RARELY_USED = {
  age: 'src/vault/format/age.ts',
  completion: 'src/cli/program/completion.ts',
  'help-notes': 'src/cli/program/help-notes.ts',
  pairs: 'src/cli/sync/pairs.ts',
  put: 'src/cli/namespace/put.ts',
  'qr-code': 'src/cli/cluster/qr-code.ts',
  recent: 'src/cli/sync/recent.ts',
  's3-store': 'src/vault/stores/s3-store.ts',
  upload: 'src/cli/namespace/upload.ts',
  webauthn: 'src/gateway/access/webauthn.ts',
  'write-saved': 'src/cli/local/write-saved.ts',
  x509: 'src/gateway/tls/x509.ts',
}

// Bundled CommonJS packages call `require` for Node's own modules.
const MODULE_BANNER = [
  "import { createRequire as __dpsCreateRequire } from 'node:module'",
  'const require = __dpsCreateRequire(import.meta.url)',
].join('\n')

/** The commit of the sources, with `-dirty` if they have changes. Undefined without git, or without a clone. */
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

/** A hash over everything the bundle is made from; the lock file and the patches stand for node_modules. */
function sourceHash() {
  const hash = createHash('sha256').update(process.versions.node.split('.')[0])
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
  for (const name of [...others, 'scripts/build.mjs', 'scripts/bundled.mjs']) add(join(ROOT, name))
  return hash.digest('hex')
}

/** Written whole or not at all, so that a node that starts meanwhile never reads half a file. */
function writeAtomically(path, contents) {
  mkdirSync(dirname(path), { recursive: true })
  const temporary = `${path}.${process.pid}.tmp`
  writeFileSync(temporary, contents)
  renameSync(temporary, path)
}

const COMMON = {
  absWorkingDir: ROOT,
  outdir: OUT,
  bundle: true,
  platform: 'node',
  target: 'node20.19',
  external: EXTERNAL,
  // Names stay and lines are short, so that a stack trace in a bug report can be read.
  minifyWhitespace: true,
  lineLimit: 160,
  minifySyntax: true,
  legalComments: 'none',
  sourcemap: 'linked',
  sourcesContent: false,
  metafile: true,
  write: false,
  logLevel: 'warning',
}
const DEFINE = {
  'process.env.NODE_ENV': '"production"',
  DPS_COMMIT: JSON.stringify(COMMIT) ?? 'undefined',
}
const COMMON_JS = {
  format: 'cjs',
  define: { ...DEFINE, 'import.meta.url': '__dpsUrl' },
  banner: { js: "const __dpsUrl = require('node:url').pathToFileURL(__filename).href" },
}

/**
 * The node and the library in one CommonJS file, in which a module runs when it is first needed. Returns also
 * `index.js`, which exports the library to programs.
 */
async function buildNode(build) {
  const modules = LOADED_BY_COMMANDS.map((name) => [name, `./src/${name}/index.ts`])
  const exported = [...modules, ['library', `./${LIBRARY}`]].map(
    ([name, path]) => `exports.${name} = () => require('${path}')`,
  )
  const node = await build({
    ...COMMON,
    stdin: { contents: exported.join('\n'), resolveDir: ROOT, sourcefile: 'node' },
    outdir: undefined,
    outfile: join(OUT, 'node.cjs'),
    ...COMMON_JS,
    // Of an ES module, only the used algorithms are bundled.
    alias: { 'hash-wasm': 'hash-wasm/dist/index.esm.js' },
    plugins: [
      { name: 'no-translations', setup: dropTranslations },
      { name: 'no-cluster', setup: replaceCluster },
      { name: 'level-binding', setup: keepLevelBinding },
      { name: 'rarely-used', setup: keepRarelyUsedApart },
    ],
  })
  const { metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: [LIBRARY],
    outdir: OUT,
    format: 'esm',
    metafile: true,
    write: false,
  })
  const [{ exports: names }] = Object.values(metafile.outputs)
  const contents = [
    "import node from './node.cjs'",
    `export const { ${names.join(', ')} } = node.library()\n`,
  ].join('\n')
  return { ...node, outputFiles: [...node.outputFiles, { path: join(OUT, 'index.js'), contents }] }
}

/** A lock of libp2p looks for other processes of `node:cluster`, which takes 10 ms to load. There are none. */
function replaceCluster({ onResolve, onLoad }) {
  onResolve({ filter: /^node:cluster$/ }, ({ path }) => ({ path, namespace: 'no-cluster' }))
  onLoad({ filter: /^/, namespace: 'no-cluster' }, () => ({
    contents: 'export default { isPrimary: true, on() {} }',
  }))
}

/** Zod has its messages in 60 languages. They are unused, but esbuild keeps them in a module that runs lazily. */
function dropTranslations({ onLoad }) {
  onLoad({ filter: /zod[/\\]v4[/\\]locales[/\\]index\.js$/ }, () => ({ contents: 'export {}' }))
}

/** `classic-level` finds its compiled module beside `binding.js`, so this file must stay in its package. */
function keepLevelBinding({ onLoad }) {
  onLoad({ filter: /classic-level[/\\]binding\.js$/ }, () => ({
    contents: "module.exports = require('classic-level/binding.js')",
  }))
}

/** A node keeps the text of its bundle in memory, also the parts that never run. */
function keepRarelyUsedApart({ onResolve, onLoad }) {
  const filter = new RegExp(`^\\.[\\w./]*/(${Object.keys(RARELY_USED).join('|')})\\.js$`)
  onResolve({ filter }, ({ path, kind }) =>
    kind === 'dynamic-import' ? { path, namespace: 'apart' } : undefined,
  )
  onResolve({ filter: /^/, namespace: 'apart' }, ({ path }) => ({ path, external: true }))
  onLoad({ filter: /^/, namespace: 'apart' }, ({ path }) => ({
    contents: `module.exports = require('./${basename(path, '.js')}.cjs')`,
  }))
}

async function buildRarelyUsed(build) {
  return await build({
    ...COMMON,
    entryPoints: RARELY_USED,
    // Of ES modules, only the used parts are bundled.
    mainFields: ['module', 'main'],
    external: [...EXTERNAL, '../bin/load.cjs'],
    plugins: [
      { name: 'own-modules', setup: resolveOwnModules },
      { name: 'node-modules', setup: resolveNodeModules },
    ],
    // As for the commands.
    logOverride: { 'ignored-bare-import': 'silent' },
    outExtension: { '.js': '.cjs' },
    ...COMMON_JS,
    sourcemap: false,
  })
}

/** A device and sync start faster and need less memory without the code of a node. */
async function buildOwnBundles(build) {
  return await build({
    ...COMMON,
    entryPoints: Object.fromEntries(OWN_BUNDLES.map((name) => [name, `src/${name}/index.ts`])),
    outExtension: { '.js': '.cjs' },
    ...COMMON_JS,
    plugins: [
      { name: 'no-cluster', setup: replaceCluster },
      { name: 'level-binding', setup: keepLevelBinding },
      { name: 'used-files', setup: keepUsedFiles },
      { name: 'node-modules', setup: resolveNodeModules },
    ],
    sourcemap: false,
  })
}

/** Of an `index.ts`, only the files run whose exports are used. */
function keepUsedFiles({ onResolve }) {
  onResolve({ filter: /^\.\.?\/.*\.js$/ }, ({ path, importer, resolveDir }) => {
    if (!importer.startsWith(join(ROOT, 'src')) || path.endsWith('/polyfill.js')) return undefined
    return { path: join(resolveDir, path.replace(/\.js$/, '.ts')), sideEffects: false }
  })
}

/** The threads of a restore, and the one that makes thumbnails, with its WebAssembly code in one file. */
async function buildWorkers(build) {
  return await build({
    ...COMMON,
    entryPoints: {
      'run-worker': 'src/vault/repository/run-worker.ts',
      'thumbnail-worker': 'src/gateway/thumbnails/thumbnail-worker.ts',
    },
    format: 'esm',
    define: DEFINE,
    banner: { js: MODULE_BANNER },
    loader: { '.wasm': 'binary' },
    plugins: [{ name: 'used-files', setup: keepUsedFiles }],
    sourcemap: false,
  })
}

/**
 * The commands. As CommonJS, they need no module loader that works asynchronously, and a module in
 * this file runs when a command first needs it.
 */
async function buildCommands(build) {
  return await build({
    ...COMMON,
    entryPoints: { cli: 'src/cli/main.ts' },
    outExtension: { '.js': '.cjs' },
    ...COMMON_JS,
    external: [...EXTERNAL, '../bin/load.cjs'],
    plugins: [
      { name: 'rarely-used', setup: keepRarelyUsedApart },
      { name: 'own-modules', setup: resolveOwnModules },
      { name: 'node-modules', setup: resolveNodeModules },
    ],
    // A module that is imported only for what it does belongs to the node.
    logOverride: { 'ignored-bare-import': 'silent' },
  })
}

function resolveOwnModules({ onResolve }) {
  onResolve({ filter: /^\.\.?\/.*\.js$/ }, ({ path, importer, resolveDir, kind }) => {
    if (!importer.startsWith(join(ROOT, 'src'))) return undefined
    const [, module] = /^(?:\.\.\/)+(\w+)\/index\.js$/.exec(path) ?? []
    if (kind === 'dynamic-import' && LOADED_BY_COMMANDS.includes(module)) {
      return { path: module, namespace: 'of-node' }
    }
    if (kind === 'dynamic-import' && OWN_BUNDLES.includes(module))
      return { path: module, namespace: 'own-bundle' }
    // Of an `index.ts`, only the files run whose exports are used.
    return { path: join(resolveDir, path.replace(/\.js$/, '.ts')), sideEffects: false }
  })
}

function resolveNodeModules({ onResolve, onLoad }) {
  onResolve({ filter: /^node:/ }, ({ path, importer, kind }) => {
    // Commander starts other programs for subcommands that are files. There are none here.
    const isUnused = path === 'node:child_process' && importer.includes('/commander/')
    if (isUnused) return { path, namespace: 'unused' }
    return kind === 'dynamic-import' ? { path, namespace: 'required' } : undefined
  })
  onLoad({ filter: /^/, namespace: 'unused' }, () => ({ contents: '' }))
  onLoad({ filter: /^/, namespace: 'of-node' }, ({ path }) => ({
    contents: `module.exports = require('../bin/load.cjs').loadBundle('node').${path}()`,
  }))
  onLoad({ filter: /^/, namespace: 'own-bundle' }, ({ path }) => ({
    contents: `module.exports = require('../bin/load.cjs').loadBundle('${path}')`,
  }))
  // `import()` would load Node's loader for ES modules.
  onLoad({ filter: /^/, namespace: 'required' }, ({ path }) => ({
    contents: `module.exports = require(${JSON.stringify(path)})`,
  }))
}

/**
 * In Node.js 20, each object from `{ ...a, b }` gets a hidden class of its own. That takes ten times as long, slows down
 * all code that reads such objects, and fills the old generation. `{ ...null, ...a, b }` is the same object without this.
 * esbuild would remove the `null` from a source file. See docs/decisions/0140-less-work-for-each-commit.md.
 */
function withSharedClasses(contents) {
  // `{...a}` may be a pattern, and adds nothing.
  return `${Buffer.from(contents)}`.replace(/\{(?=\s*\.\.\.(?![\w$]+\s*\}))/g, '{...null,')
}

/** `bin/load.cjs` finds the compiled code of a bundle by the hash in its last line. */
function withHash(contents) {
  const hash = createHash('sha256').update(contents).digest('hex').slice(0, 16)
  return `${Buffer.from(contents)}//${hash}\n`
}

async function bundle() {
  const { build } = await import('esbuild')
  const results = await Promise.all([
    buildNode(build),
    buildCommands(build),
    buildOwnBundles(build),
    buildWorkers(build),
    buildRarelyUsed(build),
  ])
  // `node.cjs` before the files that load it.
  const files = results.flatMap(({ outputFiles }) => outputFiles)
  files.sort((a, b) => Number(b.path.endsWith('node.cjs')) - Number(a.path.endsWith('node.cjs')))
  for (const { path, contents } of files) {
    if (!path.endsWith('.cjs')) writeAtomically(path, contents)
    // Commands make few objects, and each of them reads its whole file.
    else if (path.endsWith('cli.cjs')) writeAtomically(path, withHash(contents))
    else writeAtomically(path, withHash(withSharedClasses(contents)))
  }
  return { inputs: Object.assign({}, ...results.map(({ metafile }) => metafile.inputs)) }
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
const hash = `${sourceHash()} ${COMMIT} ${webInputs?.join()}`
if (ifStale && existsSync(STAMP) && readFileSync(STAMP, 'utf8') === hash) process.exit(0)
// A stale build is replaced file by file: nodes that run from the old one still load their chunks.
if (!ifStale) removeOldBuild()
const metafile = await bundle().catch((error) => {
  // esbuild has told where already.
  process.stderr.write(`${error.message.split('\n')[0]}\n`)
  process.exit(1)
})
for (const path of webInputs ?? []) metafile.inputs[path] = {}
const packages = bundledPackages(metafile, ROOT)
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
writeAtomically(join(OUT, 'THIRD-PARTY-LICENSES'), licenceTexts(packages))
writeAtomically(join(OUT, 'sbom.cdx.json'), billOfMaterials(packages, manifest))
if (!ifStale && outFlag === -1) {
  const { writeDeclarations } = await import('./declarations.mjs')
  await writeDeclarations({
    input: join(ROOT, LIBRARY),
    output: join(OUT, 'index.d.ts'),
  })
  const { manPage } = await import('./man-page.mjs')
  writeAtomically(join(OUT, 'dps-node.1'), await manPage(ROOT))
}
writeAtomically(STAMP, hash)
const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
process.stderr.write(
  `built ${relative(ROOT, OUT) || OUT} in ${seconds} s (${packages.length} packages bundled)\n`,
)
