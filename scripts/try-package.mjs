/**
 * Tries the package the way a stranger does. npm installs it in an empty folder, one peer publishes
 * a file, a second one fetches it, and a program loads the library.
 *
 *   node scripts/try-package.mjs            the tarball of `npm pack`
 *   node scripts/try-package.mjs FILE.tgz   that tarball
 *   node scripts/try-package.mjs --git      `npm install -g` of this clone's git URL, at its last commit
 *   … --node BINARY                         runs the program on that Node.js too. Can be repeated
 */
import { spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const { values, positionals } = parseArgs({
  options: { git: { type: 'boolean' }, node: { type: 'string', multiple: true, default: [] } },
  allowPositionals: true,
})

const folder = mkdtempSync(join(tmpdir(), 'dps-package-'))
// A global installation is in lib/node_modules, where the programs in lib/ find the library.
const project = join(folder, 'lib')
const home = join(project, 'node_modules', 'dps-node')
const daemons = []
const killDaemons = () => {
  for (const daemon of daemons) daemon.kill('SIGKILL')
}
process.on('exit', killDaemons)

function fail(what) {
  throw new Error(what)
}

/** Output of a command that must succeed. */
function run(command, commandArgs, { cwd = project, input } = {}) {
  const result = spawnSync(command, commandArgs, {
    cwd,
    input,
    maxBuffer: 1 << 26,
    timeout: 1_200_000,
  })
  if (result.status !== 0) {
    const output = `${result.stdout ?? ''}${result.stderr ?? ''}`
    fail(`${command} ${commandArgs.join(' ')}: exit ${result.status ?? result.signal}\n${output}`)
  }
  return result.stdout
}

/** Installs the package as the arguments say, and checks that its command is there. */
function install() {
  mkdirSync(project)
  writeFileSync(join(project, 'package.json'), '{"private":true}\n')
  const startedAt = performance.now()
  let help
  if (values.git) {
    run('npm', ['install', '--global', '--prefix', folder, `git+${pathToFileURL(resolve(ROOT))}`])
    help = run(join(folder, 'bin', 'dps-node'), ['--help'])
  } else {
    run('npm', ['install', resolve(positionals[0] ?? pack())])
    run('npm', ['ls', '--all'])
    help = run('npx', ['--no-install', 'dps-node', '--help'])
  }
  if (!/usage/i.test(help)) fail(`no usage in --help:\n${help}`)
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0)
  say(`installed ${(sizeOf(join(project, 'node_modules')) / 1e6).toFixed(0)} MB in ${seconds} s`)
}

function pack() {
  run('npm', ['pack', '--pack-destination', folder], { cwd: ROOT })
  return join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.tgz')),
  )
}

function sizeOf(path) {
  return readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0)
}

/** What a page links to must be in the package too. */
function checkLinks() {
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
function checkManPage() {
  const [man] = JSON.parse(readFileSync(join(home, 'package.json'), 'utf8')).man
  const page = readFileSync(join(home, man), 'utf8')
  if (!page.includes('.SS dps-node history key create\n')) fail(`${man} lacks commands`)
}

/** The declarations contain only types that a signature needs, so each of them must be exported. */
function checkExports() {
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
function checkTypes() {
  const page = readFileSync(join(home, 'docs', 'how-to', 'library.md'), 'utf8')
  const program = `
    declare const url: string, token: string, ca: string
    ${[...page.matchAll(/^```ts\n(.*?)^```/gms)].map(([, code]) => code).join('')}
    await using other = await connect()
    await other.put((await fetch(url)).body!, '/page')
    // @ts-expect-error It is a string, not just anything.
    export const wrong: number = (await other.node.id({})).peerId`
  writeFileSync(join(project, 'program.mts'), program)
  cpSync(join(home, 'examples'), join(project, 'examples'), { recursive: true })
  const examples = readdirSync(join(project, 'examples')).filter((name) => name.endsWith('.mjs'))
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

/** Starts a peer on loopback. `cli` runs a command on it, and `stop` ends it. */
async function startPeer(node, ...options) {
  const bin = join(home, 'bin', 'dps-node.cjs')
  const dataDir = ['--data-dir', mkdtempSync(join(folder, 'data-'))]
  const daemon = spawn(
    node,
    [
      ...[bin, 'start', '--json', ...dataDir, '--no-mdns', ...options],
      ...['--listen', '/ip4/127.0.0.1/tcp/0', '--api', '127.0.0.1:0'],
      ...['--listen', '/ip4/127.0.0.1/udp/0/quic-v1'],
    ],
    { cwd: project, stdio: ['ignore', 'pipe', 'pipe'] },
  )
  daemons.push(daemon)
  const ended = new Promise((resolvePromise) => daemon.once('exit', resolvePromise))
  const { addrs } = await ready(daemon)
  if (!addrs.some((addr) => addr.includes('/quic-v1'))) fail('the node does not listen on QUIC')
  const cli = (...words) => run(node, [bin, ...words, ...dataDir])
  const stop = async () => {
    cli('stop')
    if ((await ended) !== 0) fail(`the node ended with ${await ended}`)
  }
  return { addrs, cli, stop }
}

async function checkProgram(node) {
  say(`on Node.js ${run(node, ['--version']).toString().trim()}:`)
  const first = await startPeer(node)
  const second = await startPeer(node, '--bootstrap', first.addrs[0])
  const bytes = randomBytes(3_000_000)
  writeFileSync(join(folder, 'file'), bytes)
  const cid = first.cli('publish', '-Q', join(folder, 'file')).toString().trim()
  if (!second.cli('cat', cid).equals(bytes)) fail(`cat ${cid} gave other bytes`)
  say(`published ${cid} on one peer, and fetched it on another`)
  await checkHeic(first.cli)

  await second.stop()
  await first.stop()
  if (!first.cli('cat', cid).equals(bytes)) fail('the bytes were gone after the stop')
  const fetched = run(node, [join('examples', 'publish-and-fetch.mjs')]).toString()
  if (!fetched.includes('Bob has fetched: Hello')) fail(`the example printed: ${fetched}`)
  run(node, ['-e', `assert(require('dps-node').connect)`])
  say('stopped; the bytes are still there; the library works')
}

try {
  install()
  checkLinks()
  checkManPage()
  checkExports()
  checkTypes()
  for (const node of [process.execPath, ...values.node]) await checkProgram(node)
} catch (error) {
  process.stderr.write(`the package does not work: ${error.message}\n`)
  process.exitCode = 1
} finally {
  killDaemons()
  rmSync(folder, { recursive: true, force: true })
}
