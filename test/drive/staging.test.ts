// @module-tag full
/** Open files move on into the cluster when this node has little room for their changes. */

import { expect, test } from 'vitest'
import { DpsError, UPLOADS_FOLDER } from '../../src/base/index.js'
import type { OpenFile } from '../../src/drive/open/open-file.js'
import { entryIn, ROOT_DIRECTORY, versionsAt } from '../../src/metadata/index.js'
import { generator } from '../metadata/random.js'
import { MIB, randomBytes } from '../support/data.js'
import { bytesAt, collected, NamespaceWorld, putBytes } from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'
import { eventually } from '../support/temp.js'

const NEW = { client: 'test', owner: 'me', canWrite: true, create: true }

/** A node that stages 2 MiB. With other holders, it keeps no segments itself. */
async function smallNode(holders: number) {
  const world = await NamespaceWorld.create()
  if (holders > 0) world.addHolders(holders)
  if (holders > 0) world.self.freeBytes = 0
  const stats = world.store.stats.bind(world.store)
  world.store.stats = async () => ({ ...(await stats()), usedBytes: 0, leftBytes: 16 * MIB })
  const partFolders = () =>
    entryIn(world.metadata.state, ROOT_DIRECTORY, UPLOADS_FOLDER)?.entries ?? 0
  return { world, partFolders, node: await world.start() }
}

async function store(file: OpenFile, offset: number, bytes: Uint8Array): Promise<void> {
  await file.write(offset, [{ length: bytes.length, bytes }])
  await file.flush()
}

