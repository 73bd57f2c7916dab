/**
 * Tries the package the way a stranger does: packed, installed in an empty folder by npm, then a
 * node started from there, a file published, read back and compared, the node stopped.
 *
 *   node scripts/try-package.mjs                packs the tree first
 *   node scripts/try-package.mjs FILE.tgz       tries that tarball
 *   … --node BINARY                             runs the installed package on another Node
 */
import { spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const args = process.argv.slice(2)
const nodeFlag = args.indexOf('--node')
const NODE = nodeFlag === -1 ? process.execPath : args.splice(nodeFlag, 2)[1]

/** `npx dps-node` is the first impression: it installs this many packages before it starts. */
const PACKAGES_MAX = 20

const folder = mkdtempSync(join(tmpdir(), 'dps-package-'))
const dataDir = join(folder, 'data')
let daemon
process.on('exit', () => daemon?.kill('SIGKILL'))

function fail(what) {
  throw new Error(what)
}

/** Output of a command that must succeed. */
function run(command, commandArgs, { cwd = folder, input } = {}) {
  const result = spawnSync(command, commandArgs, {
    cwd,
    input,
    maxBuffer: 1 << 26,
    timeout: 300_000,
  })
  if (result.status !== 0) {
    const output = `${result.stdout ?? ''}${result.stderr ?? ''}`
    fail(`${command} ${commandArgs.join(' ')}: exit ${result.status ?? result.signal}\n${output}`)
  }
  return result.stdout
}

/** The first impression: few packages, little to download, no warnings. */
function install(tarball) {
  const startedAt = performance.now()
  const cache = join(folder, 'cache')
  const { status, stderr } = spawnSync(
    'npm',
    ['install', '--no-audit', '--no-fund', '--cache', cache, tarball],
    { cwd: folder, encoding: 'utf8', timeout: 300_000 },
  )
  if (status !== 0) fail(`npm install: exit ${status}\n${stderr}`)
  if (stderr.includes('EBADENGINE')) fail(`npm install warns:\n${stderr}`)
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
  const lock = JSON.parse(readFileSync(join(folder, 'package-lock.json'), 'utf8'))
  const modules = join(folder, 'node_modules')
  const places = Object.keys(lock.packages).filter((place) => place !== '')
  const packages = places.filter((place) => existsSync(join(folder, place))).length
  const megabytes = sizeOf(modules) / 1e6
  say(`installed ${packages} packages, ${megabytes.toFixed(1)} MB, in ${seconds} s`)
  if (packages > PACKAGES_MAX) fail(`more than ${PACKAGES_MAX} packages`)
}

function sizeOf(path) {
  return readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0)
}

