// @module-tag full
/** The store of a host on a small file system of its own, which only root can mount. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { canMount, smallDisk } from '../support/small-disk.js'
import { eventually } from '../support/temp.js'
import { contentOf, key, names, openStore } from './host-store-support.js'

test.runIf(canMount())(
  'host store: new peers are remembered while the disk is full, and written later',
  async () => {
    const disk = smallDisk(64 * 2 ** 20)!
    const store = await openStore(disk)
    store.setPeers('self', async () => true)
    const filler = join(disk, 'filler')
    try {
      writeFileSync(filler, Buffer.alloc(64 * 2 ** 20))
    } catch {}
    const value = Buffer.alloc(4096, 1)
    const peers = names('/peers/', 6000)
    for (const name of peers) await store.put(key(name), value)
    await expect(store.flush()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    await expect(store.putProvider(['a'], 'stranger', 1)).rejects.toThrow()
    await store.putProvider(['a'], 'self', Date.now())
    await store.put(key('/peers/late'), value)
    expect(await store.get(key('/peers/late'))).toEqual(value)
    expect(await store.get(key(peers[0]!))).toEqual(value)

    rmSync(filler)
    await eventually('written', () =>
      store.flush().then(
        () => true,
        () => false,
      ),
    )
    await store.putProvider(['a'], 'stranger', Date.now())
    await store.close()
    const again = await openStore(disk)
    expect((await contentOf(again, '/peers')).size).toBe(6001)
    expect((await contentOf(again, '/dht/provider/a')).size).toBe(2)
  },
)
