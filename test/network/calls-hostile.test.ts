// @module-tag slow
/**
 * Peers that break the protocol on raw streams. They are disconnected, and other peers are not
 * affected.
 */
import type { Stream } from '@libp2p/interface'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { CallClient, type CallClientInit } from '../../src/network/calls/client.js'
import {
  type CallHeader,
  decodeCallHeader,
  encodeCallHeader,
} from '../../src/network/calls/codec.js'
import { CallServer, type CallServerInit } from '../../src/network/calls/server.js'
import { type CallHandler, PeerViolationError } from '../../src/network/calls/types.js'
import { silentLog } from '../../src/observability/index.js'
import { cleanUp, NEVER_MS } from '../support/temp.js'
import { type BareNode, bareNodes, patterned, rawStream, until } from './calls-support.js'

const KIB = 1024
const MIB = 1024 * 1024
const PROTOCOL = '/test/hostile/1.0.0'
const EMPTY = new Uint8Array(0)
const echo: CallHandler = async ({ payload }) => ({ payload })

function frame(
  header: Uint8Array,
  body: Uint8Array = EMPTY,
  claimedBody = body.byteLength,
): Buffer {
  const prefix = Buffer.alloc(8)
  prefix.writeUInt32BE(header.byteLength, 0)
  prefix.writeUInt32BE(claimedBody, 4)
  return Buffer.concat([prefix, header, body])
}

function request(callId: number, method = 'echo', timeoutMs = NEVER_MS): Uint8Array {
  const rest = { requestId: '', traceId: '', payload: EMPTY }
  return encodeCallHeader({ kind: 'request', callId, method, timeoutMs, ...rest })
}

async function served(handlers: Record<string, CallHandler>, init: Partial<CallServerInit> = {}) {
  const [node, evil, honest] = await bareNodes(3)
  const server = new CallServer(
    { streams: node!.streams, log: silentLog },
    { protocol: PROTOCOL, maxBodyBytes: MIB, handlers, stallTimeoutMs: NEVER_MS, ...init },
  )
  await server.start()
  const calls = new CallClient(
    { streams: honest!.streams, log: silentLog },
    { protocol: PROTOCOL, maxBodyBytes: MIB },
  )
  cleanUp(async () => {
    await calls.stop()
    await server.stop()
  })
  return { node: node!, evil: evil!, server, honest: () => calls.call(node!.peerId, 'echo') }
}

const isGone = (stream: Stream) => stream.status !== 'open'

test.each<[string, Buffer]>([
  ['a frame that claims 4 GiB', frame(request(1), EMPTY, 0xffffffff)],
  ['a header that claims 4 GiB', Buffer.from([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0])],
  ['random bytes', Buffer.from(patterned(4096, 99))],
  ['a header that is no protobuf', frame(Uint8Array.of(0xff, 0xff, 0xff, 0xff, 0xff, 0xff))],
  [
    'a reply from the asking side',
    frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY })),
  ],
  ['a cancel of a call never made', frame(encodeCallHeader({ kind: 'cancel', callId: 7 }))],
  ['the same call twice', Buffer.concat([frame(request(3)), frame(request(3))])],
  ['a body one byte above the limit', frame(request(1), EMPTY, MIB + 1)],
])('hostile: %s closes the stream, and other peers are still served', async (_what, bytes) => {
  const { node, evil, server, honest } = await served({ echo })
  const stream = await rawStream(evil, node, PROTOCOL)
  stream.send(bytes)
  await until(() => isGone(stream), 'the stream to be cut')
  await until(() => server.inFlight === 0, 'nothing left behind')
  await honest()
})

test('hostile: a stream that ends mid-frame is cleaned up', async () => {
  const { node, evil, server, honest } = await served({ echo })
  const stream = await rawStream(evil, node, PROTOCOL)
  stream.send(frame(request(1), new Uint8Array(100), 5000))
  await stream.close()
  await until(() => isGone(stream), 'the stream to be cut')
  await until(() => server.inFlight === 0, 'the begun request to be forgotten')
  await honest()
})

