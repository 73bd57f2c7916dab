// @module-tag full
import { createHash, randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, HOUR_MS } from '../../src/base/index.js'
import { fileChunks, formatCid } from '../../src/content/index.js'
import { IDLE_TIMEOUT_MS, InterruptibleBody } from '../../src/drive/namespace/interruptible-body.js'
import { ResumableUploads } from '../../src/drive/namespace/resumable-uploads.js'
import { holdersOf } from '../../src/metadata/index.js'
import { collect } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { collected, NamespaceWorld, onlineNode, type Process, SELF } from '../support/namespace.js'

const MIB = 1024 * 1024
const { signal } = new AbortController()

/** Sends bytes in pieces like a socket, then breaks off if there is an error. */
async function* sent(bytes: Buffer, error?: Error) {
  for (let at = 0; at < bytes.length; at += 65_000) yield bytes.subarray(at, at + 65_000)
  if (error !== undefined) throw error
}

async function contentOf({ namespace }: Process, path: string): Promise<Buffer> {
  const content = await namespace.open(path)
  try {
    return Buffer.concat(await collect(content.stream()))
  } finally {
    content.close()
  }
}

const lost = new DpsError('CANCELLED', 'the connection is lost')

// Beyond 64 MiB there are several parts, and beyond 256 MiB the chunks are larger.
test.each([0, 3, 258])(
  'a file of %i MiB uploaded in one request has the same file_id as a put',
  async (mib) => {
    const it = await (await NamespaceWorld.create()).start()
    const bytes = randomBytes(mib * MIB)
    const { id } = await it.uploads.create({ path: '/', name: 'a.bin', sizeBytes: bytes.length })
    await expect(it.namespace.stat('/a.bin')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    const { put, storedBytes } = await it.uploads.append(id, 0, sent(bytes), { signal })
    expect(storedBytes).toBe(bytes.length)
    expect((await contentOf(it, '/a.bin')).equals(bytes)).toBe(true)
    const added = await it.namespace.putFile(sent(bytes), '/b.bin')
    expect(put).toMatchObject({ path: '/a.bin' })
    expect(formatCid(put!.cid)).toBe(formatCid(added.cid))
    // A client that lost the answer asks again.
    expect(await it.uploads.state(id)).toMatchObject({ put })
    const left = await it.namespace.stat('/.s3-uploads')
    expect(left.entries, 'only the result stays').toBe(1)
  },
)

const ID = 'f'.repeat(32)

test.each([0, 3, 5, 64])(
  'an upload of %i MiB that ends in its first request costs the commands of a put',
  async (mib) => {
    const world = await NamespaceWorld.create()
    const it = await world.start()
    const bytes = randomBytes(mib * MIB)
    const init = { path: '/', name: 'a', sizeBytes: bytes.length, attributes: { mtimeNs: 7n } }
    world.metadata.commands.length = 0
    const { id, put } = await it.uploads.createWith(init, sent(bytes))
    // One of them opens a transaction, which a node that writes often has in reserve.
    expect(world.metadata.commands.length).toBeLessThanOrEqual(2)
    expect(await it.namespace.stat('/a')).toMatchObject({ attributes: { mtimeNs: 7n } })
    expect((await contentOf(it, '/a')).equals(bytes)).toBe(true)
    expect(`${put!.cid}`).toBe(`${(await it.namespace.putFile(sent(bytes), '/b')).cid}`)

    expect(await it.uploads.pathOf(id)).toBe('/a')
    expect(await it.uploads.state(id)).toMatchObject({ storedBytes: bytes.length, put })
    expect(await it.uploads.append(id, bytes.length, sent(Buffer.alloc(0)))).toMatchObject({ put })
    await it.uploads.remove(id)
    await expect(it.uploads.state(id.slice(0, -9))).rejects.toMatchObject({ code: 'NOT_FOUND' })
    world.laterMs += 2 * HOUR_MS
    await expect(it.uploads.state(id)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  },
)

test.each([
  [1, 'default'],
  [5 * MIB + 1, 'default'],
  [1, 'public'],
  [5 * MIB + 1, 'public'],
])('a first request that is cut off keeps its %i bytes (%s)', async (at, policy) => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  const bytes = randomBytes(6 * MIB)
  const init = { id: ID, path: '/x', sizeBytes: bytes.length, policy }
  await expect(it.uploads.createWith(init, sent(bytes.subarray(0, at), lost))).rejects.toBe(lost)
  await expect(it.namespace.stat('/x')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  const [folder] = (await collect(it.namespace.list('/.s3-uploads'))).flat()
  const part = await it.namespace.stat(`${folder!.path}/${'0'.repeat(15)}`)
  expect(part.policy, 'a part is never public').toBe('default')
  await it.stop()
  it = await world.start()
  await it.placementSync.settled()
  await collected(it)
  await expect(it.uploads.create(init)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect(await it.uploads.state(ID)).toMatchObject({ storedBytes: at })
  await it.uploads.append(ID, at, sent(bytes.subarray(at)))
  expect((await contentOf(it, '/x')).equals(bytes)).toBe(true)
  expect(await it.namespace.stat('/x')).toMatchObject({ policy })
})

test.each([1, 5 * MIB])(
  'a first request that is cut off after %i bytes leaves nothing if nobody knows its ID',
  async (at) => {
    const { uploads, namespace } = await (await NamespaceWorld.create()).start()
    const cut = uploads.createWith({ path: '/x', sizeBytes: 6 * MIB }, sent(randomBytes(at), lost))
    await expect(cut).rejects.toBe(lost)
    for (const path of ['/x', '/.s3-uploads'])
      await expect(namespace.stat(path)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  },
)

test.each([undefined, 'a'.repeat(32)])(
  'a cut-off first request of a file with several parts is kept only with a chosen ID: %s',
  async (id) => {
    const { uploads, namespace } = await (await NamespaceWorld.create()).start()
    const init = { path: '/x', sizeBytes: 65 * MIB, ...(id && { id }) }
    await expect(uploads.createWith(init, sent(randomBytes(MIB), lost))).rejects.toBe(lost)
    expect((await namespace.stat('/.s3-uploads')).entries).toBe(id ? 1 : 0)
    if (id) expect(await uploads.state(id)).toMatchObject({ storedBytes: MIB })
  },
)

test('a first request that hangs is taken over by the next one', async () => {
  const { uploads } = await (await NamespaceWorld.create()).start()
  let first: Promise<unknown> | undefined
  await new Promise<void>((hangs) => {
    const hanging = (async function* () {
      yield Buffer.from('hello')
      hangs()
      await new Promise(() => {})
    })()
    first = uploads.createWith({ id: ID, path: '/x', sizeBytes: 10 }, hanging)
    first.catch(() => {})
  })
  expect(await uploads.pathOf(ID)).toBe('/x')
  expect(await uploads.state(ID)).toMatchObject({ storedBytes: 5 })
  await expect(first).rejects.toMatchObject({ code: 'ABORTED' })
  const short = uploads.create({ id: 'guessable', path: '/y', sizeBytes: 1 })
  await expect(short).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

test('a first request that is repeated after a lost response is not a conflict', async () => {
  const { uploads, namespace } = await (await NamespaceWorld.create()).start()
  const send = (text: string, mayRead = true) =>
    uploads.createWith({ path: '/x', sizeBytes: 3, version: 0 }, sent(Buffer.from(text)), {
      mayRead,
    })
  const { put } = await send('abc')
  expect(await send('abc')).toMatchObject({ put })
  await expect(send('abd')).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  // Otherwise, a caller who may only write could confirm a guess about the file.
  await expect(send('abc', false)).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  expect(await namespace.stat('/x')).toMatchObject({ version: put!.version })
})

test.each([32 * MIB + 1, 65 * MIB])(
  'a file of %i bytes that is sent in requests of 32 MiB has the same file_id as a put',
  async (sizeBytes) => {
    const it = await (await NamespaceWorld.create()).start()
    const bytes = randomBytes(sizeBytes)
    const { id } = await it.uploads.create({ path: '/a', sizeBytes })
    for (let at = 0; at < sizeBytes; at += 32 * MIB)
      await it.uploads.append(id, at, sent(bytes.subarray(at, at + 32 * MIB)))
    await it.placementSync.settled()
    await collected(it)
    expect((await contentOf(it, '/a')).equals(bytes)).toBe(true)
    const { cid } = await it.namespace.stat('/a')
    expect(`${cid}`).toBe(`${(await it.namespace.putFile(sent(bytes), '/b')).cid}`)
  },
)

test('a running hash is not used after another process has added a part', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  const other = new ResumableUploads({ metadata: world.metadata, namespace: it.namespace })
  const bytes = randomBytes(40 * MIB)
  const { id } = await it.uploads.create({ path: '/a', sizeBytes: bytes.length })
  await it.uploads.append(id, 0, sent(bytes.subarray(0, 4 * MIB)))
  await other.append(id, 4 * MIB, sent(bytes.subarray(4 * MIB, 8 * MIB)))
  await it.uploads.append(id, 8 * MIB, sent(bytes.subarray(8 * MIB)))
  expect((await contentOf(it, '/a')).equals(bytes)).toBe(true)
  const { sha256 } = await it.namespace.stat('/a')
  const right = createHash('sha256').update(bytes).digest('hex')
  expect(sha256 ? Buffer.from(sha256).toString('hex') : right).toBe(right)
})

test('an interrupted upload resumes where it left off, even after a restart', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  // More than one saved part, and breaks in the middle of chunks.
  const bytes = randomBytes(260 * MIB + 7)
  const { id } = await it.uploads.create({ path: '/large', sizeBytes: bytes.length })
  const breaks = [70 * MIB + 1, 70 * MIB + 2, 259 * MIB + 3]
  let offset = 0
  for (const to of breaks) {
    const piece = bytes.subarray(offset, to)
    await expect(it.uploads.append(id, offset, sent(piece, lost), { signal })).rejects.toBe(lost)
    await it.stop()
    it = await world.start()
    await it.placementSync.settled()
    expect(await collected(it)).toBe(0)
    offset = (await it.uploads.state(id)).storedBytes
    expect(offset).toBe(to)
  }
  await it.uploads.append(id, offset, sent(bytes.subarray(offset)), { signal })
  expect((await contentOf(it, '/large')).equals(bytes)).toBe(true)
  await it.references.settle()
  await collected(it)
  expect((await contentOf(it, '/large')).equals(bytes)).toBe(true)
})

test('large uploads are streamed to their holders as they arrive', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  const holder = new MemoryChunkStore()
  world.others = [onlineNode('m0')]
  world.connect(holder)
  let sentBytes = 0
  world.onStore = async (_peerId, _lease, chunks) => {
    await holder.put(chunks)
    for (const { bytes } of chunks) sentBytes += bytes.byteLength
  }
  const bytes = randomBytes(150 * MIB + 7)
  const { id } = await it.uploads.create({ path: '/large', sizeBytes: bytes.length })
  // The first request begins the file, and the second one adds to it.
  const middle = 80 * MIB + 1
  const first = it.uploads.append(id, 0, sent(bytes.subarray(0, middle), lost), { signal })
  await expect(first).rejects.toBe(lost)
  let beforeLast = 0
  const rest = async function* () {
    yield* sent(bytes.subarray(middle, -1))
    await expect.poll(() => sentBytes).toBeGreaterThan(bytes.length - 8 * MIB)
    beforeLast = sentBytes
    yield bytes.subarray(-1)
  }
  const { put } = await it.uploads.append(id, middle, rest(), { signal })
  expect(sentBytes - beforeLast).toBeLessThan(8 * MIB)
  for await (const { digest } of fileChunks(put!.cid, it.writes.loader(put!.cid)))
    expect(await holder.get(digest)).toBeDefined()
  expect((await it.namespace.stat('/large')).holders).toEqual([SELF, 'm0'])
})

test.each([
  ['single bytes', Array(10).fill(1)],
  ['more than a chunk of small requests', Array(70).fill(1000)],
  ['small and large requests', [1, 1, 5 * MIB, 1, 8192, 1, 1, 1, 1, 1, 1, 8192, 1]],
])('a file is made of %s', async (_, sizes: number[]) => {
  const it = await (await NamespaceWorld.create()).start()
  const bytes = randomBytes(sizes.reduce((sum, size) => sum + size))
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: bytes.length })
  let at = 0
  for (const size of sizes)
    at = (await it.uploads.append(id, at, sent(bytes.subarray(at, at + size)))).storedBytes
  await it.placementSync.settled()
  await collected(it)
  expect((await contentOf(it, '/x')).equals(bytes)).toBe(true)
  const again = it.uploads.create({ path: '/x', sizeBytes: 1, version: 0 })
  await expect(again).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
})

test('a crash loses only the part in flight', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  const bytes = randomBytes(70 * MIB)
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: bytes.length })
  let stopping: Promise<void> | undefined
  const crashing = async function* () {
    yield* sent(bytes.subarray(0, 69 * MIB))
    stopping = it.stop()
    await new Promise(() => {})
  }
  await expect(it.uploads.append(id, 0, crashing())).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await stopping
  it = await world.start()
  await it.placementSync.settled()
  await collected(it, { all: true })
  expect(await it.uploads.state(id)).toMatchObject({ storedBytes: 64 * MIB })
  await it.uploads.append(id, 64 * MIB, sent(bytes.subarray(64 * MIB)))
  expect((await contentOf(it, '/x')).equals(bytes)).toBe(true)
})

