// @module-tag slow
import { createHash } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { type Clock, DAY_MS } from '../../src/base/index.js'
import {
  buildSegment,
  cidOf,
  DirectoryTreeBuilder,
  digestOf,
  FileTreeBuilder,
  fixedChunking,
  sha256,
} from '../../src/content/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { all, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { garbageOf } from '../support/garbage.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

const CHUNK = 64 * 1024

async function world({ clock }: { clock?: Clock } = {}) {
  const store = new MemoryChunkStore()
  const path = tempDir()
  let meta = await openMeta(path)
  cleanUp(() => meta.close())
  const make = async () => {
    const references = new References({ meta, store, ...(clock && { clock }) })
    await references.start()
    return references
  }
  const world = {
    store,
    references: await make(),
    get meta() {
      return meta
    },
    /** Simulates a crash: a new process on the same disk. */
    async restart() {
      await world.references.stop()
      await meta.close()
      meta = await openMeta(path)
      world.references = await make()
    },
    /** Returns the digests that a collector would free now. */
    async garbage(): Promise<Set<string>> {
      const found = await garbageOf(store, world.references)
      return new Set(found.map(({ digest }) => Buffer.from(digest).toString('hex')))
    },
  }
  return world
}

const hex = (digest: Uint8Array) => Buffer.from(digest).toString('hex')

/** Stores a file of `chunks` chunks. The bytes of each are derived from `seed` and its position. */
async function file(store: MemoryChunkStore, seed: string, chunks: number) {
  const digests: Uint8Array[] = []
  const builder = new FileTreeBuilder(fixedChunking(CHUNK), async ({ digest, bytes }) => {
    digests.push(digest)
    await store.put([{ digest, kind: 'manifest', bytes }])
  })
  const whole = createHash('sha256')
  for (let i = 0; i < chunks; i++) {
    const chunk = newChunk(Buffer.alloc(CHUNK, `${seed} ${i} `))
    whole.update(chunk.bytes)
    digests.push(chunk.digest)
    await store.put([chunk])
    await builder.add(chunk.digest, CHUNK)
  }
  const { cid, sizeBytes } = await builder.finish(new Uint8Array(whole.digest()))
  return { cid, sizeBytes, digests: new Set(digests.map(hex)) }
}

async function directory(
  store: MemoryChunkStore,
  entries: Record<string, { cid: CID; sizeBytes: number }>,
) {
  const digests = new Set<string>()
  const builder = new DirectoryTreeBuilder(async ({ digest, bytes }) => {
    digests.add(hex(digest))
    await store.put([{ digest, kind: 'manifest', bytes }])
  })
  for (const name of Object.keys(entries).sort()) {
    await builder.add({ name, kind: 'file', ...entries[name]! })
  }
  const { cid, sizeBytes } = await builder.finish()
  return { cid, sizeBytes, digests }
}

test('references: a pin keeps everything below it, and nothing else', async () => {
  const { store, references, garbage } = await world()
  const kept = await file(store, 'kept', 3)
  const dead = await file(store, 'dead', 2)
  await references.pin(kept.cid, { name: 'k' })
  expect(await garbage()).toEqual(dead.digests)
})

test('references: a chunk shared by two roots is kept until both are unpinned', async () => {
  const { store, references, garbage } = await world()
  const shared = await file(store, 'shared', 2)
  const own = await file(store, 'own', 1)
  const one = await directory(store, { s: shared })
  const two = await directory(store, { o: own, s: shared, t: shared })
  await references.pin(one.cid)
  await references.pin(two.cid)
  expect(await garbage()).toEqual(new Set())
  expect(await references.unpin(two.cid)).toBe(true)
  expect(await garbage()).toEqual(new Set([...two.digests, ...own.digests]))
  await references.pin(shared.cid)
  await references.unpin(one.cid)
  expect(await garbage()).toEqual(new Set([...one.digests, ...two.digests, ...own.digests]))
  await references.unpin(shared.cid)
  expect((await garbage()).size).toBe((await all(store.list())).length)
  expect(await references.unpin(shared.cid)).toBe(false)
})

