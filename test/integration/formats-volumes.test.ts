// @module-tag slow
/**
 * A recorded disk with closed volumes can be read, changed and reclaimed. See
 * docs/internals/hacking.md#changing-the-format.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { ChunkStore, NewChunk } from '../../src/store/index.js'
import { FIXTURES } from '../format/fixtures.js'
import { hasBytes, openStore, volumesOf } from '../store/level-support.js'
import { all, newChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'

const SIZES = [100, 5000, 140_000]
/**
 * They were put in this order. Then the first was freed, the second purged, and the third
 * quarantined.
 */
const CHUNKS = Array.from({ length: 18 }, (_, i) =>
  newChunk(Buffer.alloc(SIZES[i % SIZES.length]!, `chunk ${i}, `)),
)
const [FREED, PURGED, QUARANTINED, ...KEPT] = CHUNKS as [
  NewChunk,
  NewChunk,
  NewChunk,
  ...NewChunk[],
]

async function expectChunks(store: ChunkStore, chunks: readonly NewChunk[]): Promise<void> {
  for (const { digest, bytes } of chunks) {
    expect(Buffer.compare((await store.get(digest))!.bytes, bytes)).toBe(0)
  }
}

test('format: recorded volumes are read, changed and reclaimed', async () => {
  const path = tempDir()
  execFileSync('tar', ['-xzf', join(FIXTURES, 'volumes-format-6.tar.gz'), '-C', path])
  const recorded = volumesOf(path)
  expect(recorded).toHaveLength(3)
  let store = await openStore(path)
  cleanUp(() => store.stop())
  await expectChunks(store, KEPT)
  const large = KEPT[2]!
  const part = await store.getPart(large.digest, { offset: 70_000, length: 9 })
  expect(Buffer.compare(part!, large.bytes.subarray(70_000, 70_009))).toBe(0)
  expect(await store.has([FREED.digest, PURGED.digest])).toEqual([false, false])
  expect(await all(store.corruptChunks())).toMatchObject([{ reason: 'recorded so' }])
  expect(await store.recount({ pace: async () => {} }), 'a count is wrong').toBe(false)
  expect([hasBytes(path, PURGED), store.unerased()]).toEqual([true, expect.anything()])

  const added = newChunk(Buffer.from('added'))
  await store.put([added])
  await store.reclaim()
  await store.stop()
  expect(hasBytes(path, PURGED)).toBe(false)
  const left = volumesOf(path).filter((volume) => recorded.includes(volume))
  expect(left, 'the one with the quarantined chunk, and the last').toEqual([
    recorded[0],
    recorded[2],
  ])
  store = await openStore(path)
  await expectChunks(store, [...KEPT, QUARANTINED, added])
})