test("staging: an open file's data is moved off this disk, and others see it only after the commit", async () => {
  const { world, node, partFolders } = await smallNode(3)
  const bytes = Buffer.from(randomBytes(15 * MIB, 1))
  const { handle } = await node.editing.open('/a', NEW)
  const { file } = handle.named
  for (const mib of [12, 0, 6, 3, 9])
    await store(file, mib * MIB, bytes.subarray(mib * MIB, (mib + 3) * MIB))
  await eventually('the disk is free', async () => {
    await collected(node)
    return (await world.store.stats()).bytes < MIB
  })
  expect(partFolders()).toBe(1)
  await expect(node.namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  expect(bytes.subarray(MIB, 4 * MIB).equals(await file.read(MIB, 3 * MIB))).toBe(true)
  await file.write(MIB + 5, [
    { length: 9, bytes: bytes.fill(7, MIB + 5, MIB + 14).subarray(MIB + 5, MIB + 14) },
  ])
  await node.editing.close(handle)
  await eventually('the hidden file is gone', () => partFolders() === 0)
  await (await placedBlocks(world)).expectFile((await node.namespace.stat('/a')).cid!, bytes)
})

test('staging: changes stay on this disk while the cluster rejects them', async () => {
  const { world, node } = await smallNode(0)
  const bytes = randomBytes(6 * MIB, 1)
  const { handle } = await node.editing.open('/a', NEW)
  const error = new DpsError('UNAVAILABLE', 'no quorum')
  world.metadata.failure = ({ type }) => (type === 'put' ? { error, applied: false } : undefined)
  await store(handle.named.file, 0, bytes)
  await collected(node)
  world.metadata.failure = () => undefined
  await node.editing.close(handle)
  expect((await bytesAt(node, '/a')).equals(bytes)).toBe(true)
})

test('staging: after a crash, the file has its old version, and the hidden file is removed', async () => {
  const { world, node, partFolders } = await smallNode(0)
  await putBytes(node, '/a', Buffer.from('old'))
  const { handle } = await node.editing.open('/a', NEW)
  await store(handle.named.file, 0, randomBytes(6 * MIB, 1))
  world.metadata.failure = () => ({ error: new DpsError('UNAVAILABLE', 'dead'), applied: false })
  await node.stop()
  expect(partFolders()).toBe(1)
  world.metadata.failure = () => undefined
  const next = await world.start()
  await eventually('the hidden file is gone', () => partFolders() === 0)
  expect(String(await bytesAt(next, '/a'))).toBe('old')
})

test("staging: ranges of several files that this node doesn't hold are copied without being fetched", async () => {
  const { world, node } = await smallNode(3)
  const sources = [1, 2].map((seed) => randomBytes(6 * MIB + 5, seed))
  for (const [at, bytes] of sources.entries()) {
    const { handle } = await node.editing.open(`/${at}`, NEW)
    await store(handle.named.file, 0, bytes)
    await node.editing.close(handle)
  }
  await eventually('the disk is free', async () => {
    await collected(node)
    return (await world.store.stats()).bytes < MIB
  })
  let requests = 0
  world.onRequest = () => requests++
  const { handle } = await node.editing.open('/both', NEW)
  const { file } = handle.named
  for (const at of sources.keys()) {
    const source = (await node.editing.open(`/${at}`, NEW)).handle
    await file.copyFrom(source.named.file, 0, file.sizeBytes, 7 * MIB)
    await node.editing.close(source)
  }
  await node.editing.close(handle)
  expect(requests).toBeLessThan(5)
  const { cid } = await node.namespace.stat('/both')
  await (await placedBlocks(world)).expectFile(cid!, Buffer.concat(sources))
})

test('staging: a copied range survives when its source is committed again before the copy is', async () => {
  const { world, node } = await smallNode(0)
  const [source, copy] = await Promise.all(
    ['/a', '/b'].map(async (path) => (await node.editing.open(path, NEW)).handle),
  )
  const save = async (bytes) => {
    await source.named.file.write(0, [{ length: bytes.length, bytes }])
    await node.editing.sync(source)
    await collected(node)
  }
  const bytes = randomBytes(MIB, 1)
  source.named.file.resize(8 * MIB)
  await save(bytes)
  await copy.named.file.copyFrom(source.named.file, 0, 0, MIB)
  await save(randomBytes(MIB, 2))
  // Without this version, only the running transaction would keep the chunks, for a moment.
  const place = { directoryId: ROOT_DIRECTORY, names: ['a'] }
  expect(await versionsAt(world.metadata.state, place, { limit: 9 })).toHaveLength(1)
  await node.editing.close(copy)
  await (await placedBlocks(world)).expectFile((await node.namespace.stat('/b')).cid!, bytes)
  expect(source.named.file.isLent).toBe(false)
})

test.each([
  { seed: 1, holders: 0 },
  { seed: 2, holders: 3 },
])(
  'staging: random changes to two files preserve their content (%j)',
  async ({ seed, holders }) => {
    const random = generator(seed)
    const { world, node } = await smallNode(holders)
    const { editing } = node
    const files = await Promise.all(
      ['/a', '/b'].map(async (path) => {
        const { handle } = await editing.open(path, NEW)
        handle.named.file.resize(8 * MIB)
        return { path, handle, file: handle.named.file, bytes: Buffer.alloc(8 * MIB) }
      }),
    )
    const running: Promise<unknown>[] = []
    for (let step = 0; step < 120; step++) {
      const { handle, file, bytes } = files[random(2)]!
      const [from, offset, length] = [random(6 * MIB), random(6 * MIB), 1 + random(2 * MIB)]
      const operation = random(10)
      if (operation < 4) {
        const added = randomBytes(length, step)
        bytes.set(added, offset)
        await file.write(offset, [{ length, bytes: added }])
        running.push(file.flush())
      } else if (operation === 4) {
        const source = files[random(2)]!
        source.bytes.copy(bytes, offset, from, from + length)
        await file.copyFrom(source.file, from, offset, length)
      } else if (operation === 5) running.push(editing.sync(handle))
      else if (operation < 8) await collected(node)
      else {
        await Promise.all(running.splice(0))
        await collected(node)
        expect(bytes.subarray(from, from + length).equals(await file.read(from, length))).toBe(true)
      }
    }
    await Promise.all(running)
    for (const { path, handle, bytes } of files) {
      await editing.close(handle)
      await collected(node)
      await (await placedBlocks(world)).expectFile((await node.namespace.stat(path)).cid!, bytes)
    }
  },
)
