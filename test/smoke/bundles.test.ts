/** The built program must behave like its sources, which most other tests import. */
import { spawnSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const DIST = join(ROOT, 'dist')
/**
 * Each worker is the only bundle of its thread, and the decoder of pictures that of its process.
 */
const WORKER = /(-worker|^decoder)\.js$/

const read = (name: string) => readFileSync(join(DIST, name), 'utf8')
const bundles = () => readdirSync(DIST).filter((name) => name.endsWith('.cjs'))

beforeAll(ensureBuilt)

test('bundles: no module is in two bundles that one thread can load', () => {
  const others = readdirSync(DIST).filter((name) => /\.m?js$/.test(name) && !WORKER.test(name))
  expect(others).toEqual(['index.js'])
  expect(read('index.js')).toMatch(/^import bundle from '\.\/node\.cjs'\nexport const .*\n$/)

  const homes = new Map<string, string[]>()
  for (const name of bundles()) {
    const { sources } = JSON.parse(read(`${name}.map`)) as { sources: string[] }
    for (const path of sources.filter((path) => path.startsWith('../'))) {
      homes.set(path, [...(homes.get(path) ?? []), name])
    }
  }
  expect([...homes].filter(([, names]) => names.length > 1)).toEqual([])
  expect([...homes.keys()]).toEqual(
    expect.arrayContaining(['../src/base/memory-budget.ts', '../src/vault/stores/s3-store.ts']),
  )
})

test('bundles: each of our error classes is defined once', () => {
  const code = bundles().map(read).join()
  const sources = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => readFileSync(join(ROOT, 'src', path), 'utf8'))
  const names = [...sources.join().matchAll(/class (\w+) extends DpsError/g)].map(
    ([, name]) => name,
  )
  expect(names).toContain('StoreFullError')
  for (const name of ['DpsError', ...names]) {
    const copies = code.match(new RegExp(`\\b${name}[$\\d]*=\\s*class\\b`, 'g'))
    expect(copies, name).toHaveLength(names.filter((other) => other === name).length || 1)
  }
})

test('bundles: a bundle required by another comes only from the loader, not from Node.js as well', () => {
  const script = `
    const { loadBundle } = require('./bin/load.cjs')
    const { DpsError } = loadBundle('node').library()
    const loadedAgain = Object.keys(require.cache).filter((path) => path.includes(process.argv[1]))
    console.log(typeof DpsError, loadedAgain)`
  const options = { cwd: ROOT, env: { XDG_CACHE_HOME: tempDir() }, encoding: 'utf8' } as const
  const { stdout, stderr } = spawnSync(process.execPath, ['-e', script, DIST], options)
  expect(stdout, stderr).toBe('function []\n')
})

/**
 * Runs `code` in a copy of the program, where `update()` replaces a bundle with that of another
 * build.
 */
function whileUpdated(code: string) {
  const root = tempDir()
  cpSync(join(ROOT, 'bin'), join(root, 'bin'), { recursive: true })
  for (const name of bundles()) cpSync(join(DIST, name), join(root, 'dist', name))
  symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'), 'junction')
  const [, id] = /\.chunk\("[^"]+","(\w+)"\)/.exec(read('x509.cjs').replaceAll('\\\n', ''))!
  const script = `
    const id = '${id}'
    const update = () => {
      const text = fs.readFileSync('dist/x509.cjs', 'utf8').replaceAll('\\\\\\n', '')
      fs.writeFileSync('new', text.replaceAll(id, 'other'))
      fs.renameSync('new', 'dist/x509.cjs')
    }
    ${code}`
  const env = { XDG_CACHE_HOME: join(root, 'cache') }
  return spawnSync(process.execPath, ['-e', script], { cwd: root, env, encoding: 'utf8' })
}

test.skipIf(process.platform === 'win32')(
  'bundles: a running program loads the bundles of its own build, even after an update',
  () => {
    const { stdout, stderr } = whileUpdated(`
      const { loadBundle } = require('./bin/load.cjs')
      update()
      console.log(typeof loadBundle('x509').chunk('x509.js', id).createAuthority)`)
    expect(stdout, stderr).toBe('function\n')
  },
)

test('bundles: the bundles of different builds are never mixed', () => {
  const { stderr } = whileUpdated(`update(); require('./dist/x509.cjs').chunk('x509.js', id)`)
  expect(stderr).toContain('Error: dps-node was updated after the node had started')
})
