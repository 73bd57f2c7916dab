import { expect, test } from 'vitest'
import { StaleReads } from '../../src/gateway/access/stale-reads.js'

test('stale reads: unauthenticated callers share one quorum check, which is sent after they arrive', async () => {
  let questions = 0
  const contact = { currentAtMs: 0, ageMs: 0, confirm: async () => ++questions > 0 }
  const staleReads = new StaleReads(contact, { usersMs: 1, guestsMs: 1 })
  await Promise.all(Array.from({ length: 100 }, () => staleReads.confirmForStranger()))
  expect(questions).toBe(1)
  await staleReads.confirmForStranger()
  expect(questions).toBe(2)
})
