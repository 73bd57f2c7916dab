/**
 * Limits for what a peer may send below yamux. The tests set low limits, and send one more than is
 * allowed.
 */
import { multiaddrConnectionPair } from '@libp2p/utils'
import { Uint8ArrayList } from 'uint8arraylist'
import { expect, onTestFinished, test, vi } from 'vitest'
import { limitedYamux, widenReceiveWindow } from '../../src/network/workarounds/yamux.js'
import { FrameChecker } from '../../src/network/workarounds/yamux-frames.js'
import { YAMUX, yamuxFrame } from '../support/raw-peer.js'
import { eventually } from '../support/temp.js'
import { rawPeer, startHost } from './host-support.js'

const { data, windowUpdate, ping, SYN, FIN, RST } = YAMUX
const MIB = 1024 * 1024
const FRAME_BYTES_MAX = 100
const ABOVE = FRAME_BYTES_MAX + 1
const LIMITS = { framesUnreadMax: 20, framesPerTurn: 4, idleFramesMax: 12 }
const opened = yamuxFrame({ type: windowUpdate, flags: SYN, streamId: 1 })

const repeated = (frame: Buffer, times: number) => Buffer.alloc(frame.length * times, frame)

/** Two ends of a connection in memory. The muxer under test reads from `far`. */
function limitedPair(frameBytesMax = FRAME_BYTES_MAX) {
  const [near, far] = multiaddrConnectionPair()
  const muxer = limitedYamux({ enableKeepAlive: false }, frameBytesMax, LIMITS)().createStreamMuxer(
    far,
  )
  // The method that a transport calls with what it has read.
  return { near, far: far as typeof far & { onData(bytes: Uint8Array): void }, muxer }
}

test.each<[string, Buffer[]]>([
  ['for a stream that does not exist', [yamuxFrame({ type: data, streamId: 99, length: ABOVE })]],
  ['that opens a stream', [yamuxFrame({ type: data, flags: SYN, streamId: 1, length: ABOVE })]],
  ['for an open stream', [opened, yamuxFrame({ type: data, streamId: 1, length: ABOVE })]],
  [
    'for a stream that is half closed',
    [
      opened,
      yamuxFrame({ type: windowUpdate, flags: FIN, streamId: 1 }),
      yamuxFrame({ type: data, streamId: 1, length: ABOVE }),
    ],
  ],
  [
    'whose header comes byte by byte',
    [...yamuxFrame({ type: data, streamId: 99, length: ABOVE })].map((byte) => Buffer.of(byte)),
  ],
  [
    'behind a frame with a body',
    [
      yamuxFrame({ type: data, streamId: 99, body: Buffer.alloc(FRAME_BYTES_MAX) }),
      yamuxFrame({ type: data, streamId: 99, length: ABOVE }),
    ],
  ],
])(
  'yamux: a frame %s that is too large closes the connection as soon as its header is read',
  async (_, frames) => {
    const { near, far } = limitedPair()
    for (const frame of frames) near.send(frame)
    await eventually('the connection is cut', () => far.status === 'aborted')
  },
)

test('yamux: a host accepts a frame with any content up to its window size, but no larger', async () => {
  const peer = await rawPeer((await startHost()).addr)
  // A peer may send 768 KiB more than the largest window.
  const windowBytes = 2.75 * MIB
  const tooLarge = yamuxFrame({ type: data, streamId: 99, length: windowBytes + 1 })
  const body = Buffer.alloc(windowBytes, tooLarge)
  peer.wire.send(yamuxFrame({ type: data, streamId: 99, body }))
  const stream = await peer.connection.newStream('/ipfs/ping/1.0.0')
  expect(stream.status).toBe('open')
  peer.wire.send(tooLarge)
  await eventually('the connection is cut', () => peer.isCutOff)
})