test('an upload keeps its parts while the cluster has no quorum', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: 10 })
  await it.uploads.append(id, 0, sent(Buffer.from('hello')))
  const error = new DpsError('UNAVAILABLE', 'no quorum')
  world.metadata.failure = () => ({ error, applied: false })
  await expect(it.uploads.append(id, 5, sent(Buffer.from('world')))).rejects.toBe(error)
  world.metadata.failure = () => undefined
  expect(await it.uploads.state(id)).toMatchObject({ storedBytes: 5 })
  await it.uploads.append(id, 5, sent(Buffer.from('world')))
  expect(`${await contentOf(it, '/x')}`).toBe('helloworld')
})

test('the later parts of a file need no free space on the receiving node', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  world.others = ['m0', 'm1', 'm2'].map(onlineNode)
  world.self.freeBytes = 0
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: 10 * MIB })
  await it.uploads.append(id, 0, sent(randomBytes(MIB)))
  await it.uploads.append(id, MIB, sent(randomBytes(8 * MIB)))
  const [folder] = (await collect(it.namespace.list('/.s3-uploads'))).flat()
  const { cid } = await it.namespace.stat(`${folder!.path}/${`${MIB}`.padStart(15, '0')}`)
  expect(holdersOf(world.metadata.state, cid!.bytes).sort()).toEqual(['m0', 'm1', 'm2'])
})

