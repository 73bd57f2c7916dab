// @module-tag slow
import syncFs from 'node:fs'
import {
  chmod,
  mkdir,
  readFile,
  readlink,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { basename, join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import type { PutEvent } from '../../src/drive/index.js'
import type { NodeStatus } from '../../src/gateway/services.js'
import type { FeedPage } from '../../src/metadata/index.js'
import { bound, NamespaceWorld } from '../support/namespace.js'
import {
  cli as bareCli,
  type CliOptions,
  fakeNode,
  jsonLines,
  PUBLISHER,
  tempDir,
} from './support.js'

/**
 * A node with a namespace of its own behind its API. Nothing is kept for `undo`, so `rm` has no
 * note.
 */
async function node() {
  const { namespace, files } = await (await NamespaceWorld.create()).start()
  await namespace.past.setWindow(0)
  const { cli } = await fakeNode({
    namespace: { ...bound(namespace), sync: namespace.sync },
    files: bound(files),
    node: {
      id: async () => PUBLISHER,
      status: async () =>
        ({
          past: await namespace.past.space(),
          disks: [],
          health: { problems: [] },
        }) as unknown as NodeStatus,
    },
  })
  /** Runs a command that must go well; its stdout. */
  const ok = async (argv: readonly string[], options?: CliOptions) => {
    const { code, stdout, stderr } = await cli(argv, options)
    expect({ argv, code, stderr }).toEqual({ argv, code: 0, stderr: '' })
    return stdout
  }
  return { cli, ok, namespace }
}

/**
 * As {@link node}, but it sees none of the files here, and can set no expiry for entries that
 * exist.
 */
async function blindNode() {
  const { namespace, files } = await (await NamespaceWorld.create()).start()
  // biome-ignore lint/correctness/useYield: it fails before its first event
  async function* blind(): AsyncGenerator<PutEvent> {
    throw new DpsError('NOT_FOUND', 'no such file', { reason: 'NEEDS_UPLOAD' })
  }
  const setExpiry = async () => {
    throw new Error('an entry must get its expiry when it is made, not later')
  }
  const far = { ...bound(namespace), sync: namespace.sync, putPath: blind, setExpiry }
  const { cli } = await fakeNode({ namespace: far, files: bound(files) })
  return { cli, namespace }
}

/** Records the mode of each file and folder before `chmod` sets the final one. */
function modesBeforeChmod(): number[] {
  const seen: number[] = []
  const real = syncFs.chmodSync
  syncFs.chmodSync = (path, mode) => {
    seen.push(syncFs.statSync(path).mode & 0o777)
    real(path, mode)
  }
  syncBuiltinESMExports()
  onTestFinished(() => {
    syncFs.chmodSync = real
    syncBuiltinESMExports()
  })
  return seen
}

async function tree(): Promise<string> {
  const folder = join(await tempDir(), 'tree')
  await mkdir(join(folder, 'sub'), { recursive: true })
  await writeFile(join(folder, 'a.txt'), 'hello')
  await writeFile(join(folder, 'sub', 'b.txt'), 'world', { mode: 0o600 })
  await chmod(join(folder, 'a.txt'), 0o755)
  await symlink('sub/b.txt', join(folder, 'link'))
  const then = new Date('2010-11-12T13:14:15Z')
  await utimes(join(folder, 'a.txt'), then, then)
  await utimes(join(folder, 'sub'), then, then)
  return folder
}

describe('put', () => {
  test('put: a folder keeps its name, and each entry is listed', async () => {
    const { ok } = await node()
    const lines = (await ok(['put', '-r', '--verbose', await tree()])).trim().split('\n')
    const shown = lines.map((line) => line.replace(/ z\S+ /, ' CID ')).sort()
    expect(shown).toEqual([
      'added - /tree/',
      'added - /tree/link',
      'added - /tree/sub/',
      'added CID /tree/a.txt',
      'added CID /tree/sub/b.txt',
    ])
    expect(await ok(['ls', '/'])).toBe('tree/\n')
    expect(await ok(['ls', '/tree'])).toBe('a.txt\nlink -> sub/b.txt\nsub/\n')
  })

  test('put -q: prints only the CIDs of files', async () => {
    const { ok } = await node()
    const lines = (await ok(['put', '-r', '-q', await tree()])).trim().split('\n')
    expect(lines).toHaveLength(2)
    for (const line of lines) expect(line).toMatch(/^z\w+$/)
  })

  test('put --json: prints a line for each entry, then a summary', async () => {
    const { ok } = await node()
    const lines = jsonLines(await ok(['put', '-r', await tree(), '--json']))
    const file = lines.find(({ path }) => path === '/tree/a.txt')
    expect(file).toEqual({
      event: 'added',
      name: 'a.txt',
      path: '/tree/a.txt',
      kind: 'file',
      cid: expect.stringMatching(/^z/),
      sizeBytes: 5,
      chunks: 1,
      newBytes: expect.any(Number),
      version: expect.any(Number),
      replaced: false,
    })
    expect(lines.at(-1)).toEqual({
      event: 'summary',
      path: '/tree',
      files: 2,
      directories: 2,
      symlinks: 1,
      sizeBytes: 10,
      newBytes: expect.any(Number),
      failed: 0,
      copies: 1,
      copiesWanted: 1,
      members: 1,
    })
  })

  test('put: reports the number of copies if it is below the target', async () => {
    const { namespace } = await (await NamespaceWorld.create()).start()
    async function* ofThree(...args: Parameters<typeof namespace.putPath>) {
      for await (const event of namespace.putPath(...args)) {
        yield event.type === 'summary' ? { ...event, copiesWanted: 3 } : event
      }
    }
    const { cli } = await fakeNode({
      namespace: { ...bound(namespace), sync: namespace.sync, putPath: ofThree },
    })
    const { code, stderr } = await cli(['put', '-r', await tree()])
    const told = 'note: 1 copy exists so far; the target is 3\n'
    expect({ code, stderr }).toEqual({ code: 0, stderr: told })
  })

  test('put -: needs a name, and stores stdin before the command ends', async () => {
    const { cli, ok } = await node()
    const unnamed = await cli(['put', '-'], { stdin: [Buffer.from('x')] })
    expect(unnamed).toMatchObject({ code: 2, stdout: '' })
    expect(unnamed.stderr).toContain('hint: for example: dps-node put - /notes.txt')
    await ok(['put', '-', '/notes.txt'], { stdin: [Buffer.from('some '), Buffer.from('notes')] })
    expect(await ok(['cat', '/notes.txt'])).toBe('some notes')
    expect(await ok(['cat', '/notes.txt', '--offset', '2', '--length', '4'])).toBe('me n')
    expect(await ok(['cat', '/notes.txt', '--length', '0'])).toBe('')
  })

  test('put: assigns a path to a published file or folder, optionally with an expiry', async () => {
    const { ok, namespace } = await node()
    const expiryOf = async (path: string) => (await namespace.stat(path)).expiresAtMs
    const cid = (await ok(['publish', '-q', '-'], { stdin: [Buffer.from('hello')] })).trim()
    expect(await ok(['put', cid, '/a.txt'])).toBe('added /a.txt\n')
    expect(await ok(['cat', '/a.txt'])).toBe('hello')
    expect(await expiryOf('/a.txt')).toBeUndefined()
    await ok(['put', cid, '/b.txt', '--ttl', '7d'])
    expect(await expiryOf('/b.txt')).toBeGreaterThan(0)

    const folder = (await ok(['publish', '-q', '-r', await tree()])).trim().split('\n').at(-1)!
    await ok(['put', folder, '/new', '--ttl', '7d'])
    expect(await expiryOf('/new')).toBeGreaterThan(0)
    expect(await expiryOf('/new/a.txt')).toBeUndefined()
  })

  test('put --ttl: new files and folders expire, but an existing folder does not', async () => {
    for (const { cli, namespace } of [await node(), await blindNode()]) {
      const expiryOf = async (path: string) => (await namespace.stat(path)).expiresAtMs
      const ttl = ['--ttl', '7d']
      const input = { stdin: [Buffer.from('hello')] }
      expect(await cli(['put', '-', '/a.txt', ...ttl], input)).toMatchObject({ code: 0 })
      expect(await expiryOf('/a.txt')).toBeGreaterThan(0)
      const folder = await tree()
      expect(await cli(['put', '-r', folder, '/new', ...ttl])).toMatchObject({ code: 0 })
      expect(await expiryOf('/new')).toBeGreaterThan(0)
      expect(await expiryOf('/new/a.txt')).toBeUndefined()
      await namespace.mkdir(`/${basename(folder)}`)
      const existing = await cli(['put', '-r', folder, '/', ...ttl])
      expect(existing).toMatchObject({ code: 3 })
      expect(existing.stderr).toContain('already existed, so it was not set to expire')
      expect(await expiryOf(`/${basename(folder)}`)).toBeUndefined()
    }
  })

  test("put: reports entries that can't be stored, stores the rest, and exits with 3", async () => {
    const { cli, ok } = await node()
    await ok(['mkdir', '/tree'])
    await ok(['put', '-', '/tree/sub'], { stdin: [Buffer.from('in the way')] })
    const { code, stderr } = await cli(['put', '-r', await tree()])
    expect(code).toBe(3)
    expect(stderr).toContain('note: /tree/sub is not a directory\n')
    expect(stderr).toMatch(/2 entries could not be stored\n$/)
    expect(await ok(['cat', '/tree/a.txt'])).toBe('hello')
  })

  test('put: rejects a folder without -r, a missing source and a missing parent', async () => {
    const { cli } = await node()
    const folder = await tree()
    const plain = await cli(['put', folder])
    expect(plain).toMatchObject({ code: 2 })
    expect(plain.stderr).toContain('hint: put it and everything in it with: dps-node ')
    const missing = await cli(['put', join(folder, 'nothing')])
    expect(missing).toMatchObject({ code: 4 })
    const nowhere = await cli(['put', join(folder, 'a.txt'), '/no/where'])
    expect(nowhere).toMatchObject({ code: 4 })
    expect(nowhere.stderr).toContain('hint: create it with: dps-node mkdir -p /no')
    const policy = await cli(['put', join(folder, 'a.txt'), '--policy', 'many'])
    expect(policy).toMatchObject({ code: 4 })
    expect(policy.stderr).toContain('hint: list the policies with: dps-node policy ls')
  })

  test("put: uploads files that the node can't read", async () => {
    const { cli, namespace } = await blindNode()
    const { code, stdout, stderr } = await cli(['put', '-r', await tree(), '/', '--json'])
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    const sums = { files: 2, directories: 2, symlinks: 1, failed: 0 }
    expect(jsonLines(stdout).at(-1)).toMatchObject(sums)
    expect((await namespace.stat('/tree/link')).target).toBe('sub/b.txt')
    const { attributes } = await namespace.stat('/tree/a.txt')
    expect(attributes.mode).toBe(0o755)
    const mtimeNs = BigInt(Date.parse('2010-11-12T13:14:15Z')) * 1_000_000n
    expect(attributes.mtimeNs).toBe(mtimeNs)
    expect((await namespace.stat('/tree/sub')).attributes.mtimeNs).toBe(mtimeNs)
    expect((await cli(['cat', '/tree/sub/b.txt'])).stdout).toBe('world')
  })

  test('put: clamps a timestamp outside the range of the namespace', async () => {
    const { cli, namespace } = await blindNode()
    const file = join(await tree(), 'a.txt')
    const late = new Date('2300-01-01')
    await utimes(file, late, late)
    // Not every file system can tell it either.
    const year = Math.min((await stat(file)).mtime.getUTCFullYear(), 2262)
    expect(await cli(['put', file])).toMatchObject({ code: 0 })
    const { mtimeNs } = (await namespace.stat('/a.txt')).attributes
    expect(new Date(Number(mtimeNs / 1_000_000n)).getUTCFullYear()).toBe(year)
  })

  test("put: an upload also reports entries that can't be stored, and stores the rest", async () => {
    const { cli, namespace } = await blindNode()
    await namespace.mkdir('/tree/a.txt', { parents: true })
    const { code, stderr } = await cli(['put', '-r', await tree(), '/'])
    expect(code).toBe(3)
    expect(stderr).toContain('/tree/a.txt is a directory\n1 entry could not be stored\n')
    expect((await cli(['cat', '/tree/sub/b.txt'])).stdout).toBe('world')
  })

  test('put: an upload skips names that are not UTF-8, as the node does', async () => {
    const folder = await tree()
    await writeFile(Buffer.concat([Buffer.from(`${folder}/`), Buffer.of(0x66, 0xff)]), 'x')
    for (const { cli } of [await node(), await blindNode()]) {
      const { code, stderr } = await cli(['put', '-r', folder, '/'])
      expect(code).toBe(3)
      expect(stderr).toMatch(/tree\/f\S+ was skipped: its name is not valid UTF-8\n/)
      expect((await cli(['cat', '/tree/sub/b.txt'])).stdout).toBe('world')
    }
  })
})

describe('reading paths', () => {
  test('ls --json and -l: kind, size, mode and time of each entry', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-r', await tree()])
    const [a, link, sub] = jsonLines(await ok(['ls', '/tree', '--json']))
    expect(a).toMatchObject({
      name: 'a.txt',
      path: '/tree/a.txt',
      kind: 'file',
      sizeBytes: 5,
      mode: '0755',
      mtime: '2010-11-12T13:14:15.000Z',
    })
    expect(link).toMatchObject({ name: 'link', kind: 'symlink', cid: null, target: 'sub/b.txt' })
    expect(sub).toMatchObject({ name: 'sub', kind: 'directory', cid: null, entries: 1 })
    expect(await ok(['ls', '-l', '/tree'])).toMatch(/13:14Z {2}a\.txt\n/)
    expect(await ok(['ls'])).toBe('tree/\n')
    const long = await ok(['ls', '-l', '/tree', '--verbose'])
    expect(long).toMatch(/^-rwxr-xr-x {8}5 B {2}2010-11-12 13:14Z {2}z\S+ a\.txt\n/)
    expect(long).toMatch(/\ndrwxr-xr-x {8}5 B {2}\S+ \S+ {2}sub\/\n$/)
    const terminal = await cli(['ls', '-l', '/tree'], { tty: true })
    expect(terminal.stdout).toMatch(/^-rwxr-xr-x {8}5 B {2}2010-11-12 13:14Z {2}a\.txt\n/)
    expect(await ok(['ls', '/tree/a.txt'])).toBe('a.txt\n')
  })

  test('stat: a file’s content, a folder’s entries, a link’s target', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-r', await tree()])
    const [file] = jsonLines(await ok(['stat', '/tree/a.txt', '--json']))
    expect(file).toMatchObject({
      path: '/tree/a.txt',
      kind: 'file',
      sizeBytes: 5,
      chunks: 1,
      chunkSizeBytes: 262_144,
      sha256: '2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824',
      copies: [{ peerId: 'me', where: 'this node' }],
      policy: 'default',
      holders: ['me'],
    })
    expect(await ok(['stat', '/tree'])).toMatch(/Entries +3\nPolicy +default\nMode +0755\n/)
    expect(await ok(['stat', '/tree/link'])).toMatch(/Target +sub\/b\.txt\n/)
    expect(jsonLines(await ok(['stat', '/', '--json']))[0]).toMatchObject({
      path: '/',
      kind: 'directory',
      cid: null,
      entries: 1,
    })
    expect(await cli(['stat', '/nothing'])).toMatchObject({ code: 4 })
  })

  test('get: a file and a folder are returned unchanged', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-r', await tree()])
    const out = await tempDir()
    const then = new Date('2010-11-12T13:14:15Z')
    await ok(['get', '/tree/a.txt'], { cwd: out })
    expect(await readFile(join(out, 'a.txt'), 'utf8')).toBe('hello')
    const { mode, mtime } = await stat(join(out, 'a.txt'))
    expect({ mode: mode & 0o777, mtime }).toEqual({ mode: 0o755, mtime: then })
    const [summary] = jsonLines(await ok(['get', '/tree', '--json'], { cwd: out }))
    expect(summary).toMatchObject({ event: 'summary', kind: 'directory', sizeBytes: 10 })
    expect(await readlink(join(out, 'tree', 'link'))).toBe('sub/b.txt')
    expect(await readFile(join(out, 'tree', 'sub', 'b.txt'), 'utf8')).toBe('world')
    expect((await stat(join(out, 'tree', 'sub'))).mtime).toEqual(then)
    const again = await cli(['get', '/tree'], { cwd: out })
    expect(again).toMatchObject({ code: 1 })
    expect(again.stderr).toContain('overwrite it with: dps-node ')
    await ok(['get', '/tree', '--force'], { cwd: out })
    expect(await cli(['get', '/tree', '-o', '-'])).toMatchObject({ code: 2 })
    expect(await cli(['get', '/'])).toMatchObject({
      code: 2,
      stderr: 'error: / has no name to save it under\nhint: choose a name with: -o OUT\n',
    })
    expect((await cli(['get', '/tree/a.txt', '-o', '-'])).stdout).toBe('hello')
  })

  test('get: restores a timestamp before 1970', async () => {
    const { ok } = await node()
    const folder = await tree()
    const then = new Date('1961-08-13T01:02:03Z')
    await utimes(join(folder, 'a.txt'), then, then)
    await ok(['put', join(folder, 'a.txt')])
    const out = await tempDir()
    await ok(['get', '/a.txt'], { cwd: out })
    expect((await stat(join(out, 'a.txt'))).mtime).toEqual(then)
  })

  test('get: a private file is never readable by others, not even while it is written', async () => {
    const { ok } = await node()
    const folder = await tree()
    await chmod(folder, 0o700)
    await chmod(join(folder, 'sub'), 0o700)
    await ok(['put', '-r', folder])
    const out = await tempDir()
    const modes = async (...names: string[]) => (await stat(join(out, ...names))).mode & 0o777
    const before = modesBeforeChmod()
    await ok(['get', '/tree'], { cwd: out })
    expect([await modes('tree'), await modes('tree', 'sub')]).toEqual([0o700, 0o700])
    await mkdir(join(out, 'merged'))
    await writeFile(join(out, 'merged', 'a.txt'), 'x')
    await ok(['get', '/tree', '-o', 'merged', '--force'], { cwd: out })
    expect(await modes('merged', 'sub')).toBe(0o700)
    expect(before.length).toBeGreaterThan(5)
    for (const mode of before) expect(mode & 0o077).toBe(0)
  })

  test('cat: rejects folders and symlinks', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-r', await tree()])
    const folder = await cli(['cat', '/tree'])
    expect(folder).toMatchObject({ code: 1, stdout: '' })
    expect(folder.stderr).toContain('error: /tree is a directory\nhint: ')
    const link = await cli(['cat', '/tree/link'])
    expect(link.stderr).toContain("/tree/link is a symlink to 'sub/b.txt'")
  })
})

