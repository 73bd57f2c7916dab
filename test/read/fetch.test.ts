// @module-tag slow
import { randomBytes } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { delay } from '../../src/base/index.js'
import { encodeManifest } from '../../src/content/codec.js'
import {
  AUTO_CHUNKING,
  cidOf,
  composeFile,
  DirectoryTreeBuilder,
  digestHex,
  digestOf,
  effectiveChunking,
  FileTreeBuilder,
  fileChunks,
  type ManifestBlock,
  parseCid,
  sha256,
} from '../../src/content/index.js'
import type { FetchEvent } from '../../src/read/index.js'
import {
  collect,
  pieces,
  readAll,
  summaryOf,
  tempFolder,
  type World,
  world,
} from '../support/files.js'

const MIB = 1024 * 1024

/** Returns a peer that has `bytes`, and a node that has nothing. */
async function pair(bytes: Uint8Array): Promise<{ there: World; here: World; root: string }> {
  const there = await world()
  const { root } = summaryOf(await collect(there.files.publishStream(pieces(bytes, MIB), {})))
  return { there, here: await world({ other: there.store }), root }
}

function last(events: readonly FetchEvent[]) {
  const event = events.at(-1)
  if (event?.type !== 'summary') throw new Error('no summary')
  return event
}

test('fetch: fetches and stores everything, and requests nothing twice', async () => {
  const bytes = randomBytes(9 * MIB + 5)
  const { here, root } = await pair(bytes)
  const cid = parseCid(root)
  const first = last(await collect(here.files.fetch(cid)))
  expect(first).toMatchObject({ sizeBytes: bytes.length, resumedBytes: 0, peers: ['other'] })
  const asked = here.asked.length
  const again = last(await collect(here.files.fetch(cid)))
  expect(again.resumedBytes).toBe(bytes.length)
  expect(here.asked.length).toBe(asked)
  expect((await readAll(here.files, cid)).equals(bytes)).toBe(true)
})

test('fetch: a resumed fetch requests only missing chunks', async () => {
  const bytes = randomBytes(6 * MIB)
  const { there, here, root } = await pair(bytes)
  const load = async (cid: Parameters<typeof digestOf>[0]) =>
    (await there.store.get(digestOf(cid)))!.bytes
  const refs = await collect(fileChunks(parseCid(root), load))
  const had = refs.filter((_, i) => i % 3 === 0)
  for (const { digest } of had) {
    await here.store.put([{ digest, kind: 'chunk', bytes: (await there.store.get(digest))!.bytes }])
  }
  const summary = last(await collect(here.files.fetch(parseCid(root))))
  expect(summary.resumedBytes).toBe(had.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0))
  // The manifest, and each missing chunk once.
  expect(here.asked.length).toBe(1 + refs.length - had.length)
})

test('fetch: a composed file is verified against the hash recorded by the cluster', async () => {
  const bytes = randomBytes(3 * MIB)
  const { there, root } = await pair(bytes)
  const { store } = there
  const put = (digest: Uint8Array, bytes: Uint8Array, kind: 'chunk' | 'manifest') =>
    store.put([{ digest, bytes, kind }])
  const composed = await composeFile([{ cid: parseCid(root) }, { bytes: bytes.subarray(0, 9) }], {
    load: async (cid) => (await store.get(digestOf(cid)))!.bytes,
    emit: async ({ digest, bytes }) => void (await put(digest, bytes, 'manifest')),
    addChunk: async (bytes) => {
      await put(sha256(bytes), bytes, 'chunk')
      return sha256(bytes)
    },
  })
  const whole = Buffer.concat([bytes, bytes.subarray(0, 9)])
  for (const known of [undefined, sha256(whole)]) {
    const here = await world({ other: store, hashOf: async () => known })
    await collect(here.files.fetch(composed.cid))
    expect((await readAll(here.files, composed.cid)).equals(whole)).toBe(true)
    const hash = known === undefined ? 'pending' : digestHex(known)
    expect(await here.files.stat(composed.cid)).toMatchObject({ sha256: hash, chunks: 13 })
  }
  const other = await world({ other: store, hashOf: async () => sha256(bytes) })
  await expect(collect(other.files.fetch(composed.cid))).rejects.toMatchObject({
    code: 'DATA_LOSS',
  })
})

