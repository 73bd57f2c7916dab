import { expect, test } from 'vitest'
import { Batcher } from '../../src/base/batcher.js'

test('items of one turn share a batch, and so do those that arrive while it is handled', async () => {
  const sizes: number[] = []
  const ends: (() => void)[] = []
  const items = new Batcher<{ done(): void; failed(error: unknown): void }>({
    choose: (waiting) => [...waiting],
    handle: async (batch) => {
      if (sizes.push(batch.length) === 1) await new Promise<void>((end) => ends.push(end))
      for (const { done } of batch) done()
    },
  })
  const add = () => new Promise<void>((done, failed) => items.add({ done, failed }))
  const added = [add(), add()]
  for (let caller = 0; caller < 10; caller++) {
    await new Promise(setImmediate)
    added.push(add())
  }
  ends[0]!()
  await Promise.all(added)
  // A single item waits for nobody.
  await add()
  expect(sizes).toEqual([2, 10, 1])
})
