// @module-tag slow
/**
 * A newcomer's first peers, with default settings. Each test has a machine of its own (a network
 * namespace), because the peers use the default ports and mDNS.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { commandBlocks } from '../support/documented.js'
import { canMakeLan, Lan } from '../support/lan.js'
import { readPage } from '../support/pages.js'
import { BIN, ensureBuilt, jsonLines, ROOT } from '../support/processes.js'
import { CACHE, endsWithTest, eventually, tempDir } from '../support/temp.js'

const FIRST = '/ip4/127.0.0.1/tcp/4101'

/** Returns a shell on a new machine, in which `dps-node` and the real `npx dps-node` work. */
function newMachine() {
  ensureBuilt()
  const { prefix } = new Lan().machine()
  const home = tempDir('dps-home-')
  const env = {
    ...endsWithTest(),
    HOME: home,
    XDG_CACHE_HOME: CACHE,
    PATH: `${dirname(process.execPath)}:${process.env.PATH}`,
    DPS_COMMAND: 'dps-node',
    NO_COLOR: '1',
    npm_config_update_notifier: 'false',
  }
  const start = (script: string) => {
    const all = `dps-node() { node "${BIN}" "$@"; }; export -f dps-node\n${script}`
    const args = [...prefix.slice(1), 'bash', '--norc', '-euo', 'pipefail', '-c', all]
    const child = spawn(prefix[0]!, args, { cwd: ROOT, env })
    const shell = { output: '', closed: once(child, 'close') }
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (text) => (shell.output += text))
    return shell
  }
  const run = async (script: string) => {
    const shell = start(script)
    const [code] = await shell.closed
    return { code, output: shell.output }
  }
  const ok = async (script: string) => {
    const { code, output } = await run(script)
    expect(code, `${script}\n${output}`).toBe(0)
    return output
  }
  /** Runs a command on a terminal, and returns a function that waits for a line on it. */
  const terminal = (command: string) => {
    const shell = start(`SHELL=$BASH script -qefc '${command}' /dev/null`)
    const shows = (line: RegExp) => eventually(`${line}`, () => line.test(shell.output))
    return { shows, text: () => shell.output.replaceAll('\r', '') }
  }
  const portsOf = async (dataDir: string) => {
    const { addrs } = JSON.parse(await ok(`dps-node id --json --data-dir ${dataDir}`))
    const { url } = JSON.parse(readFileSync(join(home, dataDir.slice(2), 'api.json'), 'utf8'))
    return [/tcp\/(\d+)/.exec(addrs[0])![1], new URL(url).port]
  }
  return { home, run, ok, terminal, portsOf }
}

/** Returns the first command in the hint of a failed command. */
function hintOf({ code, output }: { code: number; output: string }): string {
  expect(code, output).not.toBe(0)
  return /^hint: .*?: (dps-node [^;\n]*)/m.exec(output)![1]!
}

