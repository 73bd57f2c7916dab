import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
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
