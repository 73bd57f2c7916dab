// @module-tag slow
import fc from 'fast-check'
import type { CID } from 'multiformats/cid'
import { expect, test } from 'vitest'
import { encodeManifest } from '../../src/content/codec.js'
import { ComposedTreeBuilder } from '../../src/content/composed-tree.js'
import {
  AUTO_CHUNKING,
  type ComposeStore,
  chunkSizeAt,
  cidOf,
  composeFile,
  concatenate,
  type Digest,
  DirectoryTreeBuilder,
  decodeManifest,
  digestKey,
  digestOf,
  type FilePart,
  FileTreeBuilder,
  fileChunks,
  kindOf,
  openRoot,
  sha256,
  treeBlocks,
} from '../../src/content/index.js'
import { resizeParts, writeParts } from '../support/file-parts.js'
import { Blocks, codeOfAsync, collect, digestNo, fileOf, randomBytes } from './support.js'

const KIB = 1024
const MIB = 1024 * KIB

/** Notes which chunks are read, and which blocks are new. */
class Store extends Blocks implements ComposeStore {
  readChunks = 0
  readManifests = 0
  newBlocks = 0
  newChunks = 0
  /** Sizes of chunks that have a digest, but no bytes. */
  readonly sizes = new Map<string, number>()

  override readonly emit = (block: { digest: Digest; bytes: Uint8Array }): void => {
    if (!this.map.has(digestKey(block.digest))) this.newBlocks++
    decodeManifest(block.bytes)
    this.map.set(digestKey(block.digest), block.bytes)
  }

  override readonly load = async (cid: CID): Promise<Uint8Array> => {
    if (kindOf(cid) === 'chunk') this.readChunks++
    else this.readManifests++
    const key = digestKey(digestOf(cid))
    return this.map.get(key) ?? new Uint8Array(this.sizes.get(key)!)
  }

  async addChunk(bytes: Uint8Array): Promise<Digest> {
    const digest = sha256(bytes)
    if (!this.map.has(digestKey(digest))) this.newChunks++
    this.map.set(digestKey(digest), bytes)
    return digest
  }

  reset(): void {
    this.readChunks = 0
    this.readManifests = 0
    this.newBlocks = 0
    this.newChunks = 0
  }

  async put(bytes: Uint8Array): Promise<{ cid: CID; sizeBytes: number }> {
    for (let at = 0; at < bytes.length; at += 256 * KIB) {
      await this.addChunk(bytes.subarray(at, at + 256 * KIB))
    }
    return fileOf(bytes, AUTO_CHUNKING, this)
  }

  async bytesOf(cid: CID): Promise<Buffer> {
    const pieces: Uint8Array[] = []
    for await (const { digest, sizeBytes } of fileChunks(cid, this.load)) {
      const bytes = await this.load(cidOf('chunk', digest))
      expect(bytes.length).toBe(sizeBytes)
      pieces.push(bytes)
    }
    return Buffer.concat(pieces)
  }
}

const MAX = 3 * MIB
const edits = fc.array(
  fc.oneof(
    fc.record({ type: fc.constant('write'), at: fc.nat(MAX), length: fc.nat(600 * KIB) }),
    fc.record({ type: fc.constant('write'), at: fc.nat(MAX), length: fc.nat(5000) }),
    fc.record({ type: fc.constant('resize'), at: fc.nat(MAX), length: fc.constant(0) }),
    fc.record({ type: fc.constant('append'), at: fc.constant(0), length: fc.nat(300 * KIB) }),
    fc.record({ type: fc.constant('insert'), at: fc.nat(MAX), length: fc.nat(40 * KIB) }),
    fc.record({ type: fc.constant('repeat'), at: fc.nat(MAX), length: fc.nat(900 * KIB) }),
  ),
  { minLength: 1, maxLength: 12 },
)

test('compose: after any edits, the file equals a byte array that was edited the same way', async () => {
  await fc.assert(
    fc.asyncProperty(fc.nat(2 * MIB), edits, async (length, list) => {
      const store = new Store()
      let bytes = Buffer.from(randomBytes(length, length))
      let file = await store.put(bytes)
      for (const [i, edit] of list.entries()) {
        const added = randomBytes(edit.length, i + 1)
        const { cid, sizeBytes } = file
        const at = edit.type === 'append' ? sizeBytes : edit.at
        const within = Math.min(at, sizeBytes)
        let parts: FilePart[]
        if (edit.type === 'write' || edit.type === 'append') {
          const end = added.length === 0 ? 0 : at + added.length
          const size = Math.max(sizeBytes, end)
          const next = Buffer.alloc(size)
          bytes.copy(next)
          if (end > 0) next.set(added, at)
          bytes = next
          parts = writeParts(file, at, added)
        } else if (edit.type === 'resize') {
          const next = Buffer.alloc(at)
          bytes.copy(next)
          bytes = next
          parts = resizeParts(file, at)
        } else {
          // A copy of a range of the file, or new bytes, between its two halves.
          const range = { cid, offset: sizeBytes - within, length: Math.min(within, edit.length) }
          const copied = bytes.subarray(range.offset, range.offset + range.length)
          const isRepeat = edit.type === 'repeat'
          const middle = isRepeat ? copied : added
          bytes = Buffer.concat([bytes.subarray(0, within), middle, bytes.subarray(within)])
          const head = { cid, offset: 0, length: within }
          parts = [head, isRepeat ? range : { bytes: added }, { cid, offset: within }]
        }
        const composed = await composeFile(parts, store)
        expect(composed.sizeBytes).toBe(bytes.length)
        file = composed
      }
      expect((await store.bytesOf(file.cid)).equals(bytes)).toBe(true)
      const root = await openRoot(file.cid, store.load)
      const blocks = await collect(treeBlocks(file.cid, store.load))
      expect(root).toMatchObject({ kind: 'file', sizeBytes: bytes.length })
      expect(blocks.filter(({ kind }) => kind === 'chunk')).toHaveLength(
        root.kind === 'file' ? root.chunks : -1,
      )
    }),
    { numRuns: 25 },
  )
})

