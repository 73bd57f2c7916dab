// @module-tag slow
/** Files that clients read and change at any offset. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, FairLimit } from '../../src/base/index.js'
import { Quotas } from '../../src/drive/index.js'
import { OWNER } from '../../src/gateway/access/principal.js'
import { editService } from '../../src/gateway/api/edit-service.js'
import { END_OF_FILE } from '../../src/metadata/index.js'
import { generator } from '../metadata/random.js'
import { collect, pieces } from '../support/files.js'
import { collected, NamespaceWorld, type Process } from '../support/namespace.js'

const KIB = 1024
const MIB = 1024 * KIB
const CLIENT = { client: 'test', owner: 'me' }
const NEW = { ...CLIENT, canWrite: true, create: true }

function bytesOf(text: string) {
  const bytes = Buffer.from(text)
  return [{ length: bytes.length, bytes }]
}

async function textAt({ namespace }: Process, path: string): Promise<string> {
  const handle = await namespace.open(path)
  try {
    return Buffer.concat(await collect(handle.stream())).toString()
  } finally {
    handle.close()
  }
}

test('open files: others see a new file after it is closed', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { handle, created } = await node.editing.open('/a', NEW)
  expect(created).toBe(true)
  await handle.named.file.write(0, bytesOf('hello world'))
  await handle.named.file.write(6, bytesOf('there'))
  expect(Buffer.from(await handle.named.file.read(3, 100)).toString()).toBe('lo there')
  await expect(node.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await node.editing.close(handle)
  expect(await textAt(node, '/a')).toBe('hello there')
})

test('open files: small files that are closed together reach the intake from memory, in one command', async () => {
  const world = await NamespaceWorld.create()
  const { editing, namespace, writes } = await world.start()
  const bodies = [0, MIB + 1, ...Array(30).fill(KIB)].map((size, n) => Buffer.alloc(size, n))
  const handles = []
  for (const [n, bytes] of bodies.entries()) {
    const { handle } = await editing.open(`/${n}`, NEW)
    if (bytes.length > 0) await handle.named.file.write(0, [{ length: bytes.length, bytes }])
    handles.push(handle)
  }
  const [put, putSmall] = [vi.spyOn(world.store, 'put'), vi.spyOn(writes, 'putSmall')]
  world.metadata.commands.length = 0
  vi.useFakeTimers({ toFake: ['setTimeout', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const closed = Promise.all(handles.map((handle) => editing.close(handle)))
  // Unlike real timers, those of `advanceTimersByTimeAsync` fire in separate turns of the event loop.
  for (let n = 0; n < 20; n++) await new Promise(setImmediate)
  vi.advanceTimersByTime(100)
  vi.useRealTimers()
  await closed
  expect(putSmall).toHaveBeenCalledTimes(bodies.length)
  // The large file is hashed by a worker thread, so it may miss the others' bundle.
  const counts = world.metadata.commands.flatMap((each) =>
    each.type === 'put' ? each.items.length : [],
  )
  expect(counts[0]).toBeGreaterThanOrEqual(bodies.length - 1)
  const stored = put.mock.calls.flatMap(([blocks]) => blocks)
  expect(stored.filter(({ bytes }) => bytes.length === KIB)).toHaveLength(30)
  await collect(namespace.putStream(pieces(bodies[1]!, MIB), '/put'))
  expect((await namespace.stat('/1')).cid).toEqual((await namespace.stat('/put')).cid)
})

test('open files: commits in quick succession are undone together, whether they use the intake or not', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing, namespace } = node
  await collect(namespace.putStream(pieces(Buffer.from('old'), MIB), '/edited'))
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  for (const path of ['/first', '/edited', '/last']) {
    const { handle } = await editing.open(path, NEW)
    await handle.named.file.write(0, bytesOf('b'))
    await editing.sync(handle)
  }
  vi.useRealTimers()
  expect(await textAt(node, '/edited')).toBe('bld')
  await collect(namespace.past.undo({}))
  expect(await textAt(node, '/edited')).toBe('old')
  for (const path of ['/first', '/last'])
    await expect(namespace.stat(path)).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('open files: stored bytes are freed, unless a reader or a commit still needs them', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { handle } = await node.editing.open('/a', NEW)
  const { file } = handle.named
  const write = async (at: number, letter: string) => {
    const bytes = Buffer.alloc(MIB, letter)
    await file.write(at * MIB, [{ length: MIB, bytes }], { isOwner: true })
    return bytes
  }
  const finished = await write(0, 'a')
  file.finish()
  await write(1, 'b')
  const read = await file.read(MIB, MIB)
  const unused = await write(2, 'c')
  await file.flush()
  expect([finished, read, unused].map(({ length }) => length)).toEqual([MIB, MIB, 0])
  await node.editing.close(handle)
  expect(await textAt(node, '/a')).toBe([...'abc'].map((letter) => letter.repeat(MIB)).join(''))
})

test('open files: discarded writes are never committed, even with other handles open', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing } = node
  const first = (await editing.open('/a', NEW)).handle
  await first.named.file.write(0, bytesOf('whole'))
  await editing.sync(first)
  const second = (await editing.open('/a', { ...NEW, truncate: true })).handle
  await editing.close(second, { discard: true })
  expect(() => editing.writable(first.id, 'me')).toThrow('some writes to this file were lost')
  await editing.close(first)
  expect(await textAt(node, '/a')).toBe('whole')
})

test('open files: others never see what a client writes after another one has closed the file', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing } = node
  const first = (await editing.open('/a', NEW)).handle
  await first.named.file.write(0, bytesOf('whole'))
  const closing = editing.close(first)
  // Before the commit, the file is opened again.
  const second = (await editing.open('/a', { ...NEW, truncate: true })).handle
  await second.named.file.write(0, bytesOf('half'))
  await closing
  expect(await textAt(node, '/a')).toBe('whole')
  await editing.rename('/a', '/b')
  expect(await textAt(node, '/b')).toBe('whole')
  await second.named.file.write(4, bytesOf(' and more'))
  await editing.close(second)
  expect(await textAt(node, '/b')).toBe('half and more')
})

test("open files: a client's partial writes are dropped when it disconnects, whatever else it has open", async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing } = node
  const { handle } = await editing.open('/a', NEW)
  await handle.named.file.write(0, bytesOf('half'))
  await editing.open('/a', NEW)
  await editing.stop()
  await expect(node.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('open files: a user attribute does not make a half-written file visible', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing, namespace } = node
  const attribute = { name: 'user.a', value: new Uint8Array([1]) }
  const { handle } = await editing.open('/a', NEW)
  await handle.named.file.write(0, bytesOf('half'))
  await editing.setUserAttribute('/a', attribute)
  const large = { name: 'user.b', value: Buffer.alloc(5000) }
  await expect(editing.setUserAttribute('/a', large)).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
  })
  await expect(namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await editing.sync(handle)
  const userAttributes = async () => (await namespace.stat('/a')).attributes.user
  expect(await userAttributes()).toEqual(new Map([['user.a', attribute.value]]))
  await handle.named.file.write(0, bytesOf('more'))
  await editing.setUserAttribute('/a', { name: 'user.a' })
  expect(await userAttributes()).toBeUndefined()
  expect(await textAt(node, '/a')).toBe('half')
  await editing.close(handle)
  expect(await textAt(node, '/a')).toBe('more')
})

test('open files: a write fails if a parent folder is full, and the file keeps its content', async () => {
  const world = await NamespaceWorld.create()
  const { editing, namespace } = await world.start()
  await namespace.mkdir('/q')
  await new Quotas(world.metadata as never).set('/q', 5)
  const call = { principal: OWNER, usePaths: () => {}, paths: ['/q/a'], options: {} } as never
  const service = editService(editing)
  const openWrite = async (path = '/q/a') => {
    const request = { path, client: 'test', create: true } as never
    return (await service.openWrite.run(request, call)) as { handle: number; file: object }
  }
  const { handle, file } = await openWrite()
  expect(file).toMatchObject({ hasQuota: true })
  const rangesOf = (text: string) => [{ offset: 0, data: Buffer.from(text) }]
  await service.closeFile.run({ handle, ranges: rangesOf('12345') } as never, call)
  const full = { code: 'RESOURCE_EXHAUSTED' }
  const again = await openWrite()
  const tooMuch = { handle: again.handle, ranges: rangesOf('123456') } as never
  await expect(service.writeFile.run(tooMuch, call)).rejects.toMatchObject(full)
  await expect(service.closeFile.run(tooMuch, call)).rejects.toMatchObject(full)
  expect(await namespace.stat('/q/a')).toMatchObject({ sizeBytes: 5 })
  // A file that isn't committed yet also needs room.
  await new Quotas(world.metadata as never).set('/q', 7)
  const [b, c] = [await openWrite('/q/b'), await openWrite('/q/c')]
  await service.writeFile.run({ handle: b.handle, ranges: rangesOf('12') } as never, call)
  const one = { handle: c.handle, ranges: rangesOf('1') } as never
  await expect(service.writeFile.run(one, call)).rejects.toMatchObject(full)
  expect(() => editing.handle(again.handle, OWNER.name)).toThrow('no file is open')
})

test('open files: a removed file that is still open gets no more space than other files', async () => {
  const world = await NamespaceWorld.create()
  const { editing, namespace } = await world.start()
  await namespace.mkdir('/q')
  await new Quotas(world.metadata as never).set('/q', 5)
  const { handle } = await editing.open('/q/a', {
    client: 'a',
    owner: 'a',
    canWrite: true,
    create: true,
  })
  await editing.unlink('/q/a')
  const overwrite = async () => {
    await editing.checkQuota(handle, 4)
    await handle.named.file.write(0, [{ length: 4, bytes: Buffer.from('1234') }])
    await handle.named.file.flush()
  }
  for (let left = 3; left > 0; left--) await overwrite()
  await expect(overwrite()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
})

test("open files: a user's locked ranges are counted until they are released", async () => {
  const { editing } = await (await NamespaceWorld.create()).start()
  const { handle } = await editing.open('/a', {
    client: 'a',
    owner: 'a',
    canWrite: true,
    create: true,
  })
  const fits = vi.spyOn(FairLimit.prototype, 'fits')
  onTestFinished(() => fits.mockRestore())
  const lock = () =>
    editing.lock(
      handle,
      'range',
      { owner: 'p', isExclusive: true, start: 0, end: 9 },
      { waits: false },
    )
  const unlock = (start: number) =>
    editing.unlock(handle, 'range', { owner: 'p', start, end: start + 1 })
  await lock()
  const limit = fits.mock.contexts[0] as FairLimit
  await unlock(2)
  expect(limit.usedBy({ name: 'a' })).toBe(2)
  limit.add({ name: 'a' }, limit.total)
  for (const refused of [lock, () => unlock(5)])
    await expect(refused()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await unlock(0)
  await editing.close(handle)
  expect(limit.used).toBe(limit.total)
})

/** What the file must contain. */
class LocalCopy {
  bytes: Buffer = Buffer.alloc(0)

