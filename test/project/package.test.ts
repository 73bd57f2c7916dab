// @module-tag full
/**
 * Checks the bundle, and that the program runs with only its external packages installed. The
 * installation by npm itself is tried by scripts/try-package.mjs, which needs the registry.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs'
import { builtinModules } from 'node:module'
import { dirname, join } from 'node:path'
import ts from 'typescript'
import { beforeAll, expect, test } from 'vitest'
import { ensureBuilt, ROOT } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

interface LockEntry {
  version?: string
  integrity?: string
  link?: boolean
  dependencies?: Record<string, string>
  optionalDependencies?: Record<string, string>
}

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const lock: Record<string, LockEntry> = JSON.parse(
  readFileSync(join(ROOT, 'package-lock.json'), 'utf8'),
).packages

// Scripts have no types.
const script = (name: string) => import(join(ROOT, 'scripts', name))
const { EXTERNAL }: { EXTERNAL: string[] } = await script('bundled.mjs')
const { shippedHoles } = await script('audit.mjs')

beforeAll(() => ensureBuilt())

/** Returns the packages that a file imports, requires or re-exports, including imports of types. */
function packagesOf(path: string): string[] {
  const source = ts.createSourceFile(path, readFileSync(path, 'utf8'), ts.ScriptTarget.ES2022, true)
  const found: string[] = []
  const visit = (node: ts.Node) => {
    let named: ts.Node | undefined
    if (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) named = node.moduleSpecifier
    else if (ts.isImportTypeNode(node))
      named = ts.isLiteralTypeNode(node.argument) ? node.argument.literal : undefined
    else if (ts.isCallExpression(node)) {
      const { expression } = node
      const loads =
        expression.kind === ts.SyntaxKind.ImportKeyword ||
        // The bundler numbers a `require` that the code has made itself.
        (ts.isIdentifier(expression) && /^require[$\d]*$/.test(expression.text))
      if (loads) named = node.arguments[0]
    }
    if (named !== undefined && ts.isStringLiteralLike(named)) {
      const specifier = named.text
      const own = /^[./]|^node:/.test(specifier) || builtinModules.includes(specifier)
      if (!own) found.push(/^(@[^/]+\/)?[^/]+/.exec(specifier)![0])
    }
    ts.forEachChild(node, visit)
  }
  visit(source)
  return found
}

/** Package names that files with this ending below a folder import, with one file for each. */
function importedPackages(folder: string, ending: string): Map<string, string> {
  const found = new Map<string, string>()
  if (!existsSync(join(ROOT, folder))) return found
  for (const entry of readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !entry.name.endsWith(ending)) continue
    const path = join(entry.parentPath, entry.name)
    for (const name of packagesOf(path)) found.set(name, path)
  }
  return found
}

test('package: every npm import is declared, and every dependency of an installation is used', () => {
  const imported = importedPackages('src', '.ts')
  const declared = { ...manifest.dependencies, ...manifest.devDependencies }
  expect([...imported.keys()].filter((name) => !(name in declared))).toEqual([])
  // protons writes the codecs in `src/wire` with protobufjs. `classic-level` is the compiled part of `level`.
  const unused = Object.keys(manifest.dependencies).filter((name) => !imported.has(name))
  expect(unused).toEqual(['classic-level', 'protobufjs', 'protons'])
})

test('package: the lock file covers every platform, with a hash for each package', () => {
  for (const [path, entry] of Object.entries(lock)) {
    if (path === '') continue
    expect(entry.version, path).toBeTruthy()
    expect(entry.integrity, path).toMatch(/^sha512-/)
    for (const name of Object.keys(entry.optionalDependencies ?? {})) {
      const places = [`${path}/node_modules/${name}`, `node_modules/${name}`]
      expect(
        places.some((place) => lock[place] !== undefined),
        `${name}, which ${path} wants on its platform`,
      ).toBe(true)
    }
  }
  const root = lock['']!
  expect(root.dependencies).toEqual(manifest.dependencies)
})

test('package: the bundle needs exactly the external packages', () => {
  const imported = ['.js', '.cjs'].flatMap((end) => [...importedPackages('dist', end).keys()])
  // Others are named only where bundled packages never come here, and are not installed.
  const installed = imported.filter((name) => lock[`node_modules/${name}`] !== undefined)
  // ExifReader only loads this itself if it is given no parser, and we give it the bundled one.
  const needed = installed.filter((name) => name !== '@xmldom/xmldom')
  const ofQuic = Object.keys(lock['node_modules/@chainsafe/libp2p-quic']!.optionalDependencies!)
  expect([...new Set(needed)].sort()).toEqual([...EXTERNAL, ...ofQuic].sort())
})

