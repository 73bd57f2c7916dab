// @module-tag slow
import { chmod, lstat, mkdir, symlink, utimes, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { cidOfBytes, formatCid } from '../../src/content/index.js'
import { type PutEvent, Quotas } from '../../src/drive/index.js'
import {
  type CommandOf,
  closeTransactions,
  contentsPlacedOn,
  ROOT_DIRECTORY,
} from '../../src/metadata/index.js'
import type { Lease } from '../../src/store/index.js'
import { NamespaceState } from '../metadata/namespace-support.js'
import { collect, pieces, tempFolder } from '../support/files.js'
import { collected, NamespaceWorld, type Process, SoloMetadata } from '../support/namespace.js'

async function* bytesOf(text: string): AsyncGenerator<Uint8Array> {
  yield new TextEncoder().encode(text)
}

function put({ namespace }: Process, at: string, text: string, options = {}): Promise<PutEvent[]> {
  return collect(namespace.putStream(bytesOf(text), at, options))
}

async function textAt({ namespace }: Process, at: string): Promise<string> {
  const content = await namespace.open(at)
  const bytes = Buffer.concat(await collect(content.stream()))
  content.close()
  return bytes.toString()
}

async function hasChunks({ store }: NamespaceWorld): Promise<boolean> {
  return (await store.stats()).chunks > 0
}

async function namesIn({ namespace }: Process, at: string): Promise<string[]> {
  return (await collect(namespace.list(at))).flat().map(({ name }) => name)
}

function summaryOf(events: readonly PutEvent[]) {
  const last = events.at(-1)
  if (last?.type !== 'summary') throw new Error('no summary')
  return last
}

describe('namespace: putting', () => {
  test('a file can be read by its path, and its upload is closed', async () => {
    const node = await (await NamespaceWorld.create()).start()
    const events = await put(node, '/notes.txt', 'hello')
    expect(summaryOf(events)).toMatchObject({ path: '/notes.txt', files: 1, sizeBytes: 5 })
    expect(await textAt(node, '/notes.txt')).toBe('hello')
    const { holders, policy, kind } = await node.namespace.stat('/notes.txt')
    expect({ holders, policy, kind }).toEqual({ holders: ['me'], policy: 'default', kind: 'file' })
  })

  test('a put into a folder that is renamed concurrently returns the new path', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    await node.namespace.mkdir('/old')
    async function* renaming() {
      yield* bytesOf('hello')
      await node.namespace.move('/old', '/new')
    }
    const events = await collect(node.namespace.putStream(renaming(), '/old/a'))
    expect(events.find(({ type }) => type === 'added')).toMatchObject({ path: '/new/a' })
    expect(summaryOf(events).path).toBe('/new/a')
    expect(await textAt(node, '/new/a')).toBe('hello')

    const folder = path.join(await tempFolder(), 'tree')
    await mkdir(folder)
    await writeFile(path.join(folder, 'x'), 'x')
    let puts = 0
    metadata.failure = ({ type }) => {
      // The first command creates the folder, the next ones fill it.
      if (type === 'put' && ++puts === 2) {
        const place = (name: string) => ({ directoryId: 0, names: [name] })
        metadata.state.run({
          type: 'rename',
          from: place('new'),
          to: place('newest'),
          into: false,
        })
      }
      return undefined
    }
    const told = await collect(
      node.namespace.putPath({ path: folder, dev: '', ino: '' }, '/new/', { recursive: true }),
    )
    const added = told.flatMap((event) => (event.type === 'added' ? [event.path] : []))
    expect(added).toEqual(['/new/tree', '/newest/tree/x'])
    expect(summaryOf(told).path).toBe('/newest/tree')
  })

  test('the chunks of a new file are not looked up on disk', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await node.placementSync.settled()
    const get = vi.spyOn(world.store, 'get')
    // As in a cluster, where a linearizable read takes longer than the answer to a commit.
    world.metadata.quorum = () => new Promise((resolve) => setTimeout(resolve, 5))
    for (let i = 0; i < 20; i++) await put(node, `/f${i}`, `file ${i}`)
    await node.placementSync.settled()
    expect(get).not.toHaveBeenCalled()
  })

  test('a small file needs two commands: one for the upload, one for the commit', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    await put(node, '/a', 'a')
    expect(metadata.commands.map(({ type }) => type)).toEqual(['openTransaction', 'put'])
    expect(metadata.state.keys('u/')).toEqual([])
  })

  test('the source goes into an existing folder, as with cp', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.mkdir('/in')
    const folder = await tempFolder()
    const local = path.join(folder, 'x.txt')
    await writeFile(local, 'x')
    const source = { path: local, dev: '', ino: '' }
    const into = summaryOf(await collect(node.namespace.putPath(source, '/in')))
    expect(into.path).toBe('/in/x.txt')
    const named = summaryOf(await collect(node.namespace.putPath(source, '/in/y')))
    expect(named.path).toBe('/in/y')
    const missing = collect(node.namespace.putPath(source, '/no/'))
    await expect(missing).rejects.toMatchObject({ code: 'NOT_FOUND' })
    const through = collect(node.namespace.putPath(source, '/in/y/z'))
    await expect(through).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  })

  test('a folder is stored with links, modes and times, in few commands', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    const folder = path.join(await tempFolder(), 'tree')
    await mkdir(path.join(folder, 'sub'), { recursive: true })
    for (let i = 0; i < 300; i++) await writeFile(path.join(folder, 'sub', `f${i}`), `file ${i}`)
    await writeFile(path.join(folder, 'run.sh'), '#!/bin/sh')
    await chmod(path.join(folder, 'run.sh'), 0o755)
    await symlink('sub/f1', path.join(folder, 'link'))
    // Node.js passes the seconds as a float, which holds this fraction exactly.
    const then = new Date('2001-02-03T04:05:06.750Z')
    await utimes(path.join(folder, 'run.sh'), then, then)
    await utimes(path.join(folder, 'sub'), then, then)
    const source = { path: folder, dev: '', ino: '' }
    // While a slow commit runs, further items wait and go into the next one.
    metadata.quorum = () => new Promise((resolve) => setTimeout(resolve, 20))
    const events = await collect(node.namespace.putPath(source, '/', { recursive: true }))
    expect(summaryOf(events)).toMatchObject({ files: 301, directories: 2, symlinks: 1, failed: 0 })
    expect(await namesIn(node, '/tree')).toEqual(['link', 'run.sh', 'sub'])
    expect(await namesIn(node, '/tree/sub')).toHaveLength(300)
    expect(await textAt(node, '/tree/sub/f123')).toBe('file 123')
    const script = await node.namespace.stat('/tree/run.sh')
    const { uid, gid } = await lstat(path.join(folder, 'run.sh'))
    const mtimeNs = BigInt(then.getTime()) * 1_000_000n
    expect(script.attributes).toEqual({ mode: 0o755, uid, gid, mtimeNs })
    expect((await node.namespace.stat('/tree/sub')).attributes.mtimeNs).toBe(mtimeNs)
    expect((await node.namespace.stat('/tree/link')).target).toBe('sub/f1')
    const puts = metadata.commands.filter(({ type }) => type === 'put').length
    expect(puts).toBeLessThan(60)
  })

  test("a timestamp outside the namespace's range is clamped", async () => {
    const node = await (await NamespaceWorld.create()).start()
    const local = path.join(await tempFolder(), 'x')
    await writeFile(local, 'x')
    const late = new Date('2300-01-01')
    await utimes(local, late, late)
    // Not every file system can store this time.
    const { mtimeNs } = await lstat(local, { bigint: true })
    const latest = 2n ** 63n - 1n
    await collect(node.namespace.putPath({ path: local, dev: '', ino: '' }, '/x'))
    const { attributes } = await node.namespace.stat('/x')
    expect(attributes.mtimeNs).toBe(mtimeNs < latest ? mtimeNs : latest)
  })

  test('a folder merges into an existing one, and conflicts are reported', async () => {
    const node = await (await NamespaceWorld.create()).start()
    const folder = path.join(await tempFolder(), 'tree')
    await mkdir(path.join(folder, 'sub'), { recursive: true })
    await writeFile(path.join(folder, 'a'), 'new')
    await writeFile(path.join(folder, 'sub', 'b'), 'b')
    await node.namespace.mkdir('/tree')
    await put(node, '/tree/a', 'old')
    await put(node, '/tree/kept', 'kept')
    await put(node, '/tree/sub', 'a file where a folder wants to be')
    const source = { path: folder, dev: '', ino: '' }
    const events = await collect(node.namespace.putPath(source, '/', { recursive: true }))
    expect(summaryOf(events)).toMatchObject({ files: 1, directories: 0, failed: 2 })
    const notices = events.flatMap((event) => (event.type === 'notice' ? [event.code] : []))
    expect(notices).toEqual(['FAILED_PRECONDITION', 'FAILED_PRECONDITION'])
    expect(await textAt(node, '/tree/a')).toBe('new')
    expect(await namesIn(node, '/tree')).toEqual(['a', 'kept', 'sub'])
  })

  test("a conditional put fails if the file's version differs", async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/a', 'one', { version: 0 })
    const again = put(node, '/a', 'two', { version: 0 })
    await expect(again).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
    const { version } = await node.namespace.stat('/a')
    await put(node, '/a', 'two', { version })
    const stale = put(node, '/a', 'three', { version })
    await expect(stale).rejects.toMatchObject({ code: 'ABORTED' })
    expect(await textAt(node, '/a')).toBe('two')
  })

  test('only the public policy announces a file', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/quiet', 'quiet')
    expect(node.announced).toEqual([])
    await put(node, '/loud', 'loud', { policy: 'public' })
    const { cid } = await node.namespace.stat('/loud')
    expect(node.announced).toEqual([String(cid)])
    const unknown = put(node, '/x', 'x', { policy: 'nine-copies' })
    await expect(unknown).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('a failing source stores nothing, and its chunks are collected', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield* pieces(new Uint8Array(25 * 1024 * 1024).fill(7), 1 << 20)
      await expect.poll(() => hasChunks(world)).toBe(true)
      throw new DpsError('UNAVAILABLE', 'the source broke')
    }
    const putting = collect(node.namespace.putStream(broken(), '/a'))
    await expect(putting).rejects.toThrow('the source broke')
    await expect(node.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    expect(await collected(node)).toBeGreaterThan(0)
    expect(await collected(node)).toBe(0)
  })

  test("an upload is aborted as soon as it exceeds a folder's quota", async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    await node.namespace.mkdir('/a')
    const quotas = new Quotas(metadata as never)
    await quotas.set('/a', 10)
    async function* endless(): AsyncGenerator<Uint8Array> {
      for (;;) yield* bytesOf('123456')
    }
    const putting = collect(node.namespace.putStream(endless(), '/a/c'))
    await expect(putting).rejects.toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
      message: expect.stringContaining('/a'),
    })
    await put(node, '/a/d', '0123456789')
    // The new file takes the place of the old one.
    await put(node, '/a/d', '9876543210')
    await expect(put(node, '/a/e', '1')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    expect(await quotas.list()).toMatchObject([{ path: '/a', limitBytes: 10, usedBytes: 10 }])
    await node.namespace.past.empty({ all: true })
    await node.namespace.past.setWindow(0)
    await quotas.set('/a', 5)
    await put(node, '/a/d', '01234567')
    expect(await textAt(node, '/a/d')).toBe('01234567')
  })
})