test('compose: parts that arrive in any order produce the same chunks as sequential data', async () => {
  const store = new Store()
  const bytes = randomBytes(5 * MIB + 1000, 1)
  const whole = await store.put(bytes)
  const parts: FilePart[] = []
  for (let at = 0; at < bytes.length; at += MIB) {
    parts.push({ cid: (await store.put(bytes.subarray(at, at + MIB))).cid })
  }
  store.reset()
  const composed = await composeFile(parts, store)
  expect(store).toMatchObject({ readChunks: 0, newChunks: 0, newBlocks: 1 })
  const digests = async (cid: CID) =>
    (await collect(fileChunks(cid, store.load))).map(({ digest }) => digestKey(digest))
  expect(await digests(composed.cid)).toEqual(await digests(whole.cid))
  expect(await openRoot(composed.cid, store.load)).not.toHaveProperty('sha256')
})

test('concatenate: reads no chunks or manifests, wherever the files join', async () => {
  const store = new Store()
  const pieces = [700_000, 0, 5, 3 * MIB + 1, 300_000].map((length) => randomBytes(length, length))
  const files = await Promise.all(pieces.map((bytes) => store.put(bytes)))
  store.reset()
  const { cid, sizeBytes } = await concatenate(files, store)
  expect(store).toMatchObject({ readChunks: 0, readManifests: 0, newChunks: 0, newBlocks: 1 })
  const bytes = Buffer.concat(pieces)
  expect(sizeBytes).toBe(bytes.length)
  expect((await store.bytesOf(cid)).equals(bytes)).toBe(true)
})

test('concatenate: thousands of files keep their order, and the result can be modified', async () => {
  const store = new Store()
  const pieces = [3000, 4000, 5000].map((length) => randomBytes(length, length))
  const files = await Promise.all(pieces.map((bytes) => store.put(bytes)))
  const order = Array.from({ length: 2500 }, (_, n) => (n + (n >> 3)) % 3)
  const whole = await concatenate(
    order.map((n) => files[n]!),
    store,
  )
  const bytes = Buffer.concat(order.map((n) => pieces[n]!))
  expect((await store.bytesOf(whole.cid)).equals(bytes)).toBe(true)
  const changed = await composeFile(writeParts(whole, 5 * MIB, Buffer.from('new')), store)
  bytes.write('new', 5 * MIB)
  expect((await store.bytesOf(changed.cid)).equals(bytes)).toBe(true)
})

test("compose: parts of any length, split at the whole file's boundaries, produce its chunks", async () => {
  const store = new Store()
  const bytes = randomBytes(3 * MIB, 1)
  const whole = await store.put(bytes)
  const parts: FilePart[] = []
  for (let at = 0; at < bytes.length; at += 500_000) {
    const piece = { bytes: bytes.subarray(at, at + 500_000) }
    parts.push({ cid: (await composeFile([piece], store, { startsAt: at })).cid })
  }
  store.reset()
  const composed = await composeFile(parts, store)
  // Two parts meet inside a chunk, six times.
  expect(store).toMatchObject({ readChunks: 12, newChunks: 0, newBlocks: 1 })
  const digests = async (cid: CID) =>
    (await collect(fileChunks(cid, store.load))).map(({ digest }) => digestKey(digest))
  expect(await digests(composed.cid)).toEqual(await digests(whole.cid))
})

test('compose: content that fits in one chunk gets the same file_id as a put', async () => {
  const store = new Store()
  const bytes = randomBytes(1000, 1)
  const { cid } = await composeFile(
    [{ bytes: bytes.subarray(0, 7) }, { bytes: bytes.subarray(7) }],
    store,
  )
  expect(cid).toEqual((await store.put(bytes)).cid)
  const empty = await composeFile(resizeParts({ cid, sizeBytes: 1000 }, 0), store)
  expect(empty.cid).toEqual((await store.put(new Uint8Array(0))).cid)
})