test('a client that vanishes times out after a minute', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const hanging = (async function* () {
    yield Buffer.from('x')
    await new Promise(() => {})
  })()
  const body = new InterruptibleBody(hanging, 10, signal)
  const pieces = collect(body.take(10))
  await vi.advanceTimersByTimeAsync(IDLE_TIMEOUT_MS)
  expect(await pieces).toHaveLength(1)
  expect(body.failure).toMatchObject({ error: { code: 'DEADLINE_EXCEEDED' } })
})

test("slow clients don't starve others of memory", async () => {
  const { namespace } = await (await NamespaceWorld.create()).start()
  const controller = new AbortController()
  const hanging = Array.from({ length: 20 }, async (_, i) => {
    const source = (async function* () {
      yield Buffer.alloc(MIB)
      await new Promise(() => {})
    })()
    const options = { signal: controller.signal }
    return collect(namespace.putStream(source, `/slow${i}`, {}, options)).catch(() => {})
  })
  await collect(namespace.putStream(sent(randomBytes(20 * MIB)), '/fast'))
  expect(await namespace.stat('/fast')).toMatchObject({ sizeBytes: 20 * MIB })
  controller.abort()
  await Promise.all(hanging)
})

test('a hung request is aborted by the next one', async () => {
  const { uploads } = await (await NamespaceWorld.create()).start()
  const { id } = await uploads.create({ path: '/x', sizeBytes: 10 })
  let first: Promise<unknown> | undefined
  await new Promise<void>((hangs) => {
    const hanging = (async function* () {
      yield Buffer.from('hello')
      hangs()
      await new Promise(() => {})
    })()
    first = uploads.append(id, 0, hanging, { signal })
    first.catch(() => {})
  })
  expect(await uploads.state(id)).toMatchObject({ storedBytes: 5 })
  await expect(first).rejects.toMatchObject({ code: 'ABORTED' })
  const wrong = uploads.append(id, 0, sent(Buffer.from('x')), { signal })
  await expect(wrong).rejects.toMatchObject({ code: 'ABORTED' })
  const long = uploads.append(id, 5, sent(Buffer.from('too long')), { signal })
  await expect(long).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  expect(await uploads.append(id, 5, sent(Buffer.from('world')), { signal })).toHaveProperty('put')
})

