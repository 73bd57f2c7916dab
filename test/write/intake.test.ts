/** Small files that arrive together share their flushes, but not their permissions, errors or undo. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, type Mock, onTestFinished, test, vi } from 'vitest'
import { DpsError, raceSignal } from '../../src/base/index.js'
import { HashPool } from '../../src/content/index.js'
import { Buckets } from '../../src/drive/index.js'
import { fileItem } from '../../src/drive/namespace/put-file.js'
import type { PutEvent } from '../../src/drive/namespace/types.js'
import { smallTree } from '../../src/ingest/index.js'
import {
  closeTransactions,
  contentOf,
  DEFAULT_POLICY,
  extentWith,
  placeOf,
  unsetAttributes,
} from '../../src/metadata/index.js'
import type { NewChunk } from '../../src/store/index.js'
import { FairQueue } from '../../src/write/fair-queue.js'
import { copiesOfPut, SharedChange, SMALL_BYTES } from '../../src/write/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import {
  bytesAt,
  collected,
  NamespaceWorld,
  SELF,
  type SoloMetadata,
} from '../support/namespace.js'
import { tempDir } from '../support/temp.js'

const turn = () => new Promise(setImmediate)

/** A witness with three disks and the policy 2+1. Its disks can be held up. */
async function server() {
  const world = await NamespaceWorld.create()
  world.addHolders(3)
  world.self = { ...world.self, isCounted: false, isWitness: true }
  const { metadata, onStore } = world
  await metadata.execute({ type: 'applyPolicy', place: placeOf('/'), policy: '2+1' })
  const node = await world.start()
  const entered = vi.spyOn(node.writes, 'putSmall').mock.calls
  let held: Promise<void> | undefined
  let release = () => {}
  onTestFinished(() => release())
  const stores = vi.fn<typeof onStore>(async (...call) => {
    await held
    return onStore(...call)
  })
  world.onStore = stores

  // The calls of one turn of the event loop share a flush, both on a holder and in the log.
  const flushes = { log: 0, syncs: 0 }
  const pending = new Set<string>()
  const note = (what: keyof typeof flushes, where = '') => {
    if (pending.has(what + where)) return
    pending.add(what + where)
    flushes[what]++
    setImmediate(() => pending.delete(what + where))
  }
  world.onSync = async (peerId) => note('syncs', peerId)
  metadata.failure = ({ type }) => void (type === 'put' && note('log'))

  let seed = 0
  const put = (path: string, sizeBytes = 20_000, signal?: AbortSignal) => {
    const source = pieces(randomBytes(sizeBytes, ++seed), MIB)
    return node.namespace.putFile(source, path, { exactly: true }, { ...(signal && { signal }) })
  }
  const buckets = new Buckets({ ...node, metadata: metadata as never, peerId: SELF })
  const none = new Map<string, string>()
  const details = () => ({ etag: '', headers: none, metadata: none, tags: none })
  const putObject = (key: string, sizeBytes: number, signal?: AbortSignal) => {
    const source = pieces(randomBytes(sizeBytes, ++seed), MIB)
    return buckets.put('photos', key, source, { details, ...(signal && { signal }) })
  }
  /** Runs `others` while a first file is being stored, and returns how each of them has ended. */
  async function behindFirst<T>(others: () => Promise<T>[], meanwhile = () => {}) {
    held = new Promise((resolve) => {
      release = resolve
    })
    const first = put('/first')
    await expect.poll(() => stores.mock.calls.length).toBe(3)
    const started = others()
    const ending = Promise.allSettled(started)
    await expect.poll(() => entered.length).toBe(1 + started.length)
    meanwhile()
    release()
    await first
    return ending
  }
  return { world, node, metadata, stores, entered, flushes, put, putObject, behindFirst }
}

function valuesOf<T>(results: PromiseSettledResult<T>[]): T[] {
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason
    return result.value
  })
}

test('a lone put needs no timer, one message for each holder, and one command', async () => {
  const { metadata, stores, put } = await server()
  for (const path of ['/a', '/b']) await put(path)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  stores.mockClear()
  metadata.commands.length = 0
  const file = await put('/c')
  expect(file).toMatchObject({ path: '/c', copies: 3, newBytes: 20_000, change: file.version })
  expect([stores.mock.calls.length, metadata.commands.length]).toEqual([3, 1])
})

