/** How the book stores the orders of names. */
import { expect, test } from 'vitest'
import { DAY_MS, type Table } from '../../src/base/index.js'
import { cidOf, formatCid, sha256 } from '../../src/content/index.js'
import { newIdentity } from '../../src/network/index.js'
import { silentLog } from '../../src/observability/index.js'
import { decodeOrder, signOrder } from '../../src/publishing/copies/codec.js'
import { joinDecisions, knowsDecision } from '../../src/publishing/copies/decisions.js'
import { keyOf, OrderBook } from '../../src/publishing/copies/order-book.js'

const { peerId: publisher, privateKey } = await newIdentity()

function orderOf(text: string, sequence: number, label = 'blog') {
  const cid = cidOf('chunk', sha256(Buffer.from(text)))
  const terms = { copies: 1, sizeBytes: 1, expiresAtMs: 1, isTtl: false }
  return signOrder({ ...terms, cid, publisher, sequence, label }, (bytes) => privateKey.sign(bytes))
}

async function bookOf(rows: Map<string, Uint8Array>): Promise<OrderBook> {
  const book = new OrderBook({
    put: async (key: string, value: Uint8Array) => void rows.set(key, value),
    del: async (key: string) => void rows.delete(key),
    iterator: () => [...rows],
  } as unknown as Table)
  await book.load(silentLog)
  return book
}

test('order book: a name never moves back, and is separate from other orders for its CID', async () => {
  const rows = new Map<string, Uint8Array>()
  const [old, newest] = [await orderOf('a', 1), await orderOf('b', 2)]
  const book = await bookOf(rows)
  await book.putName(newest, { isUnpinned: true })
  for (const order of [old, await orderOf('a', 3, ''), await orderOf('a', 4, 'other')])
    await book.put(order)

  const loaded = await bookOf(rows)
  expect(loaded.name(old)).toMatchObject({ order: { sequence: 2 }, isUnpinned: true })
  expect(loaded.list(old.cid)).toHaveLength(3)
  expect(loaded.versions(old).map(({ order }) => loaded.isSuperseded(order))).toEqual([true])
})

test("order book: a publisher's orders include each name once, and nothing that was deleted", async () => {
  const book = await bookOf(new Map())
  const sequences = () =>
    book
      .ordersOf(publisher)
      .map(({ sequence }) => sequence)
      .sort()
  const [plain] = [await book.put(await orderOf('a', 1, '')), await book.put(await orderOf('a', 2))]
  expect(sequences()).toEqual([1, 2])
  const name = await book.putName(await orderOf('b', 3))
  expect([sequences(), book.ordersOf('another')]).toEqual([[1, 2, 3], []])
  await Promise.all([book.delete(plain), book.deleteName(name)])
  expect(sequences()).toEqual([2])
})

test('order book: a thousand decisions fit into an order, and a jump of the clock stays visible', async () => {
  const startMs = Date.UTC(2030, 0)
  const times = Array.from({ length: 1_000 }, (_, i) => startMs + (i < 900 ? i : i + 365) * DAY_MS)
  const decisionsMs = times.reduce<number[]>((list, ms) => joinDecisions(list, [ms, ms]), [])
  const numbers = { sequence: 2 ** 52, sizeBytes: 2 ** 52, expiresAtMs: 2 ** 52, version: 2 ** 31 }
  const terms = { ...(await orderOf('a', 1, 'x'.repeat(32))), ...numbers, publishedAtMs: startMs }
  const signed = await signOrder({ ...terms, decisionsMs }, (bytes) => privateKey.sign(bytes))
  const order = decodeOrder(signed.bytes)
  expect(times.filter((ms) => !knowsDecision(order, ms))).toEqual([])
  expect(knowsDecision(order, startMs + 1_001 * DAY_MS)).toBe(false)
  expect(knowsDecision(order, times.at(-1)! - 1)).toBe(false)
})

test('order book: a version that 0.4.0 has stored becomes a name', async () => {
  const rows = new Map<string, Uint8Array>()
  const order = await orderOf('a', 1)
  await (await bookOf(rows)).put(order)
  const older = new Map([[`${formatCid(order.cid)} ${publisher}`, rows.get(keyOf(order))!]])
  expect((await bookOf(older)).name(order)?.order.sequence).toBe(1)
  expect([...older.keys()].sort()).toEqual([...rows.keys()].sort())
})