test('a file that failed to be stored is stored when the client retries', async () => {
  const world = await NamespaceWorld.create()
  const { uploads } = await world.start()
  const { id } = await uploads.create({ path: '/x', sizeBytes: 1, version: 0 })
  const error = new DpsError('UNAVAILABLE', 'no quorum')
  world.metadata.failure = (command) =>
    command.type === 'put' && command.items[0]?.place.names[0] === 'x'
      ? { error, applied: false }
      : undefined
  await expect(uploads.append(id, 0, sent(Buffer.from('x')), { signal })).rejects.toBe(error)
  await expect(uploads.state(id)).rejects.toBe(error)
  world.metadata.failure = () => undefined
  expect(await uploads.state(id)).toMatchObject({ put: { path: '/x' } })
})

test.each(['012', '0'])(
  'an upload that has lost the part %s is aborted, and stores no incorrect data',
  async (first) => {
    const it = await (await NamespaceWorld.create()).start()
    const { id } = await it.uploads.create({ path: '/x', sizeBytes: 6 })
    await it.uploads.append(id, 0, sent(Buffer.from(first)))
    await it.uploads.append(id, first.length, sent(Buffer.from('3')))
    const [folder] = (await collect(it.namespace.list('/.s3-uploads'))).flat()
    await it.namespace.remove(`${folder!.path}/${'0'.repeat(15)}`)
    const rest = it.uploads.append(id, 1, sent(Buffer.from('12345')))
    await expect(rest).rejects.toMatchObject({ code: 'NOT_FOUND' })
    await expect(it.namespace.stat('/x')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  },
)

test('the file is stored even if its client disconnects after the last byte', async () => {
  const it = await (await NamespaceWorld.create()).start()
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: 1 })
  const client = new AbortController()
  const leaving = async function* () {
    yield Buffer.from('x')
    client.abort(lost)
    await new Promise(() => {})
  }
  await it.uploads.append(id, 0, leaving(), { signal: client.signal })
  expect(`${await contentOf(it, '/x')}`).toBe('x')
})