test('uploads share their messages and a flush of the log, but each is its own change', async () => {
  const { node, stores, flushes, put, behindFirst } = await server()
  const paths = ['/a', '/b', '/c']
  const files = valuesOf(await behindFirst(() => paths.map((path) => put(path))))
  expect([stores.mock.calls.length, flushes.log]).toEqual([6, 1])
  expect(files.map(({ path, copies }) => [path, copies])).toEqual(paths.map((path) => [path, 3]))
  expect(new Set(files.map(({ change }) => change)).size).toBe(3)
  for (const { change, version } of files) expect(change).toBe(version)
  expect(await bytesAt(node, '/b')).toHaveLength(20_000)
})

test('photos of separate changes get their own extents, and share one flush of each disk', async () => {
  const { metadata, flushes, put, behindFirst } = await server()
  const files = valuesOf(await behindFirst(() => ['/a', '/b', '/c'].map((path) => put(path, 3e6))))
  expect(flushes).toEqual({ log: 1, syncs: 3 })
  for (const { cid } of files)
    expect(extentWith(metadata.state, cid.bytes)).toMatchObject({
      contents: 1,
      coding: { isStale: false },
    })
})

test('four clients on slow disks fall into step, and a client that stays alone waits only once', async () => {
  const { metadata, stores, entered, flushes, put } = await server()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const store = stores.getMockImplementation()!
  const until = async (isDone: () => boolean) => {
    while (!isDone()) await turn()
    for (let n = 0; n < 20; n++) await turn()
  }
  let resume: (() => void)[] = []
  stores.mockImplementation(async (...call) => {
    await new Promise<void>((resolve) => void resume.push(resolve))
    return store(...call)
  })
  /** Starts the puts one by one, and returns the number of bundles. Each takes 20 ms to store. */
  async function round(clients: number, meanwhile = () => {}): Promise<number> {
    let [left, bundles] = [clients, 0]
    for (let n = 0; n < clients; n++) {
      const count = entered.length + 1
      void put(`/${count}`).then(() => left--)
      await until(() => entered.length === count)
    }
    meanwhile()
    for (; ; bundles++) {
      await until(() => left === 0 || resume.length === 3)
      if (left === 0) return bundles
      vi.advanceTimersByTime(20)
      for (const each of resume) each()
      resume = []
    }
  }
  expect(await round(4)).toBe(2)
  flushes.log = 0
  metadata.commands.length = 0
  expect([await round(4), await round(4), await round(4)]).toEqual([1, 1, 1])
  expect([flushes.log, metadata.commands.length]).toEqual([3, 12])
  await round(1, () => {
    expect(resume).toEqual([])
    vi.advanceTimersByTime(20)
  })
  expect(await round(1)).toBe(1)
})

test('the batches of a folder upload fill a bundle, and the last one waits only for a pause', async () => {
  const { node, metadata, entered, flushes, put } = await server()
  const send = (path: string, data: Uint8Array = new Uint8Array()) => {
    const kind = data.length > 0 ? ('file' as const) : ('directory' as const)
    const attributes = unsetAttributes(kind, 0n)
    const entry = { kind, path, data, attributes, target: '', restores: false }
    return node.namespace.sync.put([entry], { mayRead: true }, { pass: 'folder' })
  }
  await send('/a')
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const photos: Promise<unknown>[] = []
  const add = async (count: number) => {
    for (let n = 0; n < count; n++) {
      const before = entered.length
      photos.push(send(`/a/${photos.length}`, randomBytes(3e6, 100 + photos.length)))
      while (entered.length === before) await turn()
      for (let n = 0; n < 20; n++) await turn()
    }
  }
  await add(7)
  await Promise.all(photos.slice(0, 6))
  expect(flushes.syncs).toBe(3)
  // Somebody else's file doesn't wait.
  await Promise.all([put('/other'), photos[6]])
  await add(1)
  vi.advanceTimersByTime(300)
  await photos[7]
  expect(flushes.syncs).toBe(9)
  // Each bundle's command closes its transaction, so that no other command has to.
  metadata.commands.length = 0
  await add(12)
  await Promise.all(photos)
  expect(putsOf(metadata)).toMatchObject([{ closes: true }, { closes: true }])
})

test('no name is committed before its data is durable', async () => {
  const { world, metadata, put } = await server()
  const syncs: (() => void)[] = []
  world.onSync = () => new Promise((resolve) => void syncs.push(resolve))
  const putting = put('/photo', 3e6)
  await expect.poll(() => syncs.length).toBe(3)
  for (const sync of syncs) {
    for (let n = 0; n < 20; n++) await turn()
    expect(putsOf(metadata)).toEqual([])
    sync()
  }
  await putting
})

