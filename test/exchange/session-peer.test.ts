import { expect, test } from 'vitest'
import { type RateSample, SessionPeer } from '../../src/exchange/session-peer.js'

test('session peer: a full window is refilled when a quarter of it is free', () => {
  const peer = new SessionPeer('p', [])
  const chunkBytes = peer.windowBytes / 8
  const fill = (): number => {
    let count = 0
    for (; peer.fitsWindow(chunkBytes); count++) peer.began(chunkBytes, 0)
    return count
  }
  expect(fill()).toBe(8)
  peer.ended(chunkBytes)
  peer.ended(chunkBytes)
  expect(fill(), 'two places are free, not yet room for a burst').toBe(0)
  peer.ended(chunkBytes)
  expect(fill()).toBe(3)
})

test('session peer: the window of a distant peer grows until its line is full', () => {
  const [chunkBytes, roundTripMs, bytesPerMs] = [256 * 1024, 160, 3000]
  const peer = new SessionPeer('p', [])
  // The first response is slow, as it is during TCP's slow start.
  peer.delivered(chunkBytes, peer.began(chunkBytes, 0), 1000)
  peer.ended(chunkBytes)
  const inFlight: { sample: RateSample; dueMs: number }[] = []
  let nowMs = 1000
  for (let chunks = 0; chunks < 200; chunks++) {
    while (peer.fitsWindow(chunkBytes)) {
      const startMs = Math.max(nowMs + roundTripMs, inFlight.at(-1)?.dueMs ?? 0)
      const dueMs = startMs + chunkBytes / bytesPerMs
      inFlight.push({ sample: peer.began(chunkBytes, nowMs), dueMs })
    }
    const { sample, dueMs } = inFlight.shift()!
    nowMs = dueMs
    peer.ended(chunkBytes)
    peer.delivered(chunkBytes, sample, nowMs)
  }
  expect((200 * chunkBytes) / (nowMs - 1000) / bytesPerMs).toBeGreaterThan(0.9)
})
