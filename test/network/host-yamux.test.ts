/** Limits for what a peer may send below yamux. */
import { multiaddrConnectionPair } from '@libp2p/utils'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, test } from 'vitest'
import { limitedYamux } from '../../src/network/host/yamux.js'
import { FrameChecker } from '../../src/network/host/yamux-frames.js'
import { YAMUX, yamuxFrame } from '../support/raw-peer.js'
import { eventually } from '../support/temp.js'
import { rawPeer, startHost } from './host-support.js'

const { data, windowUpdate, ping, SYN, FIN, RST } = YAMUX
const MIB = 1024 * 1024
const HUGE = 0xffffffff
const opened = yamuxFrame({ type: windowUpdate, flags: SYN, streamId: 1 })

const { addr } = await startHost()

/** Two ends of a connection in memory. The muxer under test reads from `far`. */
function limitedPair() {
  const [near, far] = multiaddrConnectionPair()
  const muxer = limitedYamux({ enableKeepAlive: false }, MIB)().createStreamMuxer(far)
  // The method that a transport calls with what it has read.
  return { near, far: far as typeof far & { onData(bytes: Uint8Array): void }, muxer }
}

test.each<[string, Buffer[]]>([
  ['for a stream that does not exist', [yamuxFrame({ type: data, streamId: 99, length: HUGE })]],
  ['that opens a stream', [yamuxFrame({ type: data, flags: SYN, streamId: 1, length: HUGE })]],
  ['for an open stream', [opened, yamuxFrame({ type: data, streamId: 1, length: HUGE })]],
  [
    'for a stream that is half closed',
    [
      opened,
      yamuxFrame({ type: windowUpdate, flags: FIN, streamId: 1 }),
      yamuxFrame({ type: data, streamId: 1, length: HUGE }),
    ],
  ],
  ['one byte above a window', [yamuxFrame({ type: data, streamId: 99, length: 2 * MIB + 1 })]],
  [
    'whose header comes byte by byte',
    [...yamuxFrame({ type: data, streamId: 99, length: HUGE })].map((byte) => Buffer.of(byte)),
  ],
  [
    'behind a frame with a body',
    [
      yamuxFrame({ type: data, streamId: 99, body: Buffer.alloc(70_000) }),
      yamuxFrame({ type: data, streamId: 99, length: HUGE }),
    ],
  ],
])('yamux: a frame %s that is too large costs the connection at its header', async (_, frames) => {
  const peer = await rawPeer(addr)
  for (const frame of frames) peer.wire.send(frame)
  await eventually('the connection is cut', () => peer.isCutOff)
})

test('yamux: a frame as large as the window is accepted, with any content', async () => {
  const peer = await rawPeer(addr)
  const body = Buffer.alloc(2 * MIB, yamuxFrame({ type: data, streamId: 99, length: HUGE }))
  peer.wire.send(yamuxFrame({ type: data, streamId: 99, body }))
  const stream = await peer.connection.newStream('/ipfs/ping/1.0.0')
  expect(stream.status).toBe('open')
})

test('yamux: the window is renewed when an eighth of it is used', async () => {
  const { far, muxer } = limitedPair()
  let updates = 0
  far.send = () => ++updates > 0
  far.onData(opened)
  await eventually('the stream is open', () => muxer.streams.length === 1)
  const receive = async (sizeBytes: number) => {
    const [stream] = muxer.streams
    const before = stream!.readBufferLength
    far.onData(yamuxFrame({ type: data, streamId: 1, body: Buffer.alloc(sizeBytes) }))
    await eventually('it has arrived', () => stream!.readBufferLength > before)
  }
  // The first answer accepts the stream.
  await receive(1)
  updates = 0
  await receive(30_000)
  expect(updates).toBe(0)
  await receive(3_000)
  expect(updates).toBe(1)
})

test('yamux: a peer that keeps sending and reads no answer is cut off', async () => {
  const { near, far, muxer } = limitedPair()
  near.send(opened)
  const bytes = Buffer.alloc(
    13 * 10_000,
    yamuxFrame({ type: data, streamId: 1, body: Buffer.of(1) }),
  )
  // The state of a connection whose socket accepts no more data.
  far.writableNeedsDrain = true
  for (let sent = 0; sent < 4; sent++) near.send(bytes)
  await eventually('all have arrived', () => muxer.streams[0]?.readBufferLength === 40_000)
  expect(far.status).toBe('open')
  near.send(Buffer.concat([bytes, bytes]))
  await eventually('the connection is cut', () => far.status === 'aborted')
})

test.each<[string, Buffer]>([
  ['pings', yamuxFrame({ type: ping, flags: SYN, length: 1 })],
  [
    'opens and resets streams',
    Buffer.concat([opened, yamuxFrame({ type: windowUpdate, flags: RST, streamId: 1 })]),
  ],
])('yamux: a peer that only %s, thousands of times, is cut off', async (_, frames) => {
  const { far } = limitedPair()
  far.send = () => true
  far.onData(Buffer.alloc(frames.length * 9000, frames))
  await eventually('all is handled', () => far.readBufferLength === 0)
  expect(far.status).toBe('open')
  far.onData(Buffer.alloc(frames.length * 2000, frames))
  await eventually('the connection is cut', () => far.status === 'aborted')
})

test.each<[string, Buffer[]]>([
  [
    'opens many streams and sends data on each',
    [opened, yamuxFrame({ type: data, streamId: 1, body: Buffer.alloc(20) })],
  ],
  ['reads much', [yamuxFrame({ type: windowUpdate, streamId: 1, length: 1000 })]],
  ['sends many small messages', [yamuxFrame({ type: data, streamId: 1, body: Buffer.alloc(20) })]],
])('yamux: a peer that %s is accepted', (_, frames) => {
  const checker = new FrameChecker(MIB)
  const bytes = new Uint8ArrayList(Buffer.concat(frames))
  for (let sent = 0; sent < 50_000; sent++) checker.read(bytes, 100)
})

test('yamux: a packet full of small frames is handled over many turns of the event loop', async () => {
  const FRAMES = 5000
  const pings = Buffer.alloc(12 * FRAMES, yamuxFrame({ type: ping, flags: SYN, length: 1 }))
  const flooded = Array.from({ length: 3 }, () => limitedPair().far)
  let answers = 0
  for (const connection of flooded) {
    connection.send = () => {
      answers++
      return true
    }
    connection.onData(pings)
  }
  // Every connection may begin at once.
  expect(answers).toBeLessThanOrEqual(100 * flooded.length)
  while (answers < FRAMES * flooded.length) {
    const before = answers
    await new Promise((resolve) => setImmediate(resolve))
    expect(answers - before).toBeGreaterThan(0)
    expect(answers - before).toBeLessThanOrEqual(100)
  }
})

test('yamux: what arrives while frames wait is handled after them', async () => {
  const { near, far, muxer } = limitedPair()
  const received: number[] = []
  muxer.addEventListener('stream', ({ detail }) => {
    detail.addEventListener('message', (event) => received.push(...event.data.subarray()))
  })
  near.send(opened)
  const sent = Array.from({ length: 1000 }, (_, at) => at % 251)
  for (let at = 0; at < sent.length; at += 250) {
    const frames = sent
      .slice(at, at + 250)
      .map((byte) => yamuxFrame({ type: data, streamId: 1, body: Buffer.of(byte) }))
    near.send(Buffer.concat(frames))
  }
  await eventually('all has arrived', () => received.length >= sent.length)
  expect(received).toEqual(sent)
  expect(far.status).toBe('open')
})