test('S3 objects of up to 4 MiB share a command and an extent', async () => {
  const { node, metadata, putObject, behindFirst } = await server()
  await node.namespace.mkdir('/photos')
  const versions = valuesOf(
    await behindFirst(() => [putObject('a', SMALL_BYTES), putObject('b', 3e6), putObject('c', 10)]),
  )
  expect(new Set(versions).size).toBe(1)
  const files = await Promise.all(['a', 'b'].map((key) => node.namespace.stat(`/photos/${key}`)))
  const [a, b] = files.map(({ cid }) => contentOf(metadata.state, cid!.bytes)!.extent)
  expect(a).toBe(b)
})

test('two objects with the same key get different versions, and the later version wins', async () => {
  const { node, putObject, behindFirst } = await server()
  await node.namespace.mkdir('/photos')
  const [a, b] = valuesOf(await behindFirst(() => [putObject('c', 10), putObject('c', 11)]))
  expect(a).not.toBe(b)
  expect(await bytesAt(node, '/photos/c')).toHaveLength(a! > b! ? 10 : 11)
})

test('local files that are put one by one share their messages, and need one command each', async () => {
  const { node, metadata, stores, behindFirst } = await server()
  const folder = tempDir()
  const putLocal = (name: string, at: number) => {
    const path = join(folder, name)
    writeFileSync(path, randomBytes(20_000, 100 + at))
    return collect(node.namespace.putPath({ path, dev: '', ino: '' }, '/', {}))
  }
  const events = valuesOf(await behindFirst(() => ['a', 'b', 'c'].map(putLocal)))
  expect([stores.mock.calls.length, putsOf(metadata).length]).toEqual([6, 4])
  const summaries = events.flat().filter((event) => event.type === 'summary')
  expect(summaries.map(({ path, copies }) => `${path} ${copies}`)).toEqual(['/a 3', '/b 3', '/c 3'])
  expect(new Set(summaries.map(({ change }) => change)).size).toBe(3)
})

test('an upload that was aborted while its extent was stored is not committed', async () => {
  const { world, node, metadata, putObject, behindFirst } = await server()
  await node.namespace.mkdir('/photos')
  const leaving = new AbortController()
  const reason = new DpsError('CANCELLED', 'left')
  world.onSync = async () => leaving.abort(reason)
  const results = await behindFirst(() => [
    putObject('sub/left', 3e6, leaving.signal),
    putObject('kept', 3e6 + 1),
  ])
  expect(results).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }])
  await expect(node.namespace.stat('/photos/sub')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  // The rewriter removes its bytes from the slices.
  const { cid } = await node.namespace.stat('/photos/kept')
  expect(extentWith(metadata.state, cid!.bytes)).toMatchObject({ coding: { isStale: true } })
})

test('garbage collection spares a bundle until its last command is committed', async () => {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  const { metadata } = world
  const execute = metadata.execute.bind(metadata)
  const commits: (() => void)[] = []
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (command.type === 'put') await new Promise<void>((resolve) => void commits.push(resolve))
    return execute(command, options)
  })
  const bodies = [1, 2].map((seed) => randomBytes(20_000, seed))
  const trees = await Promise.all(bodies.map((bytes) => smallTree(bytes, hashesOfTest())))
  const wanted = copiesOfPut(metadata.state, DEFAULT_POLICY)
  const puts = trees.map((tree, at) => {
    const item = fileItem(tree, placeOf(`/${at}`), unsetAttributes('file', 0n), {})
    return node.writes.putSmall({ item, blocks: tree.blocks, wanted, caller: undefined })
  })
  await expect.poll(() => commits.length).toBe(2)
  for (const [at, commit] of commits.entries()) {
    expect(await collected(node, { all: true })).toBe(0)
    commit()
    await puts[at]
  }
  expect(await collected(node, { all: true })).toBe(0)
  for (const [at, bytes] of bodies.entries()) expect(await bytesAt(node, `/${at}`)).toEqual(bytes)
})

test('an upload survives the closing of the shared transaction', async () => {
  const { node, metadata, put, behindFirst } = await server()
  const execute = metadata.execute.bind(metadata)
  let closed = 0
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (command.type === 'put' && command.items[0]?.place.names[0] === 'a' && closed++ === 0)
      await closeTransactions({ execute } as never, [command.transactionId!], {})
    return execute(command, options)
  })
  valuesOf(await behindFirst(() => [put('/a'), put('/b')]))
  expect(closed).toBe(2)
  for (const path of ['/a', '/b']) expect(await bytesAt(node, path)).toHaveLength(20_000)
})

