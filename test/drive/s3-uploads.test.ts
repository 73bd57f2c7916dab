/** Uploads of S3: in parts, and of many small objects. */

import { expect, test, vi } from 'vitest'
import { DpsError, UPLOADS_FOLDER } from '../../src/base/index.js'
import { Buckets, type MultipartUpload, type ObjectDetails } from '../../src/drive/index.js'
import { ROOT_DIRECTORY, statEntry, transactions } from '../../src/metadata/index.js'
import { randomBytes } from '../content/support.js'
import { collect, pieces } from '../support/files.js'
import { collected, NamespaceWorld, SELF } from '../support/namespace.js'

const MIB = 1024 * 1024
const none = new Map<string, string>()
const details = (etag = ''): ObjectDetails => ({ etag, headers: none, metadata: none, tags: none })

/** Begins an upload with two parts. `onCommit` runs when the object is about to be committed. */
async function startUpload(
  onCommit?: (upload: MultipartUpload, buckets: Buckets) => Promise<unknown>,
) {
  const world = await NamespaceWorld.create()
  const node = await world.start()
  const { metadata } = world
  const buckets = new Buckets({
    metadata: metadata as never,
    namespace: node.namespace,
    files: node.files,
    peerId: SELF,
  })
  await buckets.create('backups')
  const place = { bucket: 'backups', key: 'a' }
  const id = await buckets.multipart.create({ ...place, details: details() })
  const upload = (await buckets.multipart.find(id, place))!
  const parts = [randomBytes(5 * MIB, 1), randomBytes(MIB, 2)]
  const put = (number: number, bytes: Uint8Array) =>
    buckets.multipart.putPart(upload, number, pieces(bytes, MIB), {
      details: () => details('00'.repeat(16)),
    })
  for (const [at, part] of parts.entries()) await put(at + 1, part)
  const complete = async () => {
    const stored = await buckets.multipart.parts(upload, {})
    const place = { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER, id] }
    const { directoryId } = statEntry(metadata.state, place)
    // The leader does this soon after a folder is removed.
    const prune = async () => {
      const names = ['00001', '00002', 'about']
      await metadata.execute({ type: 'prune', directoryId: directoryId!, names })
      await collected(node)
    }
    let isWriting = false
    vi.spyOn(world.store, 'barrier').mockImplementationOnce(async () => {
      isWriting = true
    })
    metadata.quorum = async () => {
      if (!onCommit || !isWriting) return
      isWriting = false
      await onCommit(upload, buckets)
      await prune()
    }
    await buckets.complete(upload, stored)
    await prune()
  }
  const read = async () => {
    await collected(node)
    const { content: object } = await buckets.open('backups', 'a')
    const bytes = Buffer.concat(await collect(object.stream()))
    object.close()
    return bytes
  }
  return { node, metadata, put, complete, read, bytes: Buffer.concat(parts) }
}

