import { expect, test } from 'vitest'
import { Reputation } from '../../src/exchange/index.js'
import { expectedMs } from '../../src/read/swarm.js'

test('peers: fast and reliable ones are expected to respond first', () => {
  const peers = new Reputation()
  const expected = (peer: string) => expectedMs(10, peers.recordOf(peer))
  for (let i = 0; i < 50; i++) {
    peers.delivered('fast', 1e6, 100e6)
    peers.delivered('slow', 1e6, 1e6)
    peers.delivered('small', 1000, 1000)
    peers.delivered('flaky', 1e6, 100e6)
    peers.failed('flaky')
  }
  expect(expected('fast')).toBeLessThan(expected('flaky'))
  expect(expected('flaky')).toBeLessThan(expected('slow'))
  // Small chunks say nothing about the speed.
  expect(peers.recordOf('small')).toEqual({ reliability: 1 })
  expect(expected('small')).toBe(expected('unknown'))
})
