import { expect, test, vi } from 'vitest'
import { cidOf, FileTreeBuilder, fixedChunking, sha256 } from '../../src/content/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { Roots } from '../../src/store/references/roots.js'
import { all, newChunk } from '../support/chunk-store-suite.js'
import { garbageOf } from '../support/garbage.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

const CHUNK = 64 * 1024

async function world() {
  const store = new MemoryChunkStore()
  const path = tempDir()
  let meta = await openMeta(path)
  cleanUp(() => meta.close())
  const make = async () => {
    const references = new References({ meta, store })
    await references.start()
    return references
  }
  const world = {
    store,
    references: await make(),
    async restart() {
      await world.references.stop()
      await meta.close()
      meta = await openMeta(path)
      world.references = await make()
    },
    /** Forces a recount at the next start. */
    async recount() {
      await meta.sublevel('refs-flags').put('recount', '1')
      await world.restart()
    },
    async garbage(): Promise<number> {
      return (await garbageOf(store, world.references)).length
    },
    /** Stores a file of one chunk, and its manifest. */
    async file(text: string) {
      const bytes = new Uint8Array(Buffer.alloc(CHUNK, text))
      const builder = new FileTreeBuilder(fixedChunking(CHUNK), async (block) => {
        await store.put([{ ...block, kind: 'manifest' }])
      })
      const chunk = newChunk(bytes)
      await store.put([chunk])
      await builder.add(chunk.digest, bytes.length)
      return (await builder.finish(sha256(bytes))).cid
    },
  }
  return world
}

test('placed: an object that is both pinned and placed is counted once', async () => {
  const it = await world()
  const [one, two, three] = [await it.file('one'), await it.file('two'), await it.file('three')]
  expect(await it.references.countKeptRoots()).toBe(0)
  await it.references.place([one, two])
  await it.references.pin(two)
  await it.references.pin(three)
  expect(await it.references.countKeptRoots()).toBe(3)
  await it.references.unplace([one])
  expect(await it.references.countKeptRoots()).toBe(2)
  await it.references.place([three])
  await it.references.unplace([two])
  await it.references.unpin(three)
  expect(await it.references.countKeptRoots()).toBe(2)
  await it.references.unpin(two)
  expect(await it.references.countKeptRoots()).toBe(1)
})

test('placed: the count tracks changes without reading placements', async () => {
  const it = await world()
  const [one, two, three] = [await it.file('one'), await it.file('two'), await it.file('three')]
  await it.references.place([one])
  await it.restart()
  const { references } = it
  const readAll = vi.spyOn(Roots.prototype, 'countPlaced')
  await Promise.all([references.countKeptRoots(), references.place([one, two, two, three])])
  expect(await references.countKeptRoots()).toBe(3)
  await references.place([three], { isSegment: true })
  expect(await references.countKeptRoots()).toBe(2)
  await references.unplace([two, two, three])
  await references.unplace([two])
  expect(await references.countKeptRoots()).toBe(1)
  expect(readAll).not.toHaveBeenCalled()
})

test('placed: counting reads no pins', async () => {
  const { references } = await world()
  const digests = Array.from({ length: 25 }, (_, i) => newChunk(Buffer.from(`${i}`)).digest)
  for (const digest of digests) await references.pin(cidOf('chunk', digest))
  const lookUp = vi.spyOn(Roots.prototype, 'placements')
  expect(await references.countKeptRoots()).toBe(25)
  expect(lookUp).not.toHaveBeenCalled()
})

test('placed: only pins and public placements are announced', async () => {
  const { references, file } = await world()
  const [pinned, open, closed, gone, secret] = [
    await file('a'),
    await file('b'),
    await file('c'),
    await file('d'),
    await file('e'),
  ]
  await references.pin(pinned)
  await references.place([open, closed, gone], { isPublic: true })
  await references.place([closed, secret])
  await references.unplace([gone])
  expect(await all(references.announcedRoots())).toEqual([pinned, open])
})

