/** The division of the tests into `npm test` and `npm run test:full` loses none, and keeps the first one modest. */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ROOT } from '../support/processes.js'

const read = (path: string) => readFileSync(path, 'utf8')

/** The files that vitest runs with these arguments. A file in two projects is there twice. */
function listed(...args: string[]): string[] {
  const vitest = join(ROOT, 'node_modules/vitest/vitest.mjs')
  const list = [vitest, 'list', '--filesOnly', '--json', ...args]
  const { stdout } = spawnSync(process.execPath, list, { cwd: ROOT, encoding: 'utf8' })
  return (JSON.parse(stdout) as { file: string }[]).map(({ file }) => join(file))
}

const quick = listed('--project', 'quick:*')

test('suites: each file with tests runs once: in npm test, in the rest, or by a command of its own', () => {
  const withTests = ['test', 'src', 'web/src', 'bench', 'scripts']
    .flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(ROOT, folder, name),
      ),
    )
    .filter((path) => /\.(test|spec)\.\w+$/.test(path))
  const others = [
    ...listed('--project', 'full:*'),
    ...listed('--mode', 'clients'),
    ...listed('--mode', 'bugs'),
  ]
  expect([...quick, ...others].sort()).toEqual(withTests.sort())
})

test('suites: npm run test:slow selects just what npm test leaves out', () => {
  const { scripts } = JSON.parse(read(join(ROOT, 'package.json')))
  expect(scripts.test).toBe(scripts['test:slow'].replace(/ slow$/, ' "not slow"'))
})

test('suites: a test that needs root is not in npm test, but in a file *.full.test.ts', () => {
  const needsRoot = /support\/(small-disk|hosts|homes|mounts|containers)\.js'/
  expect(quick.filter((path) => needsRoot.test(read(path)))).toEqual([])
})

test('suites: no test changes the interfaces of this machine while browsers use them', () => {
  const makesHosts = /support\/(hosts|mounts|containers)\.js'/
  expect(listed('--project', 'full:web').filter((path) => makesHosts.test(read(path)))).toEqual([])
})

test('suites: the scripts of package.json use nothing that cmd.exe lacks', () => {
  const scripts = Object.values<string>(JSON.parse(read(join(ROOT, 'package.json'))).scripts)
  expect(scripts.filter((script) => /['$;`]|(^|&& )(\w+=|exec |rm |\.)/.test(script))).toEqual([])
})
