/** Chunks that were confirmed survive the failure of one of several disks. */
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { JoinedChunkStore, type JoinedDisk } from '../../src/store/multi-disk/joined-chunk-store.js'
import { all, each, randomChunk } from '../support/chunk-store-suite.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'

/** A disk that can fail. Then it loses what no barrier has covered. */
class FailingStore extends MemoryChunkStore {
  failure: DpsError | undefined

  problem(): DpsError | undefined {
    return this.failure
  }

  override async put(...parameters: Parameters<MemoryChunkStore['put']>) {
    if (this.failure !== undefined) throw this.failure
    return super.put(...parameters)
  }

  override async barrier() {
    if (this.failure !== undefined) throw this.failure
  }

  override async get(...parameters: Parameters<MemoryChunkStore['get']>) {
    if (this.failure !== undefined) throw this.failure
    return super.get(...parameters)
  }
}

function twoDisks() {
  const [bad, good] = [new FailingStore(), new FailingStore()]
  // The first disk gets the first chunks.
  const store = new JoinedChunkStore({ next: 1 }, { next: () => 0 })
  const leave = store.add({ store: bad, takesNew: true })
  store.add({ store: good, takesNew: true })
  return { store, bad, good, leave }
}

const FAILURE = new DpsError('UNAVAILABLE', 'the disk fails')
const FULL = new DpsError('RESOURCE_EXHAUSTED', 'the disk is full')

test('joined store: a barrier writes the chunks of a failed disk to another one', async () => {
  const { store, bad, good } = twoDisks()
  const chunk = randomChunk()
  await store.put([chunk])
  expect(await bad.has([chunk.digest])).toEqual([true])
  bad.failure = FAILURE
  await store.barrier()
  expect(await good.get(chunk.digest)).toBeDefined()
  expect(await store.get(chunk.digest)).toBeDefined()
})

test('joined store: a barrier also covers the chunks of a disk removed in the meantime', async () => {
  const { store, good, leave } = twoDisks()
  const chunk = randomChunk()
  await store.put([chunk])
  leave()
  expect(await store.has([chunk.digest])).toEqual([false])
  await store.barrier()
  expect(await good.get(chunk.digest)).toBeDefined()
})

test('joined store: a barrier fails if no other disk can take the chunks', async () => {
  const { store, bad, good } = twoDisks()
  await store.put([randomChunk()])
  bad.failure = FAILURE
  good.failure = FULL
  await expect(store.barrier()).rejects.toThrow('the disk fails')
})

test('joined store: a full or failing disk gets no new chunks, and the others continue', async () => {
  for (const failure of [FAILURE, FULL]) {
    const { store, bad, good } = twoDisks()
    const [first, second] = [randomChunk(), randomChunk()]
    await store.put([first])
    bad.failure = failure
    await store.put([first, second])
    await store.barrier()
    expect(await good.has([first.digest, second.digest])).toEqual([true, true])
  }
})

test('joined store: a failed put drops no chunk that an earlier put relies on', async () => {
  const { store, bad, good } = twoDisks()
  const chunk = randomChunk()
  await store.put([chunk])
  bad.failure = FAILURE
  good.failure = FULL
  await expect(store.put([chunk])).rejects.toThrow('the disk fails')
  await expect(store.barrier()).rejects.toThrow('the disk fails')
  good.failure = undefined
  await store.barrier()
  expect(await good.get(chunk.digest)).toBeDefined()
})

test('joined store: chunks survive the removal of the only working disk', async () => {
  const [bad, good] = [new FailingStore(), new FailingStore()]
  const store = new JoinedChunkStore({ next: 1 }, { next: () => 0 })
  store.hasSeveral = true
  const leave = store.add({ store: bad, takesNew: true })
  const chunk = randomChunk()
  await store.put([chunk])
  leave()
  store.add({ store: good, takesNew: true })
  await store.barrier()
  expect(await good.get(chunk.digest)).toBeDefined()
})

test('joined store: retiring two disks together leaves all chunks on the others', async () => {
  const disk = (): JoinedDisk => ({ store: new FailingStore(), takesNew: true })
  const [first, second, third] = [disk(), disk(), disk()]
  const store = new JoinedChunkStore({ next: 1 }, { next: () => 0 })
  for (const each of [first, second, third]) store.add(each)
  const chunk = randomChunk()
  await store.put([chunk])
  first.takesNew = false
  await all(store.copyFrom(first))
  expect(await second.store.has([chunk.digest])).toEqual([true])
  second.takesNew = false
  await all(store.copyFrom(second))
  await all(store.copyFrom(first))
  expect(await third.store.has([chunk.digest])).toEqual([true])
})

/** A chunk on both disks, as after a pass of a retirement. */
async function copied() {
  const disk = (): JoinedDisk => ({ store: new FailingStore(), takesNew: true })
  const [target, source] = [disk(), disk()]
  const store = new JoinedChunkStore({ next: 1 }, { next: () => 0 })
  const chunk = randomChunk()
  for (const each of [target, source]) {
    store.add(each)
    await each.store.put([chunk])
  }
  return { store, target, source, digests: [chunk.digest] }
}

test('joined store: garbage that stays on a retiring disk keeps its copy', async () => {
  const { store, target, source, digests } = await copied()
  source.takesNew = false
  vi.spyOn(source.store, 'collect').mockRejectedValueOnce(FAILURE)
  await store.collect(each(digests), { isGarbage: () => true })
  expect(await target.store.has(digests)).toEqual([true])
  await store.collect(each(digests), { isGarbage: () => true })
  expect(await store.has(digests)).toEqual([false])
})

test('joined store: a collection frees no copy once a retirement has overtaken it', async () => {
  const { store, target, source, digests } = await copied()
  const collect = vi.spyOn(target.store, 'collect').mockImplementation((...args) => {
    collect.mockRestore()
    source.takesNew = false
    return target.store.collect(...args)
  })
  const onSkippedDisk = vi.fn()
  await store.collect(each(digests), { isGarbage: () => true, onSkippedDisk })
  expect(await target.store.has(digests)).toEqual([true])
  expect(onSkippedDisk).toHaveBeenCalled()
})