test('du: prints the size of each folder, and the total', async () => {
  const { ok } = await node()
  await ok(['mkdir', '-p', '/a/b/c', '/d'])
  for (const path of ['/one', '/a/two', '/a/b/c/three']) {
    await ok(['put', '-', path], { stdin: [Buffer.from('12345')] })
  }
  expect(await ok(['du'])).toBe('     10 B  /a\n      0 B  /d\n     15 B  /\n')
  expect(jsonLines(await ok(['du', '/a', '--json']))).toEqual([
    { path: '/a/b', sizeBytes: 5 },
    { path: '/a', sizeBytes: 10 },
  ])
})

test('du: does not traverse folders whose size the node reports, and sums the rest', async () => {
  const { namespace, ok } = await node()
  await ok(['mkdir', '-p', '/a/b/c'])
  await ok(['put', '-', '/a/b/c/one'], { stdin: [Buffer.from('12345')] })
  // As for a caller who may only use /a/b.
  const list = vi.fn((path, options) => namespace.list(path, { ...options, scope: ['/a/b'] }))
  const { cli } = await fakeNode({ namespace: { ...bound(namespace), list } })
  const { stdout } = await cli(['du', '--json'])
  expect(jsonLines(stdout).at(-1)).toEqual({ path: '/', sizeBytes: 5 })
  expect(list.mock.calls.map(([path]) => path)).toEqual(['/', '/a'])
})