test('a file that is saved through a mount survives the closing of the shared transaction', async () => {
  const { node, metadata, behindFirst } = await server()
  const execute = metadata.execute.bind(metadata)
  let closed = 0
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (command.type === 'put' && command.items[0]?.place.names[0] === 'a' && closed++ === 0)
      await closeTransactions({ execute } as never, [command.transactionId!], {})
    return execute(command, options)
  })
  const open = { client: 'test', owner: 'me', canWrite: true, create: true }
  const { handle } = await node.editing.open('/a', open)
  await handle.named.file.write(0, [{ length: 100, bytes: randomBytes(100, 1) }])
  valuesOf(await behindFirst(() => [node.editing.sync(handle)]))
  expect(closed).toBe(2)
  expect(await bytesAt(node, '/a')).toHaveLength(100)
})

test('a durable bundle is committed even if the next one waits for free space', async () => {
  const { world, metadata, stores, put, behindFirst } = await server()
  const resume = holdUp(stores, () => stores.mock.calls.length > 3)
  const ending = behindFirst(
    () => [put('/stuck')],
    () => {
      world.isMakingRoom = true
    },
  )
  await expect.poll(() => putsOf(metadata).length, { timeout: 20_000 }).toBe(1)
  resume()
  valuesOf(await ending)
})

test('a tiny file passes a bundle that waits for free space', async () => {
  const { world, metadata, stores, put } = await server()
  world.isMakingRoom = true
  const resume = holdUp(stores, (chunks) => chunks.some(({ bytes }) => bytes.length > 100_000))
  const photo = put('/photo', 3e6)
  await expect.poll(() => stores.mock.calls.length).toBeGreaterThan(0)
  const note = put('/note')
  await expect.poll(() => putsOf(metadata).length, { timeout: 20_000 }).toBe(1)
  expect(await note).toMatchObject({ copies: 3 })
  resume()
  await photo
})

test('a folder put continues if its oldest report needs an entry that is being held back', async () => {
  const { world, node, stores } = await server()
  // The time of `a` is restored once its photos are committed. By then, the walk has reached its
  // limit of 8,192 reports, and the next group has data but is not full.
  const top = tempDir()
  for (const name of ['a', 'b']) mkdirSync(join(top, name))
  // The photos fill a group.
  for (const [at, name] of ['1', '2', '3', 'photo'].entries())
    writeFileSync(join(top, 'a', name), randomBytes(SMALL_BYTES, at + 1))
  for (let n = 0; n < 8400; n++) {
    const path = join(top, 'b', `${n}`.padStart(4, '0'))
    if (n % 20 === 0) writeFileSync(path, 'x'.repeat(7))
    else symlinkSync('target', path)
  }
  // Holders that are freeing up space are not given up, however long the walk takes.
  world.isMakingRoom = true
  const resumeNotes = holdUp(stores, (chunks) => chunks.some(({ bytes }) => bytes.length === 7))
  const resumePhoto = holdUp(stores, () => true)
  const paced = vi.spyOn(node.writes, 'readyForSmall').mock.calls
  const events: PutEvent[] = []
  const source = { path: top, dev: '', ino: '' }
  const putting = (async () => {
    for await (const event of node.namespace.putPath(source, '/top', { recursive: true }))
      events.push(event)
  })()
  putting.catch(() => {})
  const walkStands = async () => {
    const before = paced.length
    for (let n = 0; n < 2000; n++) await turn()
    return before >= 8190 && paced.length === before
  }
  await expect.poll(walkStands).toBe(true)
  resumePhoto()
  await expect
    .poll(() => events.some((event) => event.type === 'added' && event.path === '/top/a/photo'))
    .toBe(true)
  await expect.poll(walkStands).toBe(true)
  resumeNotes()
  await expect
    .poll(() => events.at(-1), { timeout: 30_000 })
    .toMatchObject({ type: 'summary', files: 424, failed: 0 })
})

test('stopping ends the uploads that are queued or being stored, and commits none', async () => {
  const { node, metadata, stores, entered, put } = await server()
  stores.mockImplementation((_peerId, _lease, _chunks, { signal } = {}) =>
    raceSignal(new Promise(() => {}), signal),
  )
  const first = Promise.allSettled([put('/a')])
  await expect.poll(() => stores.mock.calls.length).toBe(3)
  const second = Promise.allSettled([put('/b')])
  await expect.poll(() => entered.length).toBe(2)
  await node.stop()
  expect([...(await first), ...(await second)]).toMatchObject(Array(2).fill({ status: 'rejected' }))
  expect(putsOf(metadata)).toEqual([])
})

