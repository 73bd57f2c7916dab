import { expect, test } from 'vitest'
import { ConcurrencyLimit } from '../../src/ingest/concurrency-limit.js'

test('a source waits while two pieces of its bytes are being worked on', async () => {
  const limit = new ConcurrencyLimit()
  let fail = (_: Error) => {}
  limit.add(new Promise(() => {}))
  limit.add(
    new Promise((_, reject) => {
      fail = reject
    }),
  )
  let hasRoom = false
  const waiting = limit.acquire().then(() => {
    hasRoom = true
  })
  await new Promise((resolve) => setImmediate(resolve))
  expect(hasRoom).toBe(false)
  fail(new Error('the disk failed'))
  await waiting
})
