import { expect, test } from 'vitest'
import { systemRandom, systemTimers } from '../../src/base/index.js'
import { silentLog } from '../../src/observability/index.js'
import { MemberLink } from '../../src/raft/transport/link.js'
import { cleanUp, eventually } from '../support/temp.js'

const HOUR_MS = 3_600_000

/** A link whose dials are refused at first, and later get no answer. */
function linkOf(retryMs: number) {
  const world = { dials: 0, refused: 0, nowMs: 0, answers: false }
  const open = (signal: AbortSignal) => {
    world.dials++
    if (!world.answers) return Promise.reject(new Error('connection refused'))
    return new Promise<never>((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason))
    })
  }
  const link = new MemberLink(
    {
      open,
      clock: { now: () => world.nowMs, monotonicMs: () => world.nowMs },
      timers: systemTimers,
      random: systemRandom,
      log: silentLog,
      onUnreachable: () => world.refused++,
      onDropped: () => {},
      onClock: () => {},
      onCloned: () => {},
    },
    {
      queueBytesMax: 1,
      openTimeoutMs: HOUR_MS,
      pingEveryMs: HOUR_MS,
      pingTimeoutMs: HOUR_MS,
      retryMinMs: retryMs,
      retryMaxMs: retryMs,
    },
    { clusterId: 'c', from: 'a:1', to: 'b:1' },
  )
  cleanUp(() => link.stop())
  return { link, world }
}

test('link: a member that connects is dialled immediately, without waiting for the backoff', async () => {
  const { link, world } = linkOf(HOUR_MS)
  await eventually('the first dial is refused', () => world.refused === 1)
  expect(world.dials).toBe(1)
  world.answers = true
  link.onPeerConnected()
  expect(world.dials).toBe(2)
  // This dial has just started, so it is not replaced.
  link.onPeerConnected()
  expect(world.refused).toBe(1)
})

test('link: a hung dial is restarted when the member connects', async () => {
  const { link, world } = linkOf(1)
  world.answers = true
  await eventually('a dial without an answer', () => {
    const { dials, refused } = world
    return dials > refused
  })
  const { dials } = world
  world.nowMs += 1_000
  link.onPeerConnected()
  await eventually('another one', () => world.dials > dials)
})
