// @module-tag full
/** `put -r` and `publish -r` of a folder that the node can't read, and what they cost. */
import * as fs from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { PendingEntries } from '../../src/cli/namespace/pending-entries.js'
import { PutBatches } from '../../src/cli/namespace/put-batches.js'
import { Namespace } from '../../src/drive/namespace/namespace.js'
import { Sync } from '../../src/drive/namespace/sync.js'
import { RaftRunner } from '../../src/raft/index.js'
import { bundleBytes } from '../../src/write/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { driveTree, localTree, writeTree } from '../support/trees.js'
import { Home } from '../vault/home.js'
import { cli, jsonLines } from './support.js'

afterEach(() => vi.restoreAllMocks())

const THEN = new Date('2010-11-12T13:14:15Z')
const MIXED = {
  'a.txt': 'hello',
  empty: '',
  'sub/deep/photo': randomBytes(MIB, 1),
  'sub/video': randomBytes(5 * MIB, 2),
}

async function setUp(files: Record<string, string | Buffer>) {
  const home = new Home(await startPeer('home'))
  const { client } = home.peer
  const from = tempDir()
  writeTree(from, files)
  const tokenOf = async (flags = '') =>
    JSON.parse((await home.run(`token create --json ${flags}`.trim())).stdout).token as string
  const env = { DPS_NODE: client.url, DPS_TOKEN: await tokenOf() }
  /** Runs a command with a token, which may not read the node's files. */
  const remote = async (line: string) => {
    const { stdout, ...rest } = await cli([...line.split(' '), '--json'], { env })
    return { ...rest, events: jsonLines(stdout) }
  }
  const put = (flags = '') => remote(`put -r ${from} /in ${flags}`.trim())
  const stat = async (path: string) => (await client.namespace.statPath({ path })).entry!
  return { home, client, from, env, tokenOf, remote, put, stat }
}

/** Maps the path of each reported entry below `top` to the given field of its event. */
function fieldOf(events: Record<string, unknown>[], field: string, top = '/in') {
  const added = events.filter(({ event }) => event === 'added')
  return Object.fromEntries(added.map((each) => [String(each.path).slice(top.length), each[field]]))
}

function watchBatches() {
  const spy = vi.spyOn(Sync.prototype, 'put')
  const sentBytes = () =>
    spy.mock.calls.flatMap(([entries]) => entries).reduce((sum, { data }) => sum + data.length, 0)
  return { spy, sentBytes }
}

test('200 files in 50 folders take a few calls, send nothing again, and are one change', async () => {
  const names = Array.from({ length: 200 }, (_, at) => `d${at % 50}/f${at}`)
  const { client, from, put, remote } = await setUp(
    Object.fromEntries(names.map((name, at) => [name, randomBytes(4096, at)])),
  )
  const { put: real } = Sync.prototype
  const { spy, sentBytes } = watchBatches()
  const folders = vi.spyOn(PutBatches.prototype, 'sendInOrder')
  const files = vi.spyOn(PutBatches.prototype, 'send')
  // As on a long line, no response arrives before the client has done all that it can without it.
  spy.mockImplementation(async function (this: Sync, ...args) {
    const { kind, path } = args[0][0]!
    const [calls, least] = kind === 'file' ? [files, 200] : [folders, path === '/in' ? 1 : 51]
    await vi.waitUntil(() => calls.mock.calls.length >= least, { timeout: 60_000, interval: 5 })
    return await real.apply(this, args)
  })
  const commands = vi.spyOn(RaftRunner.prototype, 'propose')
  const streams = vi.spyOn(Namespace.prototype, 'putParts')
  const first = await put()
  expect(first).toMatchObject({ code: 0, stderr: '' })
  expect(first.events.at(-1)).toMatchObject({ files: 200, directories: 51, sizeBytes: 200 * 4096 })
  expect(await driveTree(client, '/in')).toEqual(await localTree(from))
  // The top folder, two batches each of folders and files, and the times of the folders.
  expect(spy.mock.calls.length).toBeLessThanOrEqual(6)
  expect(commands.mock.calls.length).toBeLessThan(30)
  for (const each of [spy, folders, files]) each.mockClear()

  const again = await put()
  expect(Object.values(fieldOf(again.events, 'unchanged'))).toEqual(names.map(() => true))
  expect(sentBytes()).toBe(0)
  expect(spy.mock.calls.length).toBeLessThanOrEqual(5)
  expect(streams).not.toHaveBeenCalled()

  expect(await remote('undo')).toMatchObject({ code: 0 })
  await expect(client.namespace.statPath({ path: '/in' })).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
})