test('placed: a placed object is kept, even across restarts, until its placement is removed', async () => {
  const it = await world()
  const [one, two] = [await it.file('one'), await it.file('two')]
  await it.references.place([one, two])
  await it.references.place([one])
  expect(await it.garbage()).toBe(0)
  await it.restart()
  expect(await it.garbage()).toBe(0)
  await it.references.unplace([one])
  expect(await it.garbage()).toBe(2)
  await it.references.unplace([two, one])
  expect(await it.garbage()).toBe(4)
})

test('placed: pins and placements are independent', async () => {
  const it = await world()
  const one = await it.file('one')
  await it.references.place([one])
  await it.references.pin(one)
  await it.references.unplace([one])
  expect(await it.garbage()).toBe(0)
  await it.references.place([one])
  await it.references.unpin(one)
  expect(await it.garbage()).toBe(0)
  expect((await all(it.references.pins())).length).toBe(0)
  await it.references.unplace([one])
  expect(await it.garbage()).toBe(2)
})

test('placed: objects from a former cluster are kept until released, even after a recount', async () => {
  const it = await world()
  const [one, two] = [await it.file('one'), await it.file('two')]
  await it.references.place([one, two])
  await it.references.unplace([one], { former: 'c1' })
  // A file that was never stored here is not kept either: its manifest could never be counted.
  const never = cidOf('manifest', sha256(new Uint8Array(1)))
  await it.references.unplace([two, never], { former: 'c2' })
  expect(await all(it.references.placed())).toEqual([])
  expect(await it.garbage()).toBe(0)
  await it.recount()
  expect(await it.garbage()).toBe(0)
  await it.references.releaseFormer({ of: 'c1' })
  expect(await it.garbage()).toBe(2)
  await it.references.releaseFormer()
  expect(await it.garbage()).toBe(4)
})

test('placed: are listed in byte order, and can be looked up', async () => {
  const it = await world()
  const cids = await Promise.all(['a', 'b', 'c', 'd', 'e'].map((text) => it.file(text)))
  await it.references.place(cids.slice(1))
  const listed = await all(it.references.placed())
  const hex = listed.map(({ cid: { bytes } }) => Buffer.from(bytes).toString('hex'))
  expect(hex).toEqual([...hex].sort())
  expect(hex).toHaveLength(4)
  const placed = { isPublic: false, isSegment: false }
  const placements = [undefined, placed, placed, placed, placed]
  expect(await it.references.placements(cids)).toEqual(placements)
})

test('placed: nothing can be freed until it is known what must be kept', async () => {
  const it = await world()
  await it.file('nobody wants it')
  const first = it.references.keepEverything()
  const second = it.references.keepEverything()
  expect(await it.garbage()).toBe(0)
  first()
  first()
  expect(await it.garbage()).toBe(0)
  second()
  expect(await it.garbage()).toBe(2)
})

test("placed: a sweep doesn't free objects placed while it runs", async () => {
  const it = await world()
  const cid = await it.file('late')
  await it.references.settle()
  const chunks = await all(it.store.list())
  const sweep = it.references.sweep()
  expect(chunks.map((chunk) => sweep.mayFree(chunk))).toEqual([true, true])
  await it.references.place([cid])
  expect(chunks.map((chunk) => sweep.mayFree(chunk))).toEqual([false, false])
  await it.references.settle()
  expect(chunks.map((chunk) => sweep.mayFree(chunk))).toEqual([false, false])
  sweep.end()
})

test('placed: all objects count as incomplete after the disk is replaced', async () => {
  const it = await world()
  const cids = [await it.file('one'), await it.file('two')]
  await it.references.place(cids)
  const incomplete = async () => (await it.references.incomplete.list({ limit: 10 })).map(String)
  await it.restart()
  expect(await incomplete()).toEqual([])
  // An empty disk begins with the first sequence.
  it.store.nextSequence = 1
  await it.restart()
  expect((await incomplete()).sort()).toEqual(cids.map(String).sort())
  await it.references.place(cids.slice(0, 1), { isComplete: true })
  expect(await incomplete()).toEqual([String(cids[1])])
  await it.references.unplace(cids.slice(1))
  await it.restart()
  expect(await incomplete()).toEqual([])
})
