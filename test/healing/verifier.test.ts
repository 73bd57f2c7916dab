import { createHash } from 'node:crypto'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { expect, test, vi } from 'vitest'
import {
  cidOf,
  digestOf,
  FileTreeBuilder,
  fixedChunking,
  formatCid,
  kindOf,
} from '../../src/content/index.js'
import type { VerifySummary } from '../../src/healing/checks/verifier.js'
import { Verifier, type VerifyEvent } from '../../src/healing/index.js'
import { type NewChunk, openMeta, References } from '../../src/store/index.js'
import { all, each, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const CHUNK = 64 * 1024

async function world() {
  const store = new MemoryChunkStore()
  const meta = await openMeta(join(tempDir(), 'meta'))
  cleanUp(() => meta.close())
  const references = new References({ meta, store })
  await references.start()
  const blocks: NewChunk[] = []
  const builder = new FileTreeBuilder(fixedChunking(CHUNK), ({ digest, bytes }) => {
    blocks.push({ digest, bytes, kind: 'manifest' })
  })
  const whole = createHash('sha256')
  for (let i = 0; i < 3; i++) {
    const chunk = newChunk(Buffer.alloc(CHUNK, `part ${i} `))
    whole.update(chunk.bytes)
    blocks.push(chunk)
    await builder.add(chunk.digest, CHUNK)
  }
  const { cid } = await builder.finish(new Uint8Array(whole.digest()))
  await store.put(blocks)
  await references.pin(cid, { name: 'holiday.jpg' })
  const other = randomChunk()
  await store.put([other])
  const refetch = async (wanted: CID) => {
    const block = blocks.find(({ digest }) => Buffer.compare(digest, digestOf(wanted)) === 0)
    if (block === undefined) throw new Error('nobody has it')
    await store.put([block])
  }
  const chunks = blocks.filter(({ kind }) => kind === 'chunk')
  return { store, references, cid, chunks, other, refetch }
}

const damages = (events: readonly VerifyEvent[]) =>
  events.filter((event) => event.type === 'damaged')
const summary = (events: readonly VerifyEvent[]) => events.at(-1)

test('verify: reads every chunk of an intact store', async () => {
  const { store, references, cid } = await world()
  const verifier = new Verifier({ store, references })
  const events = await all(verifier.verify())
  expect(damages(events)).toEqual([])
  expect(summary(events)).toEqual({ type: 'summary', checked: 5, damaged: 0, repaired: 0 })
  expect(events.at(-2)).toMatchObject({ type: 'progress', checked: 5, total: 5 })
  expect(summary(await all(verifier.verify({ cid })))).toMatchObject({ checked: 4, damaged: 0 })
})

test('verify: a file that is released and freed after being listed is not reported as missing', async () => {
  const { store, references, cid, refetch } = await world()
  const roots = await all(references.keptRoots())
  vi.spyOn(references, 'keptRoots').mockImplementation(() => each(roots))
  await references.unpin(cid)
  await store.collect(each([digestOf(cid)]), { isGarbage: () => true })
  const verifier = new Verifier({ store, references, refetch })
  expect(damages(await all(verifier.verify({ quick: true, repair: true })))).toEqual([])
})

test('verify: garbage that is freed after being listed is not reported as missing', async () => {
  const { store, references, other } = await world()
  const listed = await all(store.list())
  vi.spyOn(store, 'list').mockImplementation(() => each(listed))
  await store.collect(each([other.digest]), { isGarbage: () => true })
  const events = await all(new Verifier({ store, references }).verify())
  expect([damages(events), summary(events)]).toMatchObject([[], { damaged: 0 }])
})

test('verify: a chunk that arrives while its copy is being checked is not reported', async () => {
  const { store, references, cid, chunks } = await world()
  await references.place([cid], { isPublic: false })
  await references.unpin(cid)
  await store.collect(each([chunks[0]!.digest]), { isGarbage: () => true })
  const isPending = async () => {
    await store.put([chunks[0]!])
    return false
  }
  const events = await all(new Verifier({ store, references, isPending }).verify())
  expect(summary(events)).toEqual({ type: 'summary', checked: 4, damaged: 0, repaired: 0 })
})

test('verify: a chunk is pending only if nothing but unfinished copies needs it', async () => {
  const { store, references, cid, chunks, refetch } = await world()
  await references.place([cid], { isPublic: false, isComplete: false })
  await store.collect(each([chunks[0]!.digest]), { isGarbage: () => true })
  const verifier = new Verifier({ store, references, refetch, isPending: async () => true })
  const totals = async (options = {}) => {
    const { checked: _, ...rest } = summary(await all(verifier.verify(options))) as VerifySummary
    return rest
  }
  const none = { type: 'summary', damaged: 0, repaired: 0 }
  expect(await totals(), 'the pin needs it too').toEqual({ ...none, damaged: 1 })
  await references.unpin(cid)
  expect(await totals()).toEqual({ ...none, pending: 1 })
  expect(await totals({ cid })).toEqual({ ...none, pending: 1 })
  store.damage(chunks[1]!.digest)
  expect(await totals(), 'corruption counts').toEqual({ ...none, damaged: 1, pending: 1 })
  expect(await totals({ repair: true })).toEqual({ ...none, damaged: 1, repaired: 1 })
  expect(await store.has([chunks[0]!.digest])).toEqual([true])
})

test('verify: each run reports a corrupt chunk and the files that need it', async () => {
  const { store, references, chunks } = await world()
  const { digest } = chunks[1]!
  store.damage(digest)
  const verifier = new Verifier({ store, references })
  for (let i = 0; i < 2; i++) {
    const events = await all(verifier.verify())
    expect(damages(events)).toMatchObject([
      { cid: formatCid(cidOf('chunk', digest)), repaired: false, files: ['holiday.jpg'] },
    ])
    expect(summary(events)).toMatchObject({ damaged: 1, repaired: 0 })
  }
})

test('verify: a chunk with a valid CRC but the wrong digest is corrupt', async () => {
  const { store, references, chunks } = await world()
  await store.quarantine(chunks[0]!.digest, 'to be replaced')
  await store.put([{ ...chunks[0]!, bytes: Buffer.from('a lie') }])
  const events = await all(new Verifier({ store, references }).verify())
  expect(damages(events)).toMatchObject([{ reason: expect.stringContaining('do not match') }])
  expect(await store.has([chunks[0]!.digest])).toEqual([false])
})

test('verify: a missing pinned chunk counts as corruption', async () => {
  const { store, references, chunks, cid } = await world()
  const { digest } = chunks[2]!
  await store.collect(
    (async function* () {
      yield digest
    })(),
    { isGarbage: () => true },
  )
  const verifier = new Verifier({ store, references })
  const wanted = [{ cid: formatCid(cidOf('chunk', digest)), reason: 'it is not stored here' }]
  expect(damages(await all(verifier.verify()))).toMatchObject(wanted)
  expect(damages(await all(verifier.verify({ cid })))).toMatchObject(wanted)
})

test('verify --repair: fetches chunks and manifests from peers', async () => {
  const { store, references, chunks, cid, refetch, other } = await world()
  store.damage(chunks[1]!.digest)
  store.damage(digestOf(cid))
  store.damage(other.digest) // no other peer has this one
  const verifier = new Verifier({ store, references, refetch })
  const events = await all(verifier.verify({ repair: true }))
  expect(summary(events)).toMatchObject({ damaged: 3, repaired: 2 })
  const after = await all(verifier.verify())
  expect(damages(after)).toMatchObject([{ cid: formatCid(cidOf('chunk', other.digest)) }])
  expect(summary(await all(verifier.verify({ cid })))).toMatchObject({ checked: 4, damaged: 0 })
})

test('verify --repair: after repairing a root, checks everything below it', async () => {
  const { store, references, chunks, cid, refetch } = await world()
  store.damage(chunks[0]!.digest)
  store.damage(digestOf(cid))
  const verifier = new Verifier({ store, references, refetch })
  const events = await all(verifier.verify({ cid, repair: true }))
  expect(summary(events)).toEqual({ type: 'summary', checked: 4, damaged: 2, repaired: 2 })
})

test('verify: a private file is checked, reported by its path, and repaired only from members', async () => {
  const { store, references, chunks, cid, refetch } = await world()
  await references.unpin(cid)
  await references.place([cid])
  const { digest } = chunks[1]!
  const lose = () =>
    store.collect(
      (async function* () {
        yield digest
      })(),
      { isGarbage: () => true },
    )
  await lose()
  const asked: unknown[] = []
  const verifier = new Verifier({
    store,
    references,
    pathsOf: async () => new Map([[formatCid(cid), ['/secret/plan.txt']]]),
    refetch: async (wanted, { membersOnly }) => {
      asked.push(membersOnly)
      await refetch(wanted)
    },
  })
  const damaged = { reason: 'it is not stored here', files: ['/secret/plan.txt'] }
  expect(damages(await all(verifier.verify()))).toMatchObject([damaged])
  for (const options of [{}, { cid }]) {
    const events = await all(verifier.verify({ repair: true, ...options }))
    expect(summary(events)).toMatchObject({ damaged: 1, repaired: 1 })
    await lose()
  }
  await references.pin(cid)
  await all(verifier.verify({ repair: true }))
  expect(asked).toEqual([true, true, false])
})

test('verify: corruption is repaired without scanning all roots; only a failed repair needs one scan', async () => {
  const { store, references, cid, chunks, refetch } = await world()
  const allRoots = vi.spyOn(references, 'keptRoots')
  const fetch = vi.fn(async (wanted: CID, { root }: { root: CID }) => {
    if (!root.equals(cid)) throw new Error('nobody has it')
    await refetch(wanted)
  })
  const verifier = new Verifier({ store, references, refetch: fetch })
  await store.quarantine(chunks[0]!.digest, 'a test')
  expect(await verifier.repairCorrupt()).toMatchObject({ damaged: 1, repaired: 1 })
  expect(allRoots).not.toHaveBeenCalled()
  // Stored again far from its manifest.
  await store.quarantine(chunks[1]!.digest, 'a test')
  store.nextSequence += 2 ** 30
  await store.put([chunks[1]!])
  await store.quarantine(chunks[1]!.digest, 'a test')
  expect(await verifier.repairCorrupt()).toMatchObject({ damaged: 1, repaired: 1 })
  expect(allRoots).toHaveBeenCalledTimes(1)
})

test('verify: the roots can be checked in batches, each root once', async () => {
  const { store, references, chunks, refetch } = await world()
  const lease = await references.openLease({ ttlMs: 1000, purpose: 'keep' })
  const cids = chunks.map(({ digest }) => cidOf('chunk', digest))
  await references.pin(cids[0]!)
  await references.place(cids)
  await references.keep(cids, lease)
  await store.quarantine(chunks[2]!.digest, 'a test')
  const verifier = new Verifier({ store, references, refetch })
  const sums = { calls: 0, checked: 0, repaired: 0 }
  for (
    let after: Awaited<ReturnType<Verifier['repairNext']>>['last'];
    sums.calls === 0 || after;
  ) {
    const { last, checked, repaired } = await verifier.repairNext({ after, chunksMax: 1 })
    sums.calls++
    sums.checked += checked
    sums.repaired += repaired
    after = last
  }
  expect(sums).toEqual({ calls: 9, checked: 4 + 1 + 3 + 3, repaired: 1 })
})

test('verify --repair: waits for many chunks concurrently, and only once for each', async () => {
  const { store, references, chunks } = await world()
  for (const { digest } of chunks) store.damage(digest)
  for (let i = 0; i < 5; i++) await references.place([cidOf('manifest', randomChunk().digest)])
  const waiting = { chunk: 0, manifest: 0 }
  const refetch = vi.fn(async (cid: CID) => {
    const kind = kindOf(cid)
    waiting[kind]++
    await eventually('the others wait too', () => waiting[kind] >= (kind === 'chunk' ? 3 : 5))
    throw new Error('nobody has it')
  })
  await all(new Verifier({ store, references, refetch }).verify({ repair: true }))
  const reasons = refetch.mock.settledResults.map(({ value }) => value.message)
  expect(reasons).toEqual(Array(8).fill('nobody has it'))
})