test('fetch: completing a fetch releases the leases of interrupted ones', async () => {
  const bytes = randomBytes(6 * MIB)
  const { there, here, root } = await pair(bytes)
  // Not the manifest: without it nothing would be fetched, and no lease kept.
  const lost = (await collect(there.store.list())).findLast(({ kind }) => kind === 'chunk')!
  const { bytes: kept, kind } = (await there.store.get(lost.digest))!
  await there.store.quarantine(lost.digest, 'gone for a while')
  await expect(collect(here.files.fetch(parseCid(root)))).rejects.toThrow()
  expect(here.references.suspendedLeases()).toMatchObject([{ purpose: 'get', subject: root }])
  await there.store.put([{ digest: lost.digest, kind, bytes: kept }])
  await collect(here.files.fetch(parseCid(root)))
  expect(here.references.suspendedLeases()).toEqual([])
})

test('fetch: fetches a folder completely, and a pin keeps it', async () => {
  const there = await world()
  const folder = path.join(await tempFolder(), 'd')
  await mkdir(path.join(folder, 'sub'), { recursive: true })
  for (let i = 0; i < 100; i++)
    await writeFile(path.join(folder, 'sub', `f${i}`), randomBytes(i * 40))
  const source = [{ path: folder, dev: '', ino: '' }]
  const { root } = summaryOf(await collect(there.files.publishPaths(source, { recursive: true })))
  const here = await world({ other: there.store })
  await collect(here.files.pinAdd(parseCid(root), { name: 'kept' }))
  const [pin] = await collect(here.files.pins())
  expect(pin).toMatchObject({ name: 'kept', kind: 'directory' })
  expect((await here.store.stats()).chunks).toBe((await there.store.stats()).chunks)
  const stat = await here.files.stat(parseCid(root))
  expect(stat).toMatchObject({ kind: 'directory', localBytes: stat.sizeBytes, pinned: 'recursive' })
})

test('fetch: a manifest with an incorrect whole-file hash is reported', async () => {
  const there = await world()
  const blocks: ManifestBlock[] = []
  const builder = new FileTreeBuilder(AUTO_CHUNKING, (block) => {
    blocks.push(block)
  })
  for (const bytes of [randomBytes(256 * 1024), randomBytes(10)]) {
    const digest = sha256(bytes)
    await there.store.put([{ digest, bytes, kind: 'chunk' }])
    await builder.add(digest, bytes.length)
  }
  const { cid } = await builder.finish(sha256(new Uint8Array(1)))
  await there.store.put(blocks.map((block) => ({ ...block, kind: 'manifest' as const })))
  const here = await world({ other: there.store })
  await expect(collect(here.files.fetch(cid))).rejects.toMatchObject({ code: 'DATA_LOSS' })
})

test('fetch: folders with wrong sizes, or too large for any disk, are rejected', async () => {
  const there = await world()
  const { root } = summaryOf(
    await collect(there.files.publishStream(pieces(randomBytes(10), 10), {})),
  )
  const make = async (sizeBytes: number) => {
    const builder = new DirectoryTreeBuilder(async (block) => {
      await there.store.put([{ ...block, kind: 'manifest' }])
    })
    await builder.add({ name: 'f', kind: 'file', cid: parseCid(root), sizeBytes })
    return (await builder.finish()).cid
  }
  const here = await world({ other: there.store })
  await expect(collect(here.files.fetch(await make(11)))).rejects.toMatchObject({
    code: 'DATA_LOSS',
  })
  const before = (await here.store.stats()).bytes
  const huge = await make(10 ** 14)
  await expect(collect(here.files.fetch(huge))).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
  })
  expect((await here.store.stats()).bytes - before).toBeLessThan(1000)
})

