// @module-tag full
/**
 * The single executable, as a user without root and without Node.js. Building it downloads Node.js
 * from the registry of npm, once. `DPS_TEST_EXECUTABLE=FILE` names one that is built already.
 */
import { execFile, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { runPage } from '../support/documented.js'
import { buildExecutable, withExecutable } from '../support/executable.js'
import { spawnObservedNode } from '../support/heap-limit.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { noMountReason } from '../support/mounts.js'
import { ROOT } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const execute = promisify(execFile)
const NOBODY = 65534
/** All that the user finds on the PATH, if this machine has it. */
const TOOLS = 'bash cat date flock fusermount3 grep install ls mkdir mktemp perl sh sleep'.split(
  ' ',
)
const SCRIPTS = {
  /** Starts the node as if in a terminal of its own. */
  started: `log=$(mktemp); dps-node "$@" >"$log" 2>&1 &
    while ! grep -q '^Daemon is ready' "$log" && kill -0 $!; do sleep 0.05; done
    cat "$log"; kill -0 $!`,
  /** Stands in for systemd. */
  systemctl: `case "$2" in
    is-active) exit 3 ;;
    restart) unit=$(grep ^ExecStart= ~/.config/systemd/user/dps-node.service); \${unit#*=} >~/service.log 2>&1 & ;;
    esac`,
  loginctl: '',
}

let executable: string
let tools: string

function openFolder(): string {
  const folder = tempDir()
  fs.chmodSync(folder, 0o755)
  return folder
}

/**
 * A new home folder, and a shell of its user. @param before words that run as root, such as those
 * of a host
 */
function newUser({ before = [] as string[], isInstalled = true } = {}) {
  const home = openFolder()
  const tmp = openFolder()
  fs.chmodSync(tmp, 0o1777)
  fs.chownSync(home, NOBODY, NOBODY)
  const path = [`${home}/.local/bin`, ...(isInstalled ? [dirname(executable)] : []), tools]
  const prefix = [
    ...before,
    ...['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups'],
    ...['env', '-i', `HOME=${home}`, `TMPDIR=${tmp}`, `PATH=${path.join(':')}`],
  ]
  const sh = async (commands: string, asRoot: string[] = []) => {
    const [first, ...rest] = [...asRoot, ...prefix, 'bash', '-euc', `{ ${commands}\n} 2>&1`]
    const failed = (error: Error & { stdout: string }) => {
      throw new Error(`${commands}\n${error.stdout}`, { cause: error })
    }
    return (await execute(first!, rest, { cwd: home, maxBuffer: 1 << 24 }).catch(failed)).stdout
  }
  const unpacked = join(home, '.local/share/dps-node-program')
  const fallback = join(tmp, `dps-node-program-${NOBODY}`)
  return { home, tmp, dataDir: join(home, '.dps'), unpacked, fallback, prefix, sh }
}

/**
 * Hosts with one network, on which nodes run with their default settings. Their processes end with
 * the test.
 */
function newHosts(count: number): Hosts {
  const hosts = new Hosts(count, cleanUp)
  for (let at = 0; at < count; at++) {
    hosts.ip(at, 'link del control')
    const name = basename(hosts.prefix(at)[1]!)
    cleanUp(() => void spawnSync('sh', ['-c', `kill -KILL $(ip netns pids ${name})`]))
  }
  return hosts
}

const buildIn = (root: string) => join(root, fs.readdirSync(root)[0]!)

describe.skipIf(!canMakeHosts())('executable', () => {
  beforeAll(async () => {
    const built = await buildExecutable()
    executable = join(openFolder(), 'dps-node')
    fs.copyFileSync(built, executable)
    tools = openFolder()
    const found = spawnSync('bash', ['-c', `type -P ${TOOLS.join(' ')}`], { encoding: 'utf8' })
    for (const path of found.stdout.match(/.+/g)!) fs.symlinkSync(path, join(tools, basename(path)))
    for (const [name, text] of Object.entries(SCRIPTS)) {
      fs.writeFileSync(join(tools, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
    }
  }, 600_000)

  test('installs as documented, and runs the README quick start', async () => {
    const hosts = newHosts(4)
    const first = newUser({ before: hosts.prefix(0), isInstalled: false })
    const laptop = newUser({ before: hosts.prefix(1) })
    const second = newUser({ before: hosts.prefix(2) })
    const other = newUser({ before: hosts.prefix(3) })
    const nodes = { first, laptop, second, other }
    expect(await first.sh('echo $UID; type -P node npm npx dps-node || true')).toBe(`${NOBODY}\n`)
    fs.symlinkSync(executable, join(first.home, 'dps-node-linux-x64'))
    expect(await runPage('docs/how-to/install.md', { nodes })).toEqual([])

    await first.sh('echo a photo >photo.jpg; echo a plan >plan.txt')
    await laptop.sh('mkdir Documents; echo a letter >Documents/letter.txt')
    await Promise.all([first.sh('started'), second.sh('started')])
    const adapt = (page: string) =>
      /^## Your drive$.*?(?=^## )/ms
        .exec(page)![0]
        .replaceAll('npx dps-node', 'dps-node')
        .replaceAll('/media/usb/vault', './usb-disk')
        .replace(/npm start( --(?= ))?|^dps-node(?= --)/gm, 'started')
        .replaceAll('/ip4/…', `/ip4/${hosts.address(0)}/tcp/…`)
    expect(await runPage('README.md', { nodes, adapt })).toEqual([])
    expect(await second.sh('cat photo.jpg')).toBe('a photo\n')
    expect(await other.sh('cat plan.txt')).toBe('a plan\n')
    // Only the process that the device starts for the pair can send this file.
    await laptop.sh('echo later >Documents/later.txt')
    const read = () => second.sh('dps-node cat /documents/later.txt')
    expect(await eventually('the file is synced', read, { everyMs: 1000 })).toBe('later\n')

    const invitation = await first.sh('dps-node device invite')
    expect(invitation).toContain('on the other machine, run: ./dps-node device join CODE\n')
    expect(invitation).toContain(`scp "${first.home}/.local/bin/dps-node" HOST:dps-node\n`)
  })

  test('serves the web app as a service, even after its files are replaced', async () => {
    const hosts = newHosts(1)
    const user = newUser({ before: hosts.prefix(0) })
    const { sh, home, unpacked } = user
    const get = async (path: string) => {
      const code = `fetch(process.argv[1]).then(async (got) => console.log(got.status, await got.text()))`
      return await sh(`dps-node --as-node -e '${code}' 'http://127.0.0.1:4180${path}'`)
    }
    // The launcher's timer is the first one.
    const impatient = `const set = setInterval; setInterval = (run) => (setInterval = set)(run, 200)`
    fs.writeFileSync(join(home, 'impatient.cjs'), impatient)
    const install = `install -D ${executable} .local/bin/dps-node`
    const quic = 'dps-node init; dps-node config set network.listen /ip4/127.0.0.1/udp/0/quic-v1'
    const service = `${quic}; NODE_OPTIONS="--require $HOME/impatient.cjs" dps-node service install`
    expect(await sh(`${install}; ${service}`)).toContain('http://127.0.0.1:4180')
    const unit = fs.readFileSync(join(home, '.config/systemd/user/dps-node.service'), 'utf8')
    expect(unit).toContain(`ExecStart=${home}/.local/bin/dps-node start\n`)
    expect(await sh('dps-node id')).toContain('/quic-v1')

    await sh(install)
    const last = join(buildIn(unpacked), 'node_modules/node-gyp-build/package.json')
    fs.renameSync(unpacked, join(home, 'deleted'))
    await eventually('the node has unpacked its files again', () => fs.existsSync(last))
    const page = fs.readFileSync(join(ROOT, 'dist/web/index.html'), 'utf8')
    expect(await get('/index.html')).toBe(`200 ${page}\n`)
    const { executable: told } = JSON.parse((await get('/v1/command-form')).slice(4))
    expect(told).toEqual({ path: 'dps-node', system: `Linux ${process.arch}` })

    // HEIC needs nothing but the executable, which unpacks the decoder beside its licence.
    expect(fs.readdirSync(join(buildIn(unpacked), 'dist/decoders/libheif'))).toContain('LICENSE')
    fs.cpSync(join(ROOT, 'test/fixtures/photos/one-tile.heic'), join(home, 'a.heic'))
    const link = await sh('dps-node put a.heic /a.heic; dps-node share /a.heic')
    expect(await get(`/v1/shared/${/#share=(\S+)/.exec(link)![1]}?preview`)).toMatch(/^200 /)
  })

  test.skipIf(noMountReason !== undefined || !hasProgram('fusermount3'))(
    'mounts the drive',
    async () => {
      const { mode } = fs.statSync('/dev/fuse')
      fs.chmodSync('/dev/fuse', 0o666)
      cleanUp(() => fs.chmodSync('/dev/fuse', mode & 0o777))
      const { sh, home } = newUser({ before: newHosts(1).prefix(0) })
      cleanUp(() => void spawnSync('umount', ['--lazy', join(home, 'drive')]))
      await sh('started; mkdir drive; dps-node mount drive; echo text >drive/file')
      expect(await sh('dps-node umount drive >/dev/null; dps-node cat /file')).toBe('text\n')
    },
  )

  test('node.memory limits the heap', async () => {
    const env = { DPS_NODE_MEMORY: '300MiB' }
    const { node, runtime } = await spawnObservedNode({ ...withExecutable(executable), env })
    expect(await runtime()).toMatchObject({ pid: node.pid, heapLimitBytes: 300 * 2 ** 20 })
  })

  test('first starts can run concurrently, and a later start repairs modified files', async () => {
    const { sh, unpacked } = newUser()
    const versions = await Promise.all([1, 2, 3].map(() => sh('dps-node --version')))
    expect(versions).toEqual(Array(3).fill(expect.stringMatching(/^dps-node \d[^\n]*\n$/)))
    const bundle = join(buildIn(unpacked), 'dist/cli.cjs')
    fs.writeFileSync(bundle, Buffer.alloc(fs.statSync(bundle).size))
    fs.rmSync(join(buildIn(unpacked), 'bin'), { recursive: true })
    expect(await sh('dps-node --version')).toBe(versions[0])
  })

  test('removes another build only after it has been unused for a week', async () => {
    const { sh, unpacked } = newUser()
    const ages = { '0.1.0-0123456789abcdef': 8, '0.1.1-0123456789abcdef': 6, node_modules: 8 }
    await sh(`mkdir -p -m 700 ${unpacked}; cd ${unpacked}; mkdir ${Object.keys(ages).join(' ')}`)
    for (const [name, days] of Object.entries(ages)) {
      const at = new Date(Date.now() - days * 86_400_000)
      fs.utimesSync(join(unpacked, name), at, at)
    }
    await sh('dps-node --version')
    const left = Object.keys(ages).filter((name) => fs.existsSync(join(unpacked, name)))
    expect(left).toEqual(['0.1.1-0123456789abcdef', 'node_modules'])
  })

  test.for(['ro', 'noexec', 'size=1m'])('runs with a home directory mounted %s', async (option) => {
    const { sh, home, fallback } = newUser()
    const mount = `mount -t tmpfs -o uid=${NOBODY},mode=700,${option} none ${home} && exec "$@"`
    await sh('dps-node init --data-dir $TMPDIR/data', ['unshare', '-m', 'sh', '-c', mount, 'sh'])
    expect(fs.statSync(fallback).mode & 0o777).toBe(0o700)
  })

  test('does not load code from locations that others can write to', async () => {
    const { sh, tmp, unpacked, fallback } = newUser()
    await sh(`mkdir -p -m 777 ${unpacked}`)
    // The loader of this package tries such a module when the compiled one is not wanted.
    const planted = join(tmp, 'node_modules/@node-rs/crc32-wasm32-wasi')
    fs.mkdirSync(planted, { recursive: true })
    fs.writeFileSync(join(planted, 'index.js'), 'console.log("planted")')
    const output = await sh(
      'dps-node init; echo text | NAPI_RS_FORCE_WASI=true dps-node publish --store -',
    )
    expect(output).not.toContain('planted')
    expect([fs.readdirSync(unpacked).length, fs.readdirSync(fallback).length]).toEqual([0, 1])
  })

  test('prints the licences of its components', async () => {
    const { sh } = newUser()
    expect(await sh('dps-node --help')).toContain('dps-node --licenses')
    const text = await sh('dps-node --licenses')
    const parts = ['Node.js is licensed for use', 'The LevelDB Authors', '\nlibp2p ', 'LICENSE-MIT']
    expect(parts.filter((part) => !text.includes(part))).toEqual([])
  })
})