  write(offset: number, bytes: Uint8Array): void {
    if (offset + bytes.length > this.bytes.length) this.resize(offset + bytes.length)
    this.bytes.set(bytes, offset)
  }

  resize(sizeBytes: number): void {
    const next = Buffer.alloc(sizeBytes)
    this.bytes.copy(next)
    this.bytes = next
  }
}

const OPERATIONS = ['write', 'write', 'write', 'read', 'read', 'read', 'resize'] as const
const OTHERS = ['zero', 'copy', 'sync', 'reopen', 'wait', 'collect'] as const

test.each([1, 2, 3])(
  'open files: random changes produce the same bytes as an in-memory model (%i)',
  async (seed) => {
    const random = generator(seed)
    const node = await (await NamespaceWorld.create()).start()
    const { editing } = node
    const local = new LocalCopy()
    let { handle } = await editing.open('/a', NEW)
    // Most operations begin before the ones before them have ended.
    const running: Promise<unknown>[] = []
    for (let i = 0; i < 300; i++) {
      const { file } = handle.named
      const operation = [...OPERATIONS, ...OTHERS][random(OPERATIONS.length + OTHERS.length)]
      const offset = random(600_000)
      const length = 1 + random(70_000)
      if (operation === 'write') {
        const bytes = Buffer.alloc(length, 1 + random(255))
        local.write(offset, bytes)
        running.push(file.write(offset, [{ length, bytes }]))
      } else if (operation === 'zero') {
        local.write(offset, Buffer.alloc(length))
        running.push(file.write(offset, [{ length }]))
      } else if (operation === 'resize') {
        local.resize(offset)
        file.resize(offset)
      } else if (operation === 'copy') {
        const from = random(local.bytes.length + 1)
        const copied = Buffer.from(local.bytes.subarray(from, from + length))
        await file.copyFrom(file, from, offset, length)
        if (copied.length > 0) local.write(offset, copied)
      } else if (operation === 'sync') running.push(editing.sync(handle))
      else if (operation === 'wait') await Promise.all(running.splice(0))
      else if (operation === 'collect') await collected(node)
      else if (operation === 'reopen') {
        running.push(editing.close(handle))
        if (random(2) === 0) await Promise.all(running.splice(0))
        handle = (await editing.open('/a', NEW)).handle
      } else {
        const read = Buffer.from(await file.read(offset, length))
        expect(read.equals(local.bytes.subarray(offset, offset + length))).toBe(true)
      }
      expect(handle.named.file.sizeBytes).toBe(local.bytes.length)
    }
    await Promise.all(running)
    await editing.close(handle)
    await collected(node)
    const stored = await node.namespace.open('/a')
    expect(Buffer.concat(await collect(stored.stream())).equals(local.bytes)).toBe(true)
    stored.close()
  },
)

