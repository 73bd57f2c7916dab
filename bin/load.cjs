// Loads the bundles in `dist/` using a cache of the code that V8 compiled in an earlier run,
// because compiling the code of a node takes a third of a second. See
// docs/internals/modules.md#the-code-cache.
'use strict'

const fs = require('node:fs')
const { dirname, join } = require('node:path')
const { cachedDataVersionTag } = require('node:v8')
const { constants, Script } = require('node:vm')

// Equivalent to `require('node:module')`, but avoids loading the ES module loader.
const { createRequire } = module.constructor

/** Name of the event that the `start` command emits on `process` when the node is ready. */
const READY = 'dps-node-ready'
/**
 * Delay between the node becoming ready and writing the code cache. By then, the node has called
 * every function that startup needs.
 */
const KEEP_AFTER_MS = 2000
/**
 * Maximum number of files in the code cache. This is enough for all bundles of about three versions
 * of the program or of Node.js.
 */
const FILES_MAX = 48
/** Length of the hash that the build writes into the last line of each bundle. */
const HASH_CHARACTERS = 16

/** `HEAD` and `TAIL` wrap the source of a bundle in a CommonJS module function. */
const HEAD = '(function (exports, require, module, __filename, __dirname) {'
const TAIL = '})'

const DIST = join(__dirname, '..', 'dist')
const bundles = new Map()

/**
 * Open file descriptors of the bundles, keyed by path. They are opened at startup because a node
 * may first need a bundle months later, after an update has replaced the file, and bundles from
 * different builds are incompatible. The map is empty on Windows, where an open file can't be
 * replaced.
 */
const descriptors = new Map()
for (const name of process.platform === 'win32' ? [] : fs.readdirSync(DIST)) {
  if (name.endsWith('.cjs')) descriptors.set(join(DIST, name), fs.openSync(join(DIST, name), 'r'))
}

/** Loads `dist/<name>.cjs` on first use and returns its exports. */
function loadBundle(name) {
  if (!bundles.has(name)) bundles.set(name, load(name))
  return bundles.get(name)
}
exports.loadBundle = loadBundle

function load(name) {
  const file = join(DIST, `${name}.cjs`)
  const requireHere = createRequire(file)
  // Coverage and source maps only work with code that Node.js has compiled itself.
  if (process.env.NODE_V8_COVERAGE || process.sourceMapsEnabled) return requireHere(file)
  // The build emits only ASCII. Node.js stores a long latin1 string outside the heap. On the heap
  // it would cost double, because the heap grows proportionally between collections. String
  // concatenation would copy the source onto the heap, so the wrapper is added to the bytes
  // instead.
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
 * Returns the compiled code in a cache file, or undefined if the file is corrupt. V8 doesn't
 * validate cached code and may crash on corrupt data. The file therefore contains the code twice,
 * because comparing the two halves is faster than loading a checksum module.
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

/**
 * Reads a file, calls `use` with its bytes wrapped in `head` and `tail`, and then returns the
 * memory to the operating system.
 */
function withFile(path, use, head = '', tail = '') {
  const file = descriptors.get(path) ?? fs.openSync(path, 'r')
  descriptors.delete(path)
  try {
    const end = head.length + fs.fstatSync(file).size
    const size = end + tail.length
    // A resizable buffer is not allocated by the C library, which would hold on to the memory.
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

/**
 * Schedules a single write of the code cache, either shortly after the node is ready or when the
 * process exits. Errors are ignored, because they only slow down the next start.
 */
function keep(script, path) {
  const tag = cachedDataVersionTag()
  const write = () => {
    process.off('exit', write)
    // If V8's flags have changed, the next process would reject the cached code.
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
