// @module-tag slow
import { appendFile, cp, readdir, readFile, readlink, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FORMAT } from '../../src/base/index.js'
import { STATE_KEY } from '../../src/store/chunks/keys.js'
import { LevelChunkStore } from '../../src/store/index.js'
import { all, each, newChunk, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { lastVolume, openStore, volumesOf, withLevel } from './level-support.js'

async function diskBytes(disk: string): Promise<number> {
  let bytes = 0
  for (const volume of volumesOf(disk)) {
    for (const name of await readdir(volume)) bytes += (await stat(join(volume, name))).size
  }
  return bytes
}

test('level store: opens after a clean shutdown without recounting', async () => {
  const path = tempDir()
  const store = await openStore(path)
  const chunks = Array.from({ length: 50 }, (_, i) => randomChunk(i * 100))
  await store.put(chunks)
  await store.stop()
  const again = await openStore(path)
  cleanUp(() => again.stop())
  expect(await again.has(chunks.map(({ digest }) => digest))).toEqual(chunks.map(() => true))
  expect(await again.stats()).toMatchObject({ chunks: 50, bytes: 50 * 49 * 50 })
})

test('level store: all synced data survives a crash', async () => {
  const path = tempDir()
  const crashed = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: 200 }, () => randomChunk(3000))
  await store.put(chunks.slice(0, 100))
  await store.barrier()
  await store.put(chunks.slice(100))
  await store.barrier()
  await cp(path, crashed, { recursive: true })
  const again = await openStore(crashed)
  cleanUp(() => again.stop())
  for (const { digest, bytes } of chunks) {
    expect(Buffer.compare((await again.get(digest))!.bytes, bytes)).toBe(0)
  }
  expect(await again.stats()).toMatchObject({ chunks: 200, bytes: 600_000 })
  expect(await again.put([chunks[7]!])).toEqual([{ stored: false }])
})

test('level store: never reuses a sequence number', async () => {
  const path = tempDir()
  let store = await openStore(path)
  const chunk = randomChunk(5_000_000 - 1_000_000)
  await store.put([chunk])
  await store.collect(each([chunk.digest]), { isGarbage: () => true })
  await store.reclaim()
  const before = store.nextSequence
  await store.stop()
  store = await openStore(path)
  cleanUp(() => store.stop())
  expect(store.nextSequence).toBeGreaterThanOrEqual(before)
})

for (const [what, hurt] of [
  ['lost', (index: string) => rm(index, { recursive: true })],
  ['without CURRENT', (index: string) => rm(join(index, 'CURRENT'))],
  ['with a damaged CURRENT', (index: string) => writeFile(join(index, 'CURRENT'), 'MANIFEST-9\n')],
  [
    'with a damaged state',
    (index: string) => withLevel(index, (db) => db.put(STATE_KEY, Uint8Array.of(1))),
  ],
  ['reported damaged by a read', (index: string) => writeFile(`${index}.rebuild`, '')],
] as const) {
  test(`level store: an index ${what} is rebuilt from the chunks`, async () => {
    const path = tempDir()
    let store = await openStore(path)
    const chunks = Array.from({ length: 3000 }, (_, i) => newChunk(Buffer.from(`chunk ${i}`)))
    chunks.push({ ...randomChunk(100), kind: 'manifest' })
    await store.put(chunks)
    await store.stop()
    await hurt(join(path, 'index'))
    store = await openStore(path)
    cleanUp(() => store.stop())
    const listed = await all(store.list())
    expect(listed).toHaveLength(3001)
    expect(listed.filter(({ kind }) => kind === 'manifest')).toHaveLength(1)
    expect((await store.stats()).chunks).toBe(3001)
    expect(Buffer.from((await store.get(chunks[42]!.digest))!.bytes).toString()).toBe('chunk 42')
    expect(await readdir(path)).not.toContain('index.rebuild')
  })
}

