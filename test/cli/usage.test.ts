// @module-tag slow
import { existsSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FORMAT } from '../../src/base/index.js'
import { SUBJECTS } from '../../src/cli/program/help.js'
import { HELP_NOTES } from '../../src/cli/program/help-notes.js'
import { buildProgram } from '../../src/cli/program/program.js'
import { commandsBelow, OTHER_NAMES, pathOf } from '../../src/cli/program/unknown-command.js'
import { packageVersion } from '../../src/config/config.js'
import { brokenCommands, knownOptions } from './hint-commands.js'
import { cli, fakeNode, tempDir } from './support.js'

const CID = 'zb2rhYSxw4ZjuzgCnWSt19Q94ERaeFhu9uSqRgjSdx9bsgM6f'

/**
 * The words of each command with its help, as the reference has them. test/project/docs.test.ts
 * checks that it is current.
 */
const HELPS = new Map(
  [
    ...readFileSync(new URL('../../docs/reference/commands.md', import.meta.url), 'utf8').matchAll(
      /^### ([^\n]+)\n\n```text\n(.*?)\n```/gms,
    ),
  ].map(([, words, help]) => [words!, help!]),
)

describe('help', () => {
  test('help: the reference covers every command, each with an example that its parser accepts', async () => {
    const program = buildProgram({
      out: { write: () => {}, columns: 80 },
      colors: { out: false, err: false },
      invoke: () => {},
    })
    const all = commandsBelow(program).map((command) => pathOf(command).join(' '))
    expect([...HELPS.keys()].sort()).toEqual(all.sort())
    for (const [words, help] of HELPS) {
      const [, example = ''] = /\nExample:\n {2}\$ dps-node ([^>]+)/.exec(help) ?? []
      expect(`${example} `).toMatch(new RegExp(`^${words} `))
      expect(await brokenCommands(`see: dps-node ${example.trim()}`)).toEqual([])
    }
  })

  test('help: notes are shown, and mention only existing commands and options', async () => {
    expect((await cli(['quota', '-h'])).stdout).toMatch(/\nNotes:\n {2}- A quota .*\n\nExample:/s)
    for (const [words, notes] of Object.entries(HELP_NOTES)) {
      const text = notes.join(' ')
      const named = [...text.matchAll(/"([a-z -]+?)(?: --[a-z]+)?"/g)].map(([, name]) => name!)
      expect([words, ...named].filter((name) => !HELPS.has(name))).toEqual([])
      const flags = text.match(/--[a-z-]+/g) ?? []
      expect(flags.filter((flag) => !knownOptions().has(flag))).toEqual([])
    }
  })

  test('help: "help all" lists each command under its topic', async () => {
    const lists = (await cli(['help', 'all'])).stdout.split('\n\n').slice(3)
    const shown = lists.map((list) => [
      list.split(':')[0],
      list.match(/(?<=^ {2})\w+/gm)!.join(' '),
    ])
    expect(shown).toEqual(Object.entries(SUBJECTS))
  })

  test('help: terms from other programs point to existing commands', () => {
    const exists = (name: string) => [...HELPS.keys()].some((all) => ` ${all}`.endsWith(` ${name}`))
    expect(Object.keys(OTHER_NAMES).filter((name) => !exists(name))).toEqual([])
  })

  test("help: shows the swarm and the drive on one screen, using the caller's invocation", async () => {
    const { stdout } = await cli(['--help'], { program: 'npx dps-node' })
    const lines = stdout.trimEnd().split('\n')
    expect(lines.length).toBeLessThan(24)
    expect(lines.filter((line) => line.length > 80)).toEqual([])
    expect(stdout).toMatch(/swarm.*--bootstrap.*publish.*drive.*web/s)
    const daily = lines.filter((line) => line.startsWith('  '))
    for (const line of daily) {
      const name = /^ {2}([a-z]+(?: [a-z]+)?)/.exec(line)![1]!
      const help = await cli(['help', ...name.split(' ')], { program: 'npx dps-node' })
      expect(help.stdout).toMatch(
        new RegExp(`^Usage: npx dps-node ${name} .*\\$ npx dps-node `, 's'),
      )
    }
    expect(stdout).toContain('npx dps-node help all')
  })

  test('help: "help COMMAND" and "COMMAND --help" print the same text', async () => {
    const long = await cli(['swarm', 'connect', '--help'])
    expect((await cli(['help', 'swarm', 'connect'])).stdout).toBe(long.stdout)
    expect((await cli(['help'])).stdout).toBe((await cli(['--help'])).stdout)
  })
})

