/** Whole nodes: their space adds up, and a full one refuses writes and keeps the past. */
import { readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { loadSettings } from '../src/config/index.js'
import { ApiClient } from '../src/gateway/index.js'
import { createNode } from '../src/node/index.js'
import { collect, pieces } from './files/support.js'
import { MIB, randomBytes } from './support/data.js'
import { startPeer, startPeers } from './support/nodes.js'
import { canMount, fillWith, smallDisk } from './support/small-disk.js'
import { cleanUp, eventually, tempDir } from './support/temp.js'

const put = (client: ApiClient, path: string, mib: number, seed: number, options = {}) =>
  collect(client.put(pieces(randomBytes(mib * MIB, seed), MIB), path, options))

async function partsOf(client: ApiClient): Promise<[string, number][]> {
  const { space = {} } = await client.node.status({})
  return Object.entries(space).filter((part): part is [string, number] => part[0].endsWith('Bytes'))
}

/** The parts with at least 1 MiB, in MiB. */
async function spaceOf(client: ApiClient) {
  const parts = (await partsOf(client)).map(
    ([name, bytes]) => [name, Math.floor(bytes / MIB)] as const,
  )
  return Object.fromEntries(parts.filter(([name, mib]) => mib > 0 && name !== 'ballastBytes'))
}

test('space: a full node refuses writes, says what takes the space, and has room after the advised command', async () => {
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

test('space: a file that was read through a node is cache there, and garbage on all nodes once it is deleted', async () => {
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

test.runIf(canMount())(
  'space: rm, trash empty and gc work at 0 bytes free, without a restart',
  async () => {
    const disk = smallDisk(80 * MIB)!
    const dataDir = join(disk, 'node')
    const flags = {
      'node.mode': 'local_only',
      'api.listen': '127.0.0.1:0',
      'store.reserve': MIB,
      'log.level': 'error',
    }
    const node = await createNode(await loadSettings({ dataDir, flags, env: {} }))
    cleanUp(() => node.stop())
    await node.start()
    const client = new ApiClient(node.api)
    cleanUp(() => client.close())
    await put(client, '/big', 10, 1)
    // The node itself writes none on so small a disk.
    writeFileSync(join(dataDir, 'disk', 'ballast'), Buffer.alloc(48 * MIB))
    fillWith(join(disk, 'other'))
    // More than the last blocks of the logs can take.
    for (let n = 0; n < 30; n++)
      await client.namespace.mkdir({ path: `/${String(n).padEnd(250, 'x')}` })
    await client.namespace.removePath({ path: '/big' })
    await client.versions.emptyTrash({})
    await collect(client.content.collect({}))
    await expect.poll(() => spaceOf(client)).toEqual({})
  },
)
