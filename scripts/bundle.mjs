/**
 * Bundles the program and the library, so that a thread loads each module at most once. A second
 * copy of a module would have its own classes and state: `instanceof` would fail across the copies,
 * and each would have its own caches and limits. See
 * docs/decisions/0039-commands-have-their-own-bundle.md.
 *
 * 1. Rolldown splits the whole program at its dynamic imports into a few hundred chunks. Each
 *    module is in exactly one.
 * 2. esbuild joins the chunks into a few files, because each file costs time at the start. A chunk
 *    still runs only when it is first required. This step affects only speed and memory, not
 *    behaviour.
 *
 * Worker threads share nothing with the main thread, so each of them gets one complete bundle.
 */
import { createHash } from 'node:crypto'
import { join, posix, relative, sep } from 'node:path'
import { build } from 'esbuild'
import { rolldown } from 'rolldown'

/**
 * The compiled parts of other packages. The JavaScript of `classic-level` is bundled, because it
 * has many files.
 */
const EXTERNAL = ['@node-rs/crc32', 'classic-level/binding.js']

/**
 * The modules that are loaded from outside. A bundle exports each as a function of that name, which
 * runs the module.
 */
const ENTRIES = { main: 'src/cli/main.ts', commands: 'src/cli/run.ts', library: 'src/index.ts' }

const indexesOf = (...modules) => modules.map((module) => `src/${module}/index.ts`)

/**
 * The parts of the program. Each begins at dynamically imported `sources`, and is loaded only by a
 * process that has already loaded its `parent`. A process keeps the text of a bundle in memory, so
 * a large library that few nodes use is a part of its own.
 */
const PARTS = {
  cli: { sources: [ENTRIES.main, ENTRIES.commands] },
  node: {
    parent: 'cli',
    sources: [
      ENTRIES.library,
      ...indexesOf(
        'gateway',
        'protected-disks',
        'metadata',
        'mount',
        'node',
        'recovery',
        'publishing',
      ),
      ...indexesOf('network', 'observability', 'store', 'vault'),
      'src/cli/api/named-target.ts',
      'src/cli/content/named-get.ts',
      'src/cli/content/older-version.ts',
      'src/cli/content/serve.ts',
      'src/cli/content/temporary-get.ts',
      'src/cli/local/write-saved.ts',
      'src/cli/recover/recover.ts',
      'src/cli/recover/single-steps.ts',
      'src/cli/recover/wording.ts',
      'src/cli/vault/restore.ts',
    ],
  },
  device: { parent: 'cli', sources: indexesOf('paired-device') },
  proxy: { parent: 'device', sources: ['src/paired-device/load-proxy.ts'] },
  sync: { parent: 'cli', sources: indexesOf('sync') },
  age: { parent: 'node', sources: ['src/vault/format/age.ts'] },
  's3-store': { parent: 'node', sources: ['src/vault/stores/s3-store.ts'] },
  webauthn: { parent: 'node', sources: ['src/gateway/access/webauthn.ts'] },
  acme: { parent: 'node', sources: ['src/gateway/tls/acme.ts'] },
  x509: { parent: 'node', sources: ['src/gateway/tls/x509.ts'] },
}

const WORKERS = {
  'run-worker': 'src/vault/repository/run-worker.ts',
  decoder: 'src/gateway/thumbnails/decoder/main.ts',
}

/** Modules that are replaced in the bundle, as `[path, code]`. */
const REPLACEMENTS = [
  // Zod has its messages in 60 languages, which we don't use.
  [/zod[/\\]v4[/\\]locales[/\\]index\.js$/, 'export {}'],
  // acme-client's deprecated interface, which would bring in all of node-forge.
  [/acme-client[/\\]src[/\\]crypto[/\\]forge\.js$/, 'module.exports = {}'],
  // `classic-level` finds its compiled module beside `binding.js`, so this file must stay in its
  // package.
  [/classic-level[/\\]binding\.js$/, "module.exports = require('classic-level/binding.js')"],
  // Its loader would also look for the compiled module in folders above the bundle, where other
  // users may put code.
  [
    /koffi[/\\]index\.js$/,
    "export const { load } = require('@koromix/koffi-linux-'.concat(process.arch))",
  ],
  // A lock of libp2p looks for other processes of `node:cluster`, which takes 10 ms to load. There
  // are none.
  [/^\0node:cluster$/, 'export default { isPrimary: true, on() {} }'],
  // Commander starts other programs for subcommands that are files. There are none here.
  [/^\0node:child_process$/, 'module.exports = {}'],
]