test('a rejected upload and an aborted one affect no other', async () => {
  const { node, put, behindFirst } = await server()
  const leaving = new AbortController()
  const results = await behindFirst(
    () => [put('/first/below-a-file'), put('/left', 20_000, leaving.signal), put('/kept')],
    () => leaving.abort(new DpsError('CANCELLED', 'left')),
  )
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled'])
  await expect(node.namespace.stat('/left')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('a command that fails for one caller fails for no other', async () => {
  const { node, metadata } = await server()
  const { execute } = metadata
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (options?.caller?.id === 'revoked') throw new DpsError('UNAUTHENTICATED', 'revoked')
    return execute.call(metadata, command, options)
  })
  const results = await Promise.allSettled(
    ['revoked', 'ann'].map((id) =>
      node.writes.putSmall({ ...folder(`/${id}`), caller: { id } as never, change: 'any' }),
    ),
  )
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled'])
})

test('a slow sender delays nobody', async () => {
  const { node, put } = await server()
  let resume = () => {}
  async function* slow() {
    yield randomBytes(MIB, 99)
    await new Promise<void>((resolve) => {
      resume = resolve
    })
  }
  const source = slow()
  const asked = vi.spyOn(source, 'next').mock.calls
  const sending = node.namespace.putFile(source, '/slow', {})
  await expect.poll(() => asked.length).toBe(2)
  await put('/quick')
  resume()
  expect(await sending).toMatchObject({ sizeBytes: MIB })
})

test('a sender waits for its share of the memory, and nobody else does', async () => {
  const { node, behindFirst } = await server()
  const { writes } = node
  const from = { caller: undefined, change: new SharedChange() }
  const blocks = [
    { digest: randomBytes(32, 1), kind: 'chunk' as const, bytes: randomBytes(SMALL_BYTES, 1) },
  ]
  const order: string[] = []
  await behindFirst(() => {
    const puts = Array.from({ length: 17 }, (_, at) =>
      writes.putSmall({ ...folder(`/${at}`), ...from, blocks }),
    )
    void writes.readyForSmall(from).then(() => order.push('import'))
    void writes.readyForSmall({ caller: undefined }).then(() => order.push('other'))
    return puts
  })
  await turn()
  expect(order).toEqual(['other', 'import'])
})

test('an entry waits for the earlier folders of its change, even in another bundle', async () => {
  const { node, metadata } = await server()
  const change = new SharedChange()
  await node.writes.putSmall({ ...folder('/top'), change })
  const { execute } = metadata
  vi.spyOn(metadata, 'execute').mockImplementation(async (command, options) => {
    if (command.type === 'put' && command.items.length > 1)
      for (let n = 0; n < 20; n++) await turn()
    return execute.call(metadata, command, options)
  })
  const paths = [...Array.from({ length: 512 }, (_, at) => `/top/${at}`), '/top/0/inner']
  const made = await Promise.all(
    paths.map((path) => node.writes.putSmall({ ...folder(path), change })),
  )
  expect(new Set(made.map((each) => each.change))).toEqual(new Set([change.number]))
})

test('callers take turns, however many changes one of them has', () => {
  const queue = new FairQueue<string>()
  const items = ['ann x 1', 'ann x 2', 'ann y 1', 'ann z 1', 'bob x 1', 'bob x 2']
  const keysOf = (item: string) => [item.split(' ')[0]!, item.split(' ')[1], item] as const
  for (const item of items) queue.add(...keysOf(item))
  const taken = items.map(() => {
    const item = queue.peek()!
    queue.delete(...keysOf(item))
    return item
  })
  expect(taken).toEqual(['ann x 1', 'bob x 1', 'ann y 1', 'bob x 2', 'ann z 1', 'ann x 2'])
})

/** Holds up the chosen messages to the holders, until the returned function is called. */
function holdUp(
  stores: Mock<NamespaceWorld['onStore']>,
  isChosen: (chunks: readonly NewChunk[]) => boolean,
): () => void {
  const store = stores.getMockImplementation()!
  let resume = () => {}
  const held = new Promise<void>((resolve) => {
    resume = resolve
  })
  onTestFinished(resume)
  stores.mockImplementation(async (...call) => {
    if (isChosen(call[2])) await held
    return store(...call)
  })
  return resume
}

function folder(path: string) {
  const attributes = unsetAttributes('directory', 0n)
  const item = { place: placeOf(path), content: { kind: 'directory' as const }, attributes }
  return { item, wanted: undefined, caller: undefined }
}

function putsOf({ commands }: SoloMetadata) {
  return commands.filter(({ type }) => type === 'put')
}

function hashesOfTest(): HashPool {
  const hashes = new HashPool()
  onTestFinished(() => hashes.close())
  return hashes
}