test('hostile: a peer that stalls mid-frame is disconnected after the stall timeout', async () => {
  const { node, evil, server, honest } = await served({ echo }, { stallTimeoutMs: 80 })
  const stream = await rawStream(evil, node, PROTOCOL)
  stream.send(frame(request(1), new Uint8Array(100), 5000))
  await until(() => server.inFlight === 1, 'the begun request')
  await honest()
  await until(() => isGone(stream), 'the stream to be cut')
  await until(() => server.inFlight === 0, 'nothing left behind')
})

test('hostile: a peer that never reads its responses reaches its limit, and is disconnected', async () => {
  let ran = 0
  const held = { now: 0, most: 0 }
  const bulk: CallHandler = async () => {
    ran++
    held.now++
    held.most = Math.max(held.most, held.now)
    return { payload: EMPTY, body: new Uint8Array(512 * KIB), onReleased: () => held.now-- }
  }
  const { node, evil, server, honest } = await served(
    { echo, bulk },
    { stallTimeoutMs: 400, maxInFlightPerPeer: 16 },
  )
  const stream = await rawStream(evil, node, PROTOCOL)
  stream.addEventListener('message', () => {})
  stream.pause()
  for (let id = 1; id <= 500; id++) stream.send(frame(request(id, 'bulk')))
  await until(() => ran >= 16, 'the first requests')
  await honest()
  await until(() => isGone(stream), 'the stream to be cut')
  // The 16 requests that the peer may have, and a few whose replies fit the stream's windows.
  expect(ran).toBeLessThan(40)
  expect(held.most).toBeLessThanOrEqual(16)
  await until(() => held.now === 0 && server.inFlight === 0, 'all replies to be released')
})

test('hostile: a peer that opens too many streams is disconnected, but others are not', async () => {
  const { node, evil, honest } = await served({ echo }, { maxOffencesPerPeer: 10 })
  await honest()
  const opened: Promise<unknown>[] = []
  for (let i = 0; i < 60; i++) opened.push(rawStream(evil, node, PROTOCOL).catch(() => {}))
  await Promise.all(opened)
  await until(() => node.cutOff.length > 0, 'the connection to be cut')
  expect(node.cutOff.every(({ peer }) => peer === evil.peerId)).toBe(true)
  expect(node.libp2p.getConnections(evil.libp2p.peerId).length).toBe(0)
  await honest()
})

test('hostile: a flood of small requests in one packet does not block other peers', async () => {
  const { node, evil, honest } = await served({ echo })
  await honest()
  const stream = await rawStream(evil, node, PROTOCOL)
  const count = 30_000
  const reply = frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY })).length
  let answered = 0
  stream.addEventListener('message', ({ data }) => {
    answered += data.byteLength / reply
  })
  stream.send(Buffer.concat(Array.from({ length: count }, (_, i) => frame(request(i + 1)))))
  await until(() => answered > 0, 'the first answer')
  await honest()
  expect(answered).toBeLessThan(count / 2)
  await until(() => answered >= count, 'all answers')
})

// ---------------------------------------------------------------- evil servers

async function asking(
  serve: (stream: Stream) => void,
  init: Partial<CallClientInit> = {},
): Promise<{ evil: BareNode; calls: CallClient }> {
  const [evil, node] = await bareNodes(2)
  await evil!.libp2p.handle(PROTOCOL, serve)
  const calls = new CallClient(
    { streams: node!.streams, log: silentLog },
    { protocol: PROTOCOL, maxBodyBytes: MIB, ...init },
  )
  cleanUp(() => calls.stop())
  return { evil: evil!, calls }
}

async function failure(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => {
      throw new Error('it did not fail')
    },
    (error) => error,
  )
}

const onRequest = (answer: (stream: Stream) => void) => (stream: Stream) => {
  stream.addEventListener('message', () => answer(stream))
}

