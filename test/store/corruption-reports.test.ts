import { expect, test, vi } from 'vitest'
import { LevelChunkStore } from '../../src/store/index.js'
import { randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { damageOnDisk, openStore } from './level-support.js'

test('corruption: a chunk that two readers find at the same time is reported once', async () => {
  const [path, chunk] = [tempDir(), randomChunk()]
  const before = await openStore(path)
  await before.put([chunk])
  await before.barrier()
  const [info] = await before.info([chunk.digest])
  await before.stop()
  await damageOnDisk(path, chunk.digest, info!.sequence)

  const onCorruption = vi.fn()
  const store = new LevelChunkStore({ onCorruption }, { path, ballastBytes: 0 })
  await store.start()
  cleanUp(() => store.stop())
  await Promise.allSettled([store.get(chunk.digest), store.get(chunk.digest)])
  expect(onCorruption).toHaveBeenCalledOnce()
})
