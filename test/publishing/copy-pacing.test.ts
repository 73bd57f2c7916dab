/** Bounds on the calls that flapping, numerous and silent peers cause. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { DpsError, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import { Arrivals, type ArrivalsComponents } from '../../src/publishing/copies/arrivals.js'
import { SilentPeers } from '../../src/publishing/copies/silent-peers.js'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }))
afterEach(() => void vi.useRealTimers())

const after = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms))

function arrivalsOf(visit: ArrivalsComponents['visit']) {
  const host = { peers: () => [], isConnected: () => true, onConnect: () => () => {} }
  const arrivals = new Arrivals({ host, visit })
  arrivals.start()
  return arrivals
}

test('arrivals: a flapping peer is visited ever more rarely, but its last arrival counts', async () => {
  const visit = vi.fn(async () => {})
  const arrivals = arrivalsOf(visit)
  for (let second = 0; second < 600; second++) {
    arrivals.add('a')
    await vi.advanceTimersByTimeAsync(1_000)
  }
  const visits = visit.mock.calls.length
  expect(visits).toBeLessThan(20)
  arrivals.add('a')
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  expect(visit).toHaveBeenCalledTimes(visits + 1)
})

test('arrivals: a crowd is visited a few at a time', async () => {
  const count = { now: 0, most: 0, all: 0 }
  const arrivals = arrivalsOf(async () => {
    count.most = Math.max(count.most, ++count.now)
    await after(100)
    count.now--
    count.all++
  })
  for (let i = 0; i < 500; i++) arrivals.add(`${i}`)
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  expect(count).toEqual({ now: 0, most: 16, all: 500 })
})

test('arrivals: a failed visit is repeated a few times', async () => {
  const visit = vi.fn(() => Promise.reject(new Error('not ready')))
  arrivalsOf(visit).add('a')
  await vi.advanceTimersByTimeAsync(HOUR_MS)
  expect(visit).toHaveBeenCalledTimes(7)
})

test('silent peers: only the first call waits for the timeout, and a return is noticed', async () => {
  let isSilent = true
  const call = vi.fn(async () => {
    if (!isSilent) return {} as never
    await after(15_000)
    throw new DpsError('DEADLINE_EXCEEDED', 'no response')
  })
  const onReturn = vi.fn()
  const host = { isConnected: () => true }
  const peers = new SilentPeers({ calls: { call }, host, onReturn }, { roundMs: HOUR_MS })
  const codeOf = () => peers.call('a', 'check').then(Boolean, ({ code }) => code)
  void codeOf()
  await vi.advanceTimersByTimeAsync(15_000)
  for (let i = 0; i < 100; i++) expect(await codeOf()).toBe('DEADLINE_EXCEEDED')
  expect(call).toHaveBeenCalledTimes(1)

  isSilent = false
  await vi.advanceTimersByTimeAsync(MINUTE_MS)
  await codeOf()
  await vi.advanceTimersByTimeAsync(0)
  expect(onReturn).toHaveBeenCalledExactlyOnceWith('a')
  expect(await codeOf()).toBe(true)
})

test('silent peers: a refusal concerns only its own call', async () => {
  const call = vi.fn(() => Promise.reject(new DpsError('UNAVAILABLE', 'a disk is not mounted')))
  const components = { calls: { call }, host: { isConnected: () => true }, onReturn: () => {} }
  const peers = new SilentPeers(components, { roundMs: HOUR_MS })
  for (let i = 0; i < 2; i++) await expect(peers.call('a', 'check')).rejects.toThrow('mounted')
  expect(call).toHaveBeenCalledTimes(2)
})
