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

interface Line {
  roundTripMs: number
  mbit: number
  isOnlySource: boolean
}

/**
 * Fetches 2,000 chunks over a calculated line, on which responses arrive in bursts of up to 1 MiB.
 * Returns the share of the line that was used, and the longest time that a request waited.
 */
function fetchOver({ roundTripMs, mbit, isOnlySource }: Line) {
  const [chunks, chunkBytes, bytesPerMs] = [2000, 256 * 1024, mbit * 125]
  const peer = Object.assign(new SessionPeer('p', []), { isOnlySource })
  // A small manifest comes first, and the first chunk is slow, as it is during TCP's slow start.
  let nowMs = 0
  for (const [bytes, tookMs] of [
    [100, roundTripMs],
    [chunkBytes, 5 * roundTripMs + chunkBytes / bytesPerMs],
  ] as const) {
    const sample = peer.began(bytes, nowMs)
    nowMs += tookMs
    peer.ended(bytes)
    peer.delivered(bytes, sample, nowMs)
  }
  const startMs = nowMs
  const bursts: { samples: RateSample[]; dueMs: number }[] = []
  let longestMs = 0
  while (peer.deliveredBytes < chunks * chunkBytes) {
    const requests: RateSample[] = []
    while (peer.fitsWindow(chunkBytes)) requests.push(peer.began(chunkBytes, nowMs))
    while (requests.length > 0) {
      const samples = requests.splice(0, 4)
      const firstMs = Math.max(nowMs + roundTripMs, bursts.at(-1)?.dueMs ?? 0)
      bursts.push({ samples, dueMs: firstMs + (samples.length * chunkBytes) / bytesPerMs })
    }
    const { samples, dueMs } = bursts.shift()!
    nowMs = dueMs
    for (const sample of samples) {
      peer.ended(chunkBytes)
      peer.delivered(chunkBytes, sample, nowMs)
      longestMs = Math.max(longestMs, nowMs - sample.sentMs)
    }
  }
  return { share: peer.deliveredBytes / (nowMs - startMs) / bytesPerMs, longestMs }
}

test.each(
  [
    { roundTripMs: 1, mbit: 1000 },
    { roundTripMs: 80, mbit: 50 },
    { roundTripMs: 80, mbit: 500 },
    { roundTripMs: 160, mbit: 24 },
    { roundTripMs: 300, mbit: 10 },
    { roundTripMs: 300, mbit: 50 },
  ].flatMap((line) => [true, false].map((isOnlySource) => ({ ...line, isOnlySource }))),
)('session peer: the window grows until the line is full: %j', (line) => {
  expect(fetchOver(line).share).toBeGreaterThan(0.9)
})

test('session peer: a slow peer among others does not hoard chunks, even in a long fetch', () => {
  const { longestMs } = fetchOver({ roundTripMs: 80, mbit: 8, isOnlySource: false })
  // Two bursts take this long, and with fewer the line would be idle between them.
  expect(longestMs).toBeLessThan(2100)
})

test('session peer: a fast peer among others queues requests for a quarter of a second', () => {
  const { longestMs } = fetchOver({ roundTripMs: 80, mbit: 50, isOnlySource: false })
  // Two round trips, the queue, and one burst.
  expect(longestMs).toBeLessThan(2 * 80 + 250 + 168)
})
