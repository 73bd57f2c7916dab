// @module-tag full
/** A whole node on a small file system of its own, which only root can mount. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/index.js'
import { createNode } from '../../src/node/index.js'
import { MIB } from '../support/data.js'
import { collect } from '../support/files.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { put, spaceOf } from '../support/space.js'
import { cleanUp } from '../support/temp.js'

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
