/**
 * Bundles the simulator and the code under test into one file. A test may patch the code meanwhile;
 * this is how the deliberate bugs get in. They are never part of the package.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { VAULT_PATCHES, VAULT_STUBS } from './vaults/patches.js'

/** A change to one source file. */
export interface Patch {
  /** Path below `src/`. */
  file: string
  /** Text that occurs exactly once in the file. */
  find: string
  replace: string
}

/** The same directory from here and from `dist/sim/`. */
export const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const SRC = join(ROOT, 'src')

/** Lets a run continue after a failed assert, to show which check finds a bug without them. */
const OPTIONAL_ASSERTS: Patch = {
  file: 'base/errors.ts',
  find: 'if (!condition) throw new AssertionError(message)',
  replace: 'if (!condition && !globalThis.ignoresAsserts) throw new AssertionError(message)',
}

/** Modules that only real nodes use. Leaving them out saves time. */
const REAL_THINGS =
  /\/src\/(store|network)\/index\.ts$|\/src\/raft\/(log\/(database|packs|recovery|level-log-store)|transport\/(incoming|link|snapshots|libp2p-transport))\.ts$/

const stubs: Plugin = {
  name: 'stubs',
  setup(build) {
    build.onLoad({ filter: REAL_THINGS }, () => ({ contents: '', loader: 'js' }))
  },
}

/** The simulator adds its own command to this table. */
const COMMANDS_FILE = 'metadata/commands/table.ts'
const REGISTER = `
import { SIM_REGISTER } from '../../../test/sim/register.js'
byType.set(SIM_REGISTER.type, SIM_REGISTER as never)
byTag.set(SIM_REGISTER.tag, SIM_REGISTER as never)
`

/**
 * Lets the receiver of a tiny state have several ranges, and the sender make several pieces of
 * them.
 */
const TINY_RANGES: Patch[] = [
  {
    file: 'metadata/state-machine/held-ranges.ts',
    find: 'RANGE_FACTOR_MIN = 256',
    replace: 'RANGE_FACTOR_MIN = 2',
  },
  {
    file: 'metadata/state-machine/snapshot-pieces.ts',
    find: 'KEPT_RANGES_MAX = 256',
    replace: 'KEPT_RANGES_MAX = 4',
  },
]

/** Lets tiny files have several chunks and extents, so that runs are fast. */
const TINY_CHUNKS: Patch[] = [
  {
    file: 'content/chunking.ts',
    find: 'export const MIN_CHUNK_BYTES = 64 * KIB',
    replace: 'export const MIN_CHUNK_BYTES = 512',
  },
  {
    file: 'content/shape.ts',
    find: 'const COMPOSED_AVERAGE_BYTES_MIN = 2 * 1024',
    replace: 'const COMPOSED_AVERAGE_BYTES_MIN = 64',
  },
  {
    file: 'content/chunking.ts',
    find: 'fromOffset: 0, sizeBytes: 256 * KIB',
    replace: 'fromOffset: 0, sizeBytes: KIB',
  },
  {
    file: 'ingest/ingest.ts',
    find: 'SLAB_BYTES = MAX_CHUNK_BYTES',
    replace: 'SLAB_BYTES = 64 * 1024',
  },
  { file: 'content/compose.ts', find: 'SHORT_BYTES = 32 * 1024', replace: 'SHORT_BYTES = 128' },
  {
    file: 'metadata/contents/limits.ts',
    find: 'EXTENT_BYTES = 64 * 1024 * 1024',
    replace: 'EXTENT_BYTES = 6 * 1024',
  },
  {
    file: 'write/extent-writer.ts',
    find: 'SMALL_BYTES = 4 * 1024 * 1024',
    replace: 'SMALL_BYTES = 2 * 1024',
  },
  {
    file: 'write/bundles.ts',
    find: 'CODED_BYTES_MIN = 1024 * 1024',
    replace: 'CODED_BYTES_MIN = 1024',
  },
  { file: 'write/file-writer.ts', find: 'EXTENT_BYTES / 32', replace: '1025' },
  { file: 'write/file-writer.ts', find: 'TINY_MAX = 16', replace: 'TINY_MAX = 1' },
  { file: 'write/rewriter.ts', find: 'REST_MS = 10 * 60_000', replace: 'REST_MS = 10_000' },
]

/** Lets some tiny files travel as large ones do, and a few removals be a mass change. */
const TINY_SYNC: Patch[] = [
  {
    file: 'sync/engine/round.ts',
    find: 'SMALL_FILE_BYTES = 512 * 1024',
    replace: 'SMALL_FILE_BYTES = 12',
  },
  {
    file: 'sync/engine/engine.ts',
    find: 'QUICKLY_READ_BYTES = 128 * 1024 * 1024',
    replace: 'QUICKLY_READ_BYTES = 16',
  },
  {
    file: 'sync/engine/local-folder.ts',
    find: 'PIECE_BYTES = 1024 * 1024',
    replace: 'PIECE_BYTES = 8',
  },
  {
    file: 'sync/engine/mass-change.ts',
    find: 'MASS_FILES_MIN = 20',
    replace: 'MASS_FILES_MIN = 5',
  },
  {
    file: 'sync/plan/planner.ts',
    find: 'CLASS_FILES_MAX = 10_000',
    replace: 'CLASS_FILES_MAX = 3',
  },
  { file: 'sync/plan/planner.ts', find: 'NEWEST_ITEMS = 100', replace: 'NEWEST_ITEMS = 1' },
]

