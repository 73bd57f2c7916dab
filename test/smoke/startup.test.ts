/**
 * Limits the modules that commands load. Each module of Node.js makes every command slower by
 * milliseconds.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { BIN, spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

/** Writes the names of Node's own modules, and the paths of all others, when the process ends. */
const RECORDER = `
const before = new Set(process.moduleLoadList)
Number.prototype.toLocaleString = () => {
  throw new Error('the first call of toLocaleString takes 20 ms: use grouped()')
}
process.on('exit', () => {
  const own = process.moduleLoadList.filter((name) => !before.has(name))
  const loaded = own.map((name) => name.replace('NativeModule ', ''))
  const files = Object.keys(require.cache).filter((path) => path !== __filename)
  require('node:fs').writeFileSync(process.env.LOADED, JSON.stringify({ loaded, files }))
})
`

const NEVER = [
  'assert',
  'child_process',
  'crypto',
  'dgram',
  'http2',
  'https',
  'internal/deps/undici/undici',
  'internal/modules/esm/loader',
  'readline',
  'tls',
  'worker_threads',
  'zlib',
]
/** For streams of messages, and for the bytes of files. */
const STREAMING = ['_http_client', 'http']
const OTHERS = ['fs/promises', 'perf_hooks']

test('startup: a command loads one file, and only modules that it uses', async () => {
  const node = await spawnNode({ spawnsCommands: true })
  const folder = tempDir()
  const file = join(folder, 'file')
  writeFileSync(file, 'hello')
  await node.ok(['put', file, '/file'])
  const recorder = join(folder, 'recorder.cjs')
  const output = join(folder, 'loaded.json')
  writeFileSync(recorder, RECORDER)

  const commands: [command: string[], unused: string[]][] = [
    [['id'], [...STREAMING, ...OTHERS]],
    [['status'], [...STREAMING, ...OTHERS]],
    [
      ['stat', '/file'],
      [...STREAMING, ...OTHERS],
    ],
    [
      ['swarm', 'peers'],
      [...STREAMING, ...OTHERS],
    ],
    [
      ['cluster', 'status'],
      [...STREAMING, ...OTHERS],
    ],
    [['pin', 'ls'], OTHERS],
    [['ls', '/'], OTHERS],
    [['cat', '/file'], []],
  ]
  for (const [command, unused] of commands) {
    const env = { NODE_OPTIONS: `--require=${recorder}`, LOADED: output }
    await node.ok(command, { env })
    const { loaded, files } = JSON.parse(readFileSync(output, 'utf8'))
    const wrong = [...NEVER, ...unused].filter((name) => loaded.includes(name))
    expect(wrong, command.join(' ')).toEqual([])
    expect(files.map((path: string) => path.replace(/.*\//, ''))).toEqual([
      'dps-node.cjs',
      'load.cjs',
    ])
  }
})

test('startup: compiled code is cached, and replaced if it is corrupt', () => {
  const home = tempDir()
  const env: NodeJS.ProcessEnv = { ...process.env, XDG_CACHE_HOME: home }
  delete env.NODE_V8_COVERAGE
  const version = () => {
    const { status, stdout } = spawnSync(process.execPath, [BIN, '--version'], { env })
    expect(status).toBe(0)
    return stdout.toString()
  }
  const kept = () => {
    const [name, ...others] = readdirSync(join(home, 'dps-node'))
    expect(others).toEqual([])
    return join(home, 'dps-node', name!)
  }
  const expected = version()
  const code = readFileSync(kept())
  const { ino } = statSync(kept())
  expect(version()).toBe(expected)
  expect(statSync(kept()).ino, 'intact code is used').toBe(ino)
  // In the second copy, which is only compared.
  const flipped = Buffer.concat([code.subarray(0, -1), Buffer.of(code.at(-1)! ^ 1)])
  for (const damaged of ['', code.subarray(0, code.length / 2), Buffer.alloc(100), flipped]) {
    writeFileSync(kept(), damaged)
    expect(version()).toBe(expected)
    expect(readFileSync(kept()).equals(Buffer.from(damaged))).toBe(false)
    expect(readFileSync(kept()).length).toBeGreaterThan(code.length / 2)
  }
})
