import { join } from 'node:path'
import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { varint } from '../../src/network/host/provider-limits.js'
import { type HostStore, openHostStore } from '../../src/network/host/store.js'
import { eventually, tempDir } from '../support/temp.js'
import { contentOf, key, names, openStore } from './host-store-support.js'

test('host store: reads return the last write, before and after it reaches the disk', async () => {
  const dir = tempDir()
  const store = await openStore(dir)
  const name = fc.constantFrom('/x/a', '/x/b', '/x/c', '/y/a')
  const step = fc.oneof(
    fc.record({ put: name, value: fc.nat(255) }),
    fc.record({ del: name }),
    fc.record({ batch: fc.array(fc.tuple(name, fc.option(fc.nat(255))), { maxLength: 5 }) }),
    fc.constant('flush' as const),
    fc.constant('read' as const),
  )
  const model = new Map<string, number>()
  const write = (text: string, value: number | null) => {
    if (value === null) model.delete(text)
    else model.set(text, value)
  }
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 40 }), async (steps) => {
      for (const doing of steps) {
        if (doing === 'flush') await store.flush()
        else if (doing === 'read') {
          for (const text of ['/x/a', '/x/b', '/x/c', '/y/a']) {
            expect(await store.has(key(text))).toBe(model.has(text))
            const read = await store.get(key(text)).then(
              ([first]) => first,
              ({ name }: Error) => name,
            )
            expect(read).toBe(model.get(text) ?? 'NotFoundError')
          }
          const expected = [...model].filter(([text]) => text.startsWith('/x/'))
          expect(await contentOf(store, '/x')).toEqual(new Map(expected.sort()))
        } else if ('put' in doing) {
          await store.put(key(doing.put), Uint8Array.of(doing.value))
          write(doing.put, doing.value)
        } else if ('del' in doing) {
          await store.delete(key(doing.del))
          write(doing.del, null)
        } else {
          const batch = store.batch()
          for (const [text, value] of doing.batch) {
            if (value === null) batch.delete(key(text))
            else batch.put(key(text), Uint8Array.of(value))
            write(text, value)
          }
          await batch.commit()
        }
      }
    }),
    { numRuns: 60 },
  )
  await store.close()
  const again = await openStore(dir)
  expect(await contentOf(again, '/')).toEqual(new Map([...model].sort()))
})

test('host store: thousands of writes in a row do not block the event loop', async () => {
  const store = await openStore()
  let turns = 0
  let counting = true
  const count = () => {
    turns += 1
    if (counting) setImmediate(count)
  }
  setImmediate(count)
  for (let n = 0; n < 3000; n++) await store.put(key(`/k/${n}`), Uint8Array.of(1))
  counting = false
  expect(turns).toBeGreaterThan(100)
})

test('host store: rejects writes after closing, and keeps its content', async () => {
  const dir = tempDir()
  const store = await openStore(dir)
  await store.put(key('/k'), Uint8Array.of(7))
  await store.close()
  await expect(store.put(key('/late'), Uint8Array.of(1))).rejects.toMatchObject({
    code: 'CANCELLED',
  })
  const again = await openStore(dir)
  expect(await contentOf(again, '/')).toEqual(new Map([['/k', 7]]))
})

test('host store: peer records are buffered in memory until something else is written', async () => {
  const store = await openStore()
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  await store.put(key('/peers/a'), Uint8Array.of(1))
  expect(vi.getTimerCount()).toBe(0)
  expect(await store.get(key('/peers/a'))).toEqual(Uint8Array.of(1))
  await store.put(key('/other'), Uint8Array.of(2))
  vi.runOnlyPendingTimers()
  vi.useRealTimers()
  await eventually('the peer is written', () => store.db.has('/peers/a'))
})

test('host store: a second process on the same directory gets a clear error', async () => {
  const dir = tempDir()
  await openStore(dir)
  await expect(openHostStore(join(dir, 'dht'), () => {})).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    exitCode: 11,
  })
})

test("host store: kad-dht's hourly check sees only other peers' records, and our expired ones are deleted", async () => {
  const store = await openStore()
  store.setPeers('self', async () => true)
  const now = Date.now()
  await store.putProvider(['aaa'], 'self', now)
  await store.putProvider(['bbb'], 'self', now - 49 * 3_600_000)
  await store.putProvider(['aaa', 'ccc'], 'other', now - 49 * 3_600_000)
  expect([...(await contentOf(store, '/dht/provider')).keys()]).toEqual([
    '/dht/provider/aaa/other',
    '/dht/provider/ccc/other',
  ])
  expect([...(await contentOf(store, '/dht')).keys()]).toEqual([
    '/dht/provider/aaa/other',
    '/dht/provider/aaa/self',
    '/dht/provider/ccc/other',
  ])
})

