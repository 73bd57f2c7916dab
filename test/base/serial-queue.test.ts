import { expect, test } from 'vitest'
import { DpsError, SerialQueue } from '../../src/base/index.js'

test('serial queue: runs one task at a time, in order, even after a failure', async () => {
  const queue = new SerialQueue()
  const events: string[] = []
  const task = (name: string, error?: Error) =>
    queue.run(async () => {
      events.push(`${name} begins`)
      await new Promise(setImmediate)
      events.push(`${name} ends`)
      if (error !== undefined) throw error
      return name
    })
  const failure = new DpsError('UNAVAILABLE', 'no disk')
  const outcomes = await Promise.allSettled([task('a'), task('b', failure), task('c')])
  expect(events).toEqual(['a begins', 'a ends', 'b begins', 'b ends', 'c begins', 'c ends'])
  expect(outcomes).toEqual([
    { status: 'fulfilled', value: 'a' },
    { status: 'rejected', reason: failure },
    { status: 'fulfilled', value: 'c' },
  ])
})

test('serial queue: closing waits for queued tasks, and rejects new ones', async () => {
  const queue = new SerialQueue()
  let done = 0
  const task = async () => {
    await new Promise(setImmediate)
    done++
  }
  const tasks = [queue.run(task), queue.run(task)]
  const closed = queue.close()
  await expect(queue.run(task)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  await closed
  expect(done).toBe(2)
  await Promise.all(tasks)
})