test.each([1, 65 * MIB])(
  'a put of %i bytes whose response was lost does not conflict with its own upload',
  async (sizeBytes) => {
    const world = await NamespaceWorld.create()
    const { uploads, namespace } = await world.start()
    const { id } = await uploads.create({ path: '/x', sizeBytes, version: 0 })
    const error = new DpsError('UNAVAILABLE', 'no answer')
    world.metadata.failure = (command) =>
      command.type === 'put' && command.items[0]?.place.names[0] === 'x'
        ? { error, applied: true }
        : undefined
    await expect(uploads.append(id, 0, sent(randomBytes(sizeBytes)))).rejects.toBe(error)
    world.metadata.failure = () => undefined
    const { cid } = await namespace.stat('/x')
    expect(await uploads.state(id)).toMatchObject({ put: { cid } })
  },
)

test('an upload ends when it is deleted, or after a day of inactivity', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  world.metadata.state.timeMs = Date.now()
  const begin = async () => (await it.uploads.create({ path: '/x', sizeBytes: 3 })).id
  const later = async (hours: number) => {
    world.laterMs += hours * HOUR_MS
    world.metadata.state.timeMs = Date.now() + world.laterMs
    const { id: directoryId } = await it.namespace.stat('/.s3-uploads')
    const pages = await collect(it.namespace.list('/.s3-uploads'))
    const entries = pages.flat().map(({ name }) => ({ directoryId, name }))
    await world.metadata.execute({ type: 'expire', entries })
  }
  const gone = { code: 'NOT_FOUND' }
  const [removed, silent, ended] = [await begin(), await begin(), await begin()]
  await it.uploads.remove(removed)
  await expect(it.uploads.state(removed)).rejects.toMatchObject(gone)
  await it.uploads.append(ended, 0, sent(Buffer.from('abc')))
  for (const offset of [0, 1]) {
    await later(23)
    await it.uploads.append(silent, offset, sent(Buffer.from('x')))
  }
  await expect(it.uploads.state(ended)).rejects.toMatchObject(gone)
  await later(26)
  await expect(it.uploads.state(silent)).rejects.toMatchObject(gone)
  expect(await it.namespace.stat('/.s3-uploads')).toMatchObject({ entries: 0 })
  expect(`${await contentOf(it, '/x')}`).toBe('abc')
})
