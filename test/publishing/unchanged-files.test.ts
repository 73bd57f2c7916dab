/** Publishing unchanged files again reads nothing, and never relies on outdated information. */
import { randomBytes } from 'node:crypto'
import { lstat, mkdir, open, utimes, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { AUTO_CHUNKING, cidOf, decodeManifest, formatCid, sha256 } from '../../src/content/index.js'
import { Collector } from '../../src/healing/index.js'
import { KnownFiles, type PublishOptions } from '../../src/ingest/index.js'
import { type ChunkPutOptions, type NewChunk, openMeta } from '../../src/store/index.js'
import { collect, summaryOf, tempFolder, world } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

const KIB = 1024

/** Counts the chunks of files that are put. Files that are not read put none. */
class CountingStore extends MemoryChunkStore {
  chunks = 0
  /** The store refuses the manifests of directories: a publish fails at its end. */
  failure: DpsError | undefined
  override async put(chunks: readonly NewChunk[], options?: ChunkPutOptions) {
    this.chunks += chunks.filter(({ kind }) => kind === 'chunk').length
    const isDirectory = ({ kind, bytes }: NewChunk) =>
      kind === 'manifest' && decodeManifest(bytes).type.startsWith('directory')
    if (this.failure && chunks.some(isDirectory)) throw this.failure
    return super.put(chunks, options)
  }
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date'] })
})
afterEach(() => {
  vi.useRealTimers()
})

/** Advances the clock, as if the files had been there for a while. */
function later(ms: number): void {
  vi.setSystemTime(Date.now() + ms)
}

async function folderWorld() {
  const store = new CountingStore()
  const { files, references } = await world({ store })
  const folder = path.join(await tempFolder(), 'd')
  await mkdir(path.join(folder, 'sub'), { recursive: true })
  await writeFile(path.join(folder, 'small'), 'small')
  await writeFile(path.join(folder, 'empty'), '')
  await writeFile(path.join(folder, 'sub', 'large'), randomBytes(600 * KIB))
  /** @returns the root, and the number of chunks that were read for it. */
  const publish = async (options: PublishOptions = {}) => {
    const before = store.chunks
    const sources = [{ path: folder, dev: '', ino: '' }]
    const events = await collect(files.publishPaths(sources, { ...options, recursive: true }))
    return { root: summaryOf(events).root, read: store.chunks - before }
  }
  return { folder, store, references, publish }
}

test('unchanged files: are reread only on request', async () => {
  const { publish } = await folderWorld()
  later(10_000)
  const first = await publish()
  expect(first.read).toBe(4)
  expect(await publish()).toEqual({ ...first, read: 0 })
  expect(await publish({ forceRead: true })).toEqual(first)
  // Another chunk size produces other chunks.
  expect((await publish({ chunkSizeBytes: 64 * KIB })).read).toBe(11)
})

test('unchanged files: detects a change with the same size and timestamp', async () => {
  const { folder, publish } = await folderWorld()
  later(10_000)
  const { root } = await publish()
  const file = path.join(folder, 'small')
  const { atime, mtime } = await lstat(file)
  await writeFile(file, 'SMALL')
  await utimes(file, atime, mtime)
  const second = await publish()
  expect(second.read).toBe(1)
  expect(second.root).not.toBe(root)
})

test('unchanged files: rereads files that changed just before they were read', async () => {
  const { publish } = await folderWorld()
  later(1_000)
  await publish()
  expect((await publish()).read).toBe(4)
})

test('unchanged files: stores missing chunks again', async () => {
  const { folder, store, publish } = await folderWorld()
  later(10_000)
  const { root } = await publish()
  await store.quarantine(sha256(Buffer.from('small')), 'damaged')
  expect(await publish()).toEqual({ root, read: 1 })
  const part = Buffer.alloc(256 * KIB)
  const handle = await open(path.join(folder, 'sub', 'large'))
  await handle.read(part, 0, part.length, 256 * KIB)
  await handle.close()
  await store.quarantine(sha256(part), 'damaged')
  expect(await publish()).toEqual({ root, read: 3 })
  expect(await publish()).toEqual({ root, read: 0 })
})

test('unchanged files: rereads recently changed files after a restart', async () => {
  const folder = await tempFolder()
  const meta = await openMeta(path.join(folder, 'meta'))
  try {
    const store = new MemoryChunkStore()
    const digest = sha256(Buffer.from('x'))
    const cid = cidOf('manifest', digest)
    await store.put([{ digest, kind: 'chunk', bytes: Buffer.from('x') }])
    const ingested = { cid, sizeBytes: 1, chunks: 1, newBytes: 1, sha256: digest }
    const file = { path: path.join(folder, 'f'), stats: await lstat(folder, { bigint: true }) }
    const changedAtMs = Number(file.stats.mtimeMs)
    const known = new KnownFiles({ meta, store }, { boot: 1 })
    const find = async (files: KnownFiles, wanted = file) => {
      const [found] = await files.find([wanted], AUTO_CHUNKING)
      return found && formatCid(found.cid)
    }
    known.add(file, AUTO_CHUNKING, ingested, changedAtMs + 30_000)
    await known.flush()
    expect(await find(known)).toBe(formatCid(cid))
    expect(await find(new KnownFiles({ meta, store }, { boot: 2 }))).toBeUndefined()
    known.add(file, AUTO_CHUNKING, ingested, changedAtMs + 90_000)
    await known.flush()
    expect(await find(new KnownFiles({ meta, store }, { boot: 2 }))).toBe(formatCid(cid))

    // The table is full: it is emptied, and continues to work.
    const small = new KnownFiles({ meta, store }, { rowsMax: 3 })
    const other = { ...file, path: path.join(folder, 'g') }
    small.add(other, AUTO_CHUNKING, ingested, changedAtMs + 90_000)
    await small.flush()
    expect(await find(small)).toBe(formatCid(cid))
    small.add(other, AUTO_CHUNKING, ingested, changedAtMs + 90_000)
    await small.flush()
    expect(await find(small)).toBeUndefined()
    expect(await find(small, other)).toBe(formatCid(cid))
  } finally {
    await meta.close()
  }
})

test('an interrupted publish: its chunks are kept until the next publish has pinned them', async () => {
  const { folder, store, references, publish } = await folderWorld()
  const collector = new Collector({ store, references })
  onTestFinished(() => collector.stop())
  const collected = async () => (await collect(collector.collect())).at(-1)
  later(10_000)
  store.failure = new DpsError('UNAVAILABLE', 'the disk is not mounted')
  await expect(publish()).rejects.toThrow('the disk is not mounted')
  const leased = [{ purpose: 'publish', subject: folder, isRunning: false }]
  expect(await collected()).toMatchObject({ chunks: 0, leased })
  store.failure = undefined
  expect((await publish()).read).toBe(0)
  expect(references.suspendedLeases()).toEqual([])
  expect(await collected()).toMatchObject({ chunks: 0, leased: [] })
})

test('an interrupted publish: keeps no chunks if the disk is full', async () => {
  const { store, references, publish } = await folderWorld()
  store.failure = new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')
  await expect(publish()).rejects.toThrow('the disk is full')
  expect(references.suspendedLeases()).toEqual([])
})