test('open files: writes fail while the disk is full, and nothing that was accepted is lost', async () => {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  const { handle } = await node.editing.open('/a', NEW)
  const { file } = handle.named
  const put = world.store.put
  world.store.put = async () => {
    throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
  }
  const piece = Buffer.alloc(6 * MIB, 1)
  const outcomes = []
  for (let i = 0; i < 8; i++) {
    const range = { length: piece.length, bytes: piece }
    outcomes.push(await file.write(file.sizeBytes, [range]).then(String, ({ code }) => code))
  }
  expect(outcomes.slice(0, 2)).toEqual(['undefined', 'undefined'])
  expect(outcomes.at(-1)).toBe('RESOURCE_EXHAUSTED')
  expect(file.memoryBytes).toBeLessThanOrEqual(38 * MIB)
  world.store.put = put
  const { sizeBytes } = file
  await node.editing.close(handle)
  expect((await node.namespace.stat('/a')).sizeBytes).toBe(sizeBytes)
})

/**
 * Two nodes of one cluster. They share the disk, so that each can read what the other has written.
 */
async function twoNodes(): Promise<[Process, Process, NamespaceWorld]> {
  const first = await NamespaceWorld.create()
  const second = await NamespaceWorld.create(first.metadata)
  second.store = first.store
  second.editingPeerId = 'second'
  return [await first.start(), await second.start(), first]
}