test('level store: a second process is rejected with exit code 11', async () => {
  const path = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  await expect(openStore(path)).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    exitCode: 11,
  })
  await store.put([randomChunk()])
  await store.barrier()
})

test('level store: rejects a disk with a newer format or a missing marker', async () => {
  const path = tempDir()
  await (await openStore(path)).stop()
  const marker = join(path, 'disk.json')
  const text = await readFile(marker, 'utf8')
  await rm(`${marker}.copy`)
  await writeFile(marker, text.replace(`"format":${FORMAT}`, `"format":${FORMAT + 1}`))
  await expect(openStore(path)).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  await rm(marker)
  await expect(openStore(path)).rejects.toMatchObject({
    code: 'DATA_LOSS',
    hint: expect.stringContaining('mounted'),
  })
  await writeFile(marker, text)
  await (await openStore(path)).stop()
})

test('level store: a log torn by a power cut opens with the preceding records', async () => {
  const path = tempDir()
  const crashed = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const chunk = randomChunk(1000)
  await store.put([chunk])
  await store.barrier()
  await cp(path, crashed, { recursive: true })
  const logs = (await readdir(lastVolume(crashed))).filter((name) => name.endsWith('.log'))
  await appendFile(join(lastVolume(crashed), logs.at(-1)!), Buffer.alloc(5000, 7))
  const again = await openStore(crashed)
  cleanUp(() => again.stop())
  expect((await again.get(chunk.digest))?.bytes.length).toBe(1000)
})

test('level store: freed space is returned to the disk', async () => {
  const path = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  // 120 MiB, of which one in five chunks stays: two regions, one of them still being written.
  const chunks = Array.from({ length: 240 }, () => randomChunk(512 * 1024))
  for (const chunk of chunks) await store.put([chunk])
  await store.barrier()
  const before = await diskBytes(path)
  const dead = chunks.filter((_, i) => i % 5 !== 0)
  await store.collect(each(dead.map(({ digest }) => digest)), { isGarbage: () => true })
  const { reclaimedBytes } = await store.reclaim()
  const after = await diskBytes(path)
  expect(before).toBeGreaterThan(120 * 1024 ** 2)
  // The remaining fifth, and at most as much again in a log that is not a table yet.
  expect(after).toBeLessThan(60 * 1024 ** 2)
  expect(reclaimedBytes).toBeGreaterThan(70 * 1024 ** 2)
  for (const [i, { digest, bytes }] of chunks.entries()) {
    const got = await store.get(digest)
    if (i % 5 !== 0) expect(got).toBeUndefined()
    else expect(Buffer.compare(got!.bytes, bytes)).toBe(0)
  }
})

test('level store: supports partial chunk reads, even after a restart and a reclaim', async () => {
  const path = tempDir()
  let store = await openStore(path)
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: 480 }, (_, i) => randomChunk(i % 3 === 0 ? 100 : 300_000))
  const large = chunks.filter(({ bytes }) => bytes.length > 100)
  for (const chunk of chunks) await store.put([chunk])
  await store.barrier()
  const expectParts = async (among: typeof chunks) => {
    for (const { digest, bytes } of among) {
      for (const offset of [0, 100_000, 299_999]) {
        const part = await store.getPart(digest, { offset, length: 1 })
        expect(part?.[0]).toBe(bytes[offset])
      }
    }
  }
  await expectParts(large)
  const beyondEnd = { offset: 299_999, length: 2 }
  expect(await store.getPart(large[0]!.digest, beyondEnd)).toBeUndefined()
  await store.stop()
  store = await openStore(path)
  await expectParts(large.slice(0, 5))
  const kept = large.filter((_, i) => i % 8 === 0)
  const dead = large.filter((_, i) => i % 8 !== 0)
  await store.collect(each(dead.map(({ digest }) => digest)), { isGarbage: () => true })
  await store.reclaim()
  expect(await deletedOpenFiles(path), 'their space is free').toEqual([])
  // Larger than what LevelDB keeps in memory, so that it writes the moved chunks to a table.
  for (let i = 0; i < 80; i++) await store.put([randomChunk(500_000)])
  await store.barrier()
  await eventually('the chunks are in tables', () => expectParts(kept).then(() => true))
})