test('concurrent puts share the remaining quota', async () => {
  const metadata = new SoloMetadata()
  const node = await (await NamespaceWorld.create(metadata)).start()
  await node.namespace.mkdir('/a')
  await new Quotas(metadata as never).set('/a', 10)
  let refused: unknown
  async function* stalling(): AsyncGenerator<Uint8Array> {
    yield* bytesOf('123456')
    refused = await put(node, '/a/f', '654321').catch((error) => error)
  }
  await collect(node.namespace.putStream(stalling(), '/a/f'))
  expect(refused).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await put(node, '/a/f', '654321')
})

describe('namespace: what is kept', () => {
  test('an object is kept if a corrupt table hides its record', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    await put(node, '/a', 'one')
    await node.placementSync.settled()
    const { state } = metadata
    const get = state.get.bind(state)
    const hidden = new Set<string>()
    state.get = (key) => (key.startsWith('c/') ? void hidden.add(key) : get(key))
    let checks = 0
    const checkFiles = async (keys: string[]) => {
      checks++
      if (keys.some((key) => hidden.has(key))) throw new DpsError('DATA_LOSS', 'damaged')
    }
    Object.assign(state, { checkFiles })
    metadata.replaced()
    await expect.poll(() => checks).toBeGreaterThan(0)
    state.get = get
    expect(await collect(node.references.placed())).toHaveLength(1)
    expect(await collected(node)).toBe(0)
    expect(await textAt(node, '/a')).toBe('one')
  })

  test('the collector keeps files with a path, and frees replaced and removed ones', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.past.setWindow(0)
    await put(node, '/a', 'one')
    await put(node, '/b', 'two')
    expect(await collected(node)).toBe(0)
    await put(node, '/a', 'three')
    expect(await collected(node)).toBe(2)
    await node.namespace.move('/b', '/a', { exactly: true })
    expect(await collected(node)).toBe(2)
    expect(await textAt(node, '/a')).toBe('two')
    await node.namespace.remove('/a')
    expect(await collected(node)).toBe(2)
    expect((await node.references.placed().next()).done).toBe(true)
  })

  test('a reader gets the whole file, even if it is replaced and collected during the read', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.past.setWindow(0)
    const bytes = new Uint8Array(24 * 1024 * 1024)
    for (let i = 0; i < bytes.length; i++) bytes[i] = (i >> 12) * 7 + (i >> 18)
    await collect(node.namespace.putStream(pieces(bytes, 1 << 20), '/a'))
    const content = await node.namespace.open('/a')
    const reading = content.stream()[Symbol.asyncIterator]()
    const first = (await reading.next()).value as Uint8Array
    await put(node, '/a', 'new')
    expect(await collected(node)).toBe(0)
    const rest = await collect({ [Symbol.asyncIterator]: () => reading })
    expect(Buffer.concat([first, ...rest]).equals(bytes)).toBe(true)
    expect(await collected(node)).toBe(0)
    content.close()
    expect(await collected(node)).toBeGreaterThan(0)
    expect(await textAt(node, '/a')).toBe('new')
  })

  test('a pin keeps a file without a path', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.past.setWindow(0)
    await put(node, '/a', 'one')
    const { cid } = await node.namespace.stat('/a')
    await node.references.pin(cid!)
    await node.namespace.remove('/a')
    expect(await collected(node)).toBe(0)
    await node.references.unpin(cid!)
    expect(await collected(node)).toBe(2)
  })

  test('a published file stays announced after its path was removed', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.past.setWindow(0)
    await put(node, '/published', 'one')
    await put(node, '/private', 'two')
    await node.placementSync.settled()
    const { cid } = await node.namespace.stat('/published')
    const other = await node.namespace.stat('/private')
    await node.references.pin(cid!)
    await node.namespace.remove('/published')
    await node.namespace.remove('/private')
    await node.placementSync.settled()
    expect(node.forgotten).toEqual([String(other.cid)])
  })

  test('the node catches up with a removal although writes never stop', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.past.setWindow(0)
    await put(node, '/a', 'one')
    await node.placementSync.settled()
    // Each write that ends is followed by another one.
    const endless = {
      release: () => setImmediate().then(() => node.placementSync.release(endless)),
    } as Lease
    node.placementSync.release(endless)
    await node.namespace.remove('/a')
    await node.placementSync.caughtUp()
    expect(await collect(node.references.placed())).toEqual([])
  })

  test('transactions are closed using as many commands as needed', async () => {
    const metadata = new SoloMetadata()
    const open = { type: 'openTransaction', holder: 'me', ttlMs: 60_000 } as const
    const ids = Array.from({ length: 1030 }, () => metadata.state.run(open).transactionId)
    const execute = metadata.execute.bind(metadata)
    // As with reservations in very deep folders, a command ends early.
    const endingEarly = (command: CommandOf<'closeTransactions'>) => {
      const left = command.transactionIds.filter((id) => ids.indexOf(id) >= closed).slice(0, 300)
      closed += left.length
      return execute({ ...command, transactionIds: left })
    }
    let closed = 0
    await closeTransactions({ execute: endingEarly as never }, [...ids, 999_999], {})
    expect(metadata.state.keys('u/')).toEqual([])
  })

  test('a file that is removed before its put has returned leaves no chunks', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    const execute = metadata.execute.bind(metadata)
    metadata.execute = async (command, options) => {
      const result = await execute(command, options)
      if (command.type !== 'put') return result
      // Another client removes the file while the answer is on its way.
      const place = { directoryId: 0, names: ['a'] }
      await execute({ type: 'remove', place, recursive: false })
      await node.placementSync.settled()
      return result
    }
    await put(node, '/a', 'one')
    await node.placementSync.settled()
    expect(await collect(node.references.placed())).toEqual([])
    expect(await collected(node)).toBe(2)
  })

  test('a file is kept if its commit was applied but the response was lost', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    const error = new DpsError('UNAVAILABLE', 'nobody knows')
    metadata.failure = ({ type }) => (type === 'put' ? { error, applied: true } : undefined)
    await expect(put(node, '/a', 'one')).rejects.toThrow('nobody knows')
    metadata.failure = () => undefined
    await node.placementSync.settled()
    expect(await collected(node)).toBe(0)
    expect(await textAt(node, '/a')).toBe('one')
  })

  test('a put is aborted when its node joins another cluster, and has no effect there', async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    const theirs = new NamespaceState()
    async function* moving(): AsyncGenerator<Uint8Array> {
      yield new TextEncoder().encode('one')
      // In the other cluster, the same number belongs to another node's upload.
      theirs.run({ type: 'openTransaction', holder: 'you', ttlMs: 60_000 })
      Object.assign(metadata, { state: theirs, clusterId: 'theirs' })
      metadata.replaced()
    }
    const putting = collect(node.namespace.putStream(moving(), '/a'))
    await expect(putting).rejects.toMatchObject({ code: 'ABORTED' })
    await node.placementSync.settled()
    expect(theirs.keys('e/')).toEqual([])
    expect(theirs.keys('u/')).toHaveLength(1)
    expect(await collected(node)).toBe(2)
  })

  test("a lost commit can't take effect later, because its upload is closed before its chunks are freed", async () => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    const error = new DpsError('UNAVAILABLE', 'nobody knows')
    metadata.failure = ({ type }) => (type === 'put' ? { error, applied: false } : undefined)
    await expect(put(node, '/a', 'one')).rejects.toThrow('nobody knows')
    metadata.failure = () => undefined
    await node.placementSync.settled()
    expect(metadata.state.keys('u/')).toEqual([])
    expect(await collected(node)).toBe(2)
  })
})