/**
 * Precedes the path of an `index.ts` in the id of the module that re-exports it for dynamic
 * imports.
 */
const FACADE = '\0facade:'

/** The only files of ours that are imported for their side effects. */
const POLYFILL = /polyfill\.[jt]s$/

const SOURCE_MAP = '\n//# sourceMappingURL='

const TARGET = 'node20.19'
const OUTPUT = {
  bundle: true,
  platform: 'node',
  target: TARGET,
  // Names stay and lines are short, so that a stack trace in a bug report can be read.
  minifyWhitespace: true,
  lineLimit: 160,
  minifySyntax: true,
  legalComments: 'none',
  sourcesContent: false,
  write: false,
  logLevel: 'warning',
}

/**
 * Bundles the sources below `root`, without writing anything.
 *
 * @param options.out the folder that the files are meant for
 * @param options.commit what `--version` reports, or undefined
 * @returns `files`, each as `{ path, contents }`, and the paths of all `inputs`, relative to `root`
 */
export async function bundle({ root, out, commit }) {
  const define = {
    'process.env.NODE_ENV': '"production"',
    DPS_COMMIT: JSON.stringify(commit) ?? 'undefined',
  }
  const [chunks, workers] = await Promise.all([
    splitIntoChunks({ root, out, define }),
    bundleWorkers({ root, out, define }),
  ])
  const homes = assignToBundles(chunks)
  const library = chunks.find(({ source }) => source === ENTRIES.library)
  const index = [
    `import bundle from './${homes.get(library.name)}.cjs'`,
    `export const { ${library.exports.join(', ')} } = bundle.library()\n`,
  ].join('\n')
  return {
    files: [
      ...(await joinChunks(chunks, homes, { out, commit })),
      ...workers.outputFiles,
      { path: join(out, 'index.js'), contents: index },
    ],
    inputs: [...chunks.flatMap(({ modules }) => modules), ...Object.keys(workers.metafile.inputs)],
  }
}

/**
 * Returns CommonJS chunks, because Node's loader for ES modules would add 40 ms to each command.
 */
async function splitIntoChunks({ root, out, define }) {
  const isOwn = (id) => id.startsWith(join(root, 'src') + sep)
  const pathOf = (id) => relative(root, id.replace(FACADE, '')).replaceAll(sep, '/')
  const program = await rolldown({
    cwd: root,
    input: ENTRIES,
    platform: 'node',
    external: EXTERNAL,
    // Unused code can be removed only from ES modules.
    resolve: { mainFields: ['module', 'main'] },
    transform: { target: TARGET, define },
    // An import from an `index.ts` runs only the files whose exports it uses.
    treeshake: { moduleSideEffects: (id) => (isOwn(id) ? POLYFILL.test(id) : undefined) },
    checks: { pluginTimings: false },
    plugins: [replaceModules(), refuseSideEffectImports(isOwn), importIndexesThroughFacades(isOwn)],
  })
  const { output } = await program.generate({
    dir: out,
    format: 'cjs',
    // As in the ES modules of the sources.
    strict: true,
    chunkFileNames: '[name].js',
    dynamicImportInCjs: false,
    comments: { legal: false, jsdoc: false },
    sourcemap: 'inline',
    sourcemapExcludeSources: true,
  })
  await program.close()
  return output.map((chunk) => ({
    name: chunk.fileName,
    code: chunk.code,
    exports: chunk.exports,
    imports: chunk.imports,
    dynamicImports: chunk.dynamicImports,
    source: chunk.facadeModuleId && pathOf(chunk.facadeModuleId),
    modules: chunk.moduleIds.filter((id) => !id.startsWith('\0')).map(pathOf),
  }))
}