test('files get the same CIDs and attributes as in a local put, with any chunking', async () => {
  const { home, from, put, stat } = await setUp(MIXED)
  fs.symlinkSync('a.txt', join(from, 'link'))
  fs.chmodSync(join(from, 'sub'), 0o750)
  for (const name of ['', 'sub', 'sub/deep', 'a.txt']) fs.utimesSync(join(from, name), THEN, THEN)
  const compare = async (flags: string) => {
    const local = jsonLines((await home.run(`put -r ${from} /local --json ${flags}`)).stdout)
    const { code, events } = await put(flags)
    expect(code).toBe(0)
    for (const field of ['cid', 'chunks', 'replaced', 'unchanged'])
      expect(fieldOf(events, field)).toEqual(fieldOf(local, field, '/local'))
  }
  await compare('--chunker fixed')
  for (const name of ['', '/sub', '/sub/deep', '/a.txt', '/sub/video', '/link']) {
    const { mode, uid, mtimeNs, target } = await stat(`/local${name}`)
    expect(await stat(`/in${name}`)).toMatchObject({ mode, uid, mtimeNs, target })
  }
  await compare('--chunker fastcdc')
  await compare('--chunk-size 64KiB')
})

test('only changed files are sent, even if their size and time are the same', async () => {
  const { client, from, put, remote } = await setUp(MIXED)
  fs.utimesSync(join(from, 'a.txt'), THEN, THEN)
  await put()
  const before = await driveTree(client, '/in')
  fs.writeFileSync(join(from, 'a.txt'), 'HELLO')
  fs.utimesSync(join(from, 'a.txt'), THEN, THEN)
  fs.writeFileSync(join(from, 'other video'), randomBytes(5 * MIB, 3))
  const { sentBytes } = watchBatches()
  const streams = vi.spyOn(Namespace.prototype, 'putParts')
  expect(await put()).toMatchObject({ code: 0 })
  expect(await driveTree(client, '/in')).toEqual(await localTree(from))
  expect([sentBytes(), streams.mock.calls.map(([, path]) => path)]).toEqual([
    5,
    ['/in/other video'],
  ])
  // The streamed file belongs to the same change as the batches.
  await remote('undo')
  expect(await driveTree(client, '/in')).toEqual(before)
  await put('--force-read')
  expect(sentBytes()).toBe(10 + MIB)
})

test('more than two bundles of photos arrive before the first one is acknowledged', async () => {
  const length = 2 * Math.ceil(bundleBytes() / 3_000_000) + 1
  const names = Array.from({ length }, (_, at) => `photo-${at}`)
  const { put } = await setUp(
    Object.fromEntries(names.map((name, at) => [name, randomBytes(3_000_000, at)])),
  )
  const { put: real } = Sync.prototype
  const waiting: (() => void)[] = []
  vi.spyOn(Sync.prototype, 'put').mockImplementation(async function (this: Sync, ...args) {
    if (args[0][0]!.kind === 'file')
      await new Promise<void>((resolve) => {
        if (waiting.push(resolve) === names.length) for (const each of waiting) each()
      })
    return await real.apply(this, args)
  })
  expect((await put()).events.at(-1)).toMatchObject({ files: length, failed: 0 })
})

