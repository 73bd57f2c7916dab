// @module-tag slow
/** A read that fails proves nothing about the bytes on the disk. */
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test, vi } from 'vitest'
import { cidOf, digestKey } from '../../src/content/index.js'
import { Collector, Verifier } from '../../src/healing/index.js'
import { retireDisk } from '../../src/node/retire-disk.js'
import { ChunkLog } from '../../src/store/chunks/chunk-log.js'
import { Databases } from '../../src/store/chunks/databases.js'
import { LevelChunkStore } from '../../src/store/chunks/level-chunk-store.js'
import { StallWatch } from '../../src/store/data-dir/stall-watch.js'
import { type NewChunk, openMeta, References } from '../../src/store/index.js'
import { all, each, randomChunk } from '../support/chunk-store-suite.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'
import { damageOnDisk, openStore, volumesOf, withLevel } from './level-support.js'

/** Chunks of this size are always read by `ChunkLog.read`. */
const SIZE_BYTES = 20_000

/** As with a loose cable. @returns ends the fault */
function failReads(chunk: NewChunk, fromSequence = 0): () => void {
  const { read } = ChunkLog.prototype
  const spy = vi.spyOn(ChunkLog.prototype, 'read')
  spy.mockImplementation(async function (this: ChunkLog, digest, at) {
    const isHit = digestKey(digest) === digestKey(chunk.digest) && at.sequence >= fromSequence
    if (isHit) throw Object.assign(new Error('Input/output error'), { code: 'LEVEL_IO_ERROR' })
    return read.call(this, digest, at)
  })
  const end = () => spy.mockRestore()
  cleanUp(end)
  return end
}

/** A pinned chunk between garbage. */
async function world() {
  const path = tempDir()
  const store = await openStore(path)
  cleanUp(() => store.stop())
  const meta = await openMeta(join(tempDir(), 'meta'))
  cleanUp(() => meta.close())
  const references = new References({ meta, store })
  await references.start()
  const kept = randomChunk(SIZE_BYTES)
  await store.put([randomChunk(2 ** 20), kept, randomChunk(2 ** 20)])
  await references.pin(cidOf('chunk', kept.digest))
  const collect = () => all(new Collector({ store, references }).collect({ erases: true }))
  return { path, store, references, kept, collect }
}

async function bytesInLog(path: string): Promise<number> {
  const read = (volume: string) => withLevel(volume, (db) => db.values().all())
  return Buffer.concat((await Promise.all(volumesOf(path).map(read))).flat()).length
}

test('an unreadable chunk survives garbage collection, and returns with its disk', async () => {
  const { path, store, references, kept, collect } = await world()
  const endFault = failReads(kept)
  expect((await collect()).at(-1)).toMatchObject({ chunks: 2 })
  await collect()
  expect(await all(store.corruptChunks())).toHaveLength(1)
  endFault()
  const events = await all(new Verifier({ store, references }).verify({ quick: true }))
  expect(events.at(-1)).toMatchObject({ damaged: 0 })
  expect(await all(store.corruptChunks())).toEqual([])
  expect(Buffer.compare((await store.get(kept.digest))!.bytes, kept.bytes)).toBe(0)
  await store.stop()
  expect(await bytesInLog(path), 'the garbage beside it is erased').toBe(2 * SIZE_BYTES)
})

test('a quarantined chunk is erased when nothing needs it', async () => {
  const { path, store, references, kept, collect } = await world()
  await store.quarantine(kept.digest, 'a test')
  await references.unpin(cidOf('chunk', kept.digest))
  await collect()
  expect(await all(store.corruptChunks())).toEqual([])
  await store.stop()
  expect(await bytesInLog(path)).toBe(0)
})

test('a pinned chunk is kept if a corrupt filter in meta/ hides its count', async () => {
  const { store, references, kept, collect } = await world()
  await references.settle()
  const spy = vi.spyOn(Level.prototype, 'getMany')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementation(async function (this: Level<unknown, unknown>, keys, options) {
    const isHidden = (key: unknown) => Buffer.from(key as string).indexOf('!refs!') === 0
    return Promise.all(keys.map((key) => (isHidden(key) ? undefined : this.get(key, options))))
  })
  await expect(collect()).rejects.toMatchObject({ code: 'DATA_LOSS' })
  expect(await store.has([kept.digest])).toEqual([true])
})

