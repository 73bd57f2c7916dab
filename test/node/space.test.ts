/** Whole nodes: their space adds up, and a full one refuses writes and keeps the past. */
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { ApiClient } from '../../src/client/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { partsOf, put, spaceOf } from '../support/space.js'
import { eventually, tempDir } from '../support/temp.js'

test('space: a full node rejects writes, reports what uses the space, and has free space after the suggested command', {
  tags: 'slow',
}, async () => {
  const { client, dataDir } = await startPeer('a', { 'store.capacity': 64 * MIB })
  for (const seed of [1, 2, 3]) await put(client, '/f', 20, seed)
  await expect.poll(() => spaceOf(client)).toEqual({ filesBytes: 20, versionsBytes: 40 })
  await eventually('the parts add up to the size of the data directory', async () => {
    const parts = await partsOf(client)
    const stats = readdirSync(dataDir, { recursive: true }).map((name) =>
      statSync(join(dataDir, String(name)), { throwIfNoEntry: false }),
    )
    const onDisk = stats.reduce((sum, each) => sum + (each?.isFile() ? each.size : 0), 0)
    return parts.reduce((sum, [, bytes]) => sum + bytes, 0) === onDisk
  })
  await expect(put(client, '/f', 20, 4)).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: expect.stringMatching(/holds versions and trash 40\.\d MiB, files 20\.\d MiB/),
    hint: expect.stringContaining('dps-node trash empty --all'),
  })
  // Streams of the API send their errors themselves.
  const path = join(tempDir(), 'large')
  writeFileSync(path, randomBytes(20 * MIB, 5))
  const { dev, ino } = statSync(path, { bigint: true })
  const sources = [{ path, dev: String(dev), ino: String(ino) }]
  await expect(collect(client.content.publishPaths({ sources }))).rejects.toThrow(
    /holds versions and trash/,
  )
  await client.versions.emptyTrash({ all: true })
  await collect(client.content.collect({}))
  await put(client, '/f', 20, 4)
})

test('space: a file read through a node is cached there, and becomes garbage on all nodes once it is deleted', {
  tags: 'slow',
}, async () => {
  const peers = await startPeers(2)
  const [holder, reader] = peers.map(({ client }) => client) as [ApiClient, ApiClient]
  await put(holder, '/f', 3, 1, { policy: '1-copies' })
  await collect((await reader.downloadPath('/f')).body)
  await expect.poll(() => spaceOf(reader)).toEqual({ cacheBytes: 3 })
  await eventually('the dashboard of the other node shows it', async () => {
    for await (const { nodes } of holder.monitor.watchCluster({})) {
      return nodes.some(({ space }) => (space?.cacheBytes ?? 0) >= 3 * MIB)
    }
    return false
  })
  // The reader holds this file, and a lease of its upload that has ended.
  await put(holder, '/g', 2, 2)
  for (const path of ['/f', '/g']) await holder.namespace.removePath({ path })
  await holder.versions.emptyTrash({ all: true })
  for (const client of [holder, reader])
    await expect.poll(() => spaceOf(client)).toEqual({ garbageBytes: 5 })
})
