// @module-tag full
/** Runs on a small file system of its own, which only root can mount. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, statfsSync } from 'node:fs'
import { rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { ChunkStore, LevelChunkStore, NewChunk } from '../../src/store/index.js'
import { all, each, randomChunk } from '../support/chunk-store-suite.js'
import { listedBy } from '../support/problems.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'
import { openStore } from './level-support.js'

const MIB = 1024 * 1024

function canMount(): boolean {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return false
  const probe = tempDir()
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', probe], { stdio: 'ignore' })
    execFileSync('umount', [probe])
    return true
  } catch {
    return false
  }
}

const mountable = canMount()
if (!mountable) console.warn('full-disk tests are skipped: they mount a tmpfs, which needs root')

function smallDisk(sizeMib: number): string {
  const path = join(tempDir(), 'disk')
  mkdirSync(path)
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${sizeMib}m`, 'tmpfs', path])
  cleanUp(() => {
    execFileSync('umount', ['-l', path])
  })
  return path
}

const freeBytes = (path: string) => {
  const { bavail, bsize } = statfsSync(path)
  return bavail * bsize
}

/** Fills the store until it refuses. Returns the chunks that a barrier covered, and the error. */
async function fill(store: LevelChunkStore): Promise<{ kept: NewChunk[]; error: unknown }> {
  const kept: NewChunk[] = []
  try {
    while (true) {
      const chunks = [randomChunk(MIB), randomChunk(MIB), randomChunk(5000)]
      await store.put(chunks)
      await store.barrier()
      kept.push(...chunks)
    }
  } catch (error) {
    return { kept, error }
  }
}

async function expectAll(store: ChunkStore, chunks: readonly NewChunk[]): Promise<void> {
  for (const { digest, bytes } of chunks) {
    const got = await store.get(digest)
    expect(got).toBeDefined()
    expect(Buffer.compare(got!.bytes, bytes)).toBe(0)
  }
}

test.runIf(mountable)(
  'full disk: puts stop at the reserve, nothing is lost, and garbage collection frees space',
  async () => {
    const path = smallDisk(300)
    const store = await openStore(path, { reserveBytes: 100 * MIB })
    cleanUp(() => store.stop())
    const { kept, error } = await fill(store)
    expect(error).toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
      hint: expect.stringContaining('gc'),
    })
    expect(kept.length).toBeGreaterThan(100)
    expect(freeBytes(path)).toBeGreaterThan(10 * MIB)
    await expectAll(store, kept)
    expect(await store.put([kept[0]!])).toEqual([{ stored: false }])
    const dead = kept.slice(0, 100).map(({ digest }) => digest)
    await store.collect(each(dead), { isGarbage: () => true })
    await store.reclaim()
    await store.put([randomChunk(MIB)])
    await store.barrier()
    await expectAll(store, kept.slice(100))
  },
)

test.runIf(mountable)(
  'full disk: after a LevelDB error, the store reopens once there is free space',
  async () => {
    const path = smallDisk(200)
    const filler = join(path, 'filler')
    await writeFile(filler, Buffer.alloc(100 * MIB))
    const store = await openStore(path, { reserveBytes: 0 })
    cleanUp(() => store.stop())
    const { kept, error } = await fill(store)
    expect(error).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    expect(store.problem()).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    // The disk is still full, so no write is confirmed.
    await expect(store.put([randomChunk(MIB)])).rejects.toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
    })
    await expect(store.barrier()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    await expectAll(store, kept.slice(0, 3))
    await rm(filler)
    await eventually('the store takes puts again', () =>
      store.put([randomChunk(MIB)]).then(
        () => true,
        () => false,
      ),
    )
    await store.barrier()
    expect(store.problem()).toBeUndefined()
    await expectAll(store, kept)
  },
)

test.runIf(mountable)(
  'full disk: a store can start on a full disk, because it frees its ballast file',
  async () => {
    const path = smallDisk(200)
    const chunk = randomChunk(MIB)
    const store = await openStore(path, { reserveBytes: 0 })
    await store.put([chunk])
    await store.stop()
    const ballast = join(path, 'ballast')
    await writeFile(ballast, Buffer.alloc(100 * MIB))
    await writeFile(join(path, 'filler'), Buffer.alloc(freeBytes(path)))
    expect(freeBytes(path)).toBe(0)
    const full = await openStore(path, { reserveBytes: 256 * MIB })
    cleanUp(() => full.stop())
    // Opening needs 96 MiB of it.
    expect((await stat(ballast)).size).toBeLessThanOrEqual(4 * MIB)
    await expectAll(full, [chunk])
    await expect(full.put([randomChunk(MIB)])).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  },
)