describe('usage errors', () => {
  const cases: [argv: string, message: string, hint: string][] = [
    ['pubish x', "unknown command 'pubish'", 'did you mean: dps-node publish x'],
    ['frobnicate', "unknown command 'frobnicate'", 'list all commands with: dps-node help all'],
    [
      'join t --witness',
      "unknown command 'join'",
      'did you mean: dps-node cluster join t --witness',
    ],
    [
      'jion',
      "unknown command 'jion'",
      'did you mean: dps-node cluster join TOKEN or dps-node device join CODE',
    ],
    ['drain nas', "unknown command 'drain'", 'did you mean: dps-node node drain nas'],
    ['backup', "unknown command 'backup'", 'did you mean: dps-node help vault'],
    ['backup run', "unknown command 'backup'", 'did you mean: dps-node vault run'],
    ['login', "unknown command 'login'", 'did you mean: dps-node web or dps-node device join CODE'],
    ['user create ann', "unknown command 'user create'", 'did you mean: dps-node user add ann'],
    ['WebDAV', "unknown command 'WebDAV'", 'see: dps-node help connect'],
    [
      'upgrade',
      "unknown command 'upgrade'",
      'dps-node does not update itself; see docs/how-to/update.md',
    ],
    ['unshare x', "unknown command 'unshare'", 'did you mean: dps-node share rm x'],
    ['upload a', "unknown command 'upload'", 'did you mean: dps-node put a'],
    [
      'node invite',
      "unknown command 'node invite'",
      'did you mean: dps-node cluster invite or dps-node device invite or dps-node relay invite',
    ],
    [
      'node rm a --force',
      "unknown command 'node rm'",
      'did you mean: dps-node node remove a --force',
    ],
    [
      'help join',
      "unknown command 'join'",
      'did you mean: dps-node help cluster join or dps-node help device join',
    ],
    ['start now', 'start takes no arguments', 'see: dps-node start --help'],
    ['--frob', "unknown option '--frob'", 'see: dps-node --help'],
    ['publish --only-hsh x', "unknown option '--only-hsh'", 'did you mean --only-hash?'],
    ['publish', "missing required argument 'path'", 'see: dps-node publish --help'],
    ['get', "missing required argument 'ticket|cid|path'", 'see: dps-node get --help'],
    [
      'get a b',
      "too many arguments for 'get'. Expected 1 argument but got 2",
      'see: dps-node get --help',
    ],
    ['get x -o', "option '-o, --output <out>' argument missing", 'see: dps-node get --help'],
    [
      'swarm',
      'swarm requires a subcommand: peers, contribution, addrs, connect, disconnect',
      'see: dps-node swarm --help',
    ],
    ['swarm pers', "unknown command 'swarm pers'", 'did you mean: dps-node swarm peers'],
    ['pin zap', "unknown command 'pin zap'", 'see: dps-node pin --help'],
    ['help pubish', "unknown command 'pubish'", 'did you mean: dps-node help publish'],
    ['help swarm pers', "unknown command 'swarm pers'", 'did you mean: dps-node help swarm peers'],
    [
      'diag sick',
      "unknown command 'diag sick'",
      'available commands: diag, diag healthy, diag workers',
    ],
    ['completion tcsh', 'completion is not available for "tcsh"', 'accepted: bash, zsh, fish'],
    ['ping x -n 0', 'invalid value for --count: "0"', 'accepted: a whole number from 1 to 1000000'],
    [
      'cat x --offset=-1',
      'invalid value for --offset: "-1"',
      'accepted: a number of bytes, or a size like 256KiB',
    ],
    [
      'pin add x --ttl soon',
      'invalid value for --ttl: "soon"',
      'accepted: a duration of 1s or more, like 30s, 1h, 7d',
    ],
    [
      'publish x --chunk-size 5MiB',
      'invalid value for --chunk-size: "5MiB"',
      'accepted: a size from 64KiB to 4MiB (256KiB) or "auto"',
    ],
    [
      'publish x --ttl 5',
      'invalid value for --ttl: "5"',
      'accepted: a duration of at least 1s (30s, 1h, 7d) or "forever"',
    ],
    [
      'publish x --chunker magic',
      'invalid value for --chunker: "magic"',
      'accepted: fixed or fastcdc',
    ],
    [
      '--api nonsense',
      'invalid value for --api: "nonsense"',
      'accepted: HOST:PORT, like 127.0.0.1:4180 or [::1]:4180',
    ],
    [
      '--log-level loud',
      'invalid value for --log-level: "loud"',
      'accepted: trace, debug, info, warn or error',
    ],
    ['config get nework.listen', 'unknown setting "nework.listen"', 'did you mean network.listen?'],
    ['publish - -', '"-" (stdin) can be given only once', ''],
    [
      'publish x --chunker fastcdc --chunk-size 1MiB',
      '--chunk-size can only be used with the fixed chunker',
      'fastcdc chooses its own sizes: omit one of the two options',
    ],
    [
      'cat photo.jpg',
      '"photo.jpg" is neither a CID nor a path on the drive',
      "paths on the drive start with '/': /photo.jpg",
    ],
    [
      'stat photos/a.jpg',
      '"photos/a.jpg" is neither a CID nor a path on the drive',
      "paths on the drive start with '/': /photos/a.jpg",
    ],
    [`cat ${CID}/../x`, `${CID}/../x: "." and ".." are not allowed after a CID`, ''],
    ['bench --size 1', 'invalid value for --size: 1 bytes', 'accepted: a size from 1MiB to 16GiB'],
  ]
  test.each(cases)('usage: %s', async (argv, message, hint) => {
    const dataDir = await tempDir()
    const words = argv.split(' ')
    const command = /: dps-node (?!.*help)/.test(hint)
    const said = command ? hint.replace(/ or dps-node|$/g, ` --data-dir ${dataDir}$&`) : hint
    const plain = await cli([...words, '--data-dir', dataDir])
    expect(plain).toMatchObject({
      code: 2,
      stdout: '',
      stderr: `error: ${message}\n${hint === '' ? '' : `hint: ${said}\n`}`,
    })
    const json = await cli(['--json', '--data-dir', dataDir, ...words])
    expect(json).toMatchObject({ code: 2, stdout: '' })
    const expected = { code: 'INVALID_ARGUMENT', message, ...(hint === '' ? {} : { hint: said }) }
    expect(JSON.parse(json.stderr)).toEqual({ error: expected })
  })

  test('usage: an invalid CID gets a hint about accepted formats', async () => {
    const damaged = CID.slice(0, -1)
    for (const argv of [
      ['cat', damaged],
      ['cat', `/ipfs/${damaged}`],
      ['pin', 'add', 'nonsense'],
    ]) {
      const { code, stderr } = await cli([...argv, '--data-dir', await tempDir()])
      expect(code).toBe(2)
      expect(stderr).toMatch(/^error: CID .*\nhint: .*CIDv1/)
    }
  })

  const noPaths = [
    ['put', 'x', 'photos'],
    ['mkdir', 'photos'],
    ['mv', '/a', 'b'],
    ['mv', 'a', '/b'],
    ['rm', `/ipfs/${CID}`],
  ]
  test.each(noPaths)(
    'usage: %s %s %s: rejects anything that is not a drive path',
    async (...argv) => {
      const given = argv.filter((each) => each !== undefined)
      const { code, stderr } = await cli([...given, '--data-dir', await tempDir()])
      expect(code).toBe(2)
      expect(stderr).toMatch(
        / is not a path on the drive\nhint: paths on the drive start with '\/'/,
      )
    },
  )

  test('start: cloud mode requires a zone', async () => {
    const dataDir = join(await tempDir(), 'new')
    const start = ['--mode', 'cloud', '--data-dir', dataDir]
    const { code, stderr } = await cli(start)
    expect(code).toBe(1)
    expect(stderr).toContain('error: cloud mode requires a zone for this machine\nhint: ')
    expect(existsSync(dataDir)).toBe(false)
  })
})