test('level store: a part with a flipped bit is not returned, but the others are', async () => {
  const path = tempDir()
  const store = await openStore(path)
  const [first, ...others] = Array.from({ length: 30 }, () => randomChunk(1_000_000))
  const { digest, bytes } = first!
  await store.put([first!, ...others])
  await store.stop()
  const again = await openStore(path)
  cleanUp(() => again.stop())
  // After the start, which would repair the volume.
  await flipInTables(lastVolume(path), bytes.subarray(500_000, 500_032))
  const parts = [0, 500_000, 900_000].map((offset) => again.getPart(digest, { offset, length: 9 }))
  const expected = [bytes.slice(0, 9), undefined, bytes.slice(900_000, 900_009)]
  expect((await Promise.all(parts)).map((part) => part && Uint8Array.from(part))).toEqual(expected)
  await expect(again.get(digest)).rejects.toMatchObject({ code: 'DATA_LOSS' })
})

/** Files below a folder that were deleted while this process has them open. Linux only. */
async function deletedOpenFiles(path: string): Promise<string[]> {
  const open = await readdir('/proc/self/fd').catch(() => [])
  const targets = await Promise.all(
    open.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => '')),
  )
  return targets.filter((target) => target.startsWith(path) && target.endsWith('(deleted)'))
}

async function flipInTables(path: string, bytes: Uint8Array): Promise<void> {
  for (const name of await readdir(path)) {
    const file = join(path, name)
    const content = await readFile(file)
    const at = content.indexOf(bytes)
    if (at < 0 || !name.endsWith('.ldb')) continue
    content[at]! ^= 1
    await writeFile(file, content)
    return
  }
  throw new Error('no table has these bytes')
}

test('level store: only a thorough reclaim clears a region that is mostly live', async () => {
  const store = await openStore(tempDir())
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: 40 }, () => randomChunk(300_000))
  await store.put(chunks)
  await store.barrier()
  const dead = chunks.slice(0, 10).map(({ digest }) => digest)
  await store.collect(each(dead), { isGarbage: () => true })
  expect(await store.reclaim()).toEqual({ reclaimedBytes: 0 })
  expect((await store.reclaim({ isThorough: true })).reclaimedBytes).toBeGreaterThan(2_999_999)
  expect(await store.get(chunks.at(-1)!.digest)).toBeDefined()
})

test('level store: puts and gets continue while space is reclaimed', async () => {
  const path = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: 200 }, () => randomChunk(400 * 1024))
  for (const chunk of chunks) await store.put([chunk])
  const dead = chunks.filter((_, i) => i % 3 !== 0)
  const kept = chunks.filter((_, i) => i % 3 === 0)
  await store.collect(each(dead.map(({ digest }) => digest)), { isGarbage: () => true })
  let running = true
  const reclaim = store.reclaim().finally(() => {
    running = false
  })
  let roundsMeanwhile = 0
  let rounds = 0
  for (; running || rounds < 20; rounds++) {
    const fresh = randomChunk(100 * 1024)
    await store.put([fresh])
    for (const { digest, bytes } of [kept[rounds % kept.length]!, fresh]) {
      expect(Buffer.compare((await store.get(digest))!.bytes, bytes)).toBe(0)
    }
    if (running) roundsMeanwhile++
  }
  await reclaim
  expect(roundsMeanwhile).toBeGreaterThan(2)
  expect((await store.stats()).chunks).toBe(kept.length + rounds)
})