describe('namespace: spare transactions', () => {
  async function afterTwoPuts() {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    for (const path of ['/a', '/b']) await put(node, path, path)
    const commandsOfPut = async (path: string) => {
      world.metadata.commands.length = 0
      await put(node, path, path)
      return world.metadata.commands.map(({ type }) => type)
    }
    return { metadata: world.metadata, commandsOfPut }
  }

  test('from the third put on, each put takes a single command', async () => {
    const { metadata, commandsOfPut } = await afterTwoPuts()
    for (const path of ['/c', '/d']) expect(await commandsOfPut(path)).toEqual(['put'])
    expect(metadata.state.keys('u/')).toHaveLength(1)
  })

  test('a transaction that the leader has closed is not used', async () => {
    const { metadata, commandsOfPut } = await afterTwoPuts()
    const transactionIds = [metadata.state.appliedIndex]
    await metadata.execute({ type: 'closeTransactions', transactionIds, expiredOnly: false })
    expect(await commandsOfPut('/c')).toEqual(['openTransaction', 'put'])
  })

  test('a transaction opened before the machine slept is not used', async () => {
    const { commandsOfPut } = await afterTwoPuts()
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 4 * 60_000)
    const commands = await commandsOfPut('/c').finally(() => now.mockRestore())
    expect(commands).toEqual(['openTransaction', 'put'])
  })
})