describe('mkdir, mv, rm', () => {
  test('mkdir: -p creates parents and accepts existing folders', async () => {
    const { ok, cli } = await node()
    const missing = await cli(['mkdir', '/a/b'])
    expect(missing).toMatchObject({ code: 4 })
    expect(missing.stderr).toContain('hint: create the missing parent folders with: dps-node ')
    expect(await ok(['mkdir', '-p', '/a/b', '/c'])).toBe('made /a/b/\nmade /c/\n')
    expect(await ok(['mkdir', '-p', '/a/b'])).toBe('')
    expect(await cli(['mkdir', '/c'])).toMatchObject({ code: 1 })
    const [made] = jsonLines(await ok(['mkdir', '/d', '--json']))
    expect(made).toEqual({ event: 'made', path: '/d', version: expect.any(Number), created: true })
    await ok(['mkdir', '-p', '/ipfs/notes/old'])
    expect(await ok(['ls', '/ipfs/notes'])).toContain('old')
  })

  test('mv: renames, moves into a folder, replaces a file, and never moves a folder into itself', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-', '/a'], { stdin: [Buffer.from('a')] })
    await ok(['put', '-', '/b'], { stdin: [Buffer.from('b')] })
    await ok(['mkdir', '/d'])
    expect(await ok(['mv', '/a', '/b'])).toBe('moved /a to /b\n')
    expect(await ok(['cat', '/b'])).toBe('a')
    expect(await ok(['mv', '/b', '/d'])).toBe('moved /b to /d/b\n')
    const [moved] = jsonLines(await ok(['mv', '/d/b', '/', '--json']))
    expect(moved).toMatchObject({ event: 'moved', from: '/d/b', path: '/b', replaced: false })
    expect(await cli(['mv', '/d', '/d/e'])).toMatchObject({ code: 2 })
    expect(await cli(['mv', '/nothing', '/x'])).toMatchObject({ code: 4 })
    expect(await cli(['mv', '/b', '/x/'])).toMatchObject({ code: 4 })
    expect(await ok(['ls', '/'])).toBe('b\nd/\n')
  })

  test('rm: removes files and empty folders, and non-empty folders with -r', async () => {
    const { ok, cli } = await node()
    await ok(['put', '-r', await tree()])
    const full = await cli(['rm', '/tree'])
    expect(full).toMatchObject({ code: 1 })
    expect(full.stderr).toMatch(/hint: .*: dps-node rm -r \/tree/)
    expect(await ok(['rm', '/tree/a.txt', '/tree/link'])).toBe(
      'removed /tree/a.txt\nremoved /tree/link\n',
    )
    expect(jsonLines(await ok(['rm', '-r', '/tree', '--json']))).toEqual([
      { event: 'removed', path: '/tree', keptUntil: null },
    ])
    expect(await cli(['rm', '/tree'])).toMatchObject({ code: 4 })
    await ok(['mkdir', '/a', '/b'])
    expect(await cli(['rm', '/a', '/none', '/b'])).toMatchObject({
      code: 3,
      stdout: 'removed /a\nremoved /b\n',
      stderr: 'not removed: /none does not exist\n',
    })
    expect(await cli(['rm', '/a', '/b'])).toMatchObject({ code: 4, stdout: '' })
    expect(await cli(['rm', '-r', '/'])).toMatchObject({ code: 2 })
  })
})

