/** The division of the tests into tiers and shards loses none, and keeps `npm test` modest. */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { expect, test } from 'vitest'
import { dueShards, shards, TIERS, testFiles } from '../../scripts/test-plan.mjs'
import { ROOT } from '../support/processes.js'

const read = (path: string) => readFileSync(path, 'utf8')

/** The files that vitest runs with these arguments. A file in two projects is there twice. */
function listed(...args: string[]): string[] {
  const vitest = join(ROOT, 'node_modules/vitest/vitest.mjs')
  const list = [vitest, 'list', '--filesOnly', '--json', ...args]
  const { stdout } = spawnSync(process.execPath, list, { cwd: ROOT, encoding: 'utf8' })
  return (JSON.parse(stdout) as { file: string }[]).map(({ file }) => join(file))
}

const quick = listed('--tagsFilter', TIERS.quick)
const inClone = (paths: string[]) => paths.map((path) => join(ROOT, path))
const filesWith = (tag: string) => testFiles().filter((file) => file.tag === tag)

test('suites: each file with tests runs once: in npm test, among the slow tests, or in a shard', () => {
  const withTests = ['test', 'src', 'web/src', 'bench', 'scripts']
    .flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(ROOT, folder, name),
      ),
    )
    .filter((path) => /\.(test|spec)\.\w+$/.test(path))
  const slow = listed('--tagsFilter', TIERS.slow).filter((path) => !quick.includes(path))
  const full = listed('--tagsFilter', TIERS.full)
  expect([...quick, ...slow, ...full].sort()).toEqual(withTests.sort())
  expect(inClone(shards().flatMap(({ paths }) => paths)).sort()).toEqual(full.sort())
})

test("suites: each tier's script selects its tests", () => {
  const { scripts } = JSON.parse(read(join(ROOT, 'package.json')))
  const commands = [scripts.test, scripts['test:slow'], scripts['test:full']]
  expect(commands.map((command) => command.replaceAll('"', ''))).toEqual(
    Object.values(TIERS).map((filter) => `vitest run --tagsFilter ${filter}`),
  )
})

test('suites: a test that needs root, a browser or many processes is not in npm test', () => {
  const needsRoot = /support\/(small-disk|hosts|homes|mounts|containers)\.js'/
  const heavy = /test.(integration|interop|web|clients|sim.bugs)[/\\]/
  const wrong = quick.filter(
    (path) => heavy.test(relative(ROOT, path)) || needsRoot.test(read(path)),
  )
  expect(wrong, 'these files need a tag: see docs/internals/hacking.md#tests').toEqual([])
})

test('suites: npm test has a file for every module', () => {
  const foldersOf = (files: { path: string }[]) =>
    new Set(files.map(({ path }) => path.split('/')[1]))
  const covered = foldersOf(testFiles().filter(({ tag }) => tag === undefined))
  const modules = new Set(readdirSync(join(ROOT, 'src')))
  const missing = [...foldersOf(testFiles())].filter(
    (name) => modules.has(name!) && !covered.has(name),
  )
  expect(missing).toEqual([])
})

test('suites: the frozen format and the rolling update are tested on every commit', () => {
  const guards = testFiles().filter(({ path }) => /\/(format\/|formats|rolling-update)/.test(path))
  expect(guards.length).toBeGreaterThan(5)
  expect(guards.filter(({ tag }) => tag === 'full')).toEqual([])
})

test("suites: no test changes this machine's network interfaces while browsers use them", () => {
  const makesHosts = /support\/(hosts|mounts|containers)\.js'/
  expect(listed('--project', 'browsers').filter((path) => makesHosts.test(read(path)))).toEqual([])
})

test('suites: new files are assigned to shards, and shards are added as needed', () => {
  const [model] = filesWith('full').filter(({ project }) => project === 'processes')
  const added = Array.from({ length: 100 }, (_, at) => ({ ...model!, path: `test/new-${at}` }))
  const after = shards([...testFiles(), ...added])
  expect(after.length).toBeGreaterThan(shards().length)
  expect(after.flatMap(({ paths }) => paths)).toEqual(
    expect.arrayContaining(added.map(({ path }) => path)),
  )
})

test('suites: the shards have similar durations', () => {
  const seconds = shards().map((shard) => shard.seconds)
  expect(Math.max(...seconds) / Math.min(...seconds), 'split a long file').toBeLessThan(3)
})

test.for([
  { count: 3, seconds: 200, due: 3 },
  { count: 6, seconds: 350, due: 4 },
  { count: 9, seconds: 600, due: 2 },
  { count: 15, seconds: 520, due: 3 },
  { count: 24, seconds: 590, due: 5 },
])(
  'suites: of $count shards, $due are due, and five commits run all',
  ({ count, seconds, due }) => {
    const all = Array.from({ length: count }, () => ({ paths: [], seconds }))
    for (let commit = 0; commit < count; commit++) {
      const runs = [0, 1, 2, 3, 4].map((later) => dueShards(commit + later, all))
      expect(new Set(runs[0]).size).toBe(due)
      expect(new Set(runs.flat())).toEqual(new Set(all.map((_, at) => at + 1)))
      expect(new Set(all.map((_, later) => dueShards(commit + later, all)[0])).size).toBe(
        all.length,
      )
    }
  },
)

test("suites: the other tiers run on the executable's Node.js version", { tags: 'slow' }, ({
  skip,
}) => {
  skip(process.env.DPS_TEST_NODE === 'own', 'DPS_TEST_NODE is own')
  const { optionalDependencies } = JSON.parse(read(join(ROOT, 'scripts/executable/package.json')))
  expect(new Set(Object.values(optionalDependencies))).toEqual(new Set([process.versions.node]))
})

test('suites: hacking.md lists tests for each module', () => {
  const [table] = /^\| changed in `src\/`.*?\n\n/ms.exec(
    read(join(ROOT, 'docs/internals/hacking.md')),
  )!
  const rows = [...table.matchAll(/^\| `(.*)` \| `(.*)` \|$/gm)]
  const modules = readdirSync(join(ROOT, 'src')).filter((name) => name !== 'index.ts')
  expect(rows.flatMap(([, names]) => names!.split('`, `')).sort()).toEqual(modules.sort())
  const paths = testFiles().map(({ path }) => path)
  const filters = rows.flatMap(([, , words]) => words!.split(' '))
  expect(filters.filter((filter) => !paths.some((path) => path.includes(filter)))).toEqual([])
})

test('suites: the package.json scripts use nothing that cmd.exe does not support', () => {
  const scripts = Object.values<string>(JSON.parse(read(join(ROOT, 'package.json'))).scripts)
  expect(scripts.filter((script) => /['$;`]|(^|&& )(\w+=|exec |rm |\.)/.test(script))).toEqual([])
})