describe('namespace: after a crash', () => {
  test("a committed file's missing reference is added at the next start, before anything is freed", async () => {
    const world = await NamespaceWorld.create()
    const before = await world.start()
    // Simulates a process that ends between the commit and the steps after it.
    before.references.place = () => Promise.reject(new DpsError('INTERNAL', 'it ends here'))
    await put(before, '/a', 'one')
    await before.stop()
    const after = await world.start()
    expect(await collected(after)).toBe(0)
    expect(await collect(after.references.placed())).toHaveLength(1)
    expect(await textAt(after, '/a')).toBe('one')
  })

  test('the upload of a crashed process is aborted, and its chunks are collected', async () => {
    const world = await NamespaceWorld.create()
    const before = await world.start()
    async function* endless(): AsyncGenerator<Uint8Array> {
      yield* pieces(new Uint8Array(25 * 1024 * 1024).fill(9), 1 << 20)
      await new Promise(() => {})
    }
    const putting = collect(before.namespace.putStream(endless(), '/a'))
    putting.catch(() => {})
    await expect.poll(() => hasChunks(world)).toBe(true)
    expect(world.metadata.state.keys('u/')).toHaveLength(1)
    // No command reaches the cluster any more, as if the process had been killed.
    world.metadata.quorum = () => new Promise(() => {})
    await before.stop()
    world.metadata.quorum = () => Promise.resolve()
    const after = await world.start()
    await after.placementSync.settled()
    expect(world.metadata.state.keys('u/')).toEqual([])
    expect(await collected(after)).toBeGreaterThan(0)
    expect(await collected(after)).toBe(0)
  })

  test('references are reconciled with the state: missing ones are added, others removed', async () => {
    const world = await NamespaceWorld.create()
    const before = await world.start()
    for (let i = 0; i < 20; i++) await put(before, `/f${i}`, `file ${i}`)
    const cids = (await collect(before.namespace.list('/'))).flat().map(({ cid }) => cid!)
    await before.stop()
    const { state } = world.metadata
    for (let i = 0; i < 20; i += 2) {
      state.run({ type: 'remove', place: { directoryId: 0, names: [`f${i}`] }, recursive: false })
    }
    const after = await world.start()
    await after.placementSync.settled()
    const kept = await collect(after.references.placed())
    expect(kept).toHaveLength(10)
    await after.references.unplace(kept.slice(0, 3).map(({ cid }) => cid))
    await after.stop()
    const last = await world.start()
    await last.placementSync.settled()
    expect(await collect(last.references.placed())).toHaveLength(10)
    const held = (await collect(contentsPlacedOn(state, 'me')))
      .flat()
      .map((id) => `${cidOfBytes(id)}`)
    const placed = await collect(last.references.placed())
    expect(placed.map(({ cid }) => `${cid}`).sort()).toEqual(held.sort())
    expect(cids.length).toBe(20)
  })

  test('nothing is freed until reconciliation completes', async () => {
    const world = await NamespaceWorld.create()
    const before = await world.start()
    await put(before, '/a', 'one')
    const { cid } = await before.namespace.stat('/a')
    await before.references.unplace([cid!])
    await before.stop()
    let found!: () => void
    const quorum = new Promise<void>((resolve) => {
      found = resolve
    })
    world.metadata.quorum = () => quorum
    const after = await world.start()
    const sweep = after.references.sweep()
    await after.references.settle()
    const [chunk] = await collect(world.store.list())
    expect(sweep.mayFree(chunk!)).toBe(false)
    sweep.end()
    found()
    expect(await collected(after)).toBe(0)
    expect(await textAt(after, '/a')).toBe('one')
  })

  test('a replaced state is reconciled again; nothing is dropped during an import', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await put(node, '/a', 'one')
    await node.references.settle()
    const { rows } = world.metadata.state
    const before = [...rows]
    rows.clear()
    world.importing = true
    world.metadata.replaced()
    await new Promise((resolve) => setTimeout(resolve, 50))
    expect(await collect(node.references.placed())).toHaveLength(1)
    for (const [key, row] of before) rows.set(key, row)
    world.importing = false
    expect(await collected(node)).toBe(0)
    expect(await textAt(node, '/a')).toBe('one')
  })
})

