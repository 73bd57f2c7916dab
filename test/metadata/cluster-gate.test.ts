import { expect, test } from 'vitest'
import { JoinRateLimiter } from '../../src/metadata/cluster/gate.js'

const refused = expect.objectContaining({ code: 'RESOURCE_EXHAUSTED' }) as Error

test("gate: limits each peer's attempts per minute, without affecting others", () => {
  const clock = { ms: 0, monotonicMs: () => clock.ms }
  const gate = new JoinRateLimiter(clock, { perPeer: 3, overall: 100 })
  for (let n = 0; n < 3; n++) gate.pass('a')
  expect(() => gate.pass('a')).toThrow(refused)
  gate.pass('b')
  clock.ms = 60_000
  gate.pass('a')
})

test("gate: new peer ids don't allow more guesses", () => {
  const gate = new JoinRateLimiter({ monotonicMs: () => 0 }, { overall: 50 })
  for (let n = 0; n < 50; n++) gate.pass(`peer${n}`)
  expect(() => gate.pass('another')).toThrow(refused)
})