test('a batch whose response is lost is repeated, and each entry is reported once', async () => {
  const { client, from, put, stat } = await setUp(MIXED)
  fs.utimesSync(join(from, 'sub'), THEN, THEN)
  const { put: real } = Sync.prototype
  const seen = new Set<string>()
  vi.spyOn(Sync.prototype, 'put').mockImplementation(async function (this: Sync, ...args) {
    const result = await real.apply(this, args)
    const { path } = args[0][0]!
    if (seen.has(path)) return result
    seen.add(path)
    throw new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' })
  })
  const { code, events } = await put('--ttl 7d')
  expect(code).toBe(0)
  expect(events.at(-1)).toMatchObject({ files: 4, directories: 3, failed: 0 })
  expect(await driveTree(client, '/in')).toEqual(await localTree(from))
  expect((await stat('/in/sub')).mtimeNs).toBe(BigInt(THEN.getTime()) * 1_000_000n)
})

test('a blocked folder is one failure, and a wrong version or policy stores nothing', async () => {
  const { home, client, from, put, remote } = await setUp(MIXED)
  expect((await put('--policy many')).code).toBe(4)
  await expect(client.namespace.statPath({ path: '/in' })).rejects.toThrow()
  await home.ok('mkdir /in')
  await home.ok(`put ${join(from, 'a.txt')} /in/sub`)
  expect((await put('--if-version 1')).code).not.toBe(0)
  expect((await remote('ls /in')).events).toHaveLength(1)
  const { code, events } = await put()
  expect(code).toBe(3)
  expect(events.at(-1)).toMatchObject({ files: 2, directories: 0, failed: 1 })
})

test('a full folder ends the upload, and the error names the file', async () => {
  const { home, from, put } = await setUp({ 'a.txt': 'hello', large: randomBytes(MIB, 1) })
  await home.ok('mkdir /in')
  await home.ok('quota set /in 500KB')
  const { code, stderr, events } = await put()
  expect(code).not.toBe(0)
  expect(stderr + JSON.stringify(events)).toContain(
    `stopped at ${join(from, 'large')}: /in is full`,
  )
})

test('a destination that is moved away ends the upload with one error', async () => {
  const { home, put } = await setUp(Object.fromEntries([1, 2, 3].map((n) => [`f${n}`, `${n}`])))
  const { put: real } = Sync.prototype
  let moved: Promise<unknown> | undefined
  vi.spyOn(Sync.prototype, 'put').mockImplementation(async function (this: Sync, ...args) {
    const result = await real.apply(this, args)
    moved ??= home.ok('mv /in /moved')
    await moved
    return result
  })
  const { code, stderr, events } = await put()
  expect(code).not.toBe(0)
  expect(stderr + JSON.stringify(events)).toContain('/in was moved or removed during the upload')
  expect(stderr).not.toContain('does not exist')
})

test('an upload says so if a restart of the node has split its change', async () => {
  const { put } = await setUp({ 'a.txt': 'hello' })
  const { changeOf } = Sync.prototype
  const spy = vi.spyOn(Sync.prototype, 'changeOf')
  // A restarted node has forgotten the pass.
  spy.mockImplementationOnce(function (this: Sync, _, caller) {
    return changeOf.call(this, '', caller)
  })
  expect((await put()).stderr).toContain('undo counts it as 2 changes')
  expect((await put('--force-read')).stderr).not.toContain('undo')
})