test('level store: the next start completes an interrupted reclaim', async () => {
  const path = tempDir()
  const crashed = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const chunks = Array.from({ length: 160 }, () => randomChunk(512 * 1024))
  for (const chunk of chunks) await store.put([chunk])
  const dead = chunks.slice(0, 150).map(({ digest }) => digest)
  await store.collect(each(dead), { isGarbage: () => true })
  await store.barrier()
  await cp(path, crashed, { recursive: true })
  // The state after such a crash: live records have been moved, and the clearing was recorded but
  // not done.
  await withLevel(join(crashed, 'index'), async (db) => {
    const key = STATE_KEY
    const state = JSON.parse(Buffer.from((await db.get(key))!).toString())
    const clearing = { from: 0, to: 64 * 1024 ** 2 }
    await db.put(key, Buffer.from(JSON.stringify({ ...state, clearing })))
  })
  const again = await openStore(crashed)
  await again.stop() // waits for the work in the background
  expect(await diskBytes(crashed)).toBeLessThan(40 * 1024 ** 2)
  const last = await openStore(crashed)
  cleanUp(() => last.stop())
  for (const { digest } of chunks.slice(150)) expect(await last.get(digest)).toBeDefined()
})

test('level store: a full store rejects puts, loses nothing, and accepts puts after garbage collection', async () => {
  const path = tempDir()
  const store = await openStore(path, { capacityBytes: 100_000 })
  cleanUp(() => store.stop())
  const chunk = randomChunk(90_000)
  await store.put([chunk])
  await expect(store.put([randomChunk(20_000)])).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    hint: expect.stringContaining('gc'),
  })
  expect(await store.put([chunk])).toEqual([{ stored: false }])
  await store.collect(each([chunk.digest]), { isGarbage: () => true })
  expect(await store.put([randomChunk(20_000)])).toEqual([{ stored: true }])
})

test('level store: the cache leaves free space for other puts', async () => {
  const store = await openStore(tempDir(), { capacityBytes: 100_000 })
  cleanUp(() => store.stop())
  await store.put([randomChunk(70_000)], { isCache: true })
  await expect(store.put([randomChunk(20_000)], { isCache: true })).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
  })
  expect(await store.put([randomChunk(20_000)])).toEqual([{ stored: true }])
})

test("level store: doesn't use the reserve", async () => {
  const path = tempDir()
  const store = await openStore(path, { reserveBytes: Number.MAX_SAFE_INTEGER })
  cleanUp(() => store.stop())
  await expect(store.put([randomChunk()])).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: expect.stringContaining('reserve'),
  })
})

test('level store: is unavailable before startup and after shutdown', async () => {
  const store = new LevelChunkStore({}, { path: tempDir(), ballastBytes: 0 })
  await expect(store.get(randomChunk().digest)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await store.start()
  await store.stop()
  await expect(store.put([randomChunk()])).rejects.toMatchObject({ code: 'UNAVAILABLE' })
})

test('level store: many callers store twenty thousand small records', async () => {
  const store = await openStore(tempDir())
  cleanUp(() => store.stop())
  const bytes = randomChunk(4096).bytes
  let next = 0
  const worker = async () => {
    while (next < 10_000) {
      const n = next++
      const a = Buffer.from(bytes)
      a.writeUInt32BE(n)
      await store.put([newChunk(a), newChunk(Buffer.from(`manifest ${n}`), 'manifest')])
    }
  }
  await Promise.all(Array.from({ length: 16 }, worker))
  await store.barrier()
  expect((await store.stats()).chunks).toBe(20_000)
})

test('level store: a chunk is not returned once the collector has chosen it', async () => {
  const store = await openStore(tempDir())
  cleanUp(() => store.stop())
  const chunk = randomChunk(1000)
  await store.put([chunk])
  let late: Promise<unknown> | undefined
  const isGarbage = () => {
    late = Promise.resolve().then(() => store.get(chunk.digest))
    return true
  }
  expect(await store.collect(each([chunk.digest]), { isGarbage })).toMatchObject({ chunks: 1 })
  expect(await late).toBeUndefined()
})
