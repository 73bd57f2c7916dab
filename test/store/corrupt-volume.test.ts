// @module-tag slow
/** One fault in one file of a volume costs only the chunks whose own bytes it has destroyed. */
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { LevelChunkStore, NewChunk } from '../../src/store/index.js'
import { all, each, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { hasBytes, openStore, volumesOf } from './level-support.js'

const LAYOUT = { volumeBytes: 2 ** 19, tableBytes: 2 ** 17 }
const SIZES = [100, 700, 4096, 20_000]

async function open(path: string, repair = false): Promise<LevelChunkStore> {
  const store = await openStore(path, { layout: LAYOUT, repair })
  cleanUp(() => store.stop())
  return store
}

/** A disk with two volumes, as `kill -9` leaves it. The second one has tables and a log. */
async function filledDisk() {
  const [first, path] = [tempDir(), tempDir()]
  const chunks = Array.from({ length: 140 }, (_, n) => randomChunk(SIZES[n % SIZES.length]))
  const before = await open(first)
  for (const chunk of chunks.slice(0, -8)) await before.put([chunk])
  await before.stop()
  const store = await open(first)
  for (const chunk of chunks.slice(-8)) await store.put([chunk])
  await store.barrier()
  // Waits until the index has them.
  await all(store.list())
  cpSync(first, path, { recursive: true })
  expect(volumesOf(path)).toHaveLength(2)
  return { path, chunks }
}

/** The first file of a volume with such a name. */
function fileOf(volume: string, name: RegExp): string {
  return join(volume, readdirSync(volume).find((each) => name.test(each))!)
}

/** The positions of the chunks that can't be read. Wrong bytes fail the test. */
async function unreadable(store: LevelChunkStore, chunks: readonly NewChunk[]) {
  const lost: number[] = []
  for (const [at, chunk] of chunks.entries()) {
    const found = await store.get(chunk.digest).catch((error) => {
      expect(error).toMatchObject({ code: 'DATA_LOSS' })
    })
    if (found) expect(Buffer.compare(found.bytes, chunk.bytes)).toBe(0)
    else lost.push(at)
  }
  return lost
}

/** Makes LevelDB read every table of the disk. */
const listAll = (store: LevelChunkStore) =>
  all(store.listStored({ from: 0, to: store.nextSequence }))

const middle = (file: Buffer) => file.length >> 1
const FAULTS: Record<string, (file: Buffer) => Buffer | undefined> = {
  'a flipped bit': (file) => file.fill(file[middle(file)]! ^ 1, middle(file), middle(file) + 1),
  zeros: (file) => file.fill(0, middle(file), Math.min(file.length, middle(file) + 4096)),
  truncated: (file) => file.subarray(0, middle(file)),
  deleted: () => undefined,
}

function inject(path: string, fault: string): void {
  const result = FAULTS[fault]!(readFileSync(path))
  if (result === undefined) rmSync(path)
  else writeFileSync(path, result)
}

const FILES: [volume: number, name: RegExp][] = [
  [0, /^CURRENT$/],
  [0, /^MANIFEST/],
  [0, /\.ldb$/],
  [1, /^CURRENT$/],
  [1, /^MANIFEST/],
  [1, /\.ldb$/],
]
const CASES = FILES.flatMap((file) => Object.keys(FAULTS).map((fault) => [...file, fault] as const))

test.for(CASES)('corrupt volume %i, %s, %s', async ([volume, name, fault]) => {
  const { path, chunks } = await filledDisk()
  inject(fileOf(volumesOf(path)[volume]!, name), fault)
  const left = Buffer.concat(
    volumesOf(path).flatMap((folder) =>
      readdirSync(folder).map((each) => readFileSync(join(folder, each))),
    ),
  )
  // A record has its digest in its key. The last chunks are in the log, where they may be split.
  const isDestroyed = ({ bytes, digest }: NewChunk) =>
    !left.includes(Buffer.from(bytes)) || !left.includes(Buffer.from(digest))
  const destroyed = [...chunks.keys()].slice(0, -8).filter((at) => isDestroyed(chunks[at]!))
  expect(destroyed.length > 0).toBe(name.test('1.ldb'))
  for (const repair of [false, true, false]) {
    const store = await open(path, repair)
    expect(await unreadable(store, chunks)).toEqual(destroyed)
    await listAll(store)
    await store.put([randomChunk()])
    expect(await unreadable(store, chunks)).toEqual(destroyed)
    expect(store.corruptVolumes()).toEqual([])
    await store.stop()
  }
})

test('corrupt volume: a flipped bit in MANIFEST deletes no tables', async () => {
  const { path, chunks } = await filledDisk()
  inject(fileOf(volumesOf(path)[1]!, /^MANIFEST/), 'a flipped bit')
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

test('corrupt volume: a flipped bit in the log loses one chunk, which no longer counts as stored', async () => {
  const { path, chunks } = await filledDisk()
  const log = fileOf(volumesOf(path)[1]!, /\.log$/)
  const [file, hit] = [readFileSync(log), chunks.at(-7)!]
  file[file.indexOf(hit.bytes) + 10]! ^= 1
  writeFileSync(log, file)
  const store = await open(path)
  expect(await store.has([hit.digest])).toEqual([false])
  expect(store.losses).toBeGreaterThan(0)
  expect(await unreadable(store, chunks)).toEqual([chunks.indexOf(hit)])
  await store.put([hit])
  expect([await unreadable(store, chunks), await all(store.corruptChunks())]).toEqual([[], []])
})

test('corrupt volume: a table that was missing is used again when it returns', async () => {
  const { path, chunks } = await filledDisk()
  const [table, aside] = [fileOf(volumesOf(path)[1]!, /\.ldb$/), join(tempDir(), 'table')]
  renameSync(table, aside)
  const store = await open(path)
  expect(await unreadable(store, chunks)).not.toEqual([])
  await store.stop()
  renameSync(aside, table)
  expect(await unreadable(await open(path), chunks)).toEqual([])
})

test('corrupt volume: an erased chunk does not remain in files kept by a repair', async () => {
  const { path, chunks } = await filledDisk()
  const secret = chunks.shift()!
  inject(fileOf(volumesOf(path)[0]!, /\.ldb$/), 'a flipped bit')
  const store = await open(path, true)
  await listAll(store)
  const lost = await unreadable(store, chunks)
  expect(readdirSync(join(volumesOf(path)[0]!, 'lost'))).toHaveLength(1)
  // The chunk moves to another volume first.
  await store.quarantine(secret.digest, 'a test')
  await store.put([secret])
  await store.collect(each([secret.digest]), { isGarbage: () => true, erases: true })
  await store.reclaim()
  expect(await unreadable(store, chunks)).toEqual(lost)
  await store.stop()
  expect(hasBytes(path, secret)).toBe(false)
})
