/** Open handles on a memory store, without a node. */
import fc from 'fast-check'
import type { CID } from 'multiformats/cid'
import { expect, onTestFinished, test } from 'vitest'
import { RunningOperations } from '../../src/base/events.js'
import { ComposedTreeBuilder } from '../../src/content/composed-tree.js'
import {
  cidOf,
  type Digest,
  digestKey,
  digestOf,
  FileTreeBuilder,
  fixedChunking,
  sha256,
} from '../../src/content/index.js'
import { ContentHandle } from '../../src/read/handle.js'
import { HandleMemory, type HandleMemoryInit } from '../../src/read/handle-memory.js'
import type { ContentSession } from '../../src/read/network.js'
import { randomBytes } from '../content/support.js'
import { collect } from '../support/files.js'
import { eventually } from '../support/temp.js'

const KIB = 1024
const CHUNK = 64 * KIB

/** Stores files in memory, and notes what is loaded. */
class Disk {
  readonly blocks = new Map<string, Uint8Array>()
  loaded: number[] = []
  /** For each load the offset in the file, if it was given. */
  offsets: (number | undefined)[] = []
  /** The ranges of chunks that were loaded alone. */
  parts: { offset: number; length: number }[] = []
  hasParts = true
  /** Whether the blocks come from peers. */
  isElsewhere = false
  /** Loads wait for this promise. */
  ready: Promise<void> = Promise.resolve()
  readonly memory: HandleMemory
  readonly running = new RunningOperations()
  sessions = 0
  reading = 0

  constructor(init: HandleMemoryInit = {}) {
    this.memory = new HandleMemory(init)
    onTestFinished(() => this.running.stop())
  }

  async file(bytes: Uint8Array, chunkBytes = CHUNK): Promise<CID> {
    const keep = (digest: Digest, block: Uint8Array) => this.blocks.set(digestKey(digest), block)
    const builder = new FileTreeBuilder(fixedChunking(chunkBytes), (block) => {
      keep(block.digest, block.bytes)
    })
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      const chunk = bytes.subarray(at, at + chunkBytes)
      keep(sha256(chunk), chunk)
      await builder.add(sha256(chunk), chunk.length)
    }
    return (await builder.finish(sha256(bytes))).cid
  }

  async open(cid: CID): Promise<ContentHandle> {
    const copyOfBlock = (cid: CID) => new Uint8Array(this.blocks.get(digestKey(digestOf(cid)))!)
    const loadBlock = async (
      cid: CID,
      session: Pick<ContentSession, 'fetch'>,
      _: unknown,
      options?: { signal?: AbortSignal; offset?: number },
    ) => {
      this.offsets.push(options?.offset)
      await this.ready
      options?.signal?.throwIfAborted()
      if (this.isElsewhere) return session.fetch({ cid })
      const bytes = copyOfBlock(cid)
      this.loaded.push(bytes.length)
      return bytes
    }
    const getPart = async (digest: Digest, range: { offset: number; length: number }) => {
      if (!this.hasParts) return undefined
      this.parts.push(range)
      return this.blocks.get(digestKey(digest))!.slice(range.offset, range.offset + range.length)
    }
    const references = {
      read: () => {
        this.reading++
        return () => void this.reading--
      },
    }
    const { memory, running } = this
    const openSession = () => {
      expect(this.isElsewhere).toBe(true)
      return {
        fetch: async ({ cid }: { cid: CID }) => copyOfBlock(cid),
        peers: () => [],
        close() {},
      }
    }
    const handle = await ContentHandle.open(cid, {
      store: { getPart },
      fetcher: { loadBlock },
      references,
      memory,
      running,
      openSession,
    })
    onTestFinished(() => handle.close())
    this.loaded = []
    this.offsets = []
    return handle
  }
}

test('handle: only whole chunks from the local disk are freed immediately', async () => {
  const chunkBytes = 256 * KIB
  const disk = new Disk()
  const cid = await disk.file(randomBytes(2 * chunkBytes, 1), chunkBytes)
  const lengthsAfterFree = async () => {
    const handle = await disk.open(cid)
    const pieces = await collect(handle.stream({ length: chunkBytes + KIB }))
    for (const piece of pieces) handle.free(piece)
    return pieces.map(({ length }) => length)
  }
  expect(await lengthsAfterFree()).toEqual([0, KIB])
  disk.isElsewhere = true
  expect(await lengthsAfterFree()).toEqual([chunkBytes, KIB])
})

