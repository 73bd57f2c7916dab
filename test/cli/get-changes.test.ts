// @module-tag slow
/** `get --force` of a folder over an older version of it. */
import { randomBytes } from 'node:crypto'
import {
  linkSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { formatCid } from '../../src/content/index.js'
import type { ContentFiles } from '../../src/gateway/services.js'
import type { PublishOptions } from '../../src/ingest/index.js'
import { LocalWriter, mayKeep } from '../../src/localfs/index.js'
import { at, collect, summaryOf, world } from '../support/files.js'
import { fakeNode, jsonLines, tempDir } from './support.js'

const KIB = 1024

async function setUp(options: PublishOptions = {}) {
  const { files: real } = await world()
  /** The CIDs of the files whose bytes the node was asked for. */
  const downloads: string[] = []
  const files: Partial<ContentFiles> = {
    fetch: (...args) => real.fetch(...args),
    list: (...args) => real.list(...args),
    chunks: (...args) => real.chunks(...args),
    open(cid, ...args) {
      downloads.push(formatCid(cid))
      return real.open(cid, ...args)
    },
    readSmall(cid, ...args) {
      downloads.push(formatCid(cid))
      return real.readSmall(cid, ...args)
    },
  }
  const { cli } = await fakeNode({ files })
  const cwd = await tempDir()
  const write = (entries: Record<string, string | Uint8Array>) => {
    for (const [name, content] of Object.entries(entries)) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true })
      writeFileSync(join(cwd, name), content)
    }
  }
  /** Publishes `from`, and gets it into `to`. */
  const update = async (...flags: string[]) => {
    const publish = { ...options, recursive: true, forceRead: true }
    const { root } = summaryOf(await collect(real.publishPaths(at(join(cwd, 'from')), publish)))
    downloads.length = 0
    return cli(['get', root, '-o', 'to', '--force', ...flags], { cwd })
  }
  const identity = (name: string) => {
    const { ino, mtimeNs, ctimeNs } = lstatSync(join(cwd, 'to', name), { bigint: true })
    return { name, ino, mtimeNs, ctimeNs }
  }
  return { cwd, write, update, identity, downloads }
}

test.each<[string, PublishOptions, number]>([
  ['the default chunker', {}, 2],
  ['fastcdc', { chunker: 'fastcdc' }, 2],
  ['chunks of 1 MiB', { chunkSizeBytes: 1024 * KIB }, 2],
  // The small file is recognised only by its bytes.
  ['an unusual chunk size', { chunkSizeBytes: 100_000 }, 3],
])(
  'get --force: with %s, it touches only the files that differ',
  async (_, options, downloaded) => {
    const { cwd, write, update, identity, downloads } = await setUp(options)
    const large = randomBytes(600 * KIB)
    write({
      'from/same/small': 'small',
      'from/same/empty': '',
      'from/same/medium': randomBytes(50 * KIB),
      'from/same/large': randomBytes(600 * KIB),
      'from/changed': 'old',
      'from/edited': large,
    })
    symlinkSync('small', join(cwd, 'from/same/link'))
    await update()
    const same = ['same', 'same/small', 'same/empty', 'same/medium', 'same/large', 'same/link']
    const before = same.map(identity)
    // A local edit of the last byte keeps the size, and here also the time.
    const { atime, mtime } = lstatSync(join(cwd, 'to/edited'))
    write({
      'from/changed': 'new',
      'to/edited': Buffer.concat([large.subarray(0, -1), Buffer.of(~large.at(-1)!)]),
    })
    utimesSync(join(cwd, 'to/edited'), atime, mtime)

    const { code, stdout, stderr } = await update()
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    expect(stdout).toContain('4 files unchanged')
    expect(same.map(identity)).toEqual(before)
    expect(downloads).toHaveLength(downloaded)
    expect(readFileSync(join(cwd, 'to/changed'), 'utf8')).toBe('new')
    expect(readFileSync(join(cwd, 'to/edited')).equals(large)).toBe(true)
  },
)

test("get --force: lists the local entries that the new version doesn't have, and keeps them", async () => {
  const { cwd, write, update } = await setUp()
  write({ 'from/sub/stays': '1', 'from/sub/gone': '2', 'from/old/file': '3' })
  await update()
  for (const name of ['sub/gone', 'old']) rmSync(join(cwd, 'from', name), { recursive: true })
  expect(await update()).toMatchObject({
    code: 0,
    stderr: 'note: kept 2 entries not present in the downloaded version:\n  old/\n  sub/gone\n',
  })
  expect(readFileSync(join(cwd, 'to/old/file'), 'utf8')).toBe('3')
  for (let i = 0; i < 50; i++) write({ [`to/mine${i}`]: '' })
  expect((await update()).stderr.split('\n').slice(21)).toEqual([
    '  and 32 more; use --json to list them all',
    '',
  ])
  expect(jsonLines((await update('--json')).stdout).at(-1)!.extra).toHaveLength(52)
})

test('get --force: replaces symlinks without following them, but never a folder with a file or vice versa', async () => {
  const { cwd, write, update } = await setUp()
  write({
    'from/was-link': 'same',
    outside: 'same',
    'from/was-folder': 'file',
    'to/was-folder/mine': 'mine',
    'from/was-file/new': 'new',
    'to/was-file': 'mine',
  })
  // Its size is that of the file.
  symlinkSync('../o', join(cwd, 'to/was-link'))
  symlinkSync('outside', join(cwd, 'o'))
  symlinkSync('was-link', join(cwd, 'from/link'))
  symlinkSync('other', join(cwd, 'to/link'))
  const { code, stdout } = await update('--json')
  expect(code).toBe(3)
  expect((jsonLines(stdout).at(-1)!.leftOut as string[]).sort()).toEqual(['was-file', 'was-folder'])
  expect(lstatSync(join(cwd, 'to/was-link')).isFile()).toBe(true)
  expect(readlinkSync(join(cwd, 'to/link'))).toBe('was-link')
  for (const name of ['was-file', 'was-folder/mine'])
    expect(readFileSync(join(cwd, 'to', name), 'utf8')).toBe('mine')
})

test("get --force: a kept file gets the drive's attributes, unless it has other hard links", async () => {
  const root = await tempDir()
  const path = join(root, 'file')
  writeFileSync(path, 'same')
  const attributes = { mode: 0o444, mtimeNs: 1_600_000_000_123_456_789n }
  const { ino } = lstatSync(path)
  expect(mayKeep(lstatSync(path), 4, attributes)).toBe(true)
  const writer = new LocalWriter(root)
  await writer.keep(['file'], lstatSync(path), attributes)
  await writer.finish()
  const stats = lstatSync(path)
  expect([stats.ino, stats.mode & 0o777, Math.floor(stats.mtimeMs)]).toEqual([
    ino,
    0o444,
    1_600_000_000_123,
  ])
  linkSync(path, join(root, 'backup'))
  expect(mayKeep(lstatSync(path), 4, attributes)).toBe(true)
  expect(mayKeep(lstatSync(path), 4, { ...attributes, mode: 0o666 })).toBe(false)
})