test.each<[string, Buffer]>([
  [
    'a frame of 4 GiB',
    frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY }), EMPTY, 0xffffffff),
  ],
  [
    'more than was asked for',
    frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY }), new Uint8Array(101)),
  ],
  ['noise', Buffer.from(patterned(4096, 5))],
  [
    'an answer to a call never made',
    frame(encodeCallHeader({ kind: 'reply', callId: 99, payload: EMPTY })),
  ],
  ['a request', frame(request(1))],
  ['a frame of an unknown kind', frame(Uint8Array.of(0x08, 3, 0x10, 1))],
  [
    'an error with a body',
    frame(
      encodeCallHeader({ kind: 'error', callId: 1, error: new DpsError('NOT_FOUND', 'x') }),
      new Uint8Array(9),
    ),
  ],
])(
  'hostile: a server that responds with %s is reported as a violation, not as unreachable',
  async (_what, bytes) => {
    const { evil, calls } = await asking(onRequest((stream) => stream.send(bytes)))
    const error = await failure(calls.call(evil.peerId, 'get', {}, { replyBodyBytesMax: 100 }))
    expect(error).toBeInstanceOf(PeerViolationError)
    expect((error as PeerViolationError).peer).toBe(evil.peerId)
  },
)

test('hostile: a server that stalls mid-response is disconnected after the stall timeout', async () => {
  const half = frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY }), EMPTY, 500)
  const { evil, calls } = await asking(
    onRequest((stream) => stream.send(half)),
    { stallTimeoutMs: 80 },
  )
  const error = (await failure(calls.call(evil.peerId, 'get'))) as DpsError
  expect(error.code).toBe('UNAVAILABLE')
})

test("hostile: nothing is written to the caller's buffer after an abort", async () => {
  const body = new Uint8Array(1000).fill(7)
  const bytes = frame(encodeCallHeader({ kind: 'reply', callId: 1, payload: EMPTY }), body)
  let stream: Stream | undefined
  const { evil, calls } = await asking(
    onRequest((asked) => {
      if (stream !== undefined) return
      stream = asked
      asked.send(bytes.subarray(0, bytes.length - 600))
    }),
  )
  const into = new Uint8Array(1000)
  const controller = new AbortController()
  const pending = failure(
    calls.call(evil.peerId, 'get', {}, { replyInto: into, signal: controller.signal }),
  )
  await until(() => into[399] === 7, 'the first part')
  controller.abort(new Error('enough'))
  await pending
  into.fill(1)
  const before = calls.receivedBytes(evil.peerId)
  stream!.send(bytes.subarray(bytes.length - 600))
  await until(() => calls.receivedBytes(evil.peerId) === before + 600, 'the rest')
  expect(into.every((byte) => byte === 1)).toBe(true)
})

// ---------------------------------------------------------------- decoders

test('hostile: arbitrary header bytes decode to a call header or fail with INVALID_ARGUMENT', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
      try {
        expect(decodeCallHeader(bytes).callId).toBeGreaterThan(0)
      } catch (error) {
        expect(error).toBeInstanceOf(DpsError)
        expect((error as DpsError).code).toBe('INVALID_ARGUMENT')
      }
    }),
    { numRuns: 3000 },
  )
})

const callId = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER })
const payload = fc.uint8Array({ maxLength: 100 })
const id = fc.stringMatching(/^[A-Za-z0-9._-]{0,64}$/)
const anyHeader: fc.Arbitrary<CallHeader> = fc.oneof(
  fc.record({
    kind: fc.constant('request' as const),
    callId,
    method: fc.stringMatching(/^[a-z]{1,64}$/),
    timeoutMs: fc.integer({ min: 1, max: 86_400_000 }),
    requestId: id,
    traceId: id,
    payload,
  }),
  fc.record({ kind: fc.constant('reply' as const), callId, payload }),
  fc.record({ kind: fc.constant('cancel' as const), callId }),
)

test('calls: every header round-trips, and a corrupt one fails with INVALID_ARGUMENT', () => {
  fc.assert(
    fc.property(anyHeader, fc.nat(), fc.integer({ min: 1, max: 255 }), (header, at, flip) => {
      const bytes = encodeCallHeader(header)
      const back = decodeCallHeader(bytes)
      const plain = (value: CallHeader) =>
        'payload' in value ? { ...value, payload: [...value.payload] } : value
      expect(plain(back)).toEqual(plain(header))
      const damaged = Uint8Array.from(bytes)
      damaged[at % damaged.length]! ^= flip
      try {
        decodeCallHeader(damaged)
      } catch (error) {
        expect((error as DpsError).code).toBe('INVALID_ARGUMENT')
      }
    }),
    { numRuns: 500 },
  )
})
