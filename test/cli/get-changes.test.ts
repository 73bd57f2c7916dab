// @module-tag slow
/** `get --force` of a folder over an older version of it. */
import { randomBytes } from 'node:crypto'
import {
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { formatTicket } from '../../src/cli/api/ticket-codec.js'
import { ReusableChunks } from '../../src/cli/local/reusable-chunks.js'
import { formatCid, MIN_CHUNK_BYTES, parseCid, sha256 } from '../../src/content/index.js'
import type { ContentFiles } from '../../src/gateway/services.js'
import type { PublishOptions } from '../../src/ingest/index.js'
import { LocalWriter, mayKeep } from '../../src/localfs/index.js'
import { newIdentity } from '../../src/network/index.js'
import { signOrder } from '../../src/publishing/copies/codec.js'
import { at, collect, summaryOf, world } from '../support/files.js'
import { fakeNode, jsonLines, PUBLISHER, tempDir } from './support.js'

const KIB = 1024

async function setUp(options: PublishOptions = {}) {
  const { files: real } = await world()
  /** The CIDs of the files whose bytes the node was asked for. */
  const downloads: string[] = []
  /** The publisher in a ticket. Its hooks throw to simulate a failure. */
  const sender = { onRead() {}, onDial() {} }
  let order: Uint8Array = new Uint8Array()
  const files: Partial<ContentFiles> = {
    fetch: (...args) => real.fetch(...args),
    list: (...args) => real.list(...args),
    chunks: (...args) => real.chunks(...args),
    stat: (...args) => real.stat(...args),
    open(cid, ...args) {
      sender.onRead()
      downloads.push(formatCid(cid))
      return real.open(cid, ...args)
    },
    readSmall(cid, ...args) {
      downloads.push(formatCid(cid))
      return real.readSmall(cid, ...args)
    },
  }
  const { cli } = await fakeNode({
    files,
    node: {
      swarmIntroduce: async () => sender.onDial(),
      resolveName: async () => ({ order, cid: '', publisherState: 'current', peerIds: [] }),
    },
  })
  const cwd = await tempDir()
  const write = (entries: Record<string, string | Uint8Array>) => {
    for (const [name, content] of Object.entries(entries)) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true })
      writeFileSync(join(cwd, name), content)
    }
  }
  const publish = async () => {
    const flags = { ...options, recursive: true, forceRead: true }
    const { root } = summaryOf(await collect(real.publishPaths(at(join(cwd, 'from')), flags)))
    downloads.length = 0
    return root
  }
  /** Publishes `from`, and gets it into `to`. */
  const update = async (...flags: string[]) =>
    cli(['get', await publish(), '-o', 'to', '--force', ...flags], { cwd })
  const updateByTicket = async (...flags: string[]) => {
    const ticket = formatTicket({ cid: await publish(), name: 'to', publisher: PUBLISHER })
    return cli(['get', ticket, '--force', ...flags], { cwd })
  }
  const { privateKey, peerId } = await newIdentity()
  let sequence = 0
  /** Moves a name to `from`, and gets it into `to`. The user's state folder can't be created. */
  const updateByName = async () => {
    const name = { publisher: peerId, label: 'blog' }
    const version = { cid: parseCid(await publish()), sequence: ++sequence }
    const terms = { ...name, ...version, copies: 0, sizeBytes: 1, expiresAtMs: 1, isTtl: false }
    order = (await signOrder(terms, (bytes) => privateKey.sign(bytes))).bytes
    const publisher = { ...PUBLISHER, peerId: name.publisher }
    const ticket = formatTicket({ cid: '', label: name.label, name: 'to', publisher })
    write({ home: 'not a folder' })
    return cli(['get', ticket, '--force', '--json'], { cwd, env: { HOME: join(cwd, 'home') } })
  }
  const identity = (name: string) => {
    const { ino, mtimeNs, ctimeNs } = lstatSync(join(cwd, 'to', name), { bigint: true })
    return { name, ino, mtimeNs, ctimeNs }
  }
  return { cwd, write, update, updateByTicket, updateByName, identity, downloads, sender }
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

