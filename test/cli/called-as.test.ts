import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needsClone } from '../../src/base/index.js'
import { calledAs, needsFolder } from '../../src/cli/output/called-as.js'
import { withoutDuplicateSignals } from '../../src/cli/output/io.js'
import { tempDir } from './support.js'

const SCRIPT = '/home/a/clone/bin/dps-node.cjs'
const IN_NPX = '/home/a/.npm/_npx/1/node_modules/.bin'

test.each([
  [
    'npx dps-node',
    `${IN_NPX}/dps-node`,
    { npm_lifecycle_script: "'dps-node'", PATH: IN_NPX },
    true,
  ],
  ['npx dps-node', SCRIPT, { npm_lifecycle_script: 'node b.mjs && node bin/dps-node.cjs' }, true],
  ['node bin/dps-node.cjs', SCRIPT, { npm_lifecycle_script: 'vitest', npm_command: 'exec' }, true],
  ['node bin/dps-node.cjs', SCRIPT, { _: '/usr/bin/node' }, true],
  ['./bin/dps-node.cjs', SCRIPT, { _: './bin/dps-node.cjs' }, true],
  ['bin/dps-node.cjs', SCRIPT, { _: 'bin/dps-node.cjs' }, true],
  [SCRIPT, SCRIPT, { _: SCRIPT }, false],
  ['dps-node', '/usr/bin/dps-node', { PATH: '/bin:/usr/bin/', _: '/usr/bin/dps-node' }, false],
  ['dps', '/usr/bin/dps', { PATH: '/usr/bin' }, false],
  ["node '/my tools/dps-node.cjs'", '/my tools/dps-node.cjs', {}, false],
  ['docker exec dps dps-node', SCRIPT, { DPS_COMMAND: 'docker exec dps dps-node' }, false],
])('called as: %s', (expected, script, env, isLocal) => {
  expect(calledAs({ script, cwd: '/home/a/clone', env })).toBe(expected)
  expect(needsFolder(expected)).toBe(isLocal)
})

test('called as: a service uses the installed command, or falls back to the full path', async () => {
  const PATH = await tempDir()
  const script = '/usr/lib/node_modules/dps-node/bin/dps-node.cjs'
  expect(calledAs({ script, cwd: '/', env: { PATH } })).toBe(`node ${script}`)
  await writeFile(join(PATH, 'dps-node'), '')
  expect(calledAs({ script, cwd: '/', env: { PATH } })).toBe('dps-node')
})

test.each([
  [
    'git+https://example.org/dps-node.git',
    'npx --allow-git=all git+https://example.org/dps-node.git',
  ],
  [
    'git+https://ann:secret@example.org/dps-node.git',
    'npx --allow-git=all git+https://example.org/dps-node.git',
  ],
  [
    'git+ssh://git@example.org/dps-node.git#v1',
    "npx --allow-git=all 'git+ssh://git@example.org/dps-node.git#v1'",
  ],
  ['https://example.org/a.tgz', 'npx --allow-remote=all https://example.org/a.tgz'],
  ['file:/opt/dps-node-0.5.0.tgz', 'npx file:/opt/dps-node-0.5.0.tgz'],
  ['file:../../clone', 'npx dps-node'],
  ['^0.5.0', 'npx dps-node'],
])('called as: hints repeat the package that npx has installed: %s', async (source, expected) => {
  const cache = join(await tempDir(), '_npx', '1')
  await mkdir(cache, { recursive: true })
  const manifest = JSON.stringify({ dependencies: { 'dps-node': source } })
  await writeFile(join(cache, 'package.json'), manifest)
  const script = join(cache, 'node_modules', '.bin', 'dps-node')
  const program = calledAs({ script, cwd: '/', env: { npm_lifecycle_script: 'dps-node' } })
  expect(program).toBe(expected)
  expect(needsFolder(program)).toBe(expected === 'npx dps-node')
  expect(needsClone({ program, nodeFlag: '' })).toBe(expected === 'npx dps-node')
})

test('called as: the executable is shown as it was typed, and never prefixed with `node`', () => {
  const launch = { script: '/opt/dps/dps-node', cwd: '/opt/dps', env: { PATH: '/usr/bin' } }
  expect(calledAs({ ...launch, typed: './dps-node' })).toBe('./dps-node')
  expect(calledAs({ ...launch, typed: launch.script })).toBe(launch.script)
  expect(calledAs({ ...launch, typed: launch.script, env: { PATH: '/opt/dps' } })).toBe('dps-node')
})

test('signals: a Ctrl-C forwarded by npm does not count as a second one', () => {
  let [nowMs, heard] = [0, 0]
  const listener = withoutDuplicateSignals(
    () => heard++,
    () => nowMs,
  )
  listener('SIGINT')
  listener('SIGINT')
  expect(heard).toBe(1)
  nowMs = 1000
  listener('SIGINT')
  expect(heard).toBe(2)
})