const WHOLE = { start: 0, end: END_OF_FILE, isExclusive: true }

test('open files: when two nodes change a file, the later commit wins and the other is kept', async () => {
  const [a, b] = await twoNodes()
  await collect(a.namespace.putStream(pieces(Buffer.from('0123456789'), MIB), '/a'))
  const [atA, atB] = [await a.editing.open('/a', NEW), await b.editing.open('/a', NEW)]
  await atA.handle.named.file.write(0, bytesOf('AA'))
  await atB.handle.named.file.write(8, bytesOf('BB'))
  await a.editing.close(atA.handle)
  await b.editing.close(atB.handle)
  expect(await textAt(a, '/a')).toBe('01234567BB')
  const [latest] = await a.namespace.past.versions('/a')
  await a.namespace.past.restore('/a', { number: latest!.number })
  expect(await textAt(b, '/a')).toBe('AA23456789')
})

test("open files: lock owners on two nodes see each other's writes", async () => {
  const [a, b] = await twoNodes()
  const created = await a.editing.open('/count', { ...NEW, wait: true })
  await a.editing.close(created.handle)
  const count = async ({ editing }: Process, owner: string) => {
    const { handle } = await editing.open('/count', NEW)
    const { file } = handle.named
    for (let i = 0; i < 10; i++) {
      const { state } = await editing.lock(handle, 'range', { ...WHOLE, owner }, { waits: true })
      expect(state).toBe('held')
      const before = Number(Buffer.from(await file.read(0, 10)).toString())
      await file.write(0, bytesOf(`${before + 1}`))
      await editing.unlock(handle, 'range', { ...WHOLE, owner })
    }
    await editing.close(handle)
  }
  await Promise.all([count(a, 'p'), count(b, 'p'), count(b, 'q')])
  expect(await textAt(a, '/count')).toBe('30')
})