test('fetch: NOT_FOUND without a provider, UNAVAILABLE without a network', async () => {
  const cid = cidOf('manifest', sha256(randomBytes(8)))
  const alone = await world()
  const here = await world({ other: (await world()).store })
  await expect(collect(here.files.fetch(cid))).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await expect(collect(alone.files.fetch(cid))).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('read: any range returns the correct bytes, from the local disk or from a peer', async () => {
  const bytes = randomBytes(1_200_000)
  const { there, here, root } = await pair(bytes)
  const cid = parseCid(root)
  const range = fc.record({ offset: fc.nat(1_300_000), length: fc.nat(1_300_000) })
  await fc.assert(
    fc.asyncProperty(range, fc.boolean(), async ({ offset, length }, local) => {
      const read = await readAll((local ? there : here).files, cid, { offset, length })
      return read.equals(bytes.subarray(offset, offset + length))
    }),
    { numRuns: 40 },
  )
})

test('read: a raw CID is a single-chunk file', async () => {
  const { files, store } = await world()
  const bytes = randomBytes(1000)
  await store.put([{ digest: sha256(bytes), bytes, kind: 'chunk' }])
  const cid = cidOf('chunk', sha256(bytes))
  expect(
    (await readAll(files, cid, { offset: 10, length: 5 })).equals(bytes.subarray(10, 15)),
  ).toBe(true)
  expect(await files.stat(cid)).toMatchObject({ kind: 'file', sizeBytes: 1000, chunks: 1 })
})

/**
 * Creates nested folders. Each one names the folder below it `times` times, down to an empty one.
 */
async function nested(store: World['store'], depth: number, times: number) {
  const put = async (block: ManifestBlock) => {
    await store.put([{ ...block, kind: 'manifest' }])
  }
  let { cid } = await new DirectoryTreeBuilder(put).finish()
  for (let level = 0; level < depth; level++) {
    const builder = new DirectoryTreeBuilder(put)
    for (let i = 0; i < times; i++) {
      await builder.add({ name: `${i}`, kind: 'directory', cid, sizeBytes: 0 })
    }
    cid = (await builder.finish()).cid
  }
  return cid
}

test('fetch: rejects a folder with 2^60 entries, and stat shows the count', async () => {
  const there = await world()
  const here = await world({ other: there.store })
  const cid = await nested(there.store, 60, 2)
  await expect(collect(here.files.fetch(cid))).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(await here.files.stat(cid)).toMatchObject({ kind: 'directory', entries: 2, sizeBytes: 0 })
})

test('fetch: an entry that occurs several times counts each time', async () => {
  const { store, files } = await world()
  const cid = await nested(store, 4, 2)
  const fetched = (maxEntries: number) => collect(files.fetch(cid, { maxEntries }))
  expect(last(await fetched(2 + 4 + 8 + 16)).kind).toBe('directory')
  await expect(fetched(29)).rejects.toMatchObject({
    message: 'the folder has more than 29 entries',
  })
})

test('fetch: folders deeper than any valid path are rejected', async () => {
  const there = await world()
  const here = await world({ other: there.store })
  const cid = await nested(there.store, 2100, 1)
  await expect(collect(here.files.fetch(cid))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' })
})

test('stat: a chunk that occurs twice counts twice', async () => {
  const there = await world()
  const folder = await tempFolder()
  await mkdir(path.join(folder, 'a'))
  for (const name of ['a/x', 'y']) await writeFile(path.join(folder, name), randomBytes(0))
  for (const name of ['a/p', 'q']) await writeFile(path.join(folder, name), Buffer.alloc(1000, 'z'))
  const source = { path: folder, dev: '', ino: '' }
  const { root } = summaryOf(await collect(there.files.publishPaths([source], { recursive: true })))
  const { sizeBytes, localBytes } = await there.files.stat(parseCid(root))
  expect({ sizeBytes, localBytes }).toEqual({ sizeBytes: 2000, localBytes: 2000 })
})

test('complete: the lease protects a manifest that a reader has left in the cache', async () => {
  const { here, root } = await pair(randomBytes(MIB))
  const cid = parseCid(root)
  const lease = await here.references.openLease({ ttlMs: 60_000, purpose: 'test' })
  await readAll(here.files, cid)
  await here.files.complete(cid, { lease, signal: new AbortController().signal })
  const blocks = await collect(here.store.list())
  expect(blocks.map(({ kind }) => kind)).toContain('manifest')
  expect(blocks.filter((block) => here.references.leaseOf(block) !== lease)).toEqual([])
})

test('fetch: a folder of small files needs few writes, and its next version only the changed blocks', async () => {
  const there = await world()
  const folder = await tempFolder()
  for (let i = 0; i < 200; i++) await writeFile(path.join(folder, `f${i}`), randomBytes(100))
  const here = await world({ other: there.store })
  const update = async () => {
    const source = [{ path: folder, dev: '', ino: '' }]
    const options = { recursive: true, forceRead: true }
    const { root } = summaryOf(await collect(there.files.publishPaths(source, options)))
    return last(await collect(here.files.fetch(parseCid(root))))
  }
  const put = vi.spyOn(here.store, 'put')
  expect(await update()).toMatchObject({ chunks: 200, resumedBytes: 0 })
  expect(put.mock.calls.length).toBeLessThan(20)
  await writeFile(path.join(folder, 'f7'), randomBytes(100))
  here.asked.length = 0
  expect(await update()).toMatchObject({ chunks: 200, resumedBytes: 199 * 100 })
  expect(here.asked).toHaveLength(3)
})

test.each(['hash', 'size'])(
  'fetch: a small file of a folder that claims a wrong %s is reported',
  async (lie) => {
    const there = await world()
    const store = (block: ManifestBlock) => void there.store.put([{ ...block, kind: 'manifest' }])
    const bytes = randomBytes(100)
    await there.store.put([{ digest: sha256(bytes), kind: 'chunk', bytes }])
    // The builder refuses a wrong hash, so the manifest is encoded directly.
    const root = {
      sha256: sha256(lie === 'hash' ? randomBytes(1) : bytes),
      chunking: effectiveChunking(AUTO_CHUNKING, 100),
    }
    const file = encodeManifest({
      type: 'file-leaf',
      level: 0,
      digests: [sha256(bytes)],
      sizesBytes: [100],
      sizeBytes: 100,
      chunks: 1,
      root,
    })
    store({ digest: sha256(file), bytes: file })
    const folder = new DirectoryTreeBuilder(store)
    await folder.add({
      name: 'a',
      kind: 'file',
      cid: cidOf('manifest', sha256(file)),
      sizeBytes: lie === 'size' ? 99 : 100,
    })
    const here = await world({ other: there.store })
    await expect(collect(here.files.fetch((await folder.finish()).cid))).rejects.toThrow(
      /sha|its folder lists it as/,
    )
  },
)

test('fetch: folder progress does not count files after one that is still missing', async () => {
  const there = await world()
  const folder = await tempFolder()
  const slow = randomBytes(200)
  const files = { a: randomBytes(100), b: slow, c: randomBytes(400) }
  for (const [name, bytes] of Object.entries(files)) await writeFile(path.join(folder, name), bytes)
  const source = [{ path: folder, dev: '', ino: '' }]
  const { root } = summaryOf(await collect(there.files.publishPaths(source, { recursive: true })))
  const get = there.store.get.bind(there.store)
  const delaysMs = new Map(
    [slow, files.c].map((bytes, at) => [digestHex(sha256(bytes)), 600 / (at + 1)]),
  )
  vi.spyOn(there.store, 'get').mockImplementation(async (digest, options) => {
    await delay(delaysMs.get(digestHex(digest)) ?? 0)
    return get(digest, options)
  })
  const here = await world({ other: there.store })
  const events = await collect(here.files.fetch(parseCid(root), { reportsFolder: true }))
  const stored = events.flatMap((event) => (event.type === 'folder' ? event.storedBytes : []))
  expect(stored[0]).toBe(100)
  expect(stored.filter((bytes) => bytes !== 100 && bytes !== 700)).toEqual([])
})