test('yamux: the window is renewed when an eighth of it is used', async () => {
  const { far, muxer } = limitedPair(MIB)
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

/** Opens a connection with a widened stream. Its peer fills each window with a single frame. */
async function widenedPair(rtt: number) {
  const [, far] = multiaddrConnectionPair()
  const init = { enableKeepAlive: false, streamOptions: { maxStreamWindowSize: MIB } }
  const muxer = limitedYamux(init, MIB)().createStreamMuxer(far)
  far.send = () => true
  const close = () => far.abort(new Error('closed'))
  onTestFinished(close)
  const clock = vi.spyOn(Date, 'now').mockReturnValue(0)
  onTestFinished(() => clock.mockRestore())
  const stream = await muxer.createStream()
  const windows = stream as unknown as { streamId: number; recvWindowCapacity: number }
  let receivedBytes = 0
  stream.addEventListener('message', ({ data }) => {
    receivedBytes += data.byteLength
  })
  widenReceiveWindow(stream)
  // The first ping may be answered after the stream has been opened.
  Object.assign(muxer, { rtt })
  /** Returns the window after that many round trips. */
  const windowAfter = async (trips: number) => {
    for (let trip = 0; trip < trips; trip++) {
      const body = Buffer.alloc(windows.recvWindowCapacity)
      receivedBytes = 0
      const frame = yamuxFrame({ type: data, streamId: windows.streamId, body })
      ;(far as typeof far & { onData(bytes: Uint8Array): void }).onData(frame)
      await eventually('it has arrived', () => receivedBytes === body.length)
    }
    return windows.recvWindowCapacity
  }
  return { windowAfter, close }
}

test.each([
  [1, MIB],
  [80, 8 * MIB],
])('yamux: at a round trip of %i ms, a widened window grows to %i bytes', async (rtt, bytes) => {
  expect(await (await widenedPair(rtt)).windowAfter(7)).toBe(bytes)
})

test('yamux: only 16 connections are widened at a time, and idle ones do not count', async () => {
  for (let i = 0; i < 16; i++) await (await widenedPair(80)).windowAfter(1)
  const pairs = await Promise.all(Array.from({ length: 17 }, () => widenedPair(80)))
  const areWide = []
  for (const pair of pairs) areWide.push((await pair.windowAfter(4)) > MIB)
  expect(areWide).toEqual([...Array(16).fill(true), false])
  pairs[0]!.close()
  expect(await pairs[16]!.windowAfter(2)).toBeGreaterThan(MIB)
})

test('yamux: frames that arrive while writes are blocked are limited', async () => {
  const { far, muxer } = limitedPair()
  far.send = () => true
  far.onData(opened)
  await eventually('the stream is open', () => muxer.streams.length === 1)
  const frame = yamuxFrame({ type: data, streamId: 1, body: Buffer.of(1) })
  // The state of a connection whose socket accepts no more data.
  far.writableNeedsDrain = true
  far.onData(repeated(frame, LIMITS.framesUnreadMax))
  await eventually(
    'all have arrived',
    () => muxer.streams[0]?.readBufferLength === LIMITS.framesUnreadMax,
  )
  expect(far.status).toBe('open')
  far.onData(frame)
  await eventually('the connection is cut', () => far.status === 'aborted')
})

test.each<[string, Buffer]>([
  ['pings', yamuxFrame({ type: ping, flags: SYN, length: 1 })],
  [
    'opens and resets streams',
    Buffer.concat([opened, yamuxFrame({ type: windowUpdate, flags: RST, streamId: 1 })]),
  ],
])('yamux: a peer that only %s is disconnected above the limit', async (_, frames) => {
  const { far, muxer } = limitedPair()
  let handled = 0
  far.send = () => ++handled > 0
  muxer.addEventListener('stream', () => handled++)
  far.onData(repeated(frames, LIMITS.idleFramesMax))
  await eventually('all is handled', () => handled >= LIMITS.idleFramesMax)
  expect(far.status).toBe('open')
  far.onData(frames)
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
  const checker = new FrameChecker(FRAME_BYTES_MAX, LIMITS.idleFramesMax)
  const bytes = new Uint8ArrayList(Buffer.concat(frames))
  for (let sent = 0; sent <= LIMITS.idleFramesMax; sent++) checker.read(bytes, 100)
})

test('yamux: the frames of one packet are handled over several event loop ticks', async () => {
  const FRAMES = 3 * LIMITS.framesPerTurn
  const pings = repeated(yamuxFrame({ type: ping, flags: SYN, length: 1 }), FRAMES)
  const connections = Array.from({ length: 3 }, () => limitedPair().far)
  let answers = 0
  for (const connection of connections) {
    connection.send = () => {
      answers++
      return true
    }
    connection.onData(pings)
  }
  // Every connection may begin at once.
  expect(answers).toBeLessThanOrEqual(LIMITS.framesPerTurn * connections.length)
  while (answers < FRAMES * connections.length) {
    const before = answers
    await new Promise((resolve) => setImmediate(resolve))
    expect(answers - before).toBeGreaterThan(0)
    expect(answers - before).toBeLessThanOrEqual(LIMITS.framesPerTurn)
  }
})

test('yamux: data that arrives while frames are queued is handled after them', async () => {
  const { near, far, muxer } = limitedPair()
  const received: number[] = []
  muxer.addEventListener('stream', ({ detail }) => {
    detail.addEventListener('message', (event) => received.push(...event.data.subarray()))
  })
  near.send(opened)
  const sent = Array.from({ length: 40 }, (_, at) => at)
  for (let at = 0; at < sent.length; at += 10) {
    const frames = sent
      .slice(at, at + 10)
      .map((byte) => yamuxFrame({ type: data, streamId: 1, body: Buffer.of(byte) }))
    near.send(Buffer.concat(frames))
  }
  await eventually('all has arrived', () => received.length >= sent.length)
  expect(received).toEqual(sent)
  expect(far.status).toBe('open')
})
