/**
 * A stored data directory of each format opens, and everything in it can be read and changed. Until the first release,
 * format 1 may change. Then make its fixture anew:
 *
 *     DPS_TEST_KEEP=1 npx vitest run test/integration/formats.test.ts
 */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const FORMATS = [1]
const KEPT = process.env.DPS_TEST_KEEP

const fixtureOf = (format: number | string) =>
  join(ROOT, 'test', 'fixtures', `data-dir-format-${format}.tar.gz`)

/** Everything that a data directory can contain, each in the smallest form. */
async function fill(node: TestNode): Promise<void> {
  const home = tempDir()
  const file = (name: string, text: string) => {
    writeFileSync(join(home, name), text)
    return join(home, name)
  }
  const steps = [
    ['mkdir', '/letters'],
    ['put', file('one.txt', 'first'), '/letters/a.txt'],
    ['put', file('two.txt', 'second'), '/letters/a.txt'],
    ['put', file('three.txt', 'removed'), '/b.txt'],
    ['policy', 'apply', '/letters', '1-copies'],
    ['history', 'seal'],
    ['rm', '/b.txt'],
    ['publish', file('four.txt', 'published')],
    ['user', 'add', 'mira', '--path', '/letters'],
  ]
  for (const step of steps) await node.ok(step)
}

async function check(node: TestNode): Promise<void> {
  const output = async (...args: string[]) => (await node.ok(args)).stdout
  expect(await output('cat', '/letters/a.txt')).toBe('second')
  // First, because the node deletes versions that are older than a week a minute after its start.
  await node.ok(['restore', '/letters/a.txt'])
  expect(await output('cat', '/letters/a.txt')).toBe('first')
  expect(await output('stat', '/letters/a.txt')).toContain('1-copies')
  expect(await output('cat', '/b.txt', '--at', '1')).toBe('removed')
  expect(await output('history', 'verify')).toContain('1 block')
  const [pin] = (await output('pin', 'ls')).split(/\s+/)
  expect(await output('cat', pin!)).toBe('published')
  expect(await output('user', 'ls')).toContain('mira')
  // And it goes on from there.
  await node.ok(['restore', '/b.txt'])
  expect(await output('cat', '/b.txt')).toBe('removed')
  await node.ok(['undo'])
  await node.ok(['verify'])
}

/** The ballast only reserves space. */
const pack = (dir: string, to: string) =>
  execFileSync('tar', ['-czf', to, '--exclude=./disk/ballast', '-C', dir, '.'])

function unpack(format: number): string {
  const dataDir = tempDir()
  execFileSync('tar', ['-xzf', fixtureOf(format), '-C', dataDir])
  return dataDir
}

if (KEPT !== undefined) {
  test('formats: makes the fixture anew', async () => {
    const node = await spawnNode()
    await fill(node)
    await node.stop()
    pack(node.dataDir, fixtureOf(KEPT))
  })
}

test.each(FORMATS)(
  'formats: a data directory of format %i opens, with its files',
  async (format) => {
    await check(await spawnNode({ dataDir: unpack(format) }))
  },
)

test('formats: the directory of a development build is refused, and nothing in it changes', async () => {
  const dataDir = unpack(1)
  writeFileSync(join(dataDir, 'version.json'), '{"format":1}\n')
  rmSync(join(dataDir, 'config.toml'), { force: true })
  const everything = () =>
    ['.', ...readdirSync(dataDir, { recursive: true, encoding: 'utf8' })].map((name) => {
      const stats = statSync(join(dataDir, name))
      return [name, stats.mtimeMs, stats.isFile() && readFileSync(join(dataDir, name), 'hex')]
    })
  const before = everything()
  const salvage = ['salvage', dataDir, '--to', join(tempDir(), 'out')]
  for (const args of [['start'], ['init'], ['ls', '/'], salvage]) {
    const { code, stderr } = await runCli([...args, '--data-dir', dataDir])
    expect(stderr, args[0]).toMatch(/development build.*git checkout 5ca7d905.*get \/ -o OUT/s)
    expect(code).toBe(1)
  }
  expect(everything()).toEqual(before)
})