/** One chunk on the node's own disk, and an empty second disk. */
async function twoDisks(moreMib = 0) {
  const [root, other] = [tempDir(), tempDir()]
  const disks = await openDisks(root)
  const chunk = randomChunk(SIZE_BYTES)
  await disks.chunks.put([chunk, ...Array.from({ length: moreMib }, () => randomChunk(2 ** 20))])
  await disks.add(other, OWNER)
  return { disks, chunk, root, own: join(root, 'disk'), other }
}

test('retire does not erase a disk while a chunk or its copy is unreadable', async () => {
  for (const isCopy of [false, true]) {
    const { disks, chunk, own } = await twoDisks()
    const endFault = failReads(chunk, isCopy ? disks.chunks.nextSequence : 0)
    await expect(all(disks.retire(own))).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
    endFault()
    await all(disks.retire(own))
    expect(await disks.chunks.get(chunk.digest)).toBeDefined()
  }
})

test('retire reads the copy that another disk already lists', async () => {
  const { disks, chunk, root, own, other } = await twoDisks()
  await disks.stop()
  const store = await openStore(other)
  await store.put([chunk])
  const [info] = await store.info([chunk.digest])
  await store.stop()
  await damageOnDisk(other, chunk.digest, info!.sequence)
  const again = await openDisks(root)
  await all(again.retire(own))
  expect(await again.chunks.get(chunk.digest)).toBeDefined()
})

/** The retirement pauses when its second pass has read the copy of the chunk. */
async function nearlyRetired() {
  const it = await twoDisks()
  const firstCopy = it.disks.chunks.nextSequence
  const retiring = it.disks.retire(it.own)
  for (let pass = 0; pass < 2; pass++) await retiring.next()
  return { ...it, firstCopy, retiring }
}

