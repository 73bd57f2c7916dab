// The first script of the executable. It unpacks the files of the package, and starts
// `bin/dps-node.cjs` among them. See docs/decisions/0158-one-executable-file.md.
'use strict'

const fs = require('node:fs')
const Module = require('node:module')
const { dirname, join, resolve, sep } = require('node:path')
const { getAsset, getRawAsset } = require('node:sea')

/** `id` names this build, and `sizes` has the bytes of each file by its path. */
const { id, sizes, licenses } = JSON.parse(getAsset('index', 'utf8'))
/** A file with another modification time was changed after it was unpacked. */
const UNPACKED_AT = new Date('2020-01-01T00:00:00Z')
/** How often a running process looks for files that somebody has deleted. */
const CHECK_MS = 60_000
/** How often the modification time of a folder is renewed, to show that it is in use. */
const RENEW_MS = 86_400_000
/** The folder of another build is removed when no process has renewed it for so long. */
const UNUSED_MS = 7 * RENEW_MS
const BUILD_ID = /^\d.*-[0-9a-f]{16}$/

/** Undefined on Windows, where the profile of a user is private. */
const uid = process.geteuid?.()

/**
 * The folders that may hold the builds, best first. No cache, because a running node needs its
 * files.
 */
function* roots() {
  const { XDG_DATA_HOME, LOCALAPPDATA, HOME, TMPDIR } = process.env
  const data = XDG_DATA_HOME || LOCALAPPDATA || join(HOME || homeOfAccount(), '.local', 'share')
  yield resolve(data, 'dps-node-program')
  if (uid === undefined) return
  for (const shared of [TMPDIR, '/var/tmp', '/tmp', dirname(process.execPath)]) {
    if (shared) yield resolve(shared, `dps-node-program-${uid}`)
  }
}

function homeOfAccount() {
  try {
    return require('node:os').homedir()
  } catch {
    return '/'
  }
}

/**
 * Creates the folder, and throws if another user could put code there. Root with the `HOME` of a
 * user creates nothing.
 */
function claim(root) {
  if (uid !== undefined) {
    let above = dirname(root)
    while (!fs.existsSync(above)) above = dirname(above)
    const { uid: owner, mode } = fs.statSync(above)
    const isOpenToAll = (mode & 0o1002) === 0o002
    if ((owner !== uid && owner !== 0) || isOpenToAll) throw new Error(`others may change ${above}`)
  }
  if (!fs.existsSync(root)) fs.mkdirSync(root, { recursive: true, mode: 0o700 })
  const stats = fs.lstatSync(root)
  if (uid !== undefined && (!stats.isDirectory() || stats.uid !== uid || stats.mode & 0o077)) {
    throw new Error('it is no private folder of this user')
  }
}

function isIntact(path, size) {
  const stats = fs.statSync(path, { throwIfNoEntry: false })
  return stats?.size === size && stats.mtimeMs === UNPACKED_AT.getTime()
}

/** A file appears whole or not at all, so several processes may unpack at once. */
function unpackFile(folder, name) {
  const path = join(folder, name)
  if (isIntact(path, sizes[name])) return
  fs.mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
  // Processes in different containers can have the same id.
  const temporary = `${path}.${Math.random().toString(36).slice(2)}`
  try {
    fs.writeFileSync(temporary, new Uint8Array(getRawAsset(name)), { mode: 0o700, flush: true })
    fs.utimesSync(temporary, new Date(), UNPACKED_AT)
    fs.renameSync(temporary, path)
  } catch (error) {
    fs.rmSync(temporary, { force: true })
    // Windows doesn't replace a file that the faster process has opened.
    if (!isIntact(path, sizes[name])) throw error
  }
}

/**
 * Writes the files that are missing or changed. Needs no room and no right to write if there are
 * none.
 */
function unpack(root) {
  claim(root)
  const folder = join(root, id)
  const isNew = !fs.existsSync(folder)
  unpackFile(folder, 'package.json')
  // Fails on a file system that is mounted with `noexec`, from which no compiled module would load.
  fs.accessSync(join(folder, 'package.json'), fs.constants.X_OK)
  for (const name in sizes) unpackFile(folder, name)
  try {
    if (isNew || Math.abs(ageMs(folder)) > RENEW_MS) renew(root)
  } catch {
    // The folder may be read-only.
  }
}

const ageMs = (path) => Date.now() - fs.statSync(path).mtimeMs

function renew(root) {
  fs.utimesSync(join(root, id), new Date(), new Date())
  for (const name of fs.readdirSync(root)) {
    const other = join(root, name)
    if (BUILD_ID.test(name) && ageMs(other) > UNUSED_MS) fs.rmSync(other, { recursive: true })
  }
}

/** Returns the real path of the first root that works, or ends the process. */
function unpackSomewhere() {
  let problems = ''
  for (const root of roots()) {
    try {
      unpack(root)
      return fs.realpathSync(root)
    } catch (error) {
      problems += `  ${root}: ${error.message}\n`
    }
  }
  process.stderr.write(
    `error: dps-node cannot unpack its files\n${problems}` +
      'hint: set XDG_DATA_HOME to a folder of yours that has 35 MB of room, and from which programs may run\n',
  )
  process.exit(1)
}

function start() {
  const root = unpackSomewhere()
  setInterval(() => {
    try {
      unpack(root)
    } catch {
      // The part that needs a missing file reports it.
    }
  }, CHECK_MS).unref()
  // Node.js would look for optional packages in all folders above, and anybody may create
  // `/tmp/node_modules`.
  const lookupPaths = Module._resolveLookupPaths
  Module._resolveLookupPaths = (...args) =>
    lookupPaths(...args)?.filter((path) => path.startsWith(root + sep)) ?? null
  // `src/base/single-executable.ts` recognizes the executable by this.
  process.argv[1] = process.execPath
  load(join(root, id, 'bin', 'dps-node.cjs'))
}

const load = (path) => Module.createRequire(path)(path)

/** Like `node -e CODE WORDS…` and `node FILE WORDS…`, for the helper processes of the program. */
function runAsNode([first, ...rest]) {
  if (first === '-e') {
    process.argv = [process.execPath, ...rest.slice(1)]
    new Function('require', rest[0])(require)
  } else {
    process.argv = [process.execPath, resolve(first), ...rest]
    load(process.argv[1])
  }
}

function printLicenses() {
  process.stdout.on('error', (error) => process.exit(error.code === 'EPIPE' ? 0 : 1))
  for (const name of licenses) process.stdout.write(`==> ${name}\n\n${getAsset(name, 'utf8')}\n`)
}

const [first, ...rest] = process.argv.slice(2)
if (first === '--as-node' && rest.length > 0) runAsNode(rest)
else if (first === '--licenses') printLicenses()
else start()