describe('namespace: removing', () => {
  test('a path that ends with a slash removes only a directory', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/file', 'file')
    await node.namespace.mkdir('/folder')
    await expect(node.namespace.remove('/file/')).rejects.toThrow('/file is not a directory')
    await expect(node.namespace.remove('/none/')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await node.namespace.remove('/folder/')
    expect(await namesIn(node, '/')).toEqual(['file'])
  })

  test('identical content is announced only while all its paths are public', async () => {
    const node = await (await NamespaceWorld.create()).start()
    /** Returns what the node announced last. Repeated announcements are harmless. */
    const told = async () => {
      await node.placementSync.settled()
      const [announced, forgotten] = [node.announced.splice(0), node.forgotten.splice(0)]
      return { announced: [...new Set(announced)], forgotten: [...new Set(forgotten)] }
    }
    await put(node, '/open', 'same', { policy: 'public' })
    const cid = String((await node.namespace.stat('/open')).cid)
    expect(await told()).toEqual({ announced: [cid], forgotten: [] })
    await put(node, '/secret', 'same')
    expect(await told()).toEqual({ announced: [], forgotten: [cid] })
    expect((await node.namespace.stat('/open')).policy).toBe('public')
    expect((await node.namespace.stat('/secret')).policy).toBe('default')
    await node.namespace.remove('/secret')
    expect(await told()).toEqual({ announced: [cid], forgotten: [] })
    await node.namespace.remove('/open')
    expect(await told()).toEqual({ announced: [], forgotten: [cid] })
  })

  test.each([
    ['public', 'default'],
    ['default', 'public'],
  ])('a policy that changes from %s to %s while the put is recorded holds', async (was, policy) => {
    const metadata = new SoloMetadata()
    const node = await (await NamespaceWorld.create(metadata)).start()
    await node.placementSync.settled()
    const place = node.references.place.bind(node.references)
    vi.spyOn(node.references, 'place').mockImplementationOnce(async (...args) => {
      const file = { directoryId: ROOT_DIRECTORY, names: ['a'] }
      await metadata.execute({ type: 'applyPolicy', place: file, policy })
      return place(...args)
    })
    await put(node, '/a', 'one', { policy: was })
    await node.placementSync.settled()
    const { cid } = await node.namespace.stat('/a')
    expect(await node.references.isPublicRoot(cid!)).toBe(policy === 'public')
  })

  test("removing a pin doesn't stop a public path from being announced", async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/loud', 'loud', { policy: 'public' })
    await put(node, '/quiet', 'quiet')
    const [loud, quiet] = await Promise.all(
      ['/loud', '/quiet'].map(async (each) => (await node.namespace.stat(each)).cid!),
    )
    for (const cid of [loud!, quiet!]) await node.references.pin(cid)
    node.announced.length = 0
    for (const cid of [loud!, quiet!]) await node.files.pinRemove(cid)
    expect(node.forgotten).toEqual([String(quiet)])
  })
})

