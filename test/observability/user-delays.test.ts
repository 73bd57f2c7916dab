import { expect, test } from 'vitest'
import { UserDelays } from '../../src/observability/index.js'

/** Requests of the kind `get` usually take 30 ms. Timers fire at once, and the clock jumps. */
function setUp() {
  let nowMs = 0
  const after = (ms: number, fire: () => void) => {
    nowMs += ms
    queueMicrotask(fire)
    return () => {}
  }
  const delays = new UserDelays({ clock: { monotonicMs: () => nowMs }, timers: { after } })
  for (let i = 0; i < 2000; i++) delays.observe('get', 30)
  nowMs += 10_000
  /** Works for 10 ms, and returns the length of the pause after it. */
  const step = async (callers = 1, throttle = () => delays.throttle()) => {
    const endedMs = nowMs + 10
    nowMs = endedMs
    await Promise.all(Array.from({ length: callers }, throttle))
    return nowMs - endedMs
  }
  return { delays, step }
}

test('user delays: background work never pauses for requests that are as fast as usual, or too short to notice', async () => {
  const { delays, step } = setUp()
  delays.observe('get', 40)
  delays.observe('stat', 1)
  delays.observe('stat', 15)
  expect([await step(), delays.isSlowHere]).toEqual([0, false])
})

test('user delays: after a slow request, background work gets a fifth of the time for a second', async () => {
  const { delays, step } = setUp()
  await step()
  delays.observe('get', 50)
  expect(delays.isSlowHere).toBe(true)
  expect([await step(), await step(3)]).toEqual([40, 40])
  for (let i = 0; i < 18; i++) await step()
  expect([await step(), delays.isSlowHere]).toEqual([0, false])
})

test('user delays: slow user requests on a peer also pause the work, but this node does not propagate that', async () => {
  const { delays, step } = setUp()
  await step()
  delays.noteSlowPeer()
  expect([await step(), delays.isSlowHere]).toEqual([40, false])
})

test('user delays: one very long request does not make slow ones look normal', async () => {
  const { delays, step } = setUp()
  delays.observe('get', 3_600_000)
  while (delays.isSlowHere) await step()
  delays.observe('get', 50)
  expect(delays.isSlowHere).toBe(true)
})

test('user delays: an import yields only to reads that are slow while it runs', async () => {
  const { delays, step } = setUp()
  delays.observe('get', 100, { isRead: true })
  await step()
  const throttle = delays.importThrottle()
  const pause = () => step(1, () => throttle(1e6))
  delays.observe('put', 100)
  expect(await pause()).toBe(0)
  delays.observe('get', 100, { isRead: true })
  expect(await step(3, () => throttle(1e6))).toBe(300)
})