test('retire does not erase a disk after the other one has vanished', async () => {
  const { disks, chunk, other, retiring } = await nearlyRetired()
  await rename(other, join(tempDir(), 'unplugged'))
  await expect(all(retiring)).rejects.toThrow(/was not erased/)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire does not erase a disk after corruption is found in a copy it has already read', async () => {
  const get = vi.spyOn(LevelChunkStore.prototype, 'get')
  cleanUp(() => get.mockRestore())
  const { disks, chunk, firstCopy, retiring } = await nearlyRetired()
  const target = get.mock.contexts.at(-1) as LevelChunkStore
  failReads(chunk, firstCopy)
  await expect(target.get(chunk.digest)).rejects.toMatchObject({ code: 'DATA_LOSS' })
  await expect(all(retiring)).rejects.toThrow(/was not erased/)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('a second retire of a disk is rejected, and does not reopen it to new chunks', async () => {
  const { disks, own, retiring } = await nearlyRetired()
  await expect(all(disks.retire(own))).rejects.toThrow(/is already being retired/)
  const chunks = Array.from({ length: 20 }, () => randomChunk(SIZE_BYTES))
  for (const chunk of chunks) await disks.chunks.put([chunk])
  await all(retiring)
  expect(await disks.chunks.has(chunks.map(({ digest }) => digest))).not.toContain(false)
})

test('a put that reaches a retiring disk is redirected to another', async () => {
  const [root, chunk] = [tempDir(), randomChunk(SIZE_BYTES)]
  const disks = await openDisks(root)
  disks.chunks.hasSeveral = true
  const retiring = disks.retire(join(root, 'disk'))
  const put = vi.spyOn(LevelChunkStore.prototype, 'put')
  put.mockImplementation(async function (this: LevelChunkStore, ...args) {
    put.mockRestore()
    await disks.add(tempDir(), OWNER)
    await retiring.next()
    return this.put(...args)
  })
  await disks.chunks.put([chunk])
  await disks.chunks.barrier()
  await all(retiring)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire copies the chunk of a late failed put, because lookups can find it', async () => {
  const [root, chunk] = [tempDir(), randomChunk(SIZE_BYTES)]
  const disks = await openDisks(root)
  disks.chunks.hasSeveral = true
  const retiring = disks.retire(join(root, 'disk'))
  const caller = new AbortController()
  const put = vi.spyOn(LevelChunkStore.prototype, 'put')
  put.mockImplementation(async function (this: LevelChunkStore, ...args) {
    put.mockRestore()
    await disks.add(tempDir(), OWNER)
    await retiring.next()
    return this.put(...args).finally(() => caller.abort())
  })
  await expect(disks.chunks.put([chunk], { signal: caller.signal })).rejects.toThrow()
  expect(await disks.chunks.has([chunk.digest])).toEqual([true])
  await disks.chunks.barrier()
  await all(retiring)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire copies a chunk that leaves quarantine during a pass', async () => {
  const { disks, chunk, own } = await twoDisks(10)
  const endFault = failReads(chunk)
  await expect(all(disks.retire(own))).rejects.toThrow(/1 chunk on it can't be read/)
  endFault()
  const retiring = disks.retire(own)
  await retiring.next()
  await disks.chunks.get(chunk.digest)
  await all(retiring)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire does not erase a disk while the other one is unresponsive', async () => {
  const { other, retiring } = await nearlyRetired()
  const probe = vi.spyOn(StallWatch.prototype, 'probe')
  cleanUp(() => probe.mockRestore())
  probe.mockResolvedValueOnce().mockRejectedValueOnce(new Error('Input/output error'))
  await expect(all(retiring)).rejects.toThrow(`was not erased: ${other} is not responding`)
})

test('only one disk is retired at a time', async () => {
  const { disks, own, other } = await nearlyRetired()
  await expect(disks.spaceShortfallBytes(other)).rejects.toThrow(`${own} is already being retired`)
  await disks.add(tempDir(), OWNER)
  await expect(all(disks.retire(other))).rejects.toThrow(`${own} is already being retired`)
})

test('one of two concurrent retires is rejected', async () => {
  const { disks, own, other } = await twoDisks()
  const listed = await disks.list()
  const stats = vi.spyOn(LevelChunkStore.prototype, 'stats')
  cleanUp(() => stats.mockRestore())
  // So both find room in the same turn.
  stats.mockResolvedValue(await disks.chunks.stats())
  vi.spyOn(disks, 'list').mockResolvedValue(listed)
  expect(
    await Promise.allSettled([own, other].map((path) => all(disks.retire(path)))),
  ).toMatchObject([
    { status: 'fulfilled' },
    { reason: { message: `${own} is already being retired` } },
  ])
})

test('retire waits for a put that began when the disk was the only one', async () => {
  const [root, chunk] = [tempDir(), randomChunk(SIZE_BYTES)]
  const disks = await openDisks(root)
  const retiring = disks.retire(join(root, 'disk'))
  const writable = vi.spyOn(Databases.prototype, 'writable')
  const barrier = vi.spyOn(LevelChunkStore.prototype, 'barrier')
  cleanUp(() => barrier.mockRestore())
  let retired: Promise<unknown> | undefined
  writable.mockImplementation(async () => {
    writable.mockRestore()
    await disks.add(tempDir(), OWNER)
    retired = all(retiring)
    await eventually('the retirement waits for the put', () => barrier.mock.calls.length > 0)
  })
  await disks.chunks.put([chunk])
  await retired
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire reports a disk that vanishes in the middle of a pass', async () => {
  const { disks, chunk, own, other } = await twoDisks(10)
  const retiring = disks.retire(own)
  await retiring.next()
  await rename(other, join(tempDir(), 'unplugged'))
  disks.watch(async () => {})
  await eventually('it is noticed', async () => (await disks.list())[1]!.state === 'missing')
  await expect(all(retiring)).rejects.toThrow(`was not erased: ${other} is missing or has failed`)
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
})

test('retire does not abandon a disk that vanishes while files move to other nodes', async () => {
  const { disks, other } = await twoDisks()
  vi.spyOn(disks, 'spaceShortfallBytes').mockResolvedValue(1)
  const balancer = { moveBytesFrom: () => each([1]) }
  const collector = { collect: () => each([]) }
  const protectedDisks = { has: () => false, retire: () => each([]) }
  const retiring = retireDisk(
    { disks, protectedDisks, balancer, collector, state: async () => undefined, peerId: 'p1' },
    other,
  )
  await retiring.next()
  await rename(other, join(tempDir(), 'unplugged'))
  disks.watch(async () => {})
  await eventually('it is noticed', async () => (await disks.list())[1]!.state === 'missing')
  await expect(all(retiring)).rejects.toThrow('was not erased: it is missing or has failed')
  expect(await disks.list()).toHaveLength(2)
})

test('nothing counts as erased during a retire, which may write back what it has read', async () => {
  const { disks, own, retiring } = await nearlyRetired()
  expect(disks.unerased()).toMatchObject([{ message: `${own} is being retired` }])
  await all(retiring)
  expect(disks.unerased()).toEqual([])
})
