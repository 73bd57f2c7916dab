import { expect, onTestFinished, test, vi } from 'vitest'
import { FairScheduler, type Grant } from '../../src/exchange/fair.js'
import { Reputation } from '../../src/exchange/reputation.js'

const MIB = 1024 * 1024
const turn = () => new Promise((resolve) => setImmediate(resolve))

test('fair: a peer that sends a hundred times as many requests gets no more bytes', async () => {
  const fair = new FairScheduler({ windowBytes: 2 * MIB, windowBytesPerPeer: 2 * MIB })
  const served: Record<string, number> = { greedy: 0, modest: 0 }
  const held: Grant[] = []
  const ask = (peer: string, bytes: number) =>
    void fair.acquire(peer, bytes).then((grant) => {
      served[peer]! += bytes
      held.push(grant)
    })
  for (let i = 0; i < 400; i++) ask('greedy', MIB)
  for (let i = 0; i < 80; i++) ask('modest', MIB / 4)
  for (let round = 0; round < 20; round++) {
    await turn()
    for (const grant of held.splice(0)) grant.release()
  }
  expect(served.modest).toBeGreaterThan(4 * MIB)
  expect(served.greedy! / served.modest!).toBeGreaterThan(0.5)
  expect(served.greedy! / served.modest!).toBeLessThan(2)
})

test('fair: peers take turns by bytes, even with an unlimited window', async () => {
  const fair = new FairScheduler({ windowBytes: 1024 * MIB, windowBytesPerPeer: 1024 * MIB })
  // Without tokens all requests wait. When the limit is removed, all are served at once.
  fair.setRate(1)
  ;(await fair.acquire('first', MIB)).release()
  const order: string[] = []
  const ask = (peer: string, bytes: number) => {
    void fair.acquire(peer, bytes).then(() => order.push(peer))
  }
  for (let i = 0; i < 40; i++) ask('greedy', MIB)
  for (let i = 0; i < 40; i++) ask('modest', MIB / 4)
  fair.setRate(0)
  await turn()
  expect(order.length).toBe(80)
  // From the start, one peer gets a large chunk for every four small ones of the other.
  const start = order.slice(0, 25)
  expect(start.filter((peer) => peer === 'greedy').length).toBeLessThanOrEqual(7)
  expect(start.filter((peer) => peer === 'modest').length).toBeGreaterThanOrEqual(16)
})

test('fair: peers that never release cannot take the whole window', async () => {
  const fair = new FairScheduler({ windowBytes: 32 * MIB, windowBytesPerPeer: 8 * MIB })
  for (let peer = 0; peer < 20; peer++) {
    for (let i = 0; i < 40; i++) void fair.acquire(`stalled ${peer}`, MIB / 4)
  }
  await turn()
  expect(fair.heldBytes).toBeLessThan(40 * MIB)
  const grant = await fair.acquire('newcomer', MIB / 4)
  grant.release()
})

test('fair: grants never exceed twice the window, and all are released', async () => {
  const fair = new FairScheduler({ windowBytes: 4 * MIB, windowBytesPerPeer: 3 * MIB })
  const running: Promise<void>[] = []
  let most = 0
  for (let i = 0; i < 200; i++) {
    running.push(
      fair.acquire(`peer ${i % 5}`, 1 + ((i * 7919) % MIB)).then(async (grant) => {
        most = Math.max(most, fair.heldBytes)
        await turn()
        grant.release()
        grant.release()
      }),
    )
  }
  await Promise.all(running)
  expect(most).toBeLessThanOrEqual(8 * MIB)
  expect(fair.heldBytes).toBe(0)
})

test('fair: an aborted request is removed, and the next one is served', async () => {
  const fair = new FairScheduler({ windowBytes: MIB, windowBytesPerPeer: MIB })
  const first = await fair.acquire('a', MIB)
  const controller = new AbortController()
  const reason = new Error('no longer')
  const waiting = fair.acquire('a', MIB, { signal: controller.signal })
  const next = fair.acquire('a', MIB)
  controller.abort(reason)
  await expect(waiting).rejects.toBe(reason)
  first.release()
  ;(await next).release()
  expect(fair.heldBytes).toBe(0)
})

test('fair: the actual size is used once it is known', async () => {
  const fair = new FairScheduler({ windowBytes: 4 * MIB })
  const grant = await fair.acquire('a', MIB)
  grant.adjust(3 * MIB)
  expect(fair.heldBytes).toBe(3 * MIB)
  grant.adjust(0)
  expect(fair.heldBytes).toBe(0)
  grant.release()
  expect(fair.heldBytes).toBe(0)
})

test('fair: an upload limit is applied, and can be removed', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const fair = new FairScheduler({ rateBytesPerSecondMax: 20 * MIB })
  const sendingMs = async (bytes: number) => {
    const begun = performance.now()
    const send = async () => {
      for (let sent = 0; sent < bytes; sent += MIB / 4) (await fair.acquire('a', MIB / 4)).release()
      return performance.now() - begun
    }
    return (await Promise.all([send(), vi.advanceTimersByTimeAsync(10_000)]))[0]
  }
  // 6 MiB at 20 MiB/s take 300 ms, minus the saved tokens and one chunk.
  const limitedMs = await sendingMs(6 * MIB)
  expect(limitedMs).toBeGreaterThan(200)
  expect(limitedMs).toBeLessThanOrEqual(300)
  fair.setRate(0)
  expect(await sendingMs(100 * MIB)).toBe(0)
  fair.stop()
})

test('reputation: corrupt data is penalised temporarily, and timeouts never are', () => {
  let now = 0
  const reputation = new Reputation({ clock: { now: () => now, monotonicMs: () => now } })
  expect(reputation.trusted('p')).toBe(true)
  for (let i = 0; i < 100; i++) reputation.failed('p')
  expect(reputation.trusted('p')).toBe(true)
  reputation.report('p', 'wrong-bytes')
  expect(reputation.trusted('p')).toBe(false)
  now += 9 * 60_000
  expect(reputation.trusted('p')).toBe(false)
  now += 3 * 60_000
  expect(reputation.trusted('p')).toBe(true)
  now += 3 * 60 * 60_000
  expect(reputation.points('p')).toBe(0)
  expect(reputation.trusted('another')).toBe(true)
})