/** The names of the contents for which each peer has records. */
async function recordsOf(store: HostStore): Promise<Record<string, string[]>> {
  const records: Record<string, string[]> = {}
  for (const name of (await contentOf(store, '/dht/provider')).keys()) {
    const [multihash = '', peer = ''] = name.split('/').slice(3)
    records[peer] = [...(records[peer] ?? []), multihash]
  }
  return records
}

test('host store: the provider records of a peer are limited, and the oldest are deleted', async () => {
  const dir = tempDir()
  const limits = { peerRecordsMax: 50, recordsMax: 1000 }
  let store = await openStore(dir, limits)
  store.setPeers('self', async () => true)
  const now = Date.now()
  const all = names('a', 60)
  await store.putProvider(names('own', 100), 'self', now)
  await store.putProvider(['b0'], 'other', now - 1000)
  for (const [n, name] of all.entries()) {
    await store.putProvider([name], 'flood', now + n)
    await store.flush()
  }
  expect(await recordsOf(store)).toEqual({ flood: all.slice(10), other: ['b0'] })
  // A record that is announced again becomes the newest, and still counts only once.
  await store.putProvider(all.slice(10, 20), 'flood', now + 100)
  await store.close()
  store = await openStore(dir, limits)
  store.setPeers('self', async () => true)
  await store.putProvider(names('z', 5), 'flood', now + 200)
  await store.deleteProvider(['z0000'], 'flood')
  await store.putProvider(['z9999'], 'flood', now + 200)
  const kept = [...all.slice(10, 20), ...all.slice(25), 'z0001', 'z0002', 'z0003', 'z0004', 'z9999']
  expect(await recordsOf(store)).toEqual({ flood: kept, other: ['b0'] })
  expect(await contentOf(store, '/dht/provider/own0099')).toHaveLength(1)
})

test('host store: when there are too many records in total, those of the peers with the most are evicted', async () => {
  const store = await openStore(tempDir(), { peerRecordsMax: 400, recordsMax: 1000 })
  const now = Date.now()
  for (const peer of ['small 1', 'small 2']) await store.putProvider(names('a', 20), peer, now)
  for (const peer of ['big 1', 'big 2', 'big 3', 'big 4', 'big 5']) {
    await store.putProvider(names('a', 400), peer, now)
    await store.flush()
  }
  await store.putProvider(['b'], 'small 1', now)
  await store.deleteProvider(['b'], 'small 1')
  const counts = Object.entries(await recordsOf(store)).map(([, { length }]) => length)
  const total = counts.reduce((sum, count) => sum + count, 0)
  expect(total).toBeLessThanOrEqual(1000)
  expect(total).toBeGreaterThan(900)
  expect(counts.sort((a, b) => a - b).slice(0, 3)).toEqual([20, 20, 179])
})

test('host store: records already on disk at startup are counted', async () => {
  const dir = tempDir()
  const before = await openStore(dir)
  const now = Date.now()
  for (const [n, name] of names('a', 30).entries()) {
    await before.db.put(`/dht/provider/${name}/old`, varint(now + n))
  }
  await before.close()
  const store = await openStore(dir, { peerRecordsMax: 20 })
  await store.putProvider(['z'], 'old', now + 100)
  expect(await recordsOf(store)).toEqual({ old: [...names('a', 30).slice(11), 'z'] })
})

test('host store: a response has at most 20 providers, chosen at random', async () => {
  const store = await openStore()
  store.setPeers('self', async (peerId) => peerId !== 'p0007')
  for (const peer of names('p', 100)) await store.putProvider(['aaa'], peer, Date.now())
  const told = new Set<string>()
  for (let turn = 0; turn < 100; turn++) {
    const answer = await contentOf(store, '/dht/provider/aaa')
    expect(answer.size).toBe(20)
    for (const name of answer.keys()) told.add(name)
  }
  expect(told.size).toBeGreaterThan(90)
  expect(told).not.toContain('/dht/provider/aaa/p0007')
})
