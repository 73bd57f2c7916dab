import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { formatCid } from '../../src/content/index.js'
import { InterruptibleBody, SILENCE_MS } from '../../src/drive/uploads/interruptible-body.js'
import { transactions } from '../../src/metadata/index.js'
import { missingOf } from '../../src/read/missing.js'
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

test('a file that arrives at once has the file_id of a put', async () => {
  const it = await (await NamespaceWorld.create()).start()
  const bytes = randomBytes(3 * MIB)
  const { id } = await it.uploads.create({ path: '/', name: 'a.bin', sizeBytes: bytes.length })
  await expect(it.namespace.stat('/a.bin')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  const { put, storedBytes } = await it.uploads.append(id, 0, sent(bytes), { signal })
  expect(storedBytes).toBe(bytes.length)
  const events = await collect(it.namespace.putStream(sent(bytes), '/b.bin'))
  const added = events.find(({ type }) => type === 'added')
  expect(put).toMatchObject({ path: '/a.bin' })
  expect(formatCid(put!.cid)).toBe((added as { cid: string }).cid)
  // A client that lost the answer asks again.
  expect(await it.uploads.state(id)).toMatchObject({ put: { path: '/a.bin' } })
})

test('an interrupted upload continues where it was, also after a restart', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  // More than one saved part, and breaks in the middle of chunks.
  const bytes = randomBytes(140 * MIB + 7)
  const { id } = await it.uploads.create({ path: '/large', sizeBytes: bytes.length })
  const breaks = [70 * MIB + 1, 70 * MIB + 2, 139 * MIB + 3]
  let offset = 0
  for (const to of breaks) {
    const piece = bytes.subarray(offset, to)
    await expect(it.uploads.append(id, offset, sent(piece, lost), { signal })).rejects.toBe(lost)
    await it.stop()
    it = await world.start()
    await it.placementSync.settled()
    // Frees only manifests of what was stored before the last break.
    expect(await collected(it)).toBeLessThan(5)
    offset = (await it.uploads.state(id)).storedBytes
    expect(offset).toBe(to)
  }
  await it.uploads.append(id, offset, sent(bytes.subarray(offset)), { signal })
  expect((await contentOf(it, '/large')).equals(bytes)).toBe(true)
  await it.references.settle()
  await collected(it)
  expect((await contentOf(it, '/large')).equals(bytes)).toBe(true)
})

test('large uploads are sent to their holders while they arrive', async () => {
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
  expect(await missingOf(put!.cid, holder)).toBeUndefined()
  expect((await it.namespace.stat('/large')).holders).toEqual([SELF, 'm0'])
})

test('a large upload goes on while the cluster has no majority', async () => {
  const world = await NamespaceWorld.create()
  const { uploads } = await world.start()
  const { id } = await uploads.create({ path: '/x', sizeBytes: 65 * MIB })
  world.metadata.quorum = () => new Promise(() => {})
  const first = uploads.append(id, 0, sent(randomBytes(MIB), lost), { signal })
  await expect(first).rejects.toBe(lost)
  expect(await uploads.state(id)).toMatchObject({ storedBytes: MIB })
})

test('a large upload is put although the cluster has given it up meanwhile', async () => {
  const world = await NamespaceWorld.create()
  const { uploads } = await world.start()
  const bytes = randomBytes(65 * MIB)
  const { id } = await uploads.create({ path: '/x', sizeBytes: bytes.length })
  const most = uploads.append(id, 0, sent(bytes.subarray(0, -1), lost), { signal })
  await expect(most).rejects.toBe(lost)
  const opened = world.metadata.commands.filter(({ type }) => type === 'openTransaction')
  expect(opened).toHaveLength(1)
  const transactionIds: number[] = []
  for await (const { transactionId } of transactions(world.metadata.state))
    transactionIds.push(transactionId)
  await world.metadata.execute({ type: 'closeTransactions', transactionIds, expiredOnly: false })
  const last = uploads.append(id, bytes.length - 1, sent(bytes.subarray(-1)), { signal })
  expect(await last).toMatchObject({ put: { path: '/x' } })
})

