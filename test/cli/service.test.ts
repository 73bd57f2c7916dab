// @module-tag slow
import { execFileSync, spawn } from 'node:child_process'
import { chmod, mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { untilReady } from '../../src/cli/service/service.js'
import { unitText } from '../../src/cli/service/systemd.js'
import { parseXmlTree, type XmlTag } from '../../src/parsing/index.js'
import { DataDir } from '../../src/store/index.js'
import { cleanUp, eventually } from '../support/temp.js'
import { cli, fakeNode, tempDir } from './support.js'

/** An environment whose service manager does as the lines say, and notes how it was called. */
async function systemd(script = '') {
  const home = await tempDir()
  const calls = join(home, 'calls')
  const bin = join(home, 'bin')
  await mkdir(bin)
  for (const name of ['systemctl', 'loginctl', 'launchctl', 'schtasks', 'powershell']) {
    const text = `#!/bin/sh\necho "${name} $*" >> "${calls}"\n${script}\nexit 0\n`
    await writeFile(join(bin, name), text)
    await chmod(join(bin, name), 0o755)
  }
  await writeFile(calls, '')
  return {
    home,
    env: {
      HOME: home,
      LOCALAPPDATA: home,
      USERNAME: 'Ann & Co',
      USERDOMAIN: 'PC',
      XDG_CONFIG_HOME: join(home, 'config'),
      PATH: `${bin}:/usr/bin:/bin`,
    },
    unit: join(home, 'config', 'systemd', 'user', 'dps-node.service'),
    calls: async () => (await readFile(calls, 'utf8')).trim().split('\n'),
  }
}

describe('service', () => {
  test('service install: writes the unit, starts it, and reports where the node is', async () => {
    const { env, unit, calls } = await systemd()
    const node = await fakeNode()
    const { code, stdout, stderr } = await node.cli(['service', 'install'], { env })
    expect(code, stderr).toBe(0)
    expect(stdout).toMatch(/^installed .*dps-node\.service\nAPI {8}http:\/\/127\.0\.0\.1:\d+\n$/)
    expect(stderr).toContain('journalctl --user -u dps-node')
    const text = await readFile(unit, 'utf8')
    expect(text).toContain(`start --data-dir ${node.dataDir}\n`)
    expect(text).toContain('WantedBy=default.target')
    expect((await calls()).slice(2)).toEqual([
      'systemctl --user daemon-reload',
      'systemctl --user enable dps-node.service',
      'systemctl --user restart dps-node.service',
      'loginctl enable-linger',
    ])
  })

  test('service install: the unit gets only the safe directories from PATH', async () => {
    const { env, home, unit } = await systemd()
    const shared = join(home, 'shared')
    await mkdir(shared)
    await chmod(shared, 0o1777)
    const kept = ['/home/ann/.local/bin', '/home/ann/.nix-profile/bin']
    const dropped = [
      '',
      '.',
      'bin',
      '/src/node_modules/.bin',
      '/a\nUser=root',
      `${shared}/gone/bin`,
    ]
    const PATH = [...dropped, ...kept, ...kept, env.PATH].join(':')
    await (await fakeNode()).cli(['service', 'install'], { env: { ...env, PATH } })
    const folders = /^Environment=PATH=(.*)$/m.exec(await readFile(unit, 'utf8'))![1]!.split(':')
    // Whether the folder of the stand-ins is kept depends on where temporary files are.
    expect(folders.filter((folder) => folder !== join(home, 'bin'))).toEqual([
      ...kept,
      ...'/usr/bin /bin /snap/bin /usr/local/bin /usr/local/sbin /usr/sbin /sbin'.split(' '),
    ])
  })

  test('service install: refuses settings that the service would not get, until they are saved', async () => {
    const { env: base, unit } = await systemd()
    const node = await fakeNode()
    const env = { ...base, DPS_NODE_MODE: 'local_only', DPS_OUTPUT_PROGRESS: 'false' }
    const refused = await node.cli(['service', 'install', '--log-level', 'debug'], {
      env: { ...env, DPS_OPENID_CLIENT_SECRET: 'hunter2' },
    })
    expect(refused.code).not.toBe(0)
    expect(refused.stderr).toContain('without DPS_NODE_MODE, DPS_OPENID_CLIENT_SECRET, the flag')
    for (const words of ['node.mode local_only', 'openid.client_secret SECRET', 'log.level debug'])
      expect(refused.stderr).toContain(`config set ${words}`)
    await expect(readFile(unit)).rejects.toThrow('ENOENT')

    await writeFile(join(node.dataDir, 'config.toml'), '[node]\nmode = "local_only"\n')
    const { code, stderr } = await node.cli(['service', 'install'], { env })
    expect(code, stderr).toBe(0)
  })

  test('service install: a manually started node must be stopped first', async () => {
    const { env } = await systemd('[ "$2" = is-active ] && exit 3')
    const { code, stderr } = await (await fakeNode()).cli(['service', 'install'], { env })
    expect(code).toBe(11)
    expect(stderr).toContain('dps-node stop')
  })

  test('service: without systemd, the error says what to do instead', async () => {
    const env = { PATH: '/nonexistent' }
    for (const words of [['install'], ['remove'], ['install', '--system']]) {
      const { code, stderr } = await cli(['service', ...words], { env })
      expect(code).toBe(1)
      expect(stderr).toMatch(/^error: services require systemd, .*\nhint: .*dps-node start/)
    }
  })

  test('service remove: stops the node and deletes the unit; fails without a unit', async () => {
    const { env, unit, calls } = await systemd()
    await mkdir(join(unit, '..'), { recursive: true })
    await writeFile(unit, '')
    const { code, stderr } = await cli(['service', 'remove'], { env })
    expect(code, stderr).toBe(0)
    await expect(readFile(unit)).rejects.toThrow('ENOENT')
    expect(await calls()).toContain('systemctl --user disable --now dps-node.service')

    const none = await systemd('[ "$2" = cat ] && exit 1')
    const again = await cli(['service', 'remove'], { env: none.env })
    expect(again.code).toBe(4)
    expect(again.stderr).toContain('no service is installed')
  })

  test('service: the system unit runs as a user, with escaped arguments', () => {
    const text = unitText({
      command: ['/usr/bin/node', '/my disk/100%/a"b$c'],
      searchPath: '/my disk/100%/a"b$c:/bin',
      user: 'ann',
    })
    expect(text).toContain('\nEnvironment="PATH=/my disk/100%%/a\\"b$c:/bin"\n')
    expect(text).toContain('User=ann\nExecStart=/usr/bin/node "/my disk/100%%/a\\"b$$c"\n')
    expect(text).toContain('WantedBy=multi-user.target')
  })
})

function pretend(platform: NodeJS.Platform): void {
  const real = Object.getOwnPropertyDescriptor(process, 'platform')!
  Object.defineProperty(process, 'platform', { ...real, value: platform })
  cleanUp(() => void Object.defineProperty(process, 'platform', real))
}

const tagsIn = ({ children }: XmlTag) => children.filter((child) => typeof child !== 'string')

/** The value of an element of a property list. */
function plistValue(tag: XmlTag): unknown {
  const tags = tagsIn(tag)
  if (tag.name === 'array') return tags.map(plistValue)
  if (tag.name !== 'dict') return tag.children.join('') || tag.name
  const keys = tags.filter((_, at) => at % 2 === 0)
  return Object.fromEntries(keys.map((key, at) => [plistValue(key), plistValue(tags[2 * at + 1]!)]))
}

/** The texts of a document, by the paths of their elements. */
function textsIn(tag: XmlTag, path = ''): [string, string][] {
  const tags = tagsIn(tag)
  if (tags.length === 0) return [[path, tag.children.join('')]]
  return tags.flatMap((child) => textsIn(child, `${path}/${child.name}`))
}

/** Returns a data directory with awkward characters, on which the node seems to run. */
async function awkwardDir(): Promise<string> {
  const dataDir = join(await tempDir(), 'a & <b> "ü"')
  await mkdir(dataDir)
  await writeFile(
    join(dataDir, 'api.json'),
    await readFile(join((await fakeNode()).dataDir, 'api.json')),
  )
  return dataDir
}

describe('service on other systems', () => {
  test('macOS: replaces the launchd agent once the old one has exited, and removes it', async () => {
    // The agent is loaded until the second look after `bootout`.
    const { env, home, calls } = await systemd(`cd "$HOME"; case "$1 $2" in
      bootout*) echo > leaving ;;
      bootstrap*) [ -e gone ] || exit 5; rm gone ;;
      print*/dps-node) [ -e gone ] && exit 113; [ -e leaving ] && mv leaving gone; echo "  pid = 7" ;;
    esac`)
    const dataDir = await awkwardDir()
    env.PATH = `/Users/ann/a & b:${env.PATH}`
    pretend('darwin')
    const installed = await cli(['service', 'install', '--data-dir', dataDir], { env })
    expect(installed.code, installed.stderr).toBe(0)
    const path = join(home, 'Library', 'LaunchAgents', 'dps-node.plist')
    expect((await calls()).at(-1)).toBe(`launchctl bootstrap gui/${process.getuid!()} ${path}`)
    expect(plistValue(tagsIn(await parseXmlTree(await readFile(path, 'utf8')))[0]!)).toMatchObject({
      Label: 'dps-node',
      ProgramArguments: [process.execPath, expect.any(String), 'start', '--data-dir', dataDir],
      RunAtLoad: 'true',
      KeepAlive: { SuccessfulExit: 'false' },
      StandardErrorPath: join(home, 'Library', 'Logs', 'dps-node.log'),
      EnvironmentVariables: {
        PATH: expect.stringMatching(/^\/Users\/ann\/a & b:.*:\/opt\/homebrew\/bin:.*:\/usr\/sbin:/),
        DPS_ROTATE_LOG: join(home, 'Library', 'Logs', 'dps-node.log'),
      },
    })
    expect((await cli(['service', 'remove'], { env })).code).toBe(0)
    expect((await calls()).filter((call) => call.includes('bootout'))).toHaveLength(2)
    expect((await cli(['service', 'remove'], { env })).code).toBe(4)
    expect((await cli(['service', 'install', '--system'], { env })).code).toBe(2)
  })

  test('Windows: registers a logon task whose script runs the program with a log', async () => {
    const { env, home, calls } = await systemd('[ "$1" = -NoProfile ] && exit 3')
    const dataDir = await awkwardDir()
    const apiFile = await readFile(join(dataDir, 'api.json'), 'utf8')
    await writeFile(join(dataDir, 'api.json'), '')
    const program = join(home, 'program.cjs')
    await writeFile(program, 'console.error(JSON.stringify(process.argv.slice(2)))')
    const { argv } = process
    process.argv = [argv[0]!, program]
    cleanUp(() => void Object.assign(process, { argv }))
    pretend('win32')
    const installing = cli(['service', 'install', '--data-dir', dataDir], { env })
    await eventually('the start', async () => (await calls()).at(-1)?.includes('/Run'))
    await writeFile(join(dataDir, 'api.json'), apiFile)
    expect((await installing).code).toBe(0)

    const [path, keeper, log] = ['task.xml', 'keeper.cjs', 'dps-node.log'].map((name) =>
      join(home, 'dps-node-service', name),
    ) as [string, string, string]
    expect((await calls()).slice(-2)).toEqual([
      `schtasks /Create /TN dps-node-Ann___Co /XML ${path} /F`,
      'schtasks /Run /TN dps-node-Ann___Co',
    ])
    const text = await readFile(path, 'utf16le')
    expect(text[0]).toBe('\ufeff')
    expect(Object.fromEntries(textsIn(await parseXmlTree(text.slice(1))))).toMatchObject({
      '/Triggers/LogonTrigger/UserId': 'PC\\Ann & Co',
      '/Settings/DisallowStartIfOnBatteries': 'false',
      '/Settings/ExecutionTimeLimit': 'PT0S',
      '/Actions/Exec/Arguments': `--headless "${process.execPath}" "${keeper}"`,
    })
    await writeFile(log, Buffer.alloc(10e6))
    execFileSync(process.execPath, [keeper])
    expect((await readFile(`${log}.1`)).length).toBe(10e6)
    expect(JSON.parse(await readFile(log, 'utf8'))).toEqual(['start', '--data-dir', dataDir])

    expect((await cli(['service', 'remove'], { env })).code).toBe(0)
    expect((await calls()).at(-1)).toBe('schtasks /Delete /TN dps-node-Ann___Co /F')
    await expect(readFile(keeper)).rejects.toThrow('ENOENT')
  })
})

test('service install: waits only while the node is starting', async () => {
  const dataDir = await tempDir()
  const starting = spawn(process.execPath, ['-e', 'process.stdin.resume()'])
  cleanUp(() => void starting.kill())
  const lock = (pid: number) => writeFile(join(dataDir, 'lock'), JSON.stringify({ pid }))
  const onWait = vi.fn()
  expect(await untilReady(dataDir, { onWait, pollMs: 0 })).toBeUndefined()
  expect(onWait).not.toHaveBeenCalled()

  await lock(starting.pid!)
  const looks = vi.spyOn(DataDir, 'processUsing')
  cleanUp(() => looks.mockRestore())
  const ready = untilReady(dataDir, { onWait, pollMs: 0 })
  await eventually('more looks than without a process', () => looks.mock.calls.length > 400)
  const node = await fakeNode()
  await writeFile(join(dataDir, 'api.json'), await readFile(join(node.dataDir, 'api.json')))
  expect(await ready).toMatchObject({ pid: expect.any(Number) })
  expect(onWait).toHaveBeenCalledOnce()

  // The node has failed, and the manager has started another one.
  await writeFile(join(dataDir, 'api.json'), '')
  looks.mockResolvedValueOnce(1).mockResolvedValue(2)
  expect(await untilReady(dataDir, { onWait, pollMs: 0 })).toBeUndefined()
})
