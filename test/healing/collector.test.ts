import { join } from 'node:path'
import { expect, test } from 'vitest'
import { cidOf } from '../../src/content/index.js'
import { type CollectEvent, Collector, type CollectorInit } from '../../src/healing/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { all, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

async function world(init: CollectorInit = {}) {
  const store = new MemoryChunkStore()
  const meta = await openMeta(join(tempDir(), 'meta'))
  cleanUp(() => meta.close())
  const references = new References({ meta, store })
  await references.start()
  const collector = new Collector({ store, references }, init)
  cleanUp(() => collector.stop())
  const [kept, dead] = [randomChunk(1000), randomChunk(2000)]
  await store.put([kept!, dead!])
  await references.pin(cidOf('chunk', kept!.digest))
  return { store, references, collector, kept: kept!, dead: dead! }
}

const summary = (events: readonly CollectEvent[]) => events.at(-1)

test('collect: frees unused chunks and reports how much', async () => {
  const { store, collector, kept, dead } = await world()
  const events = await all(collector.collect())
  expect(summary(events)).toEqual({
    type: 'summary',
    chunks: 1,
    bytes: 2000,
    reclaimedBytes: 2000,
    leased: [],
  })
  expect(events.at(-2)).toEqual({ type: 'progress', checked: 2, total: 2 })
  expect(await store.has([kept.digest, dead.digest])).toEqual([true, false])
})

test('collect: a dry run frees nothing', async () => {
  const { store, collector, dead } = await world()
  expect(summary(await all(collector.collect({ dryRun: true })))).toMatchObject({
    chunks: 1,
    bytes: 2000,
    reclaimedBytes: 0,
  })
  expect(await store.has([dead.digest])).toEqual([true])
})

test('collect: two concurrent runs both finish, and count each chunk once', async () => {
  const { collector } = await world()
  const runs = await Promise.all([all(collector.collect()), all(collector.collect())])
  const chunks = runs.map((events) => (summary(events) as { chunks: number }).chunks)
  expect(chunks.sort()).toEqual([0, 1])
})

test('collect: a caller that exits early stops the run, and the next run works', {
  tags: 'slow',
}, async () => {
  const { store, collector } = await world()
  for (let i = 0; i < 9000; i++) await store.put([newChunk(Buffer.from(`x ${i}`))])
  for await (const event of collector.collect()) {
    expect(event.type).toBe('progress')
    break
  }
  await all(collector.collect())
  expect((await store.stats()).chunks).toBe(1)
})

test('collect: an aborted run rejects with the reason', async () => {
  const { collector } = await world()
  const signal = AbortSignal.abort(new Error('no more'))
  await expect(all(collector.collect({ signal }))).rejects.toThrow('no more')
})

test('collect: background runs keep the newest cached chunks and free the oldest', {
  tags: 'slow',
}, async () => {
  const { store, collector, kept } = await world({ intervalMs: 20, cacheBytesMax: 70 * 1024 ** 2 })
  const bytes = new Uint8Array(4 * 1024 ** 2)
  const digests: Uint8Array[] = []
  for (let i = 0; i < 40; i++) {
    bytes[0] = i
    const chunk = newChunk(bytes)
    digests.push(chunk.digest)
    await store.put([chunk])
  }
  await collector.start()
  await eventually('the cache shrinks', async () => (await store.stats()).bytes < 75 * 1024 ** 2)
  await collector.stop()
  const here = await store.has(digests)
  expect(here.at(-1)).toBe(true)
  expect(here[0]).toBe(false)
  // The oldest chunks are freed first: every freed chunk is older than the remaining ones.
  expect(here.lastIndexOf(false)).toBeLessThan(here.indexOf(true))
  expect(await store.has([kept.digest])).toEqual([true])
})

test('collect: reports the space used by interrupted work, and frees it on request', async () => {
  const { store, references, collector, dead } = await world()
  const lease = await references.openLease({ ttlMs: 3_600_000, purpose: 'get', subject: 'c' })
  const [late] = [randomChunk(500)]
  await store.put([late], { lease })
  const space = { purpose: 'get', subject: 'c', chunks: 1, bytes: 500, untilMs: lease.expiresAt }
  expect(summary(await all(collector.collect({ all: true })))).toMatchObject({
    chunks: 1,
    leased: [{ ...space, isRunning: true }],
  })
  expect(await store.has([dead.digest, late.digest])).toEqual([false, true])
  await lease.suspend()
  // The lease doesn't cover chunks that are stored later.
  await store.put([randomChunk(700)])
  expect(summary(await all(collector.collect()))).toMatchObject({
    bytes: 700,
    leased: [{ ...space, isRunning: false }],
  })
  const dry = summary(await all(collector.collect({ all: true, dryRun: true })))
  expect(dry).toMatchObject({ bytes: 500, leased: [] })
  expect(summary(await all(collector.collect({ all: true })))).toMatchObject({ bytes: 500 })
  expect(references.suspendedLeases()).toEqual([])
})