describe('namespace: in another cluster', () => {
  async function moved() {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await put(node, '/a', 'one')
    await put(node, '/b', 'two')
    await node.placementSync.settled()
    const { metadata } = world
    const old = metadata.state
    const go = (clusterId: string, state: NamespaceState) => {
      Object.assign(metadata, { clusterId, state })
      metadata.replaced()
    }
    go('another', new NamespaceState())
    return { world, node, old, go }
  }

  test('files from the previous cluster survive restarts until they are released', async () => {
    const { world, node } = await moved()
    expect(await collected(node)).toBe(0)
    expect(await collect(node.references.placed())).toEqual([])
    // Contents of the new cluster are placed and removed normally.
    await node.namespace.past.setWindow(0)
    await put(node, '/c', 'three')
    await node.namespace.remove('/c')
    expect(await collected(node)).toBe(2)
    await node.stop()
    const after = await world.start()
    expect(await collected(after)).toBe(0)
    expect(await collected(after, { former: true })).toBe(4)
  })

  test('a reconciliation that began before the node left frees nothing either', async () => {
    const world = await NamespaceWorld.create()
    const node = await world.start()
    await put(node, '/a', 'one')
    await node.placementSync.settled()
    const { metadata } = world
    let moved!: () => void
    const quorum = new Promise<void>((resolve) => {
      moved = resolve
    })
    const { cid } = await node.namespace.stat('/a')
    metadata.quorum = () => quorum
    metadata.applied([`h/me/${Buffer.from(cid!.bytes).toString('latin1')}`])
    Object.assign(metadata, { clusterId: 'another', state: new NamespaceState() })
    moved()
    await node.placementSync.settled()
    metadata.replaced()
    expect(await collected(node)).toBe(0)
  })

  test('after rejoining the previous cluster, its state is authoritative again', async () => {
    const { node, old, go } = await moved()
    expect(await collected(node)).toBe(0)
    old.run({ type: 'remove', place: { directoryId: 0, names: ['b'] }, recursive: false })
    go('mine', old)
    expect(await collected(node)).toBe(2)
    expect(await textAt(node, '/a')).toBe('one')
    await node.namespace.past.setWindow(0)
    await node.namespace.remove('/a')
    expect(await collected(node)).toBe(2)
  })
})