test('what was freed meanwhile must be sent again', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  const bytes = randomBytes(2 * MIB)
  const { id } = await it.uploads.create({ path: '/x', sizeBytes: bytes.length })
  const half = sent(bytes.subarray(0, MIB), lost)
  await expect(it.uploads.append(id, 0, half, { signal })).rejects.toBe(lost)
  await it.stop()
  it = await world.start()
  await it.placementSync.settled()
  expect(await collected(it, { all: true })).toBeGreaterThan(0)
  expect(await it.uploads.state(id)).toMatchObject({ storedBytes: 0 })
  await it.uploads.append(id, 0, sent(bytes), { signal })
  expect((await contentOf(it, '/x')).equals(bytes)).toBe(true)
})

test('a client that vanished is given up after a minute', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const hanging = (async function* () {
    yield Buffer.from('x')
    await new Promise(() => {})
  })()
  const body = new InterruptibleBody(hanging, 10, signal)
  const pieces = collect(body)
  await vi.advanceTimersByTimeAsync(SILENCE_MS)
  expect(await pieces).toHaveLength(1)
  expect(body.failure).toMatchObject({ error: { code: 'DEADLINE_EXCEEDED' } })
})

test('slow clients keep no memory from others', async () => {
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

test('a request that hangs is ended by the next one', async () => {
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

test('a file that could not be put is put when the client asks again', async () => {
  const world = await NamespaceWorld.create()
  const { uploads } = await world.start()
  const { id } = await uploads.create({ path: '/x', sizeBytes: 1, version: 0 })
  const error = new DpsError('UNAVAILABLE', 'no quorum')
  world.metadata.failure = ({ type }) => (type === 'put' ? { error, applied: false } : undefined)
  await expect(uploads.append(id, 0, sent(Buffer.from('x')), { signal })).rejects.toBe(error)
  await expect(uploads.state(id)).rejects.toBe(error)
  world.metadata.failure = () => undefined
  expect(await uploads.state(id)).toMatchObject({ put: { path: '/x' } })
})

test('of too many uploads, the party with the most loses its oldest, also after a restart', async () => {
  const world = await NamespaceWorld.create()
  world.uploadLimits = { uploadsMax: 5 }
  const before = await world.start()
  const ids: string[] = []
  for (const party of ['ann', 'bob', 'eve', 'eve', 'eve', 'eve', 'eve']) {
    world.laterMs += 1000
    ids.push((await before.uploads.create({ path: '/x', sizeBytes: 1, party })).id)
  }
  await before.stop()
  const { uploads } = await world.start()
  await uploads.tidy()
  const found = await Promise.allSettled(ids.map((id) => uploads.pathOf(id)))
  const kept = found.map(({ status }) => status === 'fulfilled')
  expect(kept).toEqual([true, true, false, false, true, true, true])
})

test('an upload ends when it is removed, or was silent for a day', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  const begin = async () => {
    const { id } = await it.uploads.create({ path: '/x', sizeBytes: 2 })
    const half = it.uploads.append(id, 0, sent(Buffer.from('x'), lost), { signal })
    await expect(half).rejects.toBe(lost)
    return id
  }
  const removed = await begin()
  await it.uploads.remove(removed)
  await expect(it.uploads.state(removed)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  const silent = await begin()
  await it.stop()
  world.laterMs = 25 * 3_600_000
  it = await world.start()
  const leases = () => it.references.suspendedLeases().map(({ subject }) => subject)
  expect(leases()).toEqual(['/x'])
  await it.uploads.start()
  await expect.poll(leases).toEqual([])
  await expect(it.uploads.state(silent)).rejects.toMatchObject({ code: 'NOT_FOUND' })
})