describe.skipIf(!canMakeLan())('first peers', () => {
  test("the README's swarm and the commands of its table work when pasted", async () => {
    const readme = readPage('README.md')
    const block = commandBlocks(readme)[1]!.commands
    const rows = [...readme.matchAll(/^\|.*\| `(.*)` \| `(src\/.*)` \|$/gm)]
    const table = rows.map(([, words]) => `npx dps-node ${words}`)
    const stops = ['npx dps-node stop', 'npx dps-node stop --data-dir ~/.dps-2']
    const output = await newMachine().ok([block, ...table, ...stops].join('\n'))
    const [, first] = /^Address .*\/(\w+)$/m.exec(output)!
    const parts = ['connected', '^Hello, swarm$', '^Chunks +1$', `^${first}$`, '^Term', '^sealed']
    expect(output).toMatch(new RegExp(parts.join('.*'), 'ms'))
    expect(output).not.toMatch(/warn|error/i)
    for (const [, , folder] of rows) readPage(`${folder}/index.ts`)
  })

  test('further peers pick free ports once, and keep them', async () => {
    const { ok, portsOf } = newMachine()
    await ok('dps-node --background')
    // Commands that create the directory or use it without a network are not a first start.
    await ok('dps-node init --data-dir ~/b; dps-node mkdir /a --data-dir ~/b')
    for (const dataDir of ['~/b', '~/c']) {
      const output = await ok(`dps-node --background --data-dir ${dataDir} --bootstrap ${FIRST}`)
      const [peers, api] = await portsOf(dataDir)
      expect(output).toContain(`${peers} for peers instead of 4101, and ${api} for the drive`)
      expect(output).toMatch(/^Peer \w+ connected/m)
    }
    const before = await portsOf('~/b')
    await ok('dps-node stop; dps-node stop --data-dir ~/b')
    expect(await ok('dps-node --background --data-dir ~/b')).not.toContain('instead')
    expect(await portsOf('~/b')).toEqual(before)
  })

  test('peers that start at the same time all get ports', async () => {
    const { ok, portsOf } = newMachine()
    const dirs = ['~/a', '~/b', '~/c']
    await Promise.all(dirs.map((dir) => ok(`dps-node --background --data-dir ${dir}`)))
    expect(new Set((await Promise.all(dirs.map(portsOf))).flat()).size).toBe(6)
  })

  test('a port that was used or configured never moves, and the hint works', async () => {
    const { ok, run, home } = newMachine()
    for (const dir of ['~/used', '~/reset'])
      await ok(`dps-node --background --data-dir ${dir}; dps-node stop --data-dir ${dir}`)
    await ok('dps-node reset --force --data-dir ~/reset; dps-node init --data-dir ~/older')
    // Earlier versions don't record whether a node has listened.
    rmSync(join(home, 'older', 'first-start'))
    await ok('dps-node --background')
    for (const command of [
      'dps-node --background --data-dir ~/used',
      'dps-node --background --data-dir ~/reset',
      'dps-node --background --data-dir ~/older',
      'dps-node --background --data-dir ~/flag --listen=/ip4/0.0.0.0/tcp/4101',
      'export DPS_API_LISTEN=127.0.0.1:4180; dps-node --background --data-dir ~/env',
    ]) {
      const failed = await run(command)
      expect(failed.output).toMatch(/^error: .*(4101|4180) is in use/)
      await ok(command.replace(/dps-node .*/, hintOf(failed)))
    }
  })

  test('the hint for a data directory that is in use starts another peer with the same flags', async () => {
    const { ok, run } = newMachine()
    const command = `dps-node start --background --name attic --api 127.0.0.1:4999 --data-dir ~/"my peer"`
    await ok(command)
    for (const name of ['my peer-2', 'my peer-3']) {
      const failed = await run(command)
      expect(failed.code).toBe(11)
      await ok(hintOf(failed))
      expect(await ok(`dps-node id --data-dir ~/"${name}"`)).toMatch(/^Name +attic$/m)
    }
    expect(await ok('dps-node --background --data-dir ~/"my peer"')).toContain('already running')
  })

  test('--background says what went wrong and what it has opened', async () => {
    const { ok } = newMachine()
    const text = await ok('dps-node --background --lan --bootstrap 127.0.0.1:9')
    expect(text).toMatch(/^Drive +https:.*open to other machines/m)
    expect(text.match(/connection refused/g)).toHaveLength(1)
    await ok('dps-node stop; chmod 644 ~/.dps/identity.key')
    const json = await ok('dps-node --background --json --log-format json --bootstrap 127.0.0.1:9')
    const said = jsonLines(json).map(({ warning, message }) => warning ?? message)
    expect(said.join('\n')).toMatch(/readable by other users.*connection refused/s)
  })

  test('terminals say who connects and leaves, and why a bootstrap address fails', async () => {
    const { ok, terminal } = newMachine()
    const first = terminal('dps-node --name anna --no-mdns')
    await first.shows(/Daemon is ready/)
    const silent = terminal(`node -e "net.createServer().listen(4999, () => console.log(1))"`)
    await silent.shows(/1/)
    const dead = '--bootstrap 127.0.0.1:9 --bootstrap 127.0.0.1:4999'
    const second = terminal(
      `DPS_NETWORK_DIAL_TIMEOUT=5s dps-node --json --name bert --data-dir ~/b --bootstrap ${FIRST} ${dead}`,
    )
    await first.shows(/^\d\d:\d\d:\d\d {2}Peer \w+ connected from 127\.0\.0\.1\r/m)
    await second.shows(/Peer \w+ connected/)
    await second.shows(/tcp\/9: connection refused; still trying/)
    await second.shows(/tcp\/4999: timed out; still trying"}\r\n/)
    expect(jsonLines(second.text()).filter(({ warning }) => warning)).toHaveLength(2)
    await ok('dps-node stop --data-dir ~/b')
    await first.shows(/Peer \w+ left/)
  })
})