test('open files: a node that has lost its locks can no longer write', async () => {
  const [a, b, { metadata }] = await twoNodes()
  const atA = (await a.editing.open('/a', { ...NEW, wait: true })).handle
  await a.editing.lock(atA, 'flock', { ...WHOLE, owner: 'p' }, { waits: false })
  await atA.named.file.write(0, bytesOf('old'))
  const atB = (await b.editing.open('/a', NEW)).handle
  const wanted = { ...WHOLE, owner: 'p' }
  expect(await b.editing.lock(atB, 'flock', wanted, { waits: false })).toMatchObject({
    state: 'refused',
  })
  const waiting = b.editing.lock(atB, 'flock', wanted, { waits: true })
  // As if the first node had been away.
  metadata.state.timeMs += 60_000
  expect((await waiting).state).toBe('held')
  await expect(a.editing.sync(atA)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  expect(() => a.editing.writable(atA.id, 'me')).toThrow('the lock on this file was lost')
  await a.editing.close(atA)
  expect(await textAt(b, '/a')).toBe('')
})

test('open files: a lock is released with its file handle, even if the file was removed or renamed', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing } = node
  const lock = async (owner: string) => {
    const { handle } = await editing.open('/lock', { ...NEW, wait: true })
    const outcome = await editing.lock(handle, 'flock', { ...WHOLE, owner }, { waits: false })
    expect(outcome.state).toBe('held')
    return handle
  }
  const removed = await lock('a')
  await editing.unlink('/lock')
  await editing.unlock(removed, 'flock', { ...WHOLE, owner: 'a' })
  const renamed = await lock('b')
  await editing.rename('/lock', '/other')
  await editing.close(renamed)
  await lock('c')
})

test('open files: writes to a file are kept when another node moves it', async () => {
  const [a, b] = await twoNodes()
  await a.namespace.mkdir('/d')
  await collect(a.namespace.putStream(pieces(Buffer.from('123'), MIB), '/d/a'))
  const { handle } = await a.editing.open('/d/a', NEW)
  await handle.named.file.write(3, bytesOf('4'))
  await b.namespace.move('/d/a', '/d/b')
  await b.namespace.move('/d', '/e')
  await a.editing.sync(handle)
  expect(handle.named.path).toBe('/e/b')
  expect(await textAt(b, '/e/b')).toBe('1234')
  await b.namespace.remove('/e/b')
  await handle.named.file.write(4, bytesOf('5'))
  await a.editing.close(handle)
  await expect(b.namespace.stat('/e/b')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('open files: removed and replaced files stay usable until they are closed', async () => {
  const node = await (await NamespaceWorld.create()).start()
  const { editing } = node
  const open = async (path: string) => (await editing.open(path, NEW)).handle
  const [a, b] = [await open('/a'), await open('/b')]
  await a.named.file.write(0, bytesOf('a'))
  await b.named.file.write(0, bytesOf('b'))
  await editing.rename('/a', '/b')
  await b.named.file.write(1, bytesOf('bb'))
  await a.named.file.write(1, bytesOf('aa'))
  expect(Buffer.from(await b.named.file.read(0, 9)).toString()).toBe('bbb')
  await editing.close(b)
  await editing.close(a)
  expect(await textAt(node, '/b')).toBe('aaa')
  const again = await open('/b')
  await editing.unlink('/b')
  await again.named.file.write(0, bytesOf('x'))
  expect(Buffer.from(await again.named.file.read(0, 9)).toString()).toBe('xaa')
  await editing.close(again)
  await expect(node.namespace.stat('/b')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})
