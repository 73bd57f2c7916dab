/**
 * The window on a line that is only calculated: it has a rate, a round trip, and a buffer without
 * an end.
 */
import type { StreamMuxer } from '@libp2p/interface'
import { expect, test, vi } from 'vitest'
import { StreamSocket } from '../../src/network/index.js'
import { SendWindow } from '../../src/network/workarounds/send-window.js'
import { addSendWindow, sendWindowOf } from '../../src/network/workarounds/yamux-send-window.js'

interface Line {
  bytesPerMs: number
  roundTripMs: number
  /** The queue of other programs, from the tenth second on. */
  foreignMs?: number
}

/**
 * Sends for a minute. @returns the share of the line that was used, and the longest queue, both in
 * the second half
 */
function sendOn({ bytesPerMs, roundTripMs, foreignMs = 0 }: Line) {
  let [nowMs, freeAtMs, usedMs, queueMs] = [0, 0, 0, 0]
  const answersAtMs: number[] = []
  const ping = () => answersAtMs.push(freeAtMs + roundTripMs + (nowMs > 10_000 ? foreignMs : 0))
  const window = new SendWindow(ping, { monotonicMs: () => nowMs })
  let isWaiting = false
  const send = (bytes: number) => {
    freeAtMs = Math.max(freeAtMs, nowMs) + bytes / bytesPerMs
    isWaiting = false
    if (nowMs < 30_000) return bytes
    usedMs += bytes / bytesPerMs
    queueMs = Math.max(queueMs, freeAtMs - nowMs)
    return bytes
  }
  while (nowMs < 60_000) {
    while (!isWaiting) {
      isWaiting = true
      window.request(Infinity, send)
    }
    nowMs = answersAtMs.shift()!
    window.onPingResponse()
  }
  return { share: usedMs / 30_000, queueMs }
}

test.each<Line>([
  { bytesPerMs: 32, roundTripMs: 1 },
  { bytesPerMs: 32, roundTripMs: 200 },
  { bytesPerMs: 1_250, roundTripMs: 40, foreignMs: 150 },
  { bytesPerMs: 1_250, roundTripMs: 40 },
  { bytesPerMs: 1_250, roundTripMs: 300 },
  { bytesPerMs: 12_500, roundTripMs: 100 },
  { bytesPerMs: 125_000, roundTripMs: 1 },
  { bytesPerMs: 1_250, roundTripMs: 40, foreignMs: 400 },
])('send window: saturates the link, and keeps its queue short: %j', (line) => {
  const { share, queueMs } = sendOn(line)
  expect(share).toBeGreaterThan(0.8)
  expect(queueMs).toBeLessThan(300)
})

test('send window: retains nothing for a socket destroyed while waiting', async () => {
  const [send, ignore] = [vi.fn(), () => {}]
  const fake = {
    status: 'open',
    writeBufferLength: 0,
    send,
    addEventListener: ignore,
    abort: ignore,
  }
  const members = { sendPing: ignore, handlePingResponse: ignore, onRemoteStream: ignore }
  const muxer = { ...members, createStream: async () => fake } as unknown as StreamMuxer
  addSendWindow(muxer)
  const stream = await muxer.createStream()
  const socket = new StreamSocket(stream)
  socket.write(Buffer.alloc(1024 * 1024))
  await new Promise(setImmediate)
  expect(send).toHaveBeenCalled()
  socket.destroy()
  send.mockClear()
  for (let answers = 0; answers < 10; answers++) sendWindowOf(stream)!.onPingResponse()
  expect(send).not.toHaveBeenCalled()
})
