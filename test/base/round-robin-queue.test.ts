import { expect, test } from 'vitest'
import { RoundRobinQueue } from '../../src/base/index.js'

test('parties take turns, even after a task fails', async () => {
  const queue = new RoundRobinQueue()
  const order: string[] = []
  const run = (name: string) =>
    queue.run(name[0]!, async () => {
      order.push(name)
      if (name === 'a1') throw new Error('failed')
    })
  await Promise.allSettled(['a1', 'a2', 'a3', 'b1', 'b2'].map(run))
  expect(order).toEqual(['a1', 'b1', 'a2', 'b2', 'a3'])
})
