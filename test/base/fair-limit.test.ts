import { expect, test } from 'vitest'
import { FairLimit, forEachConcurrently, OWNER_PARTY, type Party } from '../../src/base/index.js'

/** Takes all that the party can get. */
function fill(limit: FairLimit, party: Party): number {
  while (limit.fits(party, 1)) limit.add(party, 1)
  return limit.usedBy(party)
}

test('each party gets half of what the others leave, and the owner keeps an eighth', () => {
  const limit = new FairLimit(1024)
  const shares = Array.from({ length: 12 }, (_, i) => fill(limit, { name: `${i}` }))
  expect(shares).toEqual([448, 224, 112, 56, 28, 14, 7, 3, 2, 1, 1, 1])
  expect(fill(limit, OWNER_PARTY)).toBe(128)
})

test('the owner leaves capacity for others', () => {
  const limit = new FairLimit(1024)
  expect([fill(limit, OWNER_PARTY), fill(limit, { name: 'a' })]).toEqual([768, 128])
})

test("any number of members of one party split that party's share", () => {
  const limit = new FairLimit(1024)
  const shares = Array.from({ length: 1000 }, (_, i) => fill(limit, { name: 'a', member: `${i}` }))
  expect(shares.slice(0, 3)).toEqual([224, 112, 56])
  expect(limit.used).toBe(448)
})

test('strangers and guests together leave three eighths to users', () => {
  const limit = new FairLimit(1024)
  const visitors = Array.from({ length: 10 }, (_, i) => ({ name: `${i}`, isVisitor: true }))
  expect(visitors.map((party) => fill(limit, party))).toEqual([256, 128, 64, 32, 16, 8, 4, 2, 1, 1])
  expect(fill(limit, { name: 'user' })).toBe(192)
  for (const party of visitors) limit.add(party, -limit.usedBy(party))
  expect(fill(limit, visitors[0]!)).toBe(256)
})

test('each party queues in order and independently, and a cancelled waiter unblocks the next', async () => {
  const limit = new FairLimit(1024)
  const entered: string[] = []
  const ask = (label: string, amount: number, options = {}) => {
    const party = { name: label[0]! }
    const enter = () => {
      entered.push(label)
      limit.add(party, amount)
    }
    return limit.acquire({ party, amount, enter }, options)
  }
  const leaving = new AbortController()
  expect(ask('a1', 300)).toBeUndefined()
  const left = ask('a2', 300, leaving)
  const rest = [ask('a3', 1), ask('a4', 300), ask('a5', 1), ask('b1', 1)]
  expect(entered).toEqual(['a1', 'b1'])
  leaving.abort(new Error('gone'))
  await expect(left).rejects.toThrow('gone')
  expect(entered.slice(2)).toEqual(['a3'])
  limit.add({ name: 'a' }, -300)
  await Promise.all(rest)
  expect(entered.slice(3)).toEqual(['a4', 'a5'])
  expect(limit.waiting).toEqual([])
})

test('limit: weighted tasks start in order, and one above the limit runs alone', async () => {
  const waves: number[][] = []
  let running = 0
  const work = async (weight: number) => {
    if (running++ === 0) waves.push([])
    waves.at(-1)!.push(weight)
    await new Promise(setImmediate)
    running--
  }
  await forEachConcurrently(10, [4, 6, 20, 1, 2, 7], work, (weight) => weight)
  expect(waves).toEqual([[4, 6], [20], [1, 2, 7]])
})
