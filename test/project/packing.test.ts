// @module-tag full
/**
 * Which packages the repository wants and which an installation gets. npm itself packs and
 * publishes here.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { cleanUp, endsWithTest } from '../support/temp.js'

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
/** The packages that the bundle doesn't contain. */
const PUBLISHED = {
  '@napi-rs/xattr': manifest.dependencies['@napi-rs/xattr'],
  '@node-rs/crc32': manifest.dependencies['@node-rs/crc32'],
  'classic-level': manifest.dependencies['classic-level'],
  'crc-32': manifest.dependencies['crc-32'],
}

let tarball: string

beforeAll(async () => {
  await ensureBuilt()
  const folder = mkdtempSync(join(tmpdir(), 'dps-packing-'))
  const script = join(ROOT, 'scripts/pack.mjs')
  tarball = execFileSync(process.execPath, [script, folder, '--no-executable'], {
    encoding: 'utf8',
  }).trim()
  return () => rmSync(folder, { recursive: true })
})

async function npm(args: string[]): Promise<{ code: number; log: string }> {
  const child = spawn('npm', args, { cwd: ROOT, env: { ...process.env, ...endsWithTest() } })
  let log = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (log += text))
  const [code] = await once(child, 'close')
  return { code, log }
}

test('packing: the source package.json lists everything that the program is built from', () => {
  expect(Object.keys(manifest.dependencies)).toEqual(
    expect.arrayContaining([
      ...['libp2p', '@libp2p/kad-dht', '@libp2p/tcp', 'multiformats', 'level', 'protons'],
      ...['@chainsafe/libp2p-noise', '@chainsafe/libp2p-yamux'],
    ]),
  )
})

test('packing: each patch applies to the only copy of its package, whose version is pinned', () => {
  const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'))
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

test('packing: the published package.json lists only packages outside the bundle', () => {
  const packed = JSON.parse(`${execFileSync('tar', ['-xzOf', tarball, 'package/package.json'])}`)
  expect(packed.dependencies).toEqual(PUBLISHED)
  expect(packed).not.toHaveProperty('devDependencies')
  expect(packed).not.toHaveProperty('scripts')
  expect(packed).toMatchObject({ name: 'dps-node', bin: manifest.bin, exports: manifest.exports })
})

test('packing: the package contains the program, the schema and the licences, but no sources or tests', () => {
  const files = execFileSync('tar', ['-tzf', tarball], { encoding: 'utf8' })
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
      !/^(bin|deploy|dist|docs|examples|protos)\/|^[A-Z-]+(\.md)?$|^package\.json$/.test(path),
  )
  expect(strange).toEqual([])
})

test("packing: npm publish sends the tarball's short dependency list, and refuses to publish the clone", async () => {
  let published: { versions: Record<string, { dependencies: object }> } | undefined
  const registry = createServer((request, response) => {
    const pieces: Buffer[] = []
    request.on('data', (piece) => pieces.push(piece))
    request.on('end', () => {
      if (request.method === 'PUT') published = JSON.parse(Buffer.concat(pieces).toString())
      response.statusCode = request.method === 'PUT' ? 201 : 404
      response.end('{}')
    })
  })
  registry.listen(0, '127.0.0.1')
  await once(registry, 'listening')
  cleanUp(() => void registry.close())
  const place = `127.0.0.1:${(registry.address() as AddressInfo).port}/`
  const options = [`--registry=http://${place}`, `--//${place}:_authToken=none`]
  for (const command of ['pack', 'publish']) {
    const refused = await npm([command, ...options])
    expect(refused.code).not.toBe(0)
    expect(refused.log).toMatch(/^error: .*npm run package/m)
  }
  expect(published).toBeUndefined()

  const { code, log } = await npm(['publish', tarball, ...options])
  expect(code, log).toBe(0)
  expect(published?.versions[manifest.version]?.dependencies).toEqual(PUBLISHED)
})