describe('no node, no data directory', () => {
  const needsNode = ['swarm peers', 'swarm addrs', 'swarm connect x', 'swarm disconnect x', 'stop']
  needsNode.push(
    'ping 12D3KooW',
    `routing findprovs ${CID}`,
    `routing provide ${CID}`,
    'diag healthy',
    'diag workers',
  )
  test.each(needsNode)('no node: %s says so', async (argv) => {
    const dataDir = await tempDir()
    const result = await cli([...argv.split(' '), '--data-dir', dataDir])
    expect(result).toMatchObject({
      code: 1,
      stdout: '',
      stderr:
        `error: no node is running on ${dataDir}\n` +
        `hint: start one with: dps-node --data-dir ${dataDir}\n`,
    })
  })

  const needsRepository = ['ls', 'id', 'status', 'diag', 'cat /a', 'get /a', 'gc', 'verify']
  needsRepository.push('pin ls', 'stat /a', 'config set node.zone a', 'config check')
  test('a device code is recognised by `cluster join` even if no node is running', async () => {
    const { stderr } = await cli(['cluster', 'join', 'dpsdevice1x', '--data-dir', await tempDir()])
    expect(stderr).toContain('hint: this is a device code; to use it, run: dps-node device join')
  })

  test('`vault restore` explains that it needs a location, not a name', async () => {
    const { stderr } = await cli(['vault', 'restore', 'usb', '--to', join(await tempDir(), 'out')])
    expect(stderr).toContain("hint: specify the vault's location instead of its name")
  })

  test.each(needsRepository)('no data directory: %s gives exit code 10', async (argv) => {
    const dataDir = join(await tempDir(), 'my data')
    const result = await cli([...argv.split(' '), '--data-dir', dataDir])
    expect(result).toMatchObject({
      code: 10,
      stdout: '',
      stderr:
        `error: no data directory at ${dataDir}\n` +
        `hint: create one with: dps-node init --data-dir '${dataDir}'\n`,
    })
    expect(existsSync(dataDir)).toBe(false)
  })

  test('no node: files left by a killed node are not mistaken for a running node', async () => {
    const dataDir = await tempDir()
    const left = { url: 'http://127.0.0.1:1', token: 't', instanceId: 'i' }
    for (const pid of [2 ** 22 + 1, process.pid]) {
      await writeFile(join(dataDir, 'api.json'), JSON.stringify({ ...left, pid }))
      const { stderr } = await cli(['swarm', 'peers', '--data-dir', dataDir])
      expect(stderr).toContain('no node is running')
    }
    for (const text of ['', '{', '[]', '{"url":1}', 'null']) {
      await writeFile(join(dataDir, 'api.json'), text)
      const { stderr } = await cli(['stop', '--data-dir', dataDir])
      expect(stderr).toContain('no node is running')
    }
  })
})

