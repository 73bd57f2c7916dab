/** What a whole node keeps when `verify --repair` replaces its `meta/`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { createNode } from '../../src/node/index.js'
import { type MetaDb, openMeta } from '../../src/store/index.js'
import { all } from '../support/chunk-store-suite.js'
import { eventually, tempDir } from '../support/temp.js'

test('a repair of meta/ keeps the files and used invitations, and discards the scans of kept folders', async () => {
  const dataDir = tempDir()
  const flags = { 'node.mode': 'local_only', 'api.listen': '127.0.0.1:0', 'log.level': 'error' }
  const settings = await loadSettings({ dataDir, flags, env: {} })
  const withNode = async (work: (client: ApiClient) => Promise<unknown>, repair = false) => {
    const node = await createNode({ ...settings, offline: repair, repair })
    onTestFinished(() => node.stop())
    await node.start()
    const client = new ApiClient(node.api)
    await work(client).finally(() => client.close())
    await node.stop()
  }
  const withMeta = async <T>(work: (meta: MetaDb) => Promise<T>) => {
    const meta = await openMeta(join(dataDir, 'meta'))
    return work(meta).finally(() => meta.close())
  }
  const look = { atMs: Date.now(), id: 0, version: 0, folders: [], files: 9, sizeBytes: 9 }
  await withNode((client) => client.put({ text: 'text' }, '/file'))
  await withMeta(async (meta) => {
    await meta.put('!automatic-join!used', new Uint8Array(0))
    await meta.put('!durability!unclean', Uint8Array.of(1))
    await meta
      .sublevel('kept-folders')
      .put('/a', JSON.stringify({ ...look, position: { index: 0 } }))
  })
  writeFileSync(join(dataDir, 'meta', 'DAMAGED'), 'a test')

  await withNode(async () => {}, true)
  const keys = ['!automatic-join!used', '!durability!unclean', '!kept-folders!/a']
  const rows = await withMeta((meta) => meta.getMany(keys))
  expect(rows.map((row) => row && [...row])).toEqual([[], [1], []])

  await withNode(async (client) => {
    await eventually('a collection runs', () => all(client.content.collect({})))
    const { body } = await client.downloadPath('/file')
    expect(Buffer.concat(await all(body)).toString()).toBe('text')
  })
  const rowsIn = (name: string) => withMeta((meta) => meta.sublevel(name).keys().all())
  expect([await rowsIn('former'), await rowsIn('placed')]).toEqual([[], [expect.any(String)]])
})