/** What a page links to must be in the package too. */
function checkLinks(home) {
  const isPage = (path) => path.endsWith('.md') && !path.startsWith('node_modules')
  for (const page of readdirSync(home, { recursive: true }).filter(isPage)) {
    const text = readFileSync(join(home, page), 'utf8')
    for (const [, target] of text.matchAll(/\]\((?!https?:|#)([^)#]+)/g)) {
      if (!existsSync(join(home, page, '..', target)))
        fail(`${page} links to ${target}, which is not there`)
    }
  }
}

/** The page for `man` is where package.json says, and has the commands below other commands too. */
function checkManPage(home) {
  const [man] = JSON.parse(readFileSync(join(home, 'package.json'), 'utf8')).man
  const page = readFileSync(join(home, man), 'utf8')
  if (!page.includes('.SS dps-node history key create\n')) fail(`${man} lacks commands`)
}

/** The declarations contain only types that a signature needs, so each of them must be exported. */
function checkExports(home) {
  const text = readFileSync(join(home, 'dist', 'index.d.ts'), 'utf8')
  const namesIn = (pattern) => [...text.matchAll(pattern)].map(([, names]) => names)
  const declared = namesIn(/^(?:declare )?(?:abstract )?(?:class|enum|interface|type) ([\w$]+)/gm)
  const exported = namesIn(/^export (?:type )?\{([^}]*)\}/gm).flatMap((list) =>
    list.match(/[\w$]+/g),
  )
  if (!declared.includes('PutResult')) fail('the declarations have an unknown form')
  const hidden = declared.filter((name) => !exported.includes(name))
  if (hidden.length > 0) fail(`these types are not exported: ${hidden.join(', ')}`)
  say(`all ${declared.length} types of its signatures are exported`)
}

/** The examples, and the code in the library's page, need no types but those of Node. */
function checkTypes(home) {
  const page = readFileSync(join(home, 'docs', 'how-to', 'library.md'), 'utf8')
  const program = `
    declare const url: string, token: string, ca: string
    ${[...page.matchAll(/^```ts\n(.*?)^```/gms)].map(([, code]) => code).join('')}
    await using other = await connect()
    await other.put((await fetch(url)).body!, '/page')
    // @ts-expect-error It is a string, not just anything.
    export const wrong: number = (await other.node.id({})).peerId`
  writeFileSync(join(folder, 'program.mts'), program)
  cpSync(join(home, 'examples'), join(folder, 'examples'), { recursive: true })
  const examples = readdirSync(join(folder, 'examples')).filter((name) => name.endsWith('.mjs'))
  const nodeTypes = join(ROOT, 'node_modules', '@types')
  run(process.execPath, [
    join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc'),
    ...['--strict', '--noEmit', '--checkJs', '--target', 'es2022', '--module', 'nodenext'],
    ...['--typeRoots', nodeTypes, '--types', 'node', 'program.mts'],
    ...examples.map((name) => join('examples', name)),
  ])
  say('its types are complete')
}

/** The package decodes HEIC without further packages. */
async function checkHeic(cli) {
  cli('put', join(ROOT, 'test', 'fixtures', 'photos', '12mp-turned.heic'), '/photo.heic')
  const [, origin, secret] = /(http\S+)\/#share=(\S+)/.exec(cli('share', '/photo.heic').toString())
  // Commands block this process, so it would not notice that the node has closed an idle
  // connection.
  const headers = { connection: 'close' }
  const { status } = await fetch(`${origin}/v1/shared/${secret}?preview`, {
    method: 'HEAD',
    headers,
  })
  if (status !== 200) fail('no preview of HEIC')
  say('shows HEIC')
}

function ready(child) {
  return new Promise((resolvePromise, reject) => {
    let out = ''
    let log = ''
    const timer = setTimeout(() => reject(new Error(`not ready in 30 s\n${out}${log}`)), 30_000)
    child.stdout.on('data', (bytes) => {
      out += bytes
      if (!out.endsWith('\n')) return
      clearTimeout(timer)
      resolvePromise(JSON.parse(out))
    })
    child.stderr.on('data', (bytes) => {
      log += bytes
    })
    child.once('exit', (code) => reject(new Error(`ended with ${code}\n${out}${log}`)))
  })
}

function say(line) {
  process.stdout.write(`${line}\n`)
}

try {
  let tarball = args[0]
  if (tarball === undefined) {
    const packing = ['run', '--silent', 'package', '--', folder, '--no-executable']
    tarball = run('npm', packing, { cwd: ROOT }).toString().trim()
    say(`packed ${tarball}: ${statSync(tarball).size} bytes`)
  }
  writeFileSync(join(folder, 'package.json'), '{"private":true}\n')
  install(resolve(tarball))
  run('npm', ['ls', '--all'])
  checkLinks(join(folder, 'node_modules', 'dps-node'))
  checkManPage(join(folder, 'node_modules', 'dps-node'))
  checkExports(join(folder, 'node_modules', 'dps-node'))
  checkTypes(join(folder, 'node_modules', 'dps-node'))
  const help = run('npx', ['--no-install', 'dps-node', '--help']).toString()
  if (!/usage/i.test(help)) fail(`no usage in --help:\n${help}`)

  const bin = join(folder, 'node_modules', 'dps-node', 'bin', 'dps-node.cjs')
  const cli = (...commandArgs) => run(NODE, [bin, ...commandArgs, '--data-dir', dataDir])
  const version = run(NODE, ['--version']).toString().trim()
  daemon = spawn(
    NODE,
    [
      ...[bin, 'start', '--json', '--data-dir', dataDir, '--no-mdns'],
      ...['--listen', '/ip4/127.0.0.1/tcp/0', '--api', '127.0.0.1:0'],
      ...['--listen', '/ip4/127.0.0.1/udp/0/quic-v1'],
    ],
    { cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] },
  )
  const { peerId, addrs } = await ready(daemon)
  if (!addrs.some((addr) => addr.includes('/quic-v1'))) fail('the node does not listen on QUIC')
  say(`started ${peerId} on Node ${version}`)

  const bytes = randomBytes(3_000_000)
  writeFileSync(join(folder, 'file'), bytes)
  const cid = cli('publish', '-Q', join(folder, 'file')).toString().trim()
  if (!cli('cat', cid).equals(bytes)) fail(`cat ${cid} gave other bytes`)
  say(`published and read back ${cid}`)
  await checkHeic(cli)

  const ended = new Promise((resolvePromise) => daemon.once('exit', resolvePromise))
  cli('stop')
  const code = await ended
  if (code !== 0) fail(`the node ended with ${code}`)
  if (!cli('cat', cid).equals(bytes)) fail('the bytes were gone after the stop')
  const fetched = run(NODE, [join('examples', 'publish-and-fetch.mjs')]).toString()
  if (!fetched.includes('Bob has fetched: Hello')) fail(`the example printed: ${fetched}`)
  run(NODE, ['-e', `assert(require('dps-node').connect)`])
  say('stopped; the bytes are still there; the library works')
} catch (error) {
  process.stderr.write(`the package does not work: ${error.message}\n`)
  process.exitCode = 1
} finally {
  daemon?.kill('SIGKILL')
  rmSync(folder, { recursive: true, force: true })
}
