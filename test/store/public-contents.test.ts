import type { CID } from 'multiformats/cid'
import { expect, test, vi } from 'vitest'
import {
  cidOf,
  DirectoryTreeBuilder,
  digestOf,
  FileTreeBuilder,
  fixedChunking,
  sha256,
} from '../../src/content/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

const PATIENCE = { waitMs: 30_000 }

async function world() {
  const store = new MemoryChunkStore()
  const meta = await openMeta(tempDir())
  cleanUp(() => meta.close())
  const time = { nowMs: Date.now(), unconfirmedMs: 0 }
  const clock = {
    now: () => time.nowMs,
    confirmedNow: () => time.nowMs - time.unconfirmedMs,
    monotonicMs: () => performance.now(),
  }
  const start = async (serves = true) => {
    const references = new References({ meta, store, clock }, { serves })
    await references.start()
    cleanUp(() => references.stop())
    return references
  }
  /** Stores a file of one chunk. Returns the file's CID and the chunk's. */
  const file = async (text: string): Promise<CID[]> => {
    const chunk = newChunk(Buffer.from(text))
    await store.put([chunk])
    const builder = new FileTreeBuilder(fixedChunking(64 * 1024), async (block) => {
      await store.put([{ ...block, kind: 'manifest' }])
    })
    await builder.add(chunk.digest, text.length)
    return [(await builder.finish(sha256(Buffer.from(text)))).cid, cidOf('chunk', chunk.digest)]
  }
  const folder = async (cid: CID, sizeBytes: number): Promise<CID> => {
    const builder = new DirectoryTreeBuilder(async (block) => {
      await store.put([{ ...block, kind: 'manifest' }])
    })
    await builder.add({ name: 'f', kind: 'file', cid, sizeBytes })
    return (await builder.finish()).cid
  }
  return { store, meta, time, start, file, folder }
}

const arePublic = (references: References, cids: readonly CID[]) =>
  references.arePublic(cids.map(digestOf), PATIENCE)

test('public: chunks of pins, public placements and shared copies, and no others', async () => {
  const { start, file, folder } = await world()
  const references = await start()
  const [pinned, open, secret, copy] = [
    await file('pinned'),
    await file('open'),
    await file('secret'),
    await file('copy'),
  ]
  const above = await folder(pinned[0]!, 6)
  await references.pin(above)
  await references.place([open[0]!], { isPublic: true })
  await references.place([secret[0]!])
  await references.share([copy[0]!])
  const all = [above, ...pinned, ...open, ...copy]
  expect(await arePublic(references, all)).toEqual(all.map(() => true))
  expect(await arePublic(references, secret)).toEqual([false, false])

  await references.place([open[0]!], { isPublic: false })
  await references.place([secret[0]!], { isPublic: true })
  await references.unpin(above)
  await references.settle()
  expect(await arePublic(references, [...open, ...pinned])).toEqual([false, false, false, false])
  expect(await arePublic(references, secret)).toEqual([true, true])
})

test('public: missing counts are computed at startup', async () => {
  const { start, file } = await world()
  const old = await start(false)
  const [pinned, secret] = [await file('pinned'), await file('secret')]
  await old.pin(pinned[0]!)
  await old.place([secret[0]!])
  await old.settle()
  await old.stop()
  const references = await start()
  expect(await arePublic(references, [...pinned, ...secret])).toEqual([true, true, false, false])
})

test('a lookup waiting for the count aborts when it is cancelled or the node stops', async () => {
  const { start, file } = await world()
  // Without serving, the counting never begins.
  const references = await start(false)
  const digests = (await file('private')).map(digestOf)
  const caller = new AbortController()
  const waitMs = 3_600_000
  const cancelled = references.arePublic(digests, { waitMs, signal: caller.signal })
  const stopped = references.arePublic(digests, { waitMs })
  await references.arePublic(digests, { waitMs: 50 })

  caller.abort(new Error('cancelled'))
  await expect(cancelled).rejects.toThrow('cancelled')
  await Promise.all([expect(stopped).rejects.toThrow('the node is stopping'), references.stop()])
})

const HOUR_MS = 3_600_000

test('public: an expired pin is private at the next lookup, even after a sleep or a restart', async () => {
  const { start, file, folder, time } = await world()
  let references = await start()
  const [shared, later] = [await file('shared'), await file('later')]
  const brief = await folder(shared[0]!, 6)
  await references.pin(brief, { ttlMs: HOUR_MS })
  await references.share([brief])
  await references.pin(shared[0]!)
  await references.pin(later[0]!, { ttlMs: 2 * HOUR_MS })
  const cids = [brief, shared[1]!, later[1]!]
  expect(await arePublic(references, cids)).toEqual([true, true, true])
  time.nowMs += HOUR_MS
  expect(await arePublic(references, [brief])).toEqual([false])
  expect(await arePublic(references, cids)).toEqual([false, true, true])

  await references.stop()
  time.nowMs += HOUR_MS
  references = await start()
  expect(await arePublic(references, [later[1]!])).toEqual([false])
  time.nowMs -= 2 * HOUR_MS
  expect(await arePublic(references, cids)).toEqual([false, true, false])
  // Announcements are checked with this, and must survive until a new copy has been counted.
  expect(await references.mayBePublic(cids.map(digestOf))).toEqual([false, true, false])
  await references.share([brief])
  expect(await references.mayBePublic([digestOf(brief)])).toEqual([true])
})

test('public: a pin is served for as long as it is listed while the clock is in doubt', async () => {
  const { start, file, time } = await world()
  const references = await start()
  const [root] = (await file('brief')) as [CID]
  await references.pin(root, { ttlMs: HOUR_MS })
  time.nowMs += 2 * HOUR_MS
  time.unconfirmedMs = 2 * HOUR_MS
  expect(await references.pinOf(root)).toBeDefined()
  expect(await arePublic(references, [root])).toEqual([true])
  time.nowMs += HOUR_MS
  expect(await references.pinOf(root)).toBeUndefined()
  expect(await arePublic(references, [root])).toEqual([false])
})

test('public: an expired pin is private even if the disk refuses its removal', async () => {
  const { start, file, folder, time, meta } = await world()
  const references = await start()
  const [shared, own] = [await file('shared'), await file('own')]
  const brief = await folder(shared[0]!, 6)
  for (const cid of [brief, own[0]!]) await references.pin(cid, { ttlMs: HOUR_MS })
  await references.pin(shared[0]!)
  await references.settle()
  const refusing = vi.spyOn(meta, 'batch').mockImplementation(() => {
    throw new Error('no space left on device')
  })
  time.nowMs += HOUR_MS
  const cids = [brief, own[1]!, shared[1]!]
  expect(await arePublic(references, cids)).toEqual([false, false, true])

  refusing.mockRestore()
  await references.pin(own[0]!)
  time.nowMs += HOUR_MS
  expect(await arePublic(references, cids)).toEqual([false, true, true])
})
