/**
 * Chunks that peers store here during their transactions, with real references and their garbage.
 */
import { expect, test, vi } from 'vitest'
import { PeerLeases } from '../../src/exchange/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { garbageOf } from '../support/garbage.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

const HOUR_MS = 3600 * 1000

async function world() {
  const clock = { now: (): number => world.nowMs, monotonicMs: (): number => world.nowMs }
  const store = new MemoryChunkStore()
  const path = tempDir()
  const open = async () => {
    const meta = await openMeta(path)
    const references: References = new References({ meta, store, clock })
    await references.start()
    const ended = async (transactions: readonly string[]) =>
      transactions.filter((transaction) => world.ended.has(transaction))
    const leases: PeerLeases = new PeerLeases(
      {
        references,
        store: { stats: async () => world.stats },
        ended,
        clock,
        isMember: (peer) => peer === 'member',
        capacityBytes: () => world.capacityBytes,
      },
      { ttlMs: HOUR_MS, transactionsPerPeerMax: 2 },
    )
    const close = async () => {
      await references.stop()
      await meta.close()
    }
    return { references, leases, close }
  }
  const world = {
    ...(await open()),
    nowMs: 1_000_000,
    capacityBytes: 0,
    ended: new Set<string>(),
    stats: {
      chunks: 0,
      bytes: 0,
      usedBytes: 0,
      freeBytes: 1000,
      leftBytes: 1000,
      capacityBytes: 1000,
    },
    async restart() {
      await world.close()
      Object.assign(world, await open())
    },
    async store(transaction: string, text: string, peer = 'p') {
      const bytes = new Uint8Array(Buffer.from(text))
      const { lease } = await world.leases.leaseOf(peer, transaction, bytes.length)
      await store.put([newChunk(bytes)], { lease })
    },
    async garbage(): Promise<number> {
      await world.references.expire()
      return (await garbageOf(store, world.references)).length
    },
  }
  cleanUp(() => world.close())
  return world
}

test('transactions of peers: chunks are kept until the transaction ends, even across a restart', async () => {
  const it = await world()
  await it.store('c/1', 'one')
  await it.store('c/2', 'two')
  expect(await it.garbage()).toBe(0)
  it.ended.add('c/1')
  await it.leases.releaseEnded()
  // The lease of the second transaction covers everything stored since it was opened.
  expect(await it.garbage()).toBe(1)
  await it.restart()
  await it.leases.releaseEnded()
  expect(await it.garbage()).toBe(1)
  it.ended.add('c/2')
  await it.leases.releaseEnded()
  expect(await it.garbage()).toBe(2)
})

test('transactions of peers: an abandoned transaction frees its space after an hour of inactivity', async () => {
  const it = await world()
  await it.store('c/1', 'one')
  it.nowMs += HOUR_MS - 1
  await it.store('c/1', 'two')
  it.nowMs += HOUR_MS - 1
  expect(await it.garbage()).toBe(0)
  it.nowMs += 1
  expect(await it.garbage()).toBe(2)
  // The sender resumes after all.
  await it.store('c/1', 'three')
  expect(await it.garbage()).toBe(2)
})

test('transactions of peers: each peer has its own limits; finished transactions free capacity', async () => {
  const it = await world()
  await it.store('c/1', 'one')
  await it.store('c/2', 'two')
  await expect(it.store('c/3', 'three')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await it.store('c/3', 'three', 'another')
  it.ended.add('c/1')
  await it.store('c/4', 'four')

  // Half of the disk is taken by them: the rest is for others.
  it.stats.freeBytes = 10
  it.nowMs += 1000
  await expect(it.store('c/4', 'more')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await it.store('c/3', 'more', 'another')
  it.ended.add('c/2')
  await it.store('c/4', 'more')
})

test('transactions of peers: a member can fill the disk with a single transaction', async () => {
  const it = await world()
  it.stats.freeBytes = 10
  for (const text of ['first', 'second', 'third']) await it.store('c/1', text, 'member')
  await expect(it.store('c/2', 'first second third')).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
  })
})

test('peer leases: a transaction that begins while others are being released is also released when it ends', async () => {
  const { leases, ended } = await world()
  const first = (await leases.leaseOf('p', 'first', 1)).lease
  await leases.leaseOf('other peer', 'running', 1)
  let second = first
  ended.add('first')
  first.release = async () => {
    await leases.releaseEnded()
    second = (await leases.leaseOf('p', 'second', 1)).lease
  }
  await leases.releaseEnded()
  const release = vi.spyOn(second, 'release')
  ended.add('second')
  await leases.releaseEnded()
  expect(release).toHaveBeenCalledOnce()
})

test("transactions of peers: a member's transaction keeps its chunks while its source is paused", async () => {
  const it = await world()
  await it.store('c/1', 'one', 'member')
  it.nowMs += 48 * HOUR_MS
  expect(await it.garbage()).toBe(0)
  it.ended.add('c/1')
  await it.leases.releaseEnded()
  expect(await it.garbage()).toBe(1)
})

test("a member can't exceed the node's capacity, except with a rewrite that frees space", async () => {
  const node = await world()
  node.capacityBytes = 100
  node.stats.usedBytes = 90
  await node.leases.leaseOf('member', 'a', 10)
  await expect(node.leases.leaseOf('member', 'a', 11)).rejects.toMatchObject({
    reason: 'DISK_FULL',
  })
  await node.leases.leaseOf('member', 'a', 11, { isRewrite: true })
})