describe('version and configuration', () => {
  test('version: works as a command and as an option', async () => {
    const words = `dps-node ${packageVersion()} (commit unknown, format ${FORMAT})\n`
    expect(await cli(['version'])).toMatchObject({ code: 0, stdout: words })
    expect(await cli(['--version'])).toMatchObject({ code: 0, stdout: words })
    const json = await cli(['version', '--json'])
    expect(JSON.parse(json.stdout)).toMatchObject({ version: packageVersion() })
  })

  test('config: get, set and show preserve comments and other lines', async () => {
    const { dataDir, cli: run } = await fakeNode()
    const path = join(dataDir, 'config.toml')
    await writeFile(path, '# mine\n[node]\nzone = "a" # rack\n')
    expect((await run(['config', 'get', 'node.zone'])).stdout).toBe('a\n')
    expect((await run(['config', 'set', 'node.zone', 'b'])).code).toBe(0)
    expect((await run(['config', 'set', 'gc.interval', '2h'])).code).toBe(0)
    expect(
      (await run(['config', 'set', 'network.bootstrap', '/ip4/1.2.3.4/tcp/1,/ip4/1.2.3.4/tcp/2']))
        .code,
    ).toBe(0)
    expect(readFileSync(path, 'utf8')).toBe(
      '# mine\n[node]\nzone = "b" # rack\n\n[gc]\ninterval = "2h"\n\n' +
        '[network]\nbootstrap = ["/ip4/1.2.3.4/tcp/1", "/ip4/1.2.3.4/tcp/2"]\n',
    )
    expect((await run(['config', 'get', 'network.bootstrap'])).stdout).toBe(
      '/ip4/1.2.3.4/tcp/1\n/ip4/1.2.3.4/tcp/2\n',
    )
    expect(JSON.parse((await run(['config', 'get', 'gc.interval', '--json'])).stdout)).toBe('2h')
    const shown = (await run(['config', 'show'], { env: { DPS_NODE_NAME: 'n' } })).stdout
    expect(shown).toContain(
      '[node]\nname = "n"  # environment\nzone = "b"  # this file\nmode = "hybrid"\n',
    )
    const json = JSON.parse((await run(['config', 'show', '--json'])).stdout)
    expect(json).toMatchObject({ dataDir, gc: { interval: '2h' }, network: { mdns: true } })
  })

  test('config set: an invalid value changes nothing', async () => {
    const { dataDir, cli: run } = await fakeNode()
    const path = join(dataDir, 'config.toml')
    await writeFile(path, '[node]\n')
    for (const argv of [
      ['node.zone', 'a b'],
      ['node.zoen', 'a'],
      ['gc.interval', '5'],
    ]) {
      expect((await run(['config', 'set', ...argv])).code).toBe(2)
    }
    expect(readFileSync(path, 'utf8')).toBe('[node]\n')
  })

  test('config: commands can check and correct an invalid file', async () => {
    const { dataDir, cli: run } = await fakeNode()
    await writeFile(
      join(dataDir, 'config.toml'),
      '[log]\nlevel = "loud"\nfromat = "json"\n[node]\nzone = 1\n',
    )
    const check = await run(['config', 'check'])
    expect(check.code).toBe(2)
    const lines = check.stderr.split('\n').filter((line) => line.startsWith('error: '))
    expect(lines).toHaveLength(3)
    expect(check.stderr).toContain('did you mean log.format?')
    // Other commands don't run on it, these do.
    expect((await run(['id'])).code).toBe(2)
    expect((await run(['version'])).code).toBe(0)
    expect((await run(['completion', 'bash'])).code).toBe(0)
  })

  test('config check: accepts a valid file and rejects an unsupported mode', async () => {
    const { dataDir, cli: run } = await fakeNode()
    expect((await run(['config', 'check'])).stdout).toBe(
      `${join(dataDir, 'config.toml')} is valid\n`,
    )
    await writeFile(join(dataDir, 'config.toml'), '[node]\nmode = "cloud"\n')
    expect(await run(['config', 'check'])).toMatchObject({ code: 1 })
  })

  test('config: JSON by default, and a flag after the command', async () => {
    const { cli: run } = await fakeNode()
    const { stdout } = await run(['config', 'get', 'log.level', '--log-level', 'warn'], {
      env: { DPS_OUTPUT_JSON: 'true' },
    })
    expect(stdout).toBe('"warn"\n')
  })

  test('config: a data directory that is a file gives an error with its path', async () => {
    const path = join(await tempDir(), 'file')
    await writeFile(path, '')
    const { code, stderr } = await cli(['ls', '--data-dir', path])
    expect(code).toBe(10)
    expect(stderr).toContain(path)
    await mkdir(join(await tempDir(), 'x'))
  })

  test("config: a data directory that can't be created gives a readable error", async () => {
    const path = await tempDir()
    await writeFile(join(path, 'file'), '')
    await symlink(join(path, 'unplugged', 'dps'), join(path, 'link'))
    for (const name of ['file', 'file/below', 'link']) {
      const dataDir = join(path, name)
      const { code, stderr } = await cli(['init', '--data-dir', dataDir])
      expect({ code, stderr }).toEqual({
        code: 1,
        stderr:
          `error: can't create a folder at ${dataDir}: a file or a broken symlink is in the way\n` +
          'hint: choose a different location with: --data-dir DIR\n',
      })
    }
  })
})