test('references: a chunk that occurs several times in a file is released once', async () => {
  const { store, references, garbage } = await world()
  const builder = new FileTreeBuilder(fixedChunking(CHUNK), async (block) => {
    await store.put([{ ...block, kind: 'manifest' }])
  })
  const zeros = newChunk(new Uint8Array(CHUNK))
  await store.put([zeros])
  for (let i = 0; i < 1000; i++) await builder.add(zeros.digest, CHUNK)
  const { cid } = await builder.finish(sha256(new Uint8Array(1)))
  await references.pin(cid)
  expect(await garbage()).toEqual(new Set())
  await references.unpin(cid)
  expect((await garbage()).size).toBe(2)
})

test('references: a raw CID can be pinned as a single-chunk file', async () => {
  const { store, references, garbage } = await world()
  const [a, b] = [randomChunk(), randomChunk()]
  await store.put([a!, b!])
  await references.pin(cidOf('chunk', a!.digest))
  expect(await garbage()).toEqual(new Set([hex(b!.digest)]))
})

test('references: pins are listed with their names and times, and survive a restart', async () => {
  const now = { value: 1000 }
  const clock: Clock = { now: () => now.value, monotonicMs: () => now.value }
  const it = await world({ clock })
  const a = await file(it.store, 'a', 1)
  const b = await file(it.store, 'b', 1)
  await it.references.pin(a.cid, { name: 'a' })
  now.value = 2000
  await it.references.pin(b.cid, { name: 'b', ttlMs: 500 })
  await it.references.pin(a.cid, { name: 'A', ttlMs: 10 }) // a pin that never expires stays so
  await it.restart()
  const pins = await all(it.references.pins())
  expect(new Map(pins.map(({ name, ...rest }) => [name, rest]))).toEqual(
    new Map([
      ['A', { cid: a.cid, createdAt: 1000, askedAt: 2000 }],
      ['b', { cid: b.cid, createdAt: 2000, expiresAt: 2500 }],
    ]),
  )
  expect(await it.garbage()).toEqual(new Set())
  now.value = 2500
  expect(await it.references.pinOf(b.cid)).toBeUndefined()
  expect(await it.references.countKeptRoots()).toBe(1)
  expect(await it.references.expire()).toBe(1)
  expect(await it.references.countKeptRoots()).toBe(1)
  expect(await it.garbage()).toEqual(b.digests)
})

test('references: a wrong clock neither expires nor extends pins and leases', async () => {
  const rightMs = Date.UTC(2027, 0, 1)
  let [nowMs, jumpMs] = [1_000, 0]
  const clock: Clock = {
    now: () => nowMs + jumpMs,
    monotonicMs: () => 0,
    confirmedNow: (sinceMs) => (sinceMs > nowMs ? nowMs + jumpMs : nowMs),
  }
  const { store, references, garbage } = await world({ clock })
  const keep = async (name: string) => {
    await references.pin((await file(store, name, 1)).cid, { ttlMs: DAY_MS })
    const lease = await references.openLease({ ttlMs: DAY_MS, purpose: 'publish' })
    await store.put([randomChunk()], { lease })
    await lease.suspend()
  }
  const left = async () => {
    await references.expire()
    return [(await all(references.pins())).length, references.suspendedLeases().length]
  }
  await keep('in 1970')
  nowMs = rightMs
  expect(await left()).toEqual([1, 1])
  jumpMs = 400 * DAY_MS
  await keep('ahead')
  expect(await left()).toEqual([2, 2])
  jumpMs = 0
  expect([await left(), await garbage()]).toEqual([[2, 2], new Set()])
  nowMs += DAY_MS
  expect(await left()).toEqual([0, 0])
})

test("references: pinning again can only extend a pin's lifetime", async () => {
  const now = { value: 0 }
  const { store, references } = await world({
    clock: { now: () => now.value, monotonicMs: () => now.value },
  })
  const { cid } = await file(store, 'x', 1)
  await references.pin(cid, { ttlMs: 1000 })
  expect(await references.pin(cid, { ttlMs: 500 })).toMatchObject({ expiresAt: 1000 })
  expect((await references.pinOf(cid))!.expiresAt).toBe(1000)
  expect(await references.pin(cid, { ttlMs: 5000 })).toBeUndefined()
  expect((await references.pinOf(cid))!.expiresAt).toBe(5000)
  expect(await references.pin(cid)).toBeUndefined()
  expect((await references.pinOf(cid))!.expiresAt).toBeUndefined()
  expect(await references.pin(cid, { ttlMs: 500 })).toMatchObject({ cid, createdAt: 0 })
})

