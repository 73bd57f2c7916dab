// @module-tag slow
/** Files above `SMALL_BYTES`, such as photos, use the intake as far as its memory allows. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { MEMORY_BYTES_MIN, memoryBudget, setMemoryBudget } from '../../src/base/index.js'
import { copiesCount, extentWith } from '../../src/metadata/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { NamespaceWorld } from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'

/** A witness with three disks. */
async function server(policy = '2+1') {
  const it = await NamespaceWorld.create()
  it.addHolders(3)
  it.self = { ...it.self, isCounted: false, isWitness: true }
  const node = await it.start()
  const spies = { begin: vi.spyOn(node.writes, 'begin'), small: vi.spyOn(node.writes, 'putSmall') }
  let names = 0
  /** Puts a stream, which waits for `beforeEnd` after its last byte. */
  const put = (bytes: Buffer, beforeEnd?: () => Promise<unknown>) => {
    async function* source() {
      for (let at = 0; at < bytes.length; at += MIB) yield bytes.subarray(at, at + MIB)
      await beforeEnd?.()
    }
    return node.namespace.putFile(source(), `/${names++}`, { policy })
  }
  return { it, node, put, ...spies }
}

test.each(['2+1', '2-copies'])('photos share their transactions under %s', async (policy) => {
  const { it, put, begin, small } = await server(policy)
  const photos = [4.5e6, 4.5e6, 4.5e6, 6e6, 6e6, 8e6, 12e6].map((size, n) =>
    randomBytes(size, n + 1),
  )
  const { onStore } = it
  // A holder flushes its disk for each new lease.
  const leases = new Set<string>()
  let isOpen!: () => void
  const opened = new Promise<void>((resolve) => (isOpen = resolve))
  it.onStore = async (peerId, lease, chunks) => {
    leases.add(lease)
    await opened
    return onStore(peerId, lease, chunks)
  }
  const putting = Promise.all(photos.map((bytes) => put(bytes)))
  const arrived = () => begin.mock.calls.length + small.mock.calls.length
  await expect.poll(arrived, { timeout: 60_000 }).toBe(photos.length)
  isOpen()
  const results = await putting
  expect(begin).not.toHaveBeenCalled()
  expect(leases.size).toBeLessThanOrEqual(2)
  const placed = await placedBlocks(it)
  for (const [at, { cid }] of results.entries()) {
    const { coding, holders } = extentWith(it.metadata.state, cid.bytes)!
    expect(coding !== undefined).toBe(policy === '2+1')
    expect(copiesCount(it.metadata.state, cid.bytes)).toBe(2)
    await placed.expectFile(cid, photos[at]!, [holders[0]!.peerId])
  }
})

test('with little memory, a photo gets a write of its own, and the same CID', async () => {
  const photo = randomBytes(9e6, 1)
  const { cid } = await (await server()).put(photo)
  const budgetBytes = memoryBudget()
  onTestFinished(() => setMemoryBudget(budgetBytes))
  setMemoryBudget(MEMORY_BYTES_MIN)
  const { put, small } = await server()
  expect(`${(await put(photo)).cid}`).toBe(`${cid}`)
  expect(small).not.toHaveBeenCalled()
})

test('a file that outgrows a bundle loses none of the blocks that were kept', async () => {
  const { it, put, small } = await server()
  const video = randomBytes(25 * MIB, 1)
  const { cid } = await put(video)
  expect(small).not.toHaveBeenCalled()
  await (await placedBlocks(it)).expectFile(cid, video, ['m0'])
})

test('stalled senders get half of the memory, block nobody, and return it when they fail', async () => {
  const { node, put, begin, small } = await server()
  const [lost, photo] = [new Error('the connection is lost'), randomBytes(15 * MIB, 1)]
  let cutOff!: () => void
  const cut = new Promise<never>((_, reject) => (cutOff = () => reject(lost)))
  const stalled = Array.from({ length: 4 }, () => put(photo, () => cut).catch((error) => error))
  // Each needs 11 MiB of the 32.
  await expect.poll(() => begin.mock.calls.length, { timeout: 60_000 }).toBeGreaterThanOrEqual(2)
  await put(randomBytes(3e6, 2))
  expect(small).toHaveBeenCalledOnce()
  cutOff()
  expect(await Promise.all(stalled)).toEqual(stalled.map(() => lost))
  const grown = [16, 16, 12, 5].map((mib) => node.writes.reserveForSmall().growTo(mib * MIB))
  expect(grown).toEqual([true, true, true, false])
})

test('small disks with an overflow vault get no photo that they might not have space for', async () => {
  const { it, put, small } = await server()
  it.others = it.others.map((each) => ({ ...each, roomBytes: 100 * MIB }))
  await put(randomBytes(6e6, 1))
  expect(small).not.toHaveBeenCalled()
})

test('a silent holder of a photo is replaced, because other files wait for its bundle', async () => {
  const { it, put } = await server('2-copies')
  const { onStore } = it
  let silent: string | undefined
  it.onStore = (peerId, lease, chunks, options) => {
    silent ??= peerId
    if (peerId !== silent) return onStore(peerId, lease, chunks)
    const { signal } = options!
    return new Promise((_, reject) =>
      signal!.addEventListener('abort', () => reject(signal!.reason)),
    )
  }
  expect((await put(randomBytes(6e6, 1))).copies).toBe(2)
})