test('files that the local disk fails to read are listed, and the others are stored', async () => {
  const { client, from, put } = await setUp(MIXED)
  const bad = ['sub/deep/photo', 'sub/video']
  const inodes = bad.map((name) => fs.statSync(join(from, name)).ino)
  const handle = await open(from)
  const prototype: FileHandle = Object.getPrototypeOf(handle)
  await handle.close()
  const { read } = prototype
  vi.spyOn(prototype, 'read').mockImplementation(async function (this: FileHandle, ...args) {
    if (!inodes.includes(fs.fstatSync(this.fd).ino)) return await read.apply(this, args)
    throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO', syscall: 'read' })
  })
  const { code, events, stderr } = await put()
  expect(code).toBe(3)
  expect(events.at(-1)).toMatchObject({ files: 2, failed: 2 })
  for (const name of bad) {
    expect(stderr).toContain(join(from, name))
    await expect(client.namespace.statPath({ path: `/in/${name}` })).rejects.toThrow()
  }
})

test('the walk of a huge folder stays a bounded number of entries ahead', async () => {
  const pending = new PendingEntries(new AbortController().signal, () => {})
  let [running, most] = [0, 0]
  await pending.during(async () => {
    for (let count = 0; count < 20_000; count++)
      await pending.start(async () => {
        most = Math.max(most, ++running)
        await new Promise(setImmediate)
        running--
      })
  })
  expect([running, most]).toEqual([0, 4096])
})

test('a move from another machine sends its files in batches', async () => {
  const names = Array.from({ length: 100 }, (_, at) => `d${at % 2}/f${at}`)
  const { client, from, env, tokenOf, remote } = await setUp(
    Object.fromEntries(names.map((name, at) => [name, randomBytes(4096, at)])),
  )
  env.DPS_TOKEN = await tokenOf('--admin')
  const tree = localTree(from)
  const { put: real } = Sync.prototype
  const { spy } = watchBatches()
  const files = vi.spyOn(PutBatches.prototype, 'send')
  spy.mockImplementation(async function (this: Sync, ...args) {
    if (args[0][0]!.kind === 'file')
      await vi.waitUntil(() => files.mock.calls.length >= 100, { timeout: 60_000, interval: 5 })
    return await real.apply(this, args)
  })
  const streams = vi.spyOn(Namespace.prototype, 'putParts')
  expect(await remote(`put -r --move ${from} /in --force`)).toMatchObject({ code: 0 })
  expect([localTree(from), await driveTree(client, '/in')]).toEqual([{}, tree])
  // Three folders, two batches of files, and the times of the folders.
  expect(spy.mock.calls.length).toBeLessThanOrEqual(6)
  expect(streams).not.toHaveBeenCalled()
})

test("a limited user can upload, but can't claim a file by its CID or write elsewhere", async () => {
  const { home, client, from, env, tokenOf, put, stat } = await setUp(MIXED)
  await home.ok(`put -r ${from} /secret`)
  await home.ok('mkdir /in')
  env.DPS_TOKEN = await tokenOf('--path /in')
  const { cid } = await stat('/secret/a.txt')
  const entries = [{ kind: 'file' as const, path: '/in/mine', cid }]
  const claimed = await client.sync.applyChanges({ put: { entries } })
  expect(claimed.put?.outcomes).toMatchObject([{ needsData: true }])
  const { code, events } = await put()
  expect(code).toBe(0)
  expect(events.at(-1)).toMatchObject({ files: 4, newBytes: 6 * MIB + 5 })
  const outside = await cli(['put', '-r', from, '/secret'], { env })
  expect(outside.stderr).toContain('does not have access to /secret')
})

test('an uploaded folder is published with the same CIDs, in the same order', async () => {
  const { home, from, env, tokenOf, remote } = await setUp({
    ...MIXED,
    'sub/z': 'z',
    'tail/b': 'b',
  })
  env.DPS_TOKEN = await tokenOf('--admin')
  const cids = (events: Record<string, unknown>[]) =>
    events.filter(({ event }) => event === 'added').map(({ name, cid }) => [name, cid])
  const uploaded = await remote(`publish -r --store ${from}`)
  const local = jsonLines((await home.run(`publish -r --store ${from} --json`)).stdout)
  expect(uploaded.code).toBe(0)
  expect(cids(uploaded.events)).toEqual(cids(local))
})