test('references: a lease protects new and existing chunks of its puts', async () => {
  const { store, references, garbage } = await world()
  const [hit, plain] = [randomChunk(), randomChunk()]
  await store.put([hit!, plain!])
  const lease = await references.openLease({ ttlMs: 60_000, purpose: 'publish' })
  const fresh = randomChunk()
  await store.put([hit!, fresh], { lease })
  expect(await garbage()).toEqual(new Set([hex(plain!.digest)]))
  await lease.release()
  expect((await garbage()).size).toBe(3)
})

test("a lease does not keep other operations' chunks, and part of it can be released early", async () => {
  const { store, references, garbage } = await world()
  const lease = await references.openLease({ ttlMs: 60_000, purpose: 'put' })
  const [early, late] = [lease.part(), lease.part()]
  const [first, second, other] = [randomChunk(), randomChunk(), randomChunk()]
  await store.put([first], { lease: early })
  await store.put([second], { lease: late })
  await store.put([other])
  expect(await garbage()).toEqual(new Set([hex(other.digest)]))
  await early.release()
  expect(await garbage()).toEqual(new Set([hex(other.digest), hex(first.digest)]))
  await lease.release()
  expect((await garbage()).size).toBe(3)
})

test('a lease keeps its new chunks even if there are too many to track in memory', async () => {
  const { store, references, garbage } = await world()
  const lease = await references.openLease({ ttlMs: 60_000, purpose: 'publish' })
  await store.put([randomChunk()], { lease })
  lease.markNew(Array.from({ length: 17_000 }, (_, i) => Buffer.from(`${i}`.padEnd(32))))
  await store.put([randomChunk()], { lease })
  expect((await garbage()).size).toBe(0)
})

test('references: a lease released during a sweep protects its chunks until the sweep finishes', async () => {
  const { store, references } = await world()
  const lease = await references.openLease({ ttlMs: 60_000, purpose: 'publish' })
  const chunk = randomChunk()
  await store.put([chunk], { lease })
  await references.settle()
  const [info] = await store.info([chunk.digest])
  const sweep = references.sweep()
  await lease.release()
  expect(sweep.mayFree(info!)).toBe(false)
  sweep.end()
  const next = references.sweep()
  await references.settle()
  expect(next.mayFree(info!)).toBe(true)
  next.end()
})

test('references: a sweep ignores chunks stored after it started', async () => {
  const { store, references } = await world()
  const sweep = references.sweep()
  const chunk = randomChunk()
  await store.put([chunk])
  await references.settle()
  const [info] = await store.info([chunk.digest])
  expect(sweep.mayFree(info!)).toBe(false)
  sweep.end()
})

test('references: nothing counts as garbage while a pin is being written or counted', async () => {
  const { store, references } = await world()
  const content = await file(store, 'late', 2)
  const other = randomChunk()
  await store.put([other])
  const [info] = await store.info([other.digest])
  const [wanted] = await store.info([digestOf(content.cid)])
  const sweep = references.sweep()
  await references.settle()
  expect(sweep.mayFree(info!)).toBe(true)
  const pinning = references.pin(content.cid)
  expect(sweep.mayFree(info!)).toBe(false)
  await pinning
  expect(sweep.mayFree(info!)).toBe(false)
  await references.settle()
  expect(sweep.mayFree(info!)).toBe(true)
  // The chunk was looked up before the pin and is judged after it. Meanwhile it got a reference.
  expect(sweep.mayFree(wanted!)).toBe(false)
  sweep.end()
})

test('references: a very large lease protects its chunks, and all chunks after a restart', async () => {
  const it = await world()
  const [early, late, other] = [randomChunk(100), randomChunk(100), newChunk(Buffer.from('other'))]
  await it.store.put([early, late, other])
  const lease = await it.references.openLease({ ttlMs: 60_000, purpose: 'publish' })
  expect((await it.garbage()).size).toBe(3)
  // These chunks are stored already, and the lease must protect each of them.
  lease.protect([early.digest])
  for (let at = 0; at < 210_000; at += 1000) {
    lease.protect(
      Array.from({ length: 1000 }, (_, i) => {
        const digest = new Uint8Array(32)
        new DataView(digest.buffer).setUint32(0, at + i)
        return digest
      }),
    )
  }
  lease.protect([late.digest])
  lease.markNew([early.digest])
  expect(await it.garbage()).toEqual(new Set([hex(other.digest)]))
  await lease.flush()
  await it.restart()
  expect((await it.garbage()).size).toBe(0)
  await it.references.suspendedLeases()[0]!.release()
  expect((await it.garbage()).size).toBe(3)
})

