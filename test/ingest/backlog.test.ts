import { expect, test } from 'vitest'
import { Backlog } from '../../src/ingest/backlog.js'

test('a source waits while two pieces of its bytes are being worked on', async () => {
  const backlog = new Backlog()
  let fail = (_: Error) => {}
  backlog.add(new Promise(() => {}))
  backlog.add(
    new Promise((_, reject) => {
      fail = reject
    }),
  )
  let hasRoom = false
  const waiting = backlog.room().then(() => {
    hasRoom = true
  })
  await new Promise((resolve) => setImmediate(resolve))
  expect(hasRoom).toBe(false)
  fail(new Error('the disk failed'))
  await waiting
})