test('compose: changing 4 KiB of 100 GB touches only a few blocks', async () => {
  const store = new Store()
  const sizeBytes = 100e9
  const builder = new FileTreeBuilder(AUTO_CHUNKING, store.emit)
  for (let at = 0, i = 0; at < sizeBytes; i++) {
    const size = Math.min(chunkSizeAt(AUTO_CHUNKING, at), sizeBytes - at)
    store.sizes.set(digestKey(digestNo(i)), size)
    await builder.add(digestNo(i), size)
    at += size
  }
  let file = await builder.finish(digestNo(-1))
  const write = async (offset: number) => {
    store.reset()
    file = await composeFile(writeParts(file, offset, randomBytes(4 * KIB, offset)), store)
    expect(file.sizeBytes).toBe(sizeBytes)
    return [store.newBlocks, store.newChunks, store.readChunks]
  }
  // The first change of an ordinary file replaces one of its leaves, which are 16 times as long.
  const [blocks] = await write(50e9)
  expect(blocks).toBeLessThanOrEqual(18)
  const { chunks } = file
  // A chunk of 2 MiB becomes eight, so a full leaf becomes two. Seven of them are equal in this
  // store.
  for (const offset of [50e9 + 9e6, 53e9]) expect(await write(offset)).toEqual([3, 1, 1])
  expect(await write(50e9 + 1)).toEqual([2, 1, 1])
  expect(file.chunks).toBe(chunks + 2 * 7)
  store.reset()
  file = await composeFile([{ cid: file.cid }, { cid: file.cid }, { cid: file.cid }], store)
  expect(file.sizeBytes).toBe(3 * sizeBytes)
  expect(store.newBlocks).toBeLessThanOrEqual(40)
  expect(store.readChunks).toBe(0)
})

test('compose: many small changes leave reasonably sized nodes and chunks', async () => {
  const store = new Store()
  const size = 300 * KIB
  const builder = new ComposedTreeBuilder(store.load, store.emit)
  for (let i = 0; i < 20_000; i++) {
    store.sizes.set(digestKey(digestNo(i)), size)
    await builder.add({ digest: digestNo(i), level: -1, sizeBytes: size, chunks: 1 })
  }
  let file = await builder.finish()
  for (let i = 0; i < 50; i++) {
    const at = (i * 7_919 * size) % file.sizeBytes
    const { cid } = file
    const inserted = { bytes: randomBytes(40 * KIB, i) }
    store.reset()
    file = await composeFile([{ cid, offset: 0, length: at }, inserted, { cid, offset: at }], store)
    expect(store.newBlocks).toBeLessThanOrEqual(5)
  }
  const blocks = await collect(treeBlocks(file.cid, store.load))
  expect(blocks.filter(({ kind }) => kind === 'manifest').length).toBeLessThan(20_000 / 256)
})

test('compose: a long run of zeros has few blocks', async () => {
  const store = new Store()
  const small = await store.put(randomBytes(1000, 1))
  store.reset()
  const file = await composeFile(resizeParts(small, 2 ** 44 + 5), store)
  expect(file.sizeBytes).toBe(2 ** 44 + 5)
  expect(store.newBlocks).toBeLessThan(60)
  expect(store.newChunks).toBeLessThanOrEqual(5)
  const tail = await collect(fileChunks(file.cid, store.load, { offset: 2 ** 44 - 1 }))
  expect(tail.map(({ sizeBytes }) => sizeBytes)).toEqual([2 * MIB, 5])
  await codeOfAsync(composeFile(resizeParts(small, 2 ** 48 + 1), store), 'INVALID_ARGUMENT')
})

test('compose: out-of-bounds ranges and inner manifests are rejected', async () => {
  const store = new Store()
  const { cid } = await store.put(randomBytes(1000, 1))
  for (const range of [
    { offset: 1001 },
    { length: 1001 },
    { offset: -1 },
    { offset: 5, length: 996 },
  ]) {
    await codeOfAsync(composeFile([{ cid, ...range }], store), 'INVALID_ARGUMENT')
  }
})

test('compose: children that do not match their parent are rejected', async () => {
  const store = new Store()
  const file = await store.put(randomBytes(MIB, 1))
  const leaf = await composeFile([{ cid: file.cid }, { cid: file.cid }], store)
  const directory = new DirectoryTreeBuilder(store.emit)
  const over = (cid: CID, sizeBytes: number, chunks: number, level = 1) => {
    const bytes = encodeManifest({
      type: 'composed',
      level,
      digests: [digestOf(cid)],
      sizesBytes: [sizeBytes],
      chunkCounts: [chunks],
      sizeBytes,
      chunks,
    })
    store.map.set(digestKey(sha256(bytes)), bytes)
    return cidOf('manifest', sha256(bytes))
  }
  expect(await collect(fileChunks(over(leaf.cid, 2 * MIB, 8), store.load))).toHaveLength(8)
  for (const cid of [
    over(leaf.cid, 2 * MIB, 7),
    over(leaf.cid, 2 * MIB - 1, 8),
    over(leaf.cid, 2 * MIB, 8, 2),
    over(file.cid, MIB, 5),
    over((await directory.finish()).cid, MIB, 4),
  ]) {
    await codeOfAsync(collect(fileChunks(cid, store.load)), 'INVALID_ARGUMENT')
    await codeOfAsync(collect(treeBlocks(cid, store.load)), 'INVALID_ARGUMENT')
  }
})
