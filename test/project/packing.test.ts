// @module-tag full
/** What `npm pack` puts into the package, and what an installation gets beside it. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { EXTERNAL } from '../../scripts/bundled.mjs'
import { ensureBuilt, ROOT } from '../support/processes.js'

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'))

let tarball: string

beforeAll(async () => {
  await ensureBuilt()
  const folder = mkdtempSync(join(tmpdir(), 'dps-packing-'))
  // Other tests use dist/ meanwhile, so it must not be built again.
  const pack = ['pack', '--ignore-scripts', '--silent', '--pack-destination', folder]
  tarball = join(folder, execFileSync('npm', pack, { cwd: ROOT, encoding: 'utf8' }).trim())
  return () => rmSync(folder, { recursive: true })
})

test('packing: an installation gets only the core libraries and what the bundle leaves out', () => {
  const core = ['libp2p', '@libp2p/kad-dht', '@libp2p/tcp', 'multiformats', 'level', 'protons']
  // protons needs protobufjs as a peer, and npm doesn't pack the peers of a bundled dependency.
  expect(Object.keys(manifest.dependencies).sort()).toEqual(
    [
      ...core,
      '@chainsafe/libp2p-noise',
      '@chainsafe/libp2p-yamux',
      'protobufjs',
      ...EXTERNAL,
    ].sort(),
  )
})

test('packing: an installation gets the native addons of the bundled packages, in their versions', () => {
  const addonsOf = (name) => Object.entries(packages[`node_modules/${name}`].optionalDependencies)
  expect(Object.entries(manifest.optionalDependencies)).toEqual([
    ...addonsOf('@chainsafe/libp2p-quic'),
    ...addonsOf('koffi').filter(([name]) => name.includes('linux')),
  ])
})

test('packing: an installation runs no script of ours, because it lacks the build tools', () => {
  expect(Object.keys(manifest.scripts).filter((name) => /^(pre|post)?install$/.test(name))).toEqual(
    [],
  )
})

test('packing: each patch applies to the only copy of its package, whose version is pinned', () => {
  const patches = readdirSync(join(ROOT, 'patches')).filter((file) => file.endsWith('.patch'))
  expect(patches).not.toEqual([])
  for (const file of patches) {
    const parts = basename(file, '.patch').split('+')
    const version = parts.pop()
    const name = parts.join('/')
    expect(
      (manifest.dependencies[name] ?? manifest.devDependencies[name]).replace(/^npm:.+@/, ''),
      name,
    ).toBe(version)
    const copies = Object.keys(packages).filter((path) => path.endsWith(`node_modules/${name}`))
    expect(
      copies.map((path) => packages[path].version),
      name,
    ).toEqual([version])
  }
})

test('packing: the package contains the program, the schema and the licences, but no sources or tests', () => {
  const files = execFileSync('tar', ['-tzf', tarball], { encoding: 'utf8', maxBuffer: 1 << 24 })
    .trim()
    .split('\n')
    .map((path) => path.slice('package/'.length))
  const bundles = readdirSync(join(ROOT, 'dist')).filter((name) => name.endsWith('.cjs'))
  for (const path of [
    'bin/dps-node.cjs',
    'dist/cli.cjs',
    ...bundles.map((name) => `dist/${name}`),
    'dist/index.js',
    'dist/run-worker.js',
    'dist/web/index.html',
    'dist/THIRD-PARTY-LICENSES',
    'dist/sbom.cdx.json',
    'docs/how-to/recovery.md',
    'protos/dps/api/v1/api.proto',
    'README.md',
    'SECURITY.md',
    'CHANGELOG.md',
    'LICENSE-MIT',
    'LICENSE-APACHE',
    'package.json',
  ]) {
    expect(files).toContain(path)
  }
  const strange = files.filter(
    (path) =>
      !/^(bin|deploy|dist|docs|examples|node_modules|protos)\/|^[A-Z-]+(\.md)?$|^package\.json$/.test(
        path,
      ),
  )
  expect(strange).toEqual([])
  // The tarball must work on every system, so npm has to choose these when it installs.
  const forOneSystem = Object.keys(packages).filter((path) => packages[path].os !== undefined)
  expect(forOneSystem.filter((path) => files.includes(`${path}/package.json`))).toEqual([])
})