test('references: leases of a crashed process protect its chunks until they expire', async () => {
  const now = { value: 0 }
  const it = await world({ clock: { now: () => now.value, monotonicMs: () => now.value } })
  const [hit, after, during] = [randomChunk(), randomChunk(), randomChunk()]
  await it.store.put([hit!])
  const lease = await it.references.openLease({ ttlMs: 1000, purpose: 'get' })
  await it.store.put([hit!, during!], { lease })
  await lease.flush()
  await it.restart()
  await it.store.put([after!])
  expect(await it.garbage()).toEqual(new Set([hex(after!.digest)]))
  await it.restart()
  expect(await it.garbage()).toEqual(new Set([hex(after!.digest)]))
  now.value = 1001
  await it.references.expire()
  expect((await it.garbage()).size).toBe(3)
})

test('references: a missing pinned manifest blocks garbage collection until it is unpinned', async () => {
  const { store, references, garbage } = await world()
  const content = await file(store, 'whole', 2)
  const root = await directory(store, { f: content })
  await references.pin(root.cid)
  await store.quarantine(digestOf(content.cid), 'test')
  await expect(garbage()).rejects.toMatchObject({ code: 'DATA_LOSS' })
  await references.unpin(root.cid)
  expect((await garbage()).size).toBe(4)
})

test('references: unpinning a root with a missing manifest leaves no counts', async () => {
  const { store, references, garbage } = await world()
  const content = await file(store, 'lost', 2)
  const kept = await file(store, 'kept', 1)
  const root = await directory(store, { f: content })
  await references.pin(root.cid)
  await references.pin(kept.cid)
  expect(await garbage()).toEqual(new Set())
  await store.quarantine(digestOf(content.cid), 'test')
  await references.unpin(root.cid)
  // The root, the quarantined manifest, and both of its chunks.
  expect((await garbage()).size).toBe(4)
})

test('references: counting a large folder resumes after restarts', async () => {
  const it = await world()
  const entries: Record<string, { cid: CID; sizeBytes: number }> = {}
  for (let i = 0; i < 1500; i++) {
    const chunk = newChunk(Buffer.from(`small ${i}`))
    const builder = new FileTreeBuilder(fixedChunking(CHUNK), async (block) => {
      await it.store.put([{ ...block, kind: 'manifest' }])
    })
    await it.store.put([chunk])
    await builder.add(chunk.digest, chunk.bytes.length)
    entries[`f${String(i).padStart(5, '0')}`] = await builder.finish(chunk.digest)
  }
  const root = await directory(it.store, entries)
  await it.references.pin(root.cid)
  // Interrupts the counting in the middle.
  const controller = new AbortController()
  const settling = it.references.settle({ signal: controller.signal })
  setTimeout(() => controller.abort(new Error('enough')), 5)
  await settling.catch(() => {})
  await it.restart()
  expect(await it.garbage()).toEqual(new Set())
  await it.references.unpin(root.cid)
  await it.restart()
  expect((await it.garbage()).size).toBe(3001)
})

test('references: a manifest that an index lists as a chunk keeps nothing below it', async () => {
  const { store, references, garbage } = await world()
  const { cid, digests } = await file(store, 'listed', 3)
  const digest = digestOf(cid)
  const index = await buildSegment([{ digest, sizeBytes: (await store.get(digest))!.bytes.length }])
  await store.put(index.blocks)
  const folder = await directory(store, { file: { cid, sizeBytes: 3 * CHUNK } })
  const chunks = [...digests].filter((each) => each !== hex(digest))
  await references.pin(index.cid)
  // As a root, and below another one.
  for (const root of [cid, folder.cid]) {
    await references.pin(root)
    expect([...(await garbage())].filter((each) => digests.has(each))).toEqual([])
    await references.unpin(root)
    expect(await garbage()).toEqual(new Set([...chunks, ...folder.digests]))
  }
})