test('paths: without a data directory, the hint says how to create one', async () => {
  const dataDir = join(await tempDir(), 'none')
  for (const argv of [
    ['ls', '/'],
    ['mkdir', '/a'],
    ['cat', '/a'],
  ]) {
    const { code, stderr } = await bareCli([...argv, '--data-dir', dataDir])
    expect(code).toBe(10)
    expect(stderr).toContain('hint: create one with: dps-node init')
  }
})

describe('events', () => {
  test('events: prints one line per change; --since resumes after a position', async () => {
    const { ok, namespace } = await node()
    await ok(['mkdir', '-p', '/a/b'])
    await ok(['mv', '/a', '/c'])
    /** Ends after the first answer. */
    async function* follow(
      options?: Parameters<typeof namespace.follow>[0],
    ): AsyncGenerator<FeedPage> {
      for await (const page of namespace.follow(options)) return yield page
    }
    const { cli } = await fakeNode({ namespace: { follow } })
    const text = await cli(['events', '--since', 'mine:0'])
    expect(text).toMatchObject({
      code: 0,
      stdout: 'added /a\nadded /a/b\nmoved /a to /c\n',
      stderr: '',
    })
    const [reset] = jsonLines((await cli(['events', '--json'])).stdout)
    expect(reset).toEqual({ event: 'reset', position: 'mine:3' })
    const last = jsonLines((await cli(['events', '--json', '--since', 'mine:2'])).stdout)
    const moved = { event: 'moved', path: '/c', from: '/a', version: 3, position: 'mine:3' }
    expect(last).toEqual([moved])
    const other = await cli(['events', '--since', 'another:1'])
    expect(other).toMatchObject({ code: 0, stdout: '' })
    expect(other.stderr).toContain('some changes were skipped')
    expect(await cli(['events', '--since', 'yesterday'])).toMatchObject({ code: 2 })
  })
})