/**
 * Modules of Node.js and of tests whose functions would make runs differ, or don't work in a run.
 */
const REPLACED: Record<string, string> = {
  'node:timers/promises':
    'export const setImmediate = () => new Promise((resolve) => globalThis.setImmediate(resolve))',
  'node:crypto':
    "export * from 'node:crypto'; export const randomUUID = () => globalThis.simulatedUuid()",
  vitest: `const none = new Proxy(() => none, { get: () => none })
    export const expect = none; export const onTestFinished = none`,
}

const replacements: Plugin = {
  name: 'replacements',
  setup(build) {
    const filter = /^(node:timers\/promises|node:crypto|vitest)$/
    build.onResolve({ filter }, ({ path, namespace }) =>
      namespace === 'replaced' ? { path, external: true } : { path, namespace: 'replaced' },
    )
    build.onLoad({ filter, namespace: 'replaced' }, ({ path }) => ({ contents: REPLACED[path]! }))
    build.onResolve({ filter: /\/network\/index\.js$/ }, () => {
      return { path: 'network', namespace: 'stub' }
    })
    build.onLoad({ filter: /^network$/, namespace: 'stub' }, () => ({
      contents: `exports.PeerViolationError = class extends Error {}
        exports.CallClient = exports.CallServer = class { start() {} }`,
    }))
  },
}

const vaultStubs: Plugin = {
  name: 'vault stubs',
  setup(build) {
    for (const { filter, below, stub } of VAULT_STUBS) {
      const path = join(ROOT, 'test', 'sim', 'vaults', 'stubs', stub)
      build.onResolve({ filter }, ({ importer }) =>
        importer.startsWith(join(SRC, below)) ? { path } : undefined,
      )
    }
  },
}

function patching(patches: readonly Patch[]): Plugin {
  return {
    name: 'patches',
    setup(build) {
      const files = new Map<string, Patch[]>()
      for (const patch of patches) files.set(patch.file, [...(files.get(patch.file) ?? []), patch])
      const applied = new Set<Patch>()
      build.onLoad({ filter: /\/src\/.*\.ts$/ }, ({ path }) => {
        const file = relative(SRC, path)
        const own = files.get(file) ?? []
        if (own.length === 0 && file !== COMMANDS_FILE) return undefined
        let text = readFileSync(path, 'utf8')
        if (file === COMMANDS_FILE) text += REGISTER
        for (const patch of own) {
          const parts = text.split(patch.find)
          if (parts.length !== 2) {
            throw new Error(`${patch.file} has ${parts.length - 1} times: ${patch.find}`)
          }
          text = parts.join(patch.replace)
          applied.add(patch)
        }
        return { contents: text, loader: 'ts' }
      })
      build.onEnd(() => {
        const missed = patches.find((patch) => !applied.has(patch))
        if (missed !== undefined) throw new Error(`${missed.file} is no part of the simulation`)
      })
    },
  }
}

/** Bundles the simulator of the agreement. Returns the path of the bundle. */
export function bundleWorker(patches: readonly Patch[] = [], name = 'worker'): Promise<string> {
  return bundle('worker.ts', name, [
    stubs,
    patching([OPTIONAL_ASSERTS, ...TINY_RANGES, ...patches]),
  ])
}

/** Bundles the simulator of files and their copies. Returns the path of the bundle. */
export function bundleFilesWorker(
  patches: readonly Patch[] = [],
  name = 'files-worker',
): Promise<string> {
  return bundle('files/worker.ts', name, [replacements, patching([...TINY_CHUNKS, ...patches])])
}

/** Bundles the simulator of two-way sync. Returns the path of the bundle. */
export function bundleSyncWorker(
  patches: readonly Patch[] = [],
  name = 'sync-worker',
): Promise<string> {
  return bundle('sync/worker.ts', name, [patching([...TINY_SYNC, ...patches])])
}

/** Bundles the simulator of vaults. Returns the path of the bundle. */
export function bundleVaultsWorker(
  patches: readonly Patch[] = [],
  name = 'vaults-worker',
): Promise<string> {
  const patched = patching([...TINY_CHUNKS, ...VAULT_PATCHES, ...patches])
  return bundle('vaults/worker.ts', name, [vaultStubs, replacements, patched])
}

async function bundle(entry: string, name: string, plugins: Plugin[]): Promise<string> {
  const outfile = join(ROOT, 'dist', 'sim', `${name}.mjs`)
  const { outputFiles } = await build({
    entryPoints: [join(ROOT, 'test', 'sim', entry)],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node20.19',
    packages: 'external',
    sourcemap: 'linked',
    logLevel: 'silent',
    plugins,
    write: false,
  })
  mkdirSync(dirname(outfile), { recursive: true })
  // Another run of the tests may start the same bundle meanwhile, and must not read half a file.
  for (const { path, contents } of outputFiles) {
    writeFileSync(`${path}.${process.pid}`, contents)
    renameSync(`${path}.${process.pid}`, path)
  }
  return outfile
}
