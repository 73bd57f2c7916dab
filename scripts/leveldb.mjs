/**
 * Compiles LevelDB with the patch in `docs/upstream/`, which makes large writes faster. From then on, this clone uses
 * the result, and the build puts it into the package. See docs/decisions/0067-our-own-build-of-leveldb.md.
 *
 * Needs a C++ compiler, make, Python and the headers of Node.js. Without them, everything works with the build that
 * comes with `classic-level`. Run it with `npm run leveldb`, because npm brings `node-gyp`.
 */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const PACKAGE = join(ROOT, 'node_modules/classic-level')
const PATCH = join(ROOT, 'docs/upstream/classic-level+3.0.0.patch')
const BUILD = join(PACKAGE, 'build')
const STAMP = join(BUILD, 'patch.sha256')

/** `classic-level` prefers this file to the builds that it comes with. */
export const OWN_LEVELDB = join(BUILD, 'Release/classic_level.node')

/** Returns why it can't be compiled, or undefined. */
function compile() {
  if (process.platform !== 'linux') return 'only Linux was tried'
  const nodeFolder = dirname(dirname(process.execPath))
  if (!existsSync(join(nodeFolder, 'include/node/node_api.h'))) return 'Node.js has no headers here'
  const args = ['rebuild', '--jobs', 'max', '--nodedir', nodeFolder]
  // Without symbols, the file is a fifth smaller and doesn't depend on the path of the clone.
  const env = { ...process.env, CXXFLAGS: '-fvisibility=hidden', LDFLAGS: '-s' }
  const { status, stderr, error } = spawnSync('node-gyp', args, { cwd: PACKAGE, env })
  return status === 0 ? undefined : `node-gyp failed:\n${error ?? `${stderr}`.slice(-1000)}`
}

function compileIfStale() {
  const hash = createHash('sha256').update(readFileSync(PATCH)).digest('hex')
  if (existsSync(STAMP) && readFileSync(STAMP, 'utf8') === hash) return
  process.stderr.write('compiling LevelDB, which takes about half a minute\n')
  const problem = compile()
  if (problem === undefined) return writeFileSync(STAMP, hash)
  rmSync(BUILD, { recursive: true, force: true })
  process.stderr.write(
    `using the slower LevelDB that comes with classic-level, because ${problem}\n`,
  )
}

if (process.argv[1] === fileURLToPath(import.meta.url)) compileIfStale()