test('get --force: a ticket with too many entries is refused before any of them is written', async () => {
  const { cwd, write, updateByTicket } = await setUp()
  write({ 'to/mine': 'mine', 'from/a/1': '', 'from/b/1': '', 'from/c/1': '' })
  expect((await updateByTicket('--max-entries', '5')).stderr).toContain('more than 5 entries')
  expect(readdirSync(join(cwd, 'to'))).toEqual(['mine'])
})

test("get --force: waits for a ticket's sender that has become unreachable, and only then", async () => {
  const { cwd, write, updateByTicket, sender } = await setUp()
  const large = randomBytes(600 * KIB)
  write({ 'to/large': 'old', 'from/large': large })
  const fail = () => {
    throw new DpsError('NOT_FOUND', 'no peer has it')
  }
  sender.onRead = fail
  expect((await updateByTicket()).stderr).toMatch(/^note: skipped large/)

  let dialsToFail = 2
  sender.onRead = () => {
    if (dialsToFail === 0) return
    sender.onDial = () => {
      if (dialsToFail === 0) return
      dialsToFail--
      fail()
    }
    fail()
  }
  const { code, stderr } = await updateByTicket()
  expect([code, stderr]).toEqual([0, expect.stringContaining('waiting up to 5 minutes')])
  expect(readFileSync(join(cwd, 'to/large')).equals(large)).toBe(true)
})

test('get --force: a publisher cannot make it read the whole folder once for each file', async () => {
  const folder = await tempDir()
  const bytes = randomBytes(3 * MIN_CHUNK_BYTES)
  writeFileSync(join(folder, 'old'), bytes)
  const reusable = await ReusableChunks.of(folder, new AbortController().signal)
  const found: number[] = []
  for (const extra of [1, 2, 3, 4, 1]) {
    const sizeBytes = MIN_CHUNK_BYTES + extra
    const listed = async function* () {
      for (const at of [0, sizeBytes])
        yield { digest: sha256(bytes.subarray(at, at + sizeBytes)), sizeBytes }
    }
    found.push((await reusable.find(listed(), join(folder, 'new'))).length)
  }
  expect(found).toEqual([2, 2, 2, 0, 2])
})

test("get --force: a name's changed kinds lose no local file, and write nothing outside", async () => {
  const { cwd, write, updateByName } = await setUp()
  write({ 'outside/file': 'outside', 'from/real/file': 'real', 'from/folder/old': 'old' })
  symlinkSync('real', join(cwd, 'from/link'))
  const first = await updateByName()
  expect([first.code, first.stderr]).toEqual([0, expect.stringContaining('could not remember')])

  write({ 'to/folder/mine': 'mine', 'to/stays/mine': 'mine' })
  symlinkSync('../outside', join(cwd, 'to/my-link'))
  for (const name of ['link', 'folder']) rmSync(join(cwd, 'from', name), { recursive: true })
  write({ 'from/link/file': 'new', 'from/my-link/file': 'new' })
  symlinkSync('real', join(cwd, 'from/folder'))
  symlinkSync('../outside', join(cwd, 'from/stays'))
  const { stdout } = await updateByName()
  type Summary = { leftOut: string[]; renamed: { from: string; to: string }[] }
  const { leftOut, renamed } = jsonLines(stdout).at(-1) as Summary
  expect(leftOut.sort()).toEqual(['my-link', 'stays'])
  expect(renamed.map(({ from }) => from)).toEqual(['link', 'folder'])
  const textOf = (path: string) => readFileSync(join(cwd, path), 'utf8')
  const paths = ['outside/file', 'to/real/file', 'to/link/file', 'to/stays/mine']
  expect(paths.map(textOf)).toEqual(['outside', 'real', 'new', 'mine'])
  expect(textOf(`to/${renamed[1]!.to}/mine`)).toBe('mine')
})
