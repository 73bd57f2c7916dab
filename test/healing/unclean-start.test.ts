/** A node that was killed or lost its power frees nothing until all other members have reported. */
import { expect, test } from 'vitest'
import { Collector, UncleanStart } from '../../src/healing/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** A node of a cluster with `b` and `c`, which has a chunk that nothing needs. */
async function nodeWithGarbage() {
  const rows = new Map<string, Uint8Array>()
  const complete = new Set<string>()
  const members = new Set(['b', 'c'])
  const store = new MemoryChunkStore()
  const meta = await openMeta(tempDir())
  const references = new References({ meta, store })
  await references.start()
  cleanUp(async () => {
    await references.stop()
    await meta.close()
  })
  await store.put([newChunk(new Uint8Array(10))])
  const start = async (wasUnclean: boolean) => {
    const uncleanStart = new UncleanStart(
      {
        others: () => [...members],
        wasComplete: (peerId) => complete.has(peerId),
        table: {
          get: async (key) => rows.get(key),
          put: async (key, value) => void rows.set(key, value),
        },
      },
      { wasUnclean, waitMs: 0 },
    )
    await uncleanStart.start()
    return new Collector({ store, references, check: () => uncleanStart.check() })
  }
  return { store, complete, members, start }
}

async function collect(collector: Collector): Promise<void> {
  for await (const _ of collector.collect()) {
    // Only the result counts.
  }
}

test('collector: after an unclean shutdown, nothing is freed until the other nodes have their files', async () => {
  const { store, complete, members, start } = await nodeWithGarbage()
  const chunks = async () => (await store.stats()).chunks
  await expect(collect(await start(true))).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    message: expect.stringContaining('2 other nodes have not confirmed having all files'),
  })
  complete.add('b')
  // A clean stop in between changes nothing.
  const collector = await start(false)
  await expect(collect(collector)).rejects.toThrow('1 other node has not confirmed')
  expect(await chunks()).toBe(1)
  members.delete('c')
  await collect(collector)
  expect(await chunks()).toBe(0)
  complete.clear()
  await collect(await start(false))
})

test("collector: after a clean shutdown, it doesn't wait for other nodes", async () => {
  const { store, start } = await nodeWithGarbage()
  await collect(await start(false))
  expect((await store.stats()).chunks).toBe(0)
})
