import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { LevelChunkStoreInit } from '../../src/store/index.js'
import { chunkStoreSuite } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { damageOnDisk, openStore } from './level-support.js'

chunkStoreSuite('memory', async () => {
  const store = new MemoryChunkStore()
  return { store, damage: async (digest) => store.damage(digest), close: async () => {} }
})

chunkStoreSuite('level', () => onDisk({}))
chunkStoreSuite('level, in small volumes', () => onDisk({ layout: { volumeBytes: 20_000 } }))

async function onDisk(init: Partial<LevelChunkStoreInit>) {
  const path = await mkdtemp(join(tmpdir(), 'dps-store-'))
  let store = await openStore(path, init)
  // Damage can only be done while the store is closed, so `store` is replaced by one that opens
  // the disk again.
  const under = {
    get store() {
      return current
    },
    damage: async (digest: Uint8Array) => {
      const [info] = await store.info([digest])
      await store.stop()
      await damageOnDisk(path, digest, info!.sequence)
      store = await openStore(path, init)
    },
    close: async () => {
      await store.stop()
      await rm(path, { recursive: true })
    },
  }
  const current = new Proxy({} as typeof store, {
    get: (_, name) => {
      const value = Reflect.get(store, name, store)
      return typeof value === 'function' ? value.bind(store) : value
    },
  })
  return under
}