const replaceModules = () => ({
  name: 'replacements',
  resolveId: {
    filter: { id: /^node:(cluster|child_process)$/ },
    handler: (id, importer) =>
      id === 'node:cluster' || /[/\\]commander[/\\]/.test(importer) ? `\0${id}` : undefined,
  },
  load: {
    filter: { id: REPLACEMENTS.map(([path]) => path) },
    handler: (id) => REPLACEMENTS.find(([path]) => path.test(id))[1],
  },
})

/** Such an import would work in tests of the sources, and be missing from the program. */
const refuseSideEffectImports = (isOwn) => ({
  name: 'side-effects',
  transform: {
    filter: { id: /\.ts$/, code: /^import '\./m },
    handler(code, id) {
      for (const [, path] of isOwn(id) ? code.matchAll(/^import '(\..*?)'/gm) : []) {
        if (!POLYFILL.test(path))
          this.error(`${path} would be left out: export a function, and call it`)
      }
    },
  },
})

/**
 * If an `index.ts` were itself imported dynamically, each static import of one of its exports would
 * run all its files.
 */
const importIndexesThroughFacades = (isOwn) => ({
  name: 'facades',
  resolveId: {
    filter: { id: /\/index\.js$/ },
    handler: (id, importer, { kind }) =>
      kind === 'dynamic-import' && isOwn(importer)
        ? FACADE + join(importer, '..', id.replace(/js$/, 'ts'))
        : undefined,
  },
  load: {
    filter: { id: new RegExp(`^${FACADE}`) },
    handler: (id) => `export * from ${JSON.stringify(id.replace(FACADE, ''))}`,
  },
})

/**
 * Returns the name of each chunk's bundle, by the name of the chunk. A bundle is named after the
 * parts that use its chunks, such as `node-device`. A part doesn't count as a user of a chunk that
 * its parent uses too.
 */
function assignToBundles(chunks) {
  const byName = new Map(chunks.map((chunk) => [chunk.name, chunk]))
  const chunksNamed = (names) => names.flatMap((name) => byName.get(name) ?? [])
  const beginnings = Object.values(PARTS).flatMap(({ sources }) => sources)
  const users = new Map(chunks.map(({ name }) => [name, []]))
  const inherits = (part, others) => {
    const { parent } = PARTS[part]
    return parent !== undefined && (others.includes(parent) || inherits(parent, others))
  }
  for (const [part, { sources }] of Object.entries(PARTS)) {
    const reached = new Set(sources.map((path) => chunkOf(chunks, path)))
    for (const { name, imports, dynamicImports } of reached) {
      if (!inherits(part, users.get(name))) users.get(name).push(part)
      const lazy = chunksNamed(dynamicImports).filter(({ source }) => !beginnings.includes(source))
      for (const chunk of [...chunksNamed(imports), ...lazy]) reached.add(chunk)
    }
  }
  return new Map([...users].map(([name, parts]) => [name, parts.join('-')]))
}

function chunkOf(chunks, path) {
  const chunk = chunks.find(({ source }) => source === path)
  if (chunk === undefined) throw new Error(`${path} must be imported dynamically to begin a part`)
  return chunk
}

/** Returns the CommonJS bundles and their source maps. */
async function joinChunks(chunks, homes, { out, commit }) {
  // Source maps and the commit id are excluded, so that changing a comment doesn't change the id.
  const allCode = chunks.map(({ code }) => code.split(SOURCE_MAP)[0]).join()
  const buildId = hashOf(commit ? allCode.replaceAll(commit, '') : allCode)
  const codes = new Map(chunks.map(({ name, code }) => [name, code]))
  const importFrom = (bundleName, name) =>
    `module.exports = require('./${bundleName}.cjs').chunk('${name}', '${buildId}')`
  const joinInto = (bundleName) => {
    const own = chunks.filter(({ name }) => homes.get(name) === bundleName)
    const setup = ({ onResolve, onLoad }) => {
      onResolve({ filter: /^/ }, ({ path }) => {
        const name = posix.normalize(path)
        if (!path.startsWith('./') || !homes.has(name)) return { path, external: true }
        return homes.get(name) === bundleName
          ? { path: join(out, name), pluginData: codes.get(name) }
          : { path: name, namespace: 'other', pluginData: importFrom(homes.get(name), name) }
      })
      onLoad({ filter: /^/ }, ({ pluginData }) => ({ contents: pluginData }))
    }
    return build({
      ...OUTPUT,
      // esbuild writes the paths of the chunks, relative to this folder, into the bundle.
      absWorkingDir: out,
      stdin: { contents: exportsOf(own, buildId), sourcefile: bundleName },
      outfile: join(out, `${bundleName}.cjs`),
      format: 'cjs',
      sourcemap: 'linked',
      plugins: [{ name: 'chunks', setup }],
    })
  }
  const results = await Promise.all([...new Set(homes.values())].map(joinInto))
  return results
    .flatMap(({ outputFiles }) => outputFiles)
    .map(({ path, text }) => ({ path, contents: path.endsWith('.cjs') ? forLoader(text) : text }))
}

/**
 * `bin/load.cjs` reads a bundle as latin1, and finds its compiled code by the hash in its last
 * line.
 */
function forLoader(text) {
  // esbuild escapes other characters in strings, but not in regular expressions.
  const [unescaped] = /[^\0-\x7f].{0,40}/.exec(text) ?? []
  if (unescaped) throw new Error(`write this character as an escape sequence: ${unescaped}`)
  return `${text}//${hashOf(text)}\n`
}

/**
 * The code with which a bundle exports its chunks. The chunks of different builds don't fit
 * together.
 */
function exportsOf(chunks, buildId) {
  const loaders = chunks.map(({ name }) => `'${name}': () => require('./${name}')`)
  const entries = Object.entries(ENTRIES).flatMap(([key, path]) =>
    chunks.filter(({ source }) => source === path).map(({ name }) => [key, name]),
  )
  return `
    const chunks = { ${loaders.join()} }
    ${entries.map(([key, name]) => `exports.${key} = chunks['${name}']`).join('\n')}
    exports.chunk = (name, buildId) => {
      if (buildId === '${buildId}') return chunks[name]()
      throw new Error('dps-node was updated after the node had started: restart the node, or the program that contains it')
    }`
}

const hashOf = (text) => createHash('sha256').update(text).digest('hex').slice(0, 16)

/** The threads of a restore, and the process that decodes pictures. */
async function bundleWorkers({ root, out, define }) {
  // An import from an `index.ts` runs only the files whose exports it uses.
  const setup = ({ onResolve }) =>
    onResolve({ filter: /^\.\.?\/.*\.js$/ }, ({ path, importer, resolveDir }) =>
      importer.startsWith(join(root, 'src'))
        ? { path: join(resolveDir, path.replace(/\.js$/, '.ts')), sideEffects: false }
        : undefined,
    )
  // Bundled CommonJS packages call `require` for Node's own modules.
  const banner = [
    "import { createRequire as __dpsCreateRequire } from 'node:module'",
    'const require = __dpsCreateRequire(import.meta.url)',
  ].join('\n')
  return await build({
    ...OUTPUT,
    absWorkingDir: root,
    entryPoints: WORKERS,
    outdir: out,
    format: 'esm',
    external: EXTERNAL,
    define,
    banner: { js: banner },
    // Bundlers would otherwise get its build for browsers, which can't read a file.
    alias: { 'mediainfo.js': './node_modules/mediainfo.js/dist/esm/index.js' },
    metafile: true,
    plugins: [{ name: 'used-files', setup }],
  })
}
