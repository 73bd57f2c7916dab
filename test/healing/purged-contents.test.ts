// @module-tag slow
/** A purge that can't be finished at once, with a whole node in this process. */
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { keptChunks } from '../../src/client/index.js'
import { PurgedContents } from '../../src/healing/index.js'
import { ChunkIndex } from '../../src/store/chunks/chunk-index.js'
import { LevelChunkStore } from '../../src/store/index.js'
import { hasBytes } from '../store/level-support.js'
import { all, randomChunk } from '../support/chunk-store-suite.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

async function withSecret() {
  const peer = await startPeer('purge')
  const secret = randomChunk(100)
  await peer.client.put(secret.bytes, '/secret')
  const isOnDisk = () => hasBytes(join(peer.dataDir, 'disk'), secret)
  // LevelDB may delete a file meanwhile.
  const isErased = () =>
    Promise.resolve()
      .then(isOnDisk)
      .then(
        (is) => !is,
        () => false,
      )
  expect(await isErased()).toBe(false)
  return { ...peer, isErased }
}

async function warningOf({ client }: Pick<LocalPeer, 'client'>): Promise<string | undefined> {
  const { health } = await client.node.status({})
  return health?.problems.find(({ message }) => message.startsWith('data from purged files'))
    ?.message
}

test('an incomplete purge is reported by the health check, and continues after a restart', async () => {
  const it = await withSecret()
  const spy = vi
    .spyOn(LevelChunkStore.prototype, 'reclaim')
    .mockResolvedValue({ reclaimedBytes: 0 })
  cleanUp(() => spy.mockRestore())
  await it.client.history.purge({ path: '/secret' })
  await eventually('the health warns', async () =>
    (await warningOf(it))?.includes('not been rewritten'),
  )
  await it.node.stop()
  spy.mockRestore()
  await startPeer('purge', {}, it.dataDir)
  await eventually('the bytes are gone', it.isErased)
})

test('a purge erases what an interrupted upload has saved, even under an earlier name', async () => {
  const { client, dataDir } = await withSecret()
  const chunk = randomChunk(256 * 1024)
  const draft = { path: '/secret', name: '' }
  async function* parts() {
    yield Buffer.concat([chunk.bytes, randomChunk(3_000_000).bytes])
    await eventually('the draft exists', () =>
      client.namespace.statPath({ path: '/.s3-uploads' }).then(Boolean, () => false),
    )
    throw new Error('the line is cut')
  }
  const putting = all(client.putParts(parts(), draft.path, { draft: '', sizeBytes: 9_000_000 }))
  await expect(putting).rejects.toThrow('the line is cut')
  expect((await keptChunks(client, draft, {})).indexes.size).toBeGreaterThan(0)
  const isOnDisk = async () =>
    hasBytes(join(dataDir, 'disk'), { ...chunk, bytes: chunk.bytes.subarray(0, 100) })
  expect(await isOnDisk()).toBe(true)
  await client.namespace.move({ from: '/secret', to: '/renamed' })
  await client.history.purge({ path: '/renamed' })
  expect((await keptChunks(client, draft, {})).indexes.size).toBe(0)
  await eventually('the bytes are gone', async () => !(await isOnDisk().catch(() => true)))
})

test('a purge waits for an offline disk', async () => {
  const it = await withSecret()
  const [path, aside] = [tempDir(), join(tempDir(), 'aside')]
  await it.client.disks.addDisk({ path, capacityBytes: 2 ** 30 })
  await it.node.stop()
  renameSync(path, aside)
  const peer = await startPeer('purge', {}, it.dataDir)
  await peer.client.history.purge({ path: '/secret' })
  await eventually('the health warns', async () => (await warningOf(peer))?.includes(path))
})

test('a purge erases the records that an index repair has resurrected', async () => {
  const it = await withSecret()
  const spy = vi.spyOn(ChunkIndex.prototype, 'isEmptied').mockResolvedValueOnce(false)
  cleanUp(() => spy.mockRestore())
  await it.client.history.purge({ path: '/secret' })
  await eventually('the bytes are gone', it.isErased)
  expect(spy).toHaveBeenCalledTimes(2)
})

test("a collection that runs before the purge's own also erases the data", async () => {
  const spy = vi.spyOn(PurgedContents.prototype, 'start').mockResolvedValue()
  cleanUp(() => spy.mockRestore())
  const it = await withSecret()
  await it.client.history.purge({ path: '/secret' })
  await eventually('the bytes are gone', async () => {
    await all(it.client.content.collect({}))
    return it.isErased()
  })
})
