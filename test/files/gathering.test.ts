import { expect, test } from 'vitest'
import { Gathering } from '../../src/files/gathering.js'

/** Longer than any test may take. */
const LINGER_MS = 3_600_000

function gathering(lingerMs: number) {
  const sizes: number[] = []
  const items = new Gathering<{ done(): void; failed(error: unknown): void }>({
    lingerMs,
    choose: (waiting) => [...waiting],
    handle: async (batch) => {
      sizes.push(batch.length)
      for (const { done } of batch) done()
    },
  })
  const add = () => new Promise<void>((done, failed) => items.add({ done, failed }))
  const together = async (count: number) => {
    await Promise.all(Array.from({ length: count }, add))
    await turns()
  }
  return { sizes, add, together }
}

async function turns(): Promise<void> {
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate)
}

test('many callers that come back one after the other share a batch again', async () => {
  const { sizes, add, together } = gathering(LINGER_MS)
  await together(10)
  const returning: Promise<void>[] = []
  for (let caller = 0; caller < 10; caller++) {
    returning.push(add())
    await turns()
  }
  await Promise.all(returning)
  expect(sizes).toEqual([10, 10])
})

test.each([
  ['after a few callers, a batch waits for nobody', 3, LINGER_MS],
  ['a batch begins without callers that stay away', 10, 1],
])('%s', async (_, callers, lingerMs) => {
  const { sizes, add, together } = gathering(lingerMs)
  await together(callers)
  await add()
  expect(sizes).toEqual([callers, 1])
})