test('handle: every read returns the requested byte range', async () => {
  const bytes = randomBytes(7 * CHUNK + 123, 1)
  const disk = new Disk({ shareBytes: 3 * CHUNK })
  const handle = await disk.open(await disk.file(bytes))
  const range = fc.tuple(fc.nat({ max: 8 * CHUNK }), fc.nat({ max: 3 * CHUNK }))
  await fc.assert(
    fc.asyncProperty(range, async ([offset, length]) => {
      const expected = Buffer.from(bytes.subarray(offset, offset + length))
      expect(expected.equals(await handle.read(offset, length))).toBe(true)
      const pieces = await collect(handle.stream({ offset, length }))
      expect(expected.equals(Buffer.concat(pieces))).toBe(true)
    }),
    { numRuns: 100 },
  )
})

test('handle: a chunk of a raw CID is a file', async () => {
  const disk = new Disk({ idleMs: 5 })
  const bytes = randomBytes(1000, 2)
  disk.blocks.set(digestKey(sha256(bytes)), bytes)
  const handle = await disk.open(cidOf('chunk', sha256(bytes)))
  expect(handle).toMatchObject({ kind: 'file', sizeBytes: 1000 })
  await eventually('the memory is free', () => disk.memory.usedBytes === 0)
  expect(Buffer.from(await handle.read(10, 20)).equals(bytes.subarray(10, 30))).toBe(true)
})

test('handle: reads within one chunk load it once, and never reload the manifest', async () => {
  const disk = new Disk()
  const handle = await disk.open(await disk.file(randomBytes(5 * CHUNK, 3)))
  for (let i = 0; i < 20; i++) await handle.read(3 * CHUNK + 1000 * i, 4 * KIB)
  expect(disk.loaded.filter((size) => size === CHUNK).length).toBeLessThanOrEqual(2)
  expect(disk.loaded.every((size) => size === CHUNK)).toBe(true)
})

test('handle: a manifest and a chunk in the middle are requested with their offset', {
  tags: 'slow',
}, async () => {
  const disk = new Disk()
  const chunk = randomBytes(CHUNK, 5)
  const keep = (digest: Digest, block: Uint8Array) => disk.blocks.set(digestKey(digest), block)
  keep(sha256(chunk), chunk)
  const load = async (cid: CID) => disk.blocks.get(digestKey(digestOf(cid)))!
  const tree = new ComposedTreeBuilder(load, ({ digest, bytes }) => void keep(digest, bytes))
  for (let i = 0; i < 3000; i++) {
    await tree.add({ digest: sha256(chunk), level: -1, sizeBytes: chunk.length, chunks: 1 })
  }
  const handle = await disk.open((await tree.finish()).cid)
  await handle.read(2500 * CHUNK, 10)
  expect(disk.offsets).toEqual([2500 * CHUNK, 2500 * CHUNK])
})

test('handle: random reads load only their chunks, and sequential reads prefetch', async () => {
  const disk = new Disk()
  const handle = await disk.open(await disk.file(randomBytes(80 * CHUNK, 4)))
  for (const chunk of [70, 3, 41, 20, 60]) await handle.read(chunk * CHUNK, 4 * KIB)
  expect(disk.loaded).toHaveLength(5)
  for (let i = 0; i < 16; i++) await handle.read(i * CHUNK, CHUNK)
  await eventually('chunks after the last read are loaded', () => disk.loaded.length > 5 + 16 + 4)
  // The next chunk is in memory already, so this read doesn't need the disk.
  let release = () => {}
  disk.ready = new Promise((resolve) => {
    release = resolve
  })
  await handle.read(16 * CHUNK, CHUNK)
  release()
})