test('package: the bill of materials lists the bundled packages with version and licence', () => {
  const bom = JSON.parse(readFileSync(join(ROOT, 'dist', 'sbom.cdx.json'), 'utf8'))
  expect(bom).toMatchObject({ bomFormat: 'CycloneDX', specVersion: '1.6' })
  const { version } = lock['node_modules/libp2p']!
  expect(bom.components).toContainEqual({
    type: 'library',
    'bom-ref': `pkg:npm/libp2p@${version}`,
    name: 'libp2p',
    version,
    purl: `pkg:npm/libp2p@${version}`,
    licenses: [{ expression: 'Apache-2.0 OR MIT' }],
  })
  const names: string[] = bom.components.map((component: { name: string }) => component.name)
  expect(names).not.toContain('protons')
  expect(names).not.toContain('@node-rs/crc32')
})

test('package: the audit reports vulnerabilities of shipped packages only', () => {
  const bom = JSON.parse(readFileSync(join(ROOT, 'dist', 'sbom.cdx.json'), 'utf8'))
  const hole = (name: string, via: unknown[] = [advisory(name)]) => ({
    [name]: { name, via, nodes: [`node_modules/${name}`] },
  })
  const advisory = (name: string) => ({ severity: 'high', title: 'a', range: '<9', url: name })
  const vulnerabilities = {
    ...hole('libp2p'),
    ...hole('classic-level'),
    ...hole('vitest'),
    ...hole('@libp2p/tcp', ['libp2p']),
  }
  expect(shippedHoles({ vulnerabilities }, lock, bom)).toEqual([
    'high  libp2p <9  a  libp2p',
    'high  classic-level <9  a  classic-level',
  ])
})

test("package: the commands are bundled in one file without the node's code", () => {
  expect(packagesOf(join(ROOT, 'dist', 'cli.cjs'))).toEqual([])
  const { sources } = JSON.parse(readFileSync(join(ROOT, 'dist', 'cli.cjs.map'), 'utf8'))
  const ofNode = /node_modules\/(@?libp2p|level)\/|src\/(raft|gateway|wire\/metadata)\//
  expect(sources.filter((path: string) => ofNode.test(path))).toEqual([])
})

/** The package as installed, with only what the bundle leaves outside, and what those need. */
function installAlone(): string {
  const folder = tempDir('dps-alone-')
  const home = join(folder, 'node_modules', 'dps-node')
  // Simulations that run meanwhile replace their files.
  const filter = (path: string) => path !== join(ROOT, 'dist', 'sim')
  for (const name of ['bin', 'dist', 'package.json']) {
    mkdirSync(home, { recursive: true })
    cpSync(join(ROOT, name), join(home, name), { recursive: true, filter })
  }
  const queue = [...EXTERNAL]
  const linked = new Set<string>()
  for (let name = queue.pop(); name !== undefined; name = queue.pop()) {
    const source = join(ROOT, 'node_modules', name)
    if (linked.has(name) || !existsSync(source)) continue
    linked.add(name)
    const target = join(folder, 'node_modules', name)
    mkdirSync(dirname(target), { recursive: true })
    symlinkSync(source, target)
    const entry = lock[`node_modules/${name}`]
    queue.push(...Object.keys({ ...entry?.dependencies, ...entry?.optionalDependencies }))
  }
  return home
}

test('package: runs with only its external packages installed', () => {
  const home = installAlone()
  const run = (args: string[], input?: string) =>
    spawnSync(
      process.execPath,
      ['--preserve-symlinks', join(home, 'bin', 'dps-node.cjs'), ...args],
      {
        cwd: home,
        encoding: 'utf8',
        input,
        env: { PATH: process.env.PATH, HOME: home, NO_COLOR: '1' },
      },
    )
  const help = run(['--help'])
  expect(help.stderr).toBe('')
  expect(help.stdout).toMatch(/usage/i)
  const data = join(home, 'data')
  expect(run(['init', '--data-dir', data]).status).toBe(0)
  const published = run(['publish', '--store', '-Q', '-', '--data-dir', data], 'hello')
  expect(published.status, published.stderr).toBe(0)
  const read = run(['cat', published.stdout.trim(), '--data-dir', data])
  expect(read.stdout, read.stderr).toBe('hello')
})
