// @module-tag slow
/** Scheduled vault tasks yield to other work in a container whose memory is nearly full. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import * as cgroup from '../../src/base/cgroup-memory.js'
import { MINUTE_MS } from '../../src/base/index.js'
import { cleanUp, eventually } from '../support/temp.js'
import { Home } from './home.js'

/**
 * Returns a node whose backup is due, and has been waiting for memory for several checks of the
 * schedule.
 */
async function waitingHome() {
  const home = await Home.with({ first: 'text' })
  const newest = async () => (await home.json('vault status')).newestSnapshot
  const before = await newest()
  const memory = vi.spyOn(cgroup, 'cgroupMemory')
  cleanUp(() => memory.mockRestore())
  memory.mockReturnValue({ limitBytes: 256e6, freeBytes: 60e6 })
  await home.put({ second: 'more text' }, '/more')
  await home.peer.client.history.seal({})
  await eventually('the schedule checks the memory', () => memory.mock.calls.length > 0)
  await sleep(2_000)
  expect(await newest()).toBe(before)
  const untilBackedUp = () => eventually('a new snapshot', async () => (await newest()) !== before)
  return { home, memory, untilBackedUp }
}

test('a scheduled backup starts once memory is free again', async () => {
  const { memory, untilBackedUp } = await waitingHome()
  memory.mockReturnValue({ limitBytes: 256e6, freeBytes: 130e6 })
  await untilBackedUp()
})

test('a scheduled backup starts after 15 minutes, even if memory stays low', async () => {
  const { untilBackedUp } = await waitingHome()
  const now = performance.now.bind(performance)
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 15 * MINUTE_MS)
  cleanUp(() => clock.mockRestore())
  await untilBackedUp()
})

test('a manual backup does not wait for memory', async () => {
  const { home, untilBackedUp } = await waitingHome()
  await home.ok('vault run')
  await untilBackedUp()
})