test('no object is created if its parts are freed while the upload is being completed', async () => {
  const { complete, read } = await startUpload((upload, { multipart }) => multipart.abort(upload))
  await expect(complete()).rejects.toMatchObject({ code: 'UNAVAILABLE', reason: 'CONTENT_GONE' })
  await expect(read()).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('a part is kept until its replacement is committed, and then leaves nothing in the trash', async () => {
  const { metadata, put, complete, read, bytes } = await startUpload()
  const error = new Error('no quorum')
  await put(2, bytes.subarray(5 * MIB))
  expect(metadata.state.keys('v/')).toEqual([])
  metadata.failure = ({ type }) => (type === 'put' ? { error, applied: false } : undefined)
  await expect(put(2, randomBytes(100, 3))).rejects.toThrow('no quorum')
  metadata.failure = () => undefined
  await complete()
  expect((await read()).equals(bytes)).toBe(true)
})

test("an upload completes even if its parts' segments were rewritten before the commit", async () => {
  const { metadata, complete, read, bytes } = await startUpload()
  metadata.failure = ({ type }) => {
    if (type !== 'put') return undefined
    metadata.failure = () => undefined
    return {
      error: new DpsError('UNAVAILABLE', 'gone', { reason: 'CONTENT_GONE' }),
      applied: false,
    }
  }
  await complete()
  expect((await read()).equals(bytes)).toBe(true)
})

test('an object keeps its bytes if the upload has ended', async () => {
  const { complete, read, bytes, node } = await startUpload()
  await complete()
  await node.namespace.past.empty({ all: true })
  expect((await read()).equals(bytes)).toBe(true)
})

test('listing a large upload shows parts that another node has stored or replaced', async () => {
  const world = await NamespaceWorld.create()
  const { namespace, files } = await world.start()
  const { metadata } = world
  const [here, other] = [1, 2].map(
    () => new Buckets({ metadata: metadata as never, namespace, files, peerId: SELF }),
  ) as [Buckets, Buckets]
  await here.create('backups')
  const place = { bucket: 'backups', key: 'a' }
  const id = await here.multipart.create({ ...place, details: details() })
  const upload = (await here.multipart.find(id, place))!
  const put = ({ multipart }: Buckets, number: number, sizeBytes: number) =>
    multipart.putPart(upload, number, pieces(randomBytes(sizeBytes, number), MIB), {
      details: () => details('00'.repeat(16)),
    })
  const sizes = async () => {
    const parts = await here.multipart.parts(upload, { after: 99 })
    return parts.map(({ number, sizeBytes }) => `${number}: ${sizeBytes}`)
  }
  await Promise.all(Array.from({ length: 101 }, (_, at) => put(here, at + 1, 1)))
  expect(await sizes()).toEqual(['100: 1', '101: 1'])

  await put(other, 101, 2)
  await put(other, 9_999, 3)
  expect(await sizes()).toEqual(['100: 1', '101: 2', '9999: 3'])

  // A node that gets a snapshot isn't told which entries have changed.
  const applied = vi.spyOn(metadata, 'applied').mockImplementation(() => {})
  await put(other, 101, 4)
  applied.mockRestore()
  metadata.replaced()
  expect(await sizes()).toEqual(['100: 1', '101: 4', '9999: 3'])
})

test('many small objects share commands, and leave one spare transaction', async () => {
  const world = await NamespaceWorld.create()
  const { namespace, files } = await world.start()
  const { metadata } = world
  const buckets = new Buckets({ metadata: metadata as never, namespace, files, peerId: SELF })
  await buckets.create('logs')
  const putFive = async (client: number) => {
    for (let n = 0; n < 5; n++) {
      const bytes = pieces(randomBytes(100, 5 * client + n), MIB)
      await buckets.put('logs', `${client}/${n}`, bytes, { details })
    }
  }
  await Promise.all(Array.from({ length: 20 }, (_, client) => putFive(client)))
  const count = (wanted: string) => metadata.commands.filter(({ type }) => type === wanted).length
  expect(count('openTransaction')).toBe(2)
  expect(count('put')).toBeLessThan(20)
  expect(await collect(transactions(metadata.state))).toHaveLength(1)
  const all = { prefix: '', delimiter: '', after: '', limit: 1000 }
  expect((await buckets.keys('logs', all)).items).toHaveLength(100)
})

test('a folder being removed as an empty bucket keeps an object that arrives concurrently', async () => {
  const world = await NamespaceWorld.create()
  const { namespace, files } = await world.start()
  const buckets = new Buckets({ metadata: world.metadata as never, namespace, files, peerId: SELF })
  await namespace.mkdir('/folder')
  vi.spyOn(buckets.versions, 'list').mockImplementationOnce(async () => {
    await namespace.putFile(pieces(randomBytes(1, 1), MIB), '/folder/late')
    return { items: [] } as never
  })
  await expect(buckets.remove('folder')).rejects.toMatchObject({ code: 'ABORTED' })
  expect(await namespace.stat('/folder/late')).toMatchObject({ sizeBytes: 1 })
})