test.runIf(mountable)(
  'full disk: freeing releases enough of the ballast file to write the newest chunks as tables',
  async () => {
    const path = smallDisk(200)
    const store = await openStore(path, { reserveBytes: 0 })
    cleanUp(() => store.stop())
    const [kept, ...dead] = Array.from({ length: 25 }, () => randomChunk(MIB))
    // No barrier, because it would write the tables now.
    await store.put([kept!, ...dead])
    await writeFile(join(path, 'ballast'), Buffer.alloc(96 * MIB))
    await writeFile(join(path, 'filler'), Buffer.alloc(freeBytes(path)))
    await store.collect(each(dead.map(({ digest }) => digest)), { isGarbage: () => true })
    expect((await store.reclaim()).reclaimedBytes).toBeGreaterThan(20 * MIB)
    await expectAll(store, [kept!])
  },
)

test.runIf(mountable)(
  'full disk: ballast used while freeing space is restored afterwards',
  async () => {
    const path = smallDisk(300)
    const store = await openStore(path, { reserveBytes: 10 * MIB, ballastBytes: 96 * MIB })
    cleanUp(() => store.stop())
    const ballastBytes = async () => (await stat(join(path, 'ballast')).catch(() => {}))?.size
    await eventually('the ballast is written', async () => (await ballastBytes()) === 48 * MIB)
    const { kept } = await fill(store)
    await store.collect(each(kept.map(({ digest }) => digest)), { isGarbage: () => true })
    await store.reclaim()
    expect(await ballastBytes()).toBe(48 * MIB)
  },
)

test.runIf(mountable).each([
  { chunks: 57, freeMib: 44, fits: true },
  { chunks: 57, freeMib: 34, fits: false },
  // The copies of each region would fit, but not the table that the two share.
  { chunks: 110, freeMib: 40, fits: false },
])(
  'full disk: a reclaim starts only work it can finish ($chunks chunks, $freeMib MiB free)',
  async ({ chunks, freeMib, fits }) => {
    const path = smallDisk(200)
    const layout = { tableBytes: (chunks > 64 ? 40 : 32) * MIB }
    const store = await openStore(path, { reserveBytes: 0, layout })
    cleanUp(() => store.stop())
    const stored = Array.from({ length: chunks }, () => randomChunk(MIB))
    for (const chunk of stored) await store.put([chunk])
    await store.barrier()
    const free = async (dead: NewChunk[]) => {
      await store.collect(each(dead.map(({ digest }) => digest)), { isGarbage: () => true })
      await store.reclaim()
      expect(store.problem()).toBeUndefined()
      return Math.round((await store.volumeBytes()) / MIB)
    }
    await writeFile(join(path, 'filler'), Buffer.alloc(freeBytes(path) - freeMib * MIB))
    const kept = stored.filter((_, i) => i % 2 === 1)
    expect(await free(stored.filter((_, i) => i % 2 === 0))).toBe(fits ? kept.length : chunks)
    await expectAll(store, kept)
    expect(await free(kept)).toBe(0)
  },
)

test.runIf(mountable)('full disk: older volumes are readable with no free space', async () => {
  const path = smallDisk(40)
  const init = { reserveBytes: 0, layout: { volumeBytes: MIB, tableBytes: MIB } }
  const chunks = Array.from({ length: 60 }, (_, i) => randomChunk(i % 2 === 0 ? 900 : 300_000))
  const first = await openStore(path, init)
  await first.put(chunks)
  await first.stop()
  const store = await openStore(path, init)
  cleanUp(() => store.stop())
  await expect(writeFile(join(path, 'filler'), Buffer.alloc(40 * MIB))).rejects.toThrow('ENOSPC')
  await expectAll(store, chunks)
  await rm(join(path, 'filler'))
})

test.runIf(mountable)(
  'a read-only disk stays readable, frees nothing, and recovers later',
  async () => {
    const [root, path] = [tempDir(), smallDisk(200)]
    const options = { checkMs: 20, layout: { volumeBytes: MIB, tableBytes: MIB } }
    const first = await openDisks(root, 10_000, options)
    await first.add(path, OWNER)
    await all(first.retire(join(root, 'disk')))
    const chunks = Array.from({ length: 30 }, (_, i) => randomChunk(i % 2 === 0 ? 900 : 300_000))
    await first.chunks.put(chunks)
    await first.add(tempDir(), OWNER)
    await first.stop()
    // So the earlier volumes must be opened, too.
    await rm(join(path, 'index'), { recursive: true })
    execFileSync('mount', ['-o', 'remount,ro', path])
    const disks = await openDisks(root, 10_000, options)
    disks.watch(() => Promise.reject(new Error('nothing is lost')))
    expect(listedBy(disks)).toMatchObject([{ message: expect.stringContaining('read-only') }])
    await expectAll(disks.chunks, chunks)
    chunks.push(randomChunk())
    await disks.chunks.put(chunks.slice(-1))
    await disks.chunks.barrier()
    const free = () => disks.chunks.collect(each([chunks[0]!.digest]), { isGarbage: () => true })
    expect(await free()).toMatchObject({ chunks: 0 })
    execFileSync('mount', ['-o', 'remount,rw', path])
    await eventually('it can be written', () => listedBy(disks).length === 0)
    await expectAll(disks.chunks, chunks)
    expect(await free()).toMatchObject({ chunks: 1 })
  },
)