test('handle: random reads load only part of a large chunk, until it is worth caching', async () => {
  const disk = new Disk()
  const size = 4 * CHUNK
  const bytes = randomBytes(40 * size, 10)
  const handle = await disk.open(await disk.file(bytes, size))
  const read = async (offset: number, length: number) => {
    const expected = bytes.subarray(offset, offset + length)
    expect(Buffer.compare(await handle.read(offset, length), expected)).toBe(0)
  }
  // The first four reads of the chunk 30 together are twice as long as the chunk. The next one
  // loads it.
  for (let i = 0; i < 6; i++) {
    await read(30 * size + 100, 2 * CHUNK)
    await read(i * 5 * size + size - 5, 10)
  }
  expect(disk.loaded).toEqual([size])
  expect(disk.parts.filter(({ length }) => length === 2 * CHUNK)).toHaveLength(4)
  // Each read of 10 bytes is in two chunks.
  expect(disk.parts.filter(({ length }) => length === 5)).toHaveLength(12)
  disk.hasParts = false
  await read(38 * size + 7, 100)
  expect(disk.loaded).toEqual([size, size])
})

test('handle: all handles share one limit, and those in use keep their chunks', async () => {
  const totalBytes = 20 * CHUNK
  const disk = new Disk({ totalBytes, shareBytes: 8 * CHUNK })
  const bytes = randomBytes(16 * CHUNK, 5)
  const cid = await disk.file(bytes)
  const handles = await Promise.all(Array.from({ length: 40 }, () => disk.open(cid)))
  for (const handle of handles) {
    await collect(handle.stream())
    for (let i = 0; i < 16; i++) await handle.read(i * CHUNK, 10)
    expect(disk.memory.usedBytes).toBeLessThanOrEqual(totalBytes)
  }
  disk.loaded = []
  await handles.at(-1)!.read(15 * CHUNK, 10)
  expect(disk.loaded).toEqual([])
  for (const handle of handles) handle.close()
  expect(disk.memory.usedBytes).toBe(0)
  expect(disk.reading).toBe(0)
})

test('handle: an idle handle releases its memory, and can be read again', async () => {
  const disk = new Disk({ idleMs: 5 })
  const bytes = randomBytes(5 * CHUNK, 6)
  const handle = await disk.open(await disk.file(bytes))
  await handle.read(0, 5 * CHUNK)
  await eventually('the memory is free', () => disk.memory.usedBytes === 0)
  expect(disk.reading).toBe(1)
  expect(Buffer.from(await handle.read(CHUNK, 9)).equals(bytes.subarray(CHUNK, CHUNK + 9))).toBe(
    true,
  )
})

test('handle: close aborts running reads and frees everything', async () => {
  const disk = new Disk()
  const handle = await disk.open(await disk.file(randomBytes(5 * CHUNK, 7)))
  let release = () => {}
  disk.ready = new Promise((resolve) => {
    release = resolve
  })
  const reading = handle.read(0, 10)
  const streaming = collect(handle.stream())
  await expect.poll(() => disk.memory.usedBytes).toBeGreaterThan(CHUNK)
  handle.close()
  release()
  await expect(reading).rejects.toMatchObject({ code: 'CANCELLED' })
  await expect(streaming).rejects.toMatchObject({ code: 'CANCELLED' })
  await expect(handle.read(0, 1)).rejects.toMatchObject({ code: 'CANCELLED' })
  handle.close()
  await disk.running.stop()
  expect([disk.memory.usedBytes, disk.reading]).toEqual([0, 0])
})

test('handle: a failed read can be retried', async () => {
  const disk = new Disk()
  const bytes = randomBytes(2 * CHUNK, 8)
  const handle = await disk.open(await disk.file(bytes))
  disk.ready = Promise.reject(new Error('the disk is busy'))
  await expect(handle.read(0, 2 * CHUNK)).rejects.toThrow('busy')
  disk.ready = Promise.resolve()
  expect(Buffer.from(await handle.read(0, 2 * CHUNK)).equals(bytes)).toBe(true)
})

test('handle: a cancelled reader does not affect another', async () => {
  const disk = new Disk()
  const bytes = randomBytes(CHUNK, 9)
  const handle = await disk.open(await disk.file(bytes))
  let release = () => {}
  disk.ready = new Promise((resolve) => {
    release = resolve
  })
  const leaving = new AbortController()
  const first = handle.read(0, 10, { signal: leaving.signal })
  const second = handle.read(0, 10)
  leaving.abort(new Error('gone'))
  await expect(first).rejects.toThrow('gone')
  release()
  expect(Buffer.from(await second).equals(bytes.subarray(0, 10))).toBe(true)
  expect(disk.loaded).toHaveLength(1)
})
