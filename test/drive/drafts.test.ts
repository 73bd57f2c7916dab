// @module-tag full
/** Drafts on the node's side. test/sync/uploads.test.ts has their senders. */
import { createHash, randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { UploadPart } from '../../src/api-protocol/index.js'
import { DpsError, memoryBudget, setMemoryBudget } from '../../src/base/index.js'
import { skipUploadedChunks } from '../../src/cli/namespace/file-parts.js'
import { AUTO_CHUNKING, fileChunks } from '../../src/content/index.js'
import { Quotas } from '../../src/drive/index.js'
import { Fetcher } from '../../src/read/fetch.js'
import { collect } from '../support/files.js'
import { bytesAt, collected, NamespaceWorld, type Process, putBytes } from '../support/namespace.js'
import { eventually, tempDir } from '../support/temp.js'

const MIB = 1024 * 1024
const lost = new DpsError('CANCELLED', 'the connection is lost')
const hashOf = (bytes: Uint8Array) => createHash('sha256').update(bytes).digest('hex')

interface Attempt {
  path?: string
  policy?: string
  /** After so many new bytes, `onCut` is awaited, and the source fails. */
  cutBytes?: number
  onCut?(): unknown
}

const listed = ({ namespace }: Process, path = '/a') =>
  namespace.uploads.listDraft(path, { sizeBytes: 0, draft: { name: 'n' } }, {})

/** One attempt, as `put` makes it. @returns the number of new bytes that the node has taken */
async function send(it: Process, bytes: Buffer, attempt: Attempt = {}): Promise<number> {
  const { path = '/a', policy = 'default', cutBytes = Infinity, onCut } = attempt
  const { token, chunks } = await listed(it, path)
  const kept = new Map(chunks.map(({ digest }, at) => [Buffer.from(digest).toString('base64'), at]))
  let sentBytes = 0
  async function* pieces() {
    for (let at = 0; at < bytes.length; at += 100_000) yield bytes.subarray(at, at + 100_000)
  }
  async function* parts(): AsyncGenerator<UploadPart> {
    for await (const part of skipUploadedChunks(pieces(), kept, AUTO_CHUNKING)) {
      if (sentBytes >= cutBytes) {
        await onCut?.()
        throw lost
      }
      if (part instanceof Uint8Array) sentBytes += part.length
      yield part
    }
  }
  const options = { policy, sizeBytes: bytes.length, draft: { name: 'n', token } }
  await collect(it.namespace.putParts(parts(), path, options)).catch((error) => {
    if (sentBytes < cutBytes) throw error
  })
  return sentBytes
}

async function draftBytes({ namespace }: Process): Promise<number> {
  const pages = await collect(namespace.list('/.s3-uploads', { folderSizes: true }))
  return pages.flat().reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

test.each(['default', '2+1'])(
  'an upload with policy %s that is interrupted ten times gets the same CID as a put, with at most 20 percent overhead',
  async (policy) => {
    const world = await NamespaceWorld.create()
    world.addHolders(2)
    const it = await world.start()
    const bytes = randomBytes(20 * MIB + 7)
    let sentBytes = 0
    for (let cut = 0; cut < 10; cut++)
      sentBytes += await send(it, bytes, { policy, cutBytes: 1.7 * MIB })
    await expect(it.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
    sentBytes += await send(it, bytes, { policy })
    expect(sentBytes).toBeLessThan(1.2 * bytes.length)
    expect(await draftBytes(it)).toBe(0)
    await collected(it)
    expect(hashOf(await bytesAt(it, '/a'))).toBe(hashOf(bytes))
    expect(`${(await it.namespace.stat('/a')).cid}`).toBe(`${await putBytes(it, '/b', bytes)}`)
  },
)

test('a node that exits without saving keeps the completed parts, even through garbage collection', async () => {
  const world = await NamespaceWorld.create()
  let it = await world.start()
  const bytes = randomBytes(24 * MIB)
  await send(it, bytes, { cutBytes: 3 * MIB })
  const onCut = async () => {
    await eventually('parts are saved', async () => (await draftBytes(it)) >= 13 * MIB)
    void it.namespace.stop()
  }
  await send(it, bytes, { cutBytes: 15 * MIB, onCut })
  await it.stop()
  it = await world.start()
  await collected(it)
  expect(await send(it, bytes)).toBeLessThanOrEqual(11 * MIB)
  expect(hashOf(await bytesAt(it, '/a'))).toBe(hashOf(bytes))
})

test('a file that changes between two attempts is stored with its new content, and its old parts are freed', async () => {
  const it = await (await NamespaceWorld.create()).start()
  const bytes = randomBytes(8 * MIB)
  for (let version = 0; version < 3; version++) {
    randomBytes(8 * MIB).copy(bytes)
    await send(it, bytes, { cutBytes: 4 * MIB })
    expect(await draftBytes(it)).toBe(4 * MIB)
  }
  bytes[MIB]! ^= 1
  expect(await send(it, bytes)).toBe(4.25 * MIB)
  expect(hashOf(await bytesAt(it, '/a'))).toBe(hashOf(bytes))
})

test('a draft counts against a quota, never causes a file to be rejected, and can be cancelled', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  const quotas = new Quotas(world.metadata as never)
  await it.namespace.mkdir('/q')
  await quotas.set('/q', 10 * MIB)
  await send(it, randomBytes(9 * MIB), { path: '/q/left', cutBytes: 7.1 * MIB })
  expect(await quotas.list()).toMatchObject([{ uploadBytes: 7 * MIB }])
  expect(
    (await it.namespace.list('/.s3-uploads')[Symbol.asyncIterator]().next()).value,
  ).toMatchObject([{ expiresAtMs: expect.any(Number) }])
  const bytes = randomBytes(9 * MIB)
  await send(it, bytes, { path: '/q/a' })
  expect(await quotas.cancelUploads('/q')).toBe(1)
  expect(await quotas.list()).toMatchObject([{ uploadBytes: 0, usedBytes: 9 * MIB }])
  expect(await listed(it, '/q/left')).toMatchObject({ chunks: [] })
  await collected(it)
  expect(hashOf(await bytesAt(it, '/q/a'))).toBe(hashOf(bytes))
})

test('a public file gets each part from its own holders, even if its draft had no space for the rest', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  await it.namespace.mkdir('/q')
  await new Quotas(world.metadata as never).set('/q', 8 * MIB)
  await send(it, randomBytes(5 * MIB), { path: '/q/left', cutBytes: 3 * MIB })
  const bytes = randomBytes(7 * MIB)
  const attempt = { path: '/q/a', policy: 'public' }
  for (let cut = 0; cut < 2; cut++) await send(it, bytes, { ...attempt, cutBytes: 2.4 * MIB })
  const parts = new Set((await listed(it, '/q/a')).chunks.map(({ source }) => `${source}`))
  const complete = vi.spyOn(Fetcher.prototype, 'complete')
  onTestFinished(() => complete.mockRestore())
  await send(it, bytes, attempt)
  expect(parts.size).toBeGreaterThan(1)
  expect(complete.mock.calls.map(([cid]) => `${cid}`)).toEqual(
    expect.arrayContaining([...parts].slice(1)),
  )
  expect(hashOf(await bytesAt(it, '/q/a'))).toBe(hashOf(bytes))
})

test('a draft is dropped when the disk is full, or when its chunks are lost', async () => {
  const world = await NamespaceWorld.create()
  const it = await world.start()
  const bytes = randomBytes(8 * MIB)
  await send(it, bytes, { cutBytes: 3 * MIB })
  const onCut = () => Promise.reject(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
  await send(it, bytes, { cutBytes: MIB, onCut })
  expect(await draftBytes(it)).toBe(0)

  await send(it, bytes, { cutBytes: 3 * MIB })
  world.store.damage((await listed(it)).chunks[1]!.digest)
  await expect(send(it, bytes)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  expect(await send(it, bytes)).toBe(bytes.length)
})

test('a stale list of a draft, and a chunk beyond its end, are rejected', async () => {
  const it = await (await NamespaceWorld.create()).start()
  const bytes = randomBytes(8 * MIB)
  await send(it, bytes, { cutBytes: MIB })
  const naming = (token: string, kept: number) => {
    const parts = (async function* () {
      yield { kept }
    })()
    return collect(
      it.namespace.putParts(parts, '/a', { sizeBytes: 1, draft: { name: 'n', token } }),
    )
  }
  const { token, chunks } = await listed(it)
  await expect(naming(token, chunks.length)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  await expect(naming('', 0)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
  await send(it, bytes, { cutBytes: MIB })
  await expect(naming(token, 0)).rejects.toMatchObject({ reason: 'CONTENT_GONE' })
})

test("a new user with a removed user's name does not inherit their drafts", async () => {
  const world = await NamespaceWorld.create()
  const { namespace } = await world.start()
  const user = { kind: 'user', id: 'mira', needs: 'write', skipsPathCheck: false } as const
  const upload = { sizeBytes: 8 * MIB, draft: { name: 'n' } }
  async function* parts() {
    yield randomBytes(3 * MIB)
    throw lost
  }
  const putting = namespace.putParts(parts(), '/a', upload, { caller: { ...user, version: 1 } })
  await expect(collect(putting)).rejects.toBe(lost)
  const chunksOf = async (version: number) =>
    (await namespace.uploads.listDraft('/a', upload, { caller: { ...user, version } })).chunks
  expect(await chunksOf(1)).not.toEqual([])
  expect(await chunksOf(2)).toEqual([])
})

test('a retried local put sends only the remaining data to the holders', async () => {
  const world = await NamespaceWorld.create()
  world.addHolders(1)
  const it = await world.start()
  const source = { path: join(tempDir(), 'image'), dev: '', ino: '' }
  const bytes = randomBytes(48 * MIB)
  fs.writeFileSync(source.path, bytes)
  fs.truncateSync(source.path, 257 * MIB)
  const { onStore } = world
  const stop = new AbortController()
  let sentBytes = 0
  world.onStore = (...request) => {
    for (const { bytes } of request[2]) sentBytes += bytes.length
    if (sentBytes > 20 * MIB) stop.abort(lost)
    return onStore(...request)
  }
  const put = (call = {}) => collect(it.namespace.putPath(source, '/a', {}, call))
  await expect(put({ signal: stop.signal })).rejects.toBe(lost)
  await put()
  expect(sentBytes).toBeLessThan(bytes.length + 3 * MIB)
  expect(await draftBytes(it)).toBe(0)
  const file = await it.namespace.open('/a')
  const read = await collect(file.stream({ length: bytes.length }))
  expect(hashOf(Buffer.concat(read))).toBe(hashOf(bytes))
  file.close()
})

test('lines that are appended to a file share its last chunk', async () => {
  const it = await (await NamespaceWorld.create()).start()
  await putBytes(it, '/log', randomBytes(MIB))
  for (let line = 0; line < 5; line++) {
    const { id, version, sizeBytes } = await it.namespace.stat('/log')
    const parts = (async function* () {
      yield* [{ offset: 0, length: sizeBytes }, Buffer.from('line\n')]
    })()
    await it.namespace.sync.upload({ path: '/log', parentId: 0, id, version }, parts, { pass: '' })
  }
  const { cid } = await it.namespace.stat('/log')
  const chunks = await collect(fileChunks(cid!, it.writes.loader(cid!)))
  expect(chunks.slice(4).map(({ sizeBytes }) => sizeBytes)).toEqual([25])
})

test('uploads that reference many chunks with few bytes share a budget, and leave capacity for other users', async () => {
  const budgetBytes = memoryBudget()
  setMemoryBudget(1)
  onTestFinished(() => setMemoryBudget(budgetBytes))
  const it = await (await NamespaceWorld.create()).start()
  await putBytes(it, '/a', randomBytes(4 * MIB))
  const { id, version } = await it.namespace.stat('/a')
  let drafts = 0
  const upload = async (name: string, parts: AsyncIterable<UploadPart>, sizeBytes = 0) => {
    const options = { pass: '', sizeBytes, party: { name }, draft: { name: `${drafts++}` } }
    const change = { path: '/a', parentId: 0, id, version }
    return (await it.namespace.sync.upload(change, parts, options)).outcomes[0]
  }
  let ranges = 0
  async function* repeated(times: number, atEnd?: () => Promise<void>) {
    if (times > 1) yield randomBytes(2 * MIB)
    for (ranges = 0; ranges < times; ranges++) yield { offset: 0, length: 4 * MIB }
    await atEnd?.()
    throw lost
  }
  const refused = { code: 'RESOURCE_EXHAUSTED' }
  expect(await upload('mira', repeated(1), 2 ** 40)).toMatchObject(refused)
  expect(await upload('mira', repeated(8000), 2 * MIB)).toMatchObject(refused)
  expect(await draftBytes(it), 'what has arrived is kept').toBeGreaterThan(MIB)
  const most = ranges
  expect(most).toBeGreaterThan(6000)
  const meanwhile = async () => {
    expect(await upload('mira', repeated(1), 2 ** 32)).toMatchObject(refused)
    expect(await upload('noah', repeated(1), 2 ** 32)).toBe(lost)
  }
  expect(await upload('mira', repeated(1, meanwhile), most * 3.8 * MIB)).toBe(lost)
})

test('a node with known data loss resumes an upload, but does not reuse a part it has lost', async () => {
  const world = await NamespaceWorld.create()
  world.self.hasLosses = true
  const it = await world.start()
  const bytes = randomBytes(8 * MIB)
  await send(it, bytes, { cutBytes: 3 * MIB })
  expect(await send(it, bytes)).toBe(5 * MIB)

  randomBytes(8 * MIB).copy(bytes)
  await send(it, bytes, { cutBytes: 3 * MIB })
  world.store.damage((await listed(it)).chunks[1]!.digest)
  expect(await listed(it)).toMatchObject({ chunks: [] })
})

test('a repeated put is rejected after a rollback, or if the file changes while it is being sent', async () => {
  const it = await (await NamespaceWorld.create()).start()
  const { position } = await it.namespace.sync.checkFolder('/')
  const put = (since: typeof position) => {
    const parts = (async function* () {
      await putBytes(it, '/a', Buffer.from('newer'))
      yield Buffer.from('mine')
    })()
    return collect(it.namespace.putParts(parts, '/a', { sizeBytes: 4, draft: { name: '' }, since }))
  }
  await expect(put({ ...position, index: position.index + 100 })).rejects.toThrow('rolled back')
  await expect(put(position)).rejects.toMatchObject({ code: 'ALREADY_EXISTS' })
  expect(`${await bytesAt(it, '/a')}`).toBe('newer')
})
