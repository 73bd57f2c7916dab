// @module-tag full
/** A whole node on a small file system of its own, which only root can mount. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/index.js'
import { createNode } from '../../src/node/index.js'
import { dataDirFixture } from '../format/fixtures.js'
import { MIB } from '../support/data.js'
import { collect } from '../support/files.js'
import { startPeer } from '../support/nodes.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { put, spaceOf } from '../support/space.js'
import { cleanUp } from '../support/temp.js'
import { levelOf } from '../support/updates.js'

test.runIf(canMount())(
  'space: rm, trash empty and gc work at 0 bytes free, without a restart',
  async () => {
    const disk = smallDisk(128 * MIB)!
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
    const ballast = () => statSync(join(dataDir, 'disk', 'ballast')).size
    await expect.poll(ballast).toBe(48 * MIB)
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

test.runIf(canMount())(
  'space: an old drive on a full disk raises its feature level, so that files can be deleted',
  async () => {
    const disk = smallDisk(128 * MIB)!
    const dataDir = join(disk, 'node')
    mkdirSync(dataDir)
    execFileSync('tar', ['-xzf', dataDirFixture(6), '-C', dataDir])
    // The fixture leaves out the ballast file, which its release also kept.
    writeFileSync(join(dataDir, 'disk', 'ballast'), Buffer.alloc(48 * MIB, 'ballast'))
    fillWith(join(disk, 'other'))
    expect(levelOf({ dataDir })).toBe(1)

    const { client } = await startPeer('old', { 'node.mode': 'local_only' }, dataDir)
    await expect(put(client, '/big', 60, 1)).rejects.toThrow('is full')
    await client.namespace.removePath({ path: '/letters/a.txt' })
    await client.versions.emptyTrash({ all: true, force: true })
    await collect(client.content.collect({}))
    await expect(client.namespace.statPath({ path: '/letters/a.txt' })).rejects.toThrow()
    expect(levelOf({ dataDir })).toBe(FEATURE_LEVEL)
  },
)
