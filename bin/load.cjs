// Loads the bundles in `dist/`, with the code that V8 compiled for them in an earlier run. Compiling a node takes a third
// of a second. See docs/decisions/0066-compiled-code-is-kept.md.
'use strict'

const fs = require('node:fs')
const { dirname, join } = require('node:path')
const { cachedDataVersionTag } = require('node:v8')
const { constants, Script } = require('node:vm')

// The same as `require('node:module')`, which would also load the loader for ES modules.
const { createRequire } = module.constructor

/** The command `start` emits this event of `process` when the node is ready. */
const READY = 'dps-node-ready'
/** By then, a node has called the functions that each start needs. */
const KEEP_AFTER_MS = 2000
/** Enough for all bundles of about three versions of the program or of Node.js. */
const FILES_MAX = 48
/** The build writes a hash of each bundle into its last line. */
const HASH_CHARACTERS = 16

/** Around the text of a bundle. */
const HEAD = '(function (exports, require, module, __filename, __dirname) {'
const TAIL = '})'

const DIST = join(__dirname, '..', 'dist')
const bundles = new Map()

/**
 * The descriptor of each bundle, by its path. A node may first need a bundle months after its start, when an update has
 * replaced the file, and the bundles of different builds don't fit together. Windows couldn't replace an open file.
 */
const descriptors = new Map()
for (const name of process.platform === 'win32' ? [] : fs.readdirSync(DIST)) {
  if (name.endsWith('.cjs')) descriptors.set(join(DIST, name), fs.openSync(join(DIST, name), 'r'))
}

/** Returns what `dist/<name>.cjs` exports. */
function loadBundle(name) {
  if (!bundles.has(name)) bundles.set(name, load(name))
  return bundles.get(name)
}
exports.loadBundle = loadBundle

function load(name) {
  const file = join(DIST, `${name}.cjs`)
  const requireHere = createRequire(file)
  // Both need code that Node.js has compiled itself.
  if (process.env.NODE_V8_COVERAGE || process.sourceMapsEnabled) return requireHere(file)
  // The build writes only ASCII characters. Node.js keeps a long latin1 text outside of the heap, where it would count
  // twice, because the heap grows in proportion between collections. Joining texts would copy it there.
  const source = withFile(file, (bytes) => bytes.toString('latin1'), HEAD, TAIL)
  const hash = source.slice(0, -TAIL.length - 1).slice(-HASH_CHARACTERS)
  const path = join(cacheFolder(), `${name}-${hash}-${cachedDataVersionTag().toString(16)}.bin`)
  const compile = (cachedData) =>
    new Script(source, {
      filename: file,
      cachedData,
      importModuleDynamically: constants.USE_MAIN_CONTEXT_DEFAULT_LOADER,
    })
  let script
  try {
    script = withFile(path, (bytes) => compile(intactCode(bytes)))
  } catch {
    script = compile()
  }
  if (script.cachedDataRejected !== false) keep(script, path)
  const module = { exports: {} }
  const requireCached = (id) => {
    const [, bundle] = /^\.\/(.+)\.cjs$/.exec(id) ?? []
    return bundle === undefined ? requireHere(id) : loadBundle(bundle)
  }
  script.runInThisContext()(module.exports, requireCached, module, file, dirname(file))
  return module.exports
}

/**
 * V8 doesn't check compiled code, and may crash on it. So the file has the code twice: comparing the halves is faster than
 * loading a module for a checksum. Returns undefined if they differ.
 */
function intactCode(bytes) {
  const code = bytes.subarray(0, bytes.length >>> 1)
  return code.equals(bytes.subarray(code.length)) ? code : undefined
}

function cacheFolder() {
  const { XDG_CACHE_HOME, LOCALAPPDATA } = process.env
  const folder = XDG_CACHE_HOME || LOCALAPPDATA || join(require('node:os').homedir(), '.cache')
  return join(folder, 'dps-node')
}

/** Passes the bytes of a file to `use`, between two texts. Then their memory returns to the system. */
function withFile(path, use, head = '', tail = '') {
  const file = descriptors.get(path) ?? fs.openSync(path, 'r')
  descriptors.delete(path)
  try {
    const end = head.length + fs.fstatSync(file).size
    const size = end + tail.length
    // A resizable buffer doesn't come from the C library, which would keep its memory.
    const memory = new ArrayBuffer(size, { maxByteLength: size })
    const bytes = Buffer.from(memory, 0, size)
    bytes.write(head)
    bytes.write(tail, end)
    for (let at = head.length; at < end; ) {
      const count = fs.readSync(file, bytes, at, end - at, null)
      if (count === 0) throw new Error(`${path} has changed`)
      at += count
    }
    const result = use(bytes)
    memory.resize(0)
    return result
  } finally {
    fs.closeSync(file)
  }
}

/** Writes the compiled code once: soon after a node is ready, or when the process ends. Errors cost time, nothing else. */
function keep(script, path) {
  const tag = cachedDataVersionTag()
  const write = () => {
    process.off('exit', write)
    // After a change of V8's flags, the next process would reject the code.
    if (cachedDataVersionTag() !== tag) return
    try {
      writeCode(script, path)
    } catch {}
  }
  process.on('exit', write)
  process.once(READY, () => setTimeout(write, KEEP_AFTER_MS).unref())
}

function writeCode(script, path) {
  const folder = dirname(path)
  fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
  const temporary = `${path}.${process.pid}`
  const code = script.createCachedData()
  fs.writeFileSync(temporary, code, { mode: 0o600 })
  fs.appendFileSync(temporary, code, { flush: true })
  fs.renameSync(temporary, path)
  const names = fs.readdirSync(folder).filter((name) => /\.bin(\.\d+)?$/.test(name))
  const files = names.map((name) => join(folder, name))
  const ages = files.map((file) => ({ file, at: fs.statSync(file).mtimeMs }))
  ages.sort((a, b) => b.at - a.at)
  for (const { file } of ages.slice(FILES_MAX)) fs.rmSync(file, { force: true })
}
