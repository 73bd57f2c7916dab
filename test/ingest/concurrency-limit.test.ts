import { expect, test } from 'vitest'
import { ConcurrencyLimit } from '../../src/ingest/concurrency-limit.js'

test('a source waits while two of its pieces are being processed', async () => {
  const limit = new ConcurrencyLimit()
  let fail = (_: Error) => {}
  limit.add(new Promise(() => {}))
  limit.add(
    new Promise((_, reject) => {
      fail = reject
    }),
  )
  let hasCapacity = false
  const waiting = limit.acquire().then(() => {
    hasCapacity = true
  })
  await new Promise((resolve) => setImmediate(resolve))
  expect(hasCapacity).toBe(false)
  fail(new Error('the disk failed'))
  await waiting
})
