import { expect, test } from 'vitest'
import { Batcher } from '../../src/base/batcher.js'

test('items from one tick share a batch, as do those that arrive while it is being handled', async () => {
  const sizes: number[] = []
  const ends: (() => void)[] = []
  const items = new Batcher<object, number>({
    handle: async (batch) => {
      if (sizes.push(batch.length) === 1) await new Promise<void>((end) => ends.push(end))
      return batch.map((_, at) => at)
    },
  })
  const add = () => items.add({})
  const added = [add(), add()]
  for (let caller = 0; caller < 10; caller++) {
    await new Promise(setImmediate)
    added.push(add())
  }
  ends[0]!()
  expect(await Promise.all(added)).toEqual([0, 1, ...Array(10).keys()])
  // A single item waits for nobody.
  await add()
  expect(sizes).toEqual([2, 10, 1])
})