describe('namespace: reading', () => {
  test('a folder listing is paginated by name, and a file lists itself', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const name of ['b', 'a', 'ä', 'c']) await put(node, `/${name}`, name)
    expect(await namesIn(node, '/')).toEqual(['a', 'b', 'c', 'ä'])
    const after = await collect(node.namespace.list('/', { after: 'b', limit: 1 }))
    expect(after.flat().map(({ path }) => path)).toEqual(['/c'])
    expect(await namesIn(node, '/a')).toEqual(['a'])
  })

  test('a hidden folder does not shorten a page of the root listing', async () => {
    const node = await (await NamespaceWorld.create()).start()
    for (const name of ['.s3-uploads', 'a', 'b', 'c']) await node.namespace.mkdir(`/${name}`)
    const page = await collect(node.namespace.list('/', { limit: 2 }))
    expect(page.flat().map(({ path }) => path)).toEqual(['/a', '/b'])
  })

  test('only files can be opened', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await node.namespace.mkdir('/d')
    await expect(node.namespace.open('/d')).rejects.toThrow('/d is a directory')
    await expect(node.namespace.open('/e')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await expect(node.namespace.open('e')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  })

  test('identical bytes are stored as one object, with any number of paths', async () => {
    const node = await (await NamespaceWorld.create()).start()
    await put(node, '/a', 'same')
    await put(node, '/b', 'same')
    const [a, b] = await Promise.all(['/a', '/b'].map((each) => node.namespace.stat(each)))
    expect(formatCid(a!.cid!)).toBe(formatCid(b!.cid!))
    await node.namespace.remove('/a')
    expect(await collected(node)).toBe(0)
    expect(await textAt(node, '/b')).toBe('same')
  })
})
