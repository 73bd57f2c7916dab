// @module-tag slow
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { errorFromJsonBytes } from '@connectrpc/connect/protocol-connect'
import fc from 'fast-check'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import {
  CALLS_MAX,
  CALLS_PREFACE,
  CallFrameReader,
  CallFrameWriter,
  callHead,
  KIND,
  readCall,
} from '../../src/api-protocol/call-frames.js'
import { fromConnectError } from '../../src/api-protocol/codec.js'
import type { DpsError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { createLog } from '../../src/observability/index.js'
import { bounded } from '../support/temp.js'
import { aborted, deferred, type Fakes, startApi, type TestApi, TOKEN } from './fakes.js'

interface Frame {
  kind: number
  id: number
  body: Buffer
}

const CONNECT = 'dps.api.v1.NodeService/SwarmConnect'

function framesOf(onFrame: (frame: Frame) => void, bodyBytesMax = 1_000_000): CallFrameReader {
  return new CallFrameReader({
    bodyBytesMax,
    onFrame: (kind, id, body) => onFrame({ kind, id, body: Buffer.from(body) }),
    onTooLarge: (kind, id) => onFrame({ kind, id, body: Buffer.from('too large') }),
  })
}

function frame(kind: number, id: number, ...body: Uint8Array[]): Buffer {
  let bytes = Buffer.alloc(0)
  const write = (piece: Uint8Array) => {
    bytes = Buffer.concat([bytes, piece])
    return true
  }
  const writer = new CallFrameWriter({ writable: true, write })
  writer.write(kind, id, ...body)
  writer.flush()
  return bytes
}

/** A call of `SwarmConnect` with `addr`. The test defines the answer. */
function callFrame(
  id: number,
  { addr = 'a', timeoutMs = 0, requestId = '', method = CONNECT } = {},
) {
  const text = Buffer.from(addr)
  const length = []
  for (let left = text.byteLength; ; left >>>= 7) {
    length.push(left > 127 ? (left & 127) | 128 : left)
    if (left <= 127) break
  }
  const message = Buffer.concat([Buffer.from([0x0a, ...length]), text])
  return frame(KIND.call, id, callHead({ timeoutMs, requestId, traceparent: '', method }), message)
}

const HELLO = frame(KIND.hello, 0, Buffer.from(TOKEN))

class RawCaller {
  readonly socket: Socket
  readonly frames: Frame[] = []
  readonly #closed: Promise<unknown>
  onFrame: ((frame: Frame) => void) | undefined

  constructor({ server }: TestApi, ...first: Uint8Array[]) {
    this.socket = connect(server.port, '127.0.0.1')
    this.#closed = new Promise((resolve) => this.socket.once('close', resolve))
    const onFrame = (one: Frame) => {
      this.frames.push(one)
      this.onFrame?.(one)
    }
    const reader = framesOf(onFrame, 100_000_000)
    this.socket.on('data', (piece) => reader.push(piece))
    this.socket.on('error', () => {})
    this.socket.write(Buffer.concat([CALLS_PREFACE, ...first]))
    onTestFinished(() => {
      this.socket.destroy()
    })
  }

  closed(): Promise<unknown> {
    return bounded('the server closes the connection', this.#closed)
  }

  /** Returns the error that call `id` failed with. */
  async failure(id: number): Promise<DpsError> {
    const found = () => this.frames.find((one) => one.kind === KIND.failure && one.id === id)
    await expect.poll(found).toBeDefined()
    return fromConnectError(errorFromJsonBytes(found()!.body, undefined, new Error() as never))
  }

  async answered(id: number): Promise<void> {
    await expect
      .poll(() => this.frames.some((one) => one.kind === KIND.answer && one.id === id))
      .toBe(true)
  }
}

const ECHO: Fakes = { node: { swarmConnect: async (addr) => addr } }

describe('frames', () => {
  test('are decoded as they were written, however they are split', () => {
    const frames = fc.array(
      fc.record({
        kind: fc.integer({ min: 0, max: 255 }),
        id: fc.integer({ min: 0, max: 0xffff_ffff }),
        body: fc.uint8Array({ maxLength: 40 }),
      }),
    )
    fc.assert(
      fc.property(frames, fc.array(fc.integer({ min: 1, max: 30 })), (sent, cuts) => {
        const got: Frame[] = []
        const reader = framesOf((one) => got.push(one), 20)
        const bytes = Buffer.concat(sent.map(({ kind, id, body }) => frame(kind, id, body)))
        // All pieces share one buffer, as when they are read from a socket.
        const shared = Buffer.alloc(bytes.byteLength)
        for (let at = 0, i = 0; at < bytes.byteLength; i++) {
          const count = Math.min(cuts[i] ?? 7, bytes.byteLength - at)
          bytes.copy(shared, 0, at, at + count)
          reader.push(shared.subarray(0, count))
          at += count
        }
        const fits = (body: Uint8Array) =>
          body.byteLength > 20 ? Buffer.from('too large') : Buffer.from(body)
        expect(got).toEqual(sent.map(({ kind, id, body }) => ({ kind, id, body: fits(body) })))
        expect(reader.isMidFrame).toBe(false)
      }),
    )
  })

  test('from one event loop turn are sent in one write', async () => {
    const written: Uint8Array[] = []
    const writer = new CallFrameWriter({
      writable: true,
      write: (bytes) => written.push(bytes) > 0,
    })
    writer.write(KIND.cancel, 1)
    await Promise.resolve()
    writer.write(KIND.answer, 2, Buffer.from('x'))
    await new Promise((resolve) => setImmediate(resolve))
    expect(written).toEqual([
      Buffer.from([0, 0, 0, 0, 3, 0, 0, 0, 1, 0, 0, 0, 1, 4, 0, 0, 0, 2, 0x78]),
    ])
  })

  test('the call header format is pinned, and a truncated header is rejected', () => {
    const head = callHead({ timeoutMs: 258, requestId: 'r1', traceparent: 't', method: 'a/B' })
    expect(head).toEqual(Buffer.from([0, 0, 1, 2, 2, 1, 3, ...Buffer.from('r1ta/B')]))
    const whole = Buffer.concat([head, Buffer.from([7])])
    expect(readCall(whole)).toEqual({
      timeoutMs: 258,
      requestId: 'r1',
      traceparent: 't',
      method: 'a/B',
      message: Buffer.from([7]),
    })
    for (let end = 0; end < head.byteLength; end++) {
      expect(() => readCall(whole.subarray(0, end))).toThrow('truncated call frame')
    }
  })
})

describe('calls from our own client', () => {
  test('share one connection, and a slow call does not block the others', async () => {
    const slow = deferred()
    const api = await startApi({
      node: {
        async swarmConnect(addr) {
          if (addr === 'slow') await slow.promise
          return addr
        },
      },
    })
    const { node } = api.client
    const ended: string[] = []
    const first = node.swarmConnect({ addr: 'slow' }).then(({ peerId }) => ended.push(peerId))
    await Promise.all(
      Array.from({ length: 50 }, async (_, at) => {
        ended.push((await node.swarmConnect({ addr: `fast ${at}` })).peerId)
      }),
    )
    expect(ended).toHaveLength(50)
    slow.resolve()
    await first
    expect(ended.at(-1)).toBe('slow')
    expect(await openSockets()).toBe(1)
  })

  test('over the concurrency limit are queued in the client, and can be cancelled there', async () => {
    let most = 0
    let running = 0
    const seen: string[] = []
    const go = deferred()
    const { client } = await startApi({
      node: {
        async swarmConnect(addr) {
          seen.push(addr)
          most = Math.max(most, ++running)
          await go.promise
          running--
          return addr
        },
      },
    })
    const ask = (at: number, signal?: AbortSignal) =>
      client.node.swarmConnect({ addr: `${at}` }, signal ? { signal } : {})
    const calls = Array.from({ length: CALLS_MAX }, (_, at) => ask(at))
    const controller = new AbortController()
    const left = ask(-1, controller.signal)
    calls.push(...Array.from({ length: CALLS_MAX }, (_, at) => ask(CALLS_MAX + at)))
    await expect.poll(() => running).toBe(CALLS_MAX)
    controller.abort(new Error('enough'))
    await expect(left).rejects.toThrow('enough')
    go.resolve()
    const answers = await Promise.all(calls)
    expect(answers.map(({ peerId }) => Number(peerId))).toEqual(calls.map((_, at) => at))
    expect(most).toBe(CALLS_MAX)
    expect(seen).not.toContain('-1')
  })

  test('a call is cancelled and its slot freed when its caller gives up', async () => {
    const reasons: unknown[] = []
    const entered = deferred()
    const { client, metrics } = await startApi({
      node: {
        async swarmConnect(addr, { signal } = {}) {
          if (addr === 'stay') return addr
          entered.resolve()
          reasons.push(await aborted(signal))
          throw signal?.reason
        },
      },
    })
    const controller = new AbortController()
    const call = client.node.swarmConnect({ addr: 'x' }, { signal: controller.signal })
    await entered.promise
    controller.abort(new Error('enough'))
    await expect(call).rejects.toThrow('enough')
    await expect.poll(() => reasons).toMatchObject([{ code: 'CANCELLED' }])
    expect(await client.node.swarmConnect({ addr: 'stay' })).toMatchObject({ peerId: 'stay' })
    const text = await metrics.text()
    expect(text).toContain(
      'dps_api_call_seconds_count{method="NodeService/SwarmConnect",code="CANCELLED"} 1',
    )
    expect(text).toContain('dps_api_calls_running{method="NodeService/SwarmConnect"} 0')
  })

  test('are all cancelled when the client disconnects', async () => {
    const reasons: unknown[] = []
    let entered = 0
    const api = await startApi({
      node: {
        async swarmConnect(_, { signal } = {}) {
          entered++
          reasons.push(await aborted(signal))
          throw signal?.reason
        },
      },
    })
    for (const leave of ['end', 'destroy'] as const) {
      const caller = new RawCaller(api, HELLO, callFrame(1), callFrame(2))
      await expect.poll(() => entered).toBe(2)
      caller.socket[leave]()
      await expect.poll(() => reasons).toMatchObject([{ code: 'CANCELLED' }, { code: 'CANCELLED' }])
      entered = 0
      reasons.length = 0
    }
  })

  test('an idle connection does not keep the process alive, and a closed one lets its calls finish', async () => {
    const go = deferred()
    const { client } = await startApi({
      node: {
        async swarmConnect(addr) {
          await go.promise
          return addr
        },
      },
    })
    const call = client.node.swarmConnect({ addr: 'x' })
    await expect.poll(openSockets).toBe(1)
    await expect.poll(holding).toBe(2)
    client.close()
    go.resolve()
    expect(await call).toMatchObject({ peerId: 'x' })
    await expect.poll(openSockets).toBe(0)
    await client.node.swarmConnect({ addr: 'again' })
    // The remaining socket is the node's side.
    expect(holding()).toBe(1)
  })

  test('take their request id from the call, then the client, then the node', async () => {
    const ids: (string | undefined)[] = []
    const api = await startApi({
      node: {
        async swarmConnect(addr, { requestId } = {}) {
          ids.push(requestId)
          return addr
        },
      },
    })
    const client = new ApiClient({ url: api.url, token: TOKEN, requestId: 'client-1' })
    await client.node.swarmConnect({ addr: 'x' }, { headers: { 'x-request-id': 'call-1' } })
    await client.node.swarmConnect({ addr: 'x' })
    client.close()
    await api.client.node.swarmConnect({ addr: 'x' })
    const caller = new RawCaller(api, HELLO, callFrame(1, { requestId: 'no\nid' }))
    await caller.answered(1)
    expect(ids).toEqual([
      'call-1',
      'client-1',
      expect.stringMatching(/^[0-9a-f]+$/),
      expect.stringMatching(/^[0-9a-f]+$/),
    ])
  })

  test('fail with UNAVAILABLE if no node responds', async () => {
    const others = [
      createHttpServer((_, response) => response.end('hello')),
      createServer((socket) => socket.end('SSH-2.0-OpenSSH_9.9\r\n')),
      createServer((socket) => socket.destroy()),
    ]
    for (const other of others) {
      await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve))
      const { port } = other.address() as { port: number }
      const client = new ApiClient({ url: `http://127.0.0.1:${port}`, token: TOKEN })
      await expect(client.node.id({})).rejects.toMatchObject({ code: 'UNAVAILABLE' })
      client.close()
      other.close()
    }
  })
})

describe('a call connection', () => {
  test.each([
    ['a token that is not the node’s', frame(KIND.hello, 0, Buffer.from('x')), 'UNAUTHENTICATED'],
    ['an empty token', frame(KIND.hello, 0), 'UNAUTHENTICATED'],
    ['a call before the token', callFrame(1), 'UNAUTHENTICATED'],
    ['a second token', Buffer.concat([HELLO, HELLO]), 'INVALID_ARGUMENT'],
    ['a kind that nobody knows', Buffer.concat([HELLO, frame(9, 1)]), 'INVALID_ARGUMENT'],
    ['a call without number', Buffer.concat([HELLO, callFrame(0)]), 'INVALID_ARGUMENT'],
    [
      'a number that is under way',
      Buffer.concat([HELLO, callFrame(1), callFrame(1)]),
      'INVALID_ARGUMENT',
    ],
    ['a call that is cut off', Buffer.concat([HELLO, frame(KIND.call, 1)]), 'INVALID_ARGUMENT'],
    ['a token without end', frame(KIND.hello, 0, new Uint8Array(2_000_000)), 'RESOURCE_EXHAUSTED'],
  ])('is notified of %s and closed', async (_, bytes, code) => {
    const lines: string[] = []
    const log = await createLog({ level: 'debug', destination: { write: (l) => lines.push(l) } })
    const caller = new RawCaller(await startApi({ ...ECHO, log }), bytes)
    expect(await caller.failure(0)).toMatchObject({ code })
    await caller.closed()
    expect(lines.some((line) => line.includes('refused') && line.includes(code))).toBe(true)
  })

  test('runs nothing without the token', async () => {
    let ran = false
    const api = await startApi({
      node: {
        async swarmConnect(addr) {
          ran = true
          return addr
        },
      },
    })
    await new RawCaller(api, callFrame(1), HELLO, callFrame(2)).closed()
    await new RawCaller(api, frame(KIND.hello, 0, Buffer.from('x')), callFrame(2)).closed()
    expect(ran).toBe(false)
  })

  test('survives random frames', async () => {
    const api = await startApi(ECHO)
    const random = fc
      .tuple(
        fc.integer({ min: 0, max: 8 }),
        fc.integer({ min: 0, max: 3 }),
        fc.uint8Array({ maxLength: 60 }),
      )
      .map(([kind, id, body]) => frame(kind, id, body))
    const cut = fc.uint8Array({ maxLength: 12 }).map((bytes) => Buffer.from(bytes))
    await fc.assert(
      fc.asyncProperty(fc.array(random, { maxLength: 6 }), cut, async (frames, tail) => {
        const caller = new RawCaller(api, HELLO, ...frames, tail)
        caller.socket.end()
        await caller.closed()
      }),
      { numRuns: 100 },
    )
    expect(await api.client.node.swarmConnect({ addr: 'x' })).toMatchObject({ peerId: 'x' })
  })

  test('stays usable after a failed call', async () => {
    const api = await startApi(ECHO, { requestBytesMax: 200 })
    const broken = callHead({ timeoutMs: 0, requestId: '', traceparent: '', method: CONNECT })
    const caller = new RawCaller(
      api,
      HELLO,
      callFrame(1, { method: 'dps.api.v1.NodeService/Nothing' }),
      callFrame(2, { addr: 'x'.repeat(100_000) }),
      frame(KIND.call, 3, broken, Buffer.from([0x0a, 0xff])),
      frame(KIND.cancel, 77),
      callFrame(4),
    )
    expect(await caller.failure(1)).toMatchObject({ code: 'UNIMPLEMENTED' })
    expect(await caller.failure(2)).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    expect(await caller.failure(3)).toMatchObject({ code: 'INVALID_ARGUMENT' })
    await caller.answered(4)
  })

  test('limits the number of concurrent calls', async () => {
    const go = deferred()
    const last = deferred()
    const api = await startApi({
      node: {
        async swarmConnect(addr) {
          if (addr === 'last') last.resolve()
          await go.promise
          return addr
        },
      },
    })
    const calls = Array.from({ length: CALLS_MAX + 1 }, (_, at) => callFrame(at + 1))
    const caller = new RawCaller(api, HELLO, ...calls)
    expect(await caller.failure(CALLS_MAX + 1)).toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
    // A cancelled call frees its slot at once, even when its handler ignores the signal.
    const next = callFrame(CALLS_MAX + 2, { addr: 'last' })
    caller.socket.write(Buffer.concat([frame(KIND.cancel, 1), next]))
    await last.promise
    go.resolve()
    await caller.answered(CALLS_MAX + 2)
    expect(caller.frames.some(({ id }) => id === 1)).toBe(false)
  })

  test('enforces deadlines even if a handler ignores the signal', async () => {
    const left = deferred<unknown>()
    const api = await startApi(
      {
        node: {
          async swarmConnect(addr, { signal } = {}) {
            if (addr === 'deaf') return new Promise(() => {})
            left.resolve(await aborted(signal))
            throw signal?.reason
          },
        },
      },
      { unaryTimeoutMs: 100 },
    )
    const call = callFrame(2, { timeoutMs: 5 })
    const caller = new RawCaller(api, HELLO, callFrame(1, { addr: 'deaf' }), call)
    expect(await caller.failure(2)).toMatchObject({
      code: 'DEADLINE_EXCEEDED',
      message: 'timed out after 5 ms',
    })
    expect(await left.promise).toMatchObject({ code: 'DEADLINE_EXCEEDED' })
    expect(await caller.failure(1)).toMatchObject({ code: 'DEADLINE_EXCEEDED' })
  })

  test('uses heartbeats instead of a deadline while a method may be waiting for free space', async () => {
    const room = deferred<void>()
    const api = await startApi({
      editing: { unlink: () => room.promise },
      node: { swarmConnect: () => new Promise(() => {}) },
    })
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    onTestFinished(() => void vi.useRealTimers())
    const method = 'dps.api.v1.EditService/UnlinkPath'
    const waiting = callFrame(1, { method, addr: '/a', timeoutMs: 5 })
    const caller = new RawCaller(api, HELLO, waiting, callFrame(2, { timeoutMs: 20 }))
    await caller.failure(2)
    vi.advanceTimersByTime(10_000)
    room.resolve()
    await caller.answered(1)
    expect(caller.frames.map(({ kind }) => kind)).toContain(KIND.arriving)
  })

  test('tracks each call’s deadline separately', async () => {
    const go = deferred<void>()
    const api = await startApi({
      node: {
        async swarmConnect(addr) {
          if (addr !== 'quick') await go.promise
          return addr
        },
      },
    })
    const quick = callFrame(1, { addr: 'quick', timeoutMs: 20 })
    const caller = new RawCaller(api, HELLO, quick, callFrame(2), callFrame(3, { timeoutMs: 60 }))
    await caller.answered(1)
    expect(await caller.failure(3)).toMatchObject({ message: 'timed out after 60 ms' })
    go.resolve()
    await caller.answered(2)
    // A later call gets its own timer after all earlier ones have ended.
    caller.socket.write(callFrame(4, { addr: 'quick', timeoutMs: 20 }))
    await caller.answered(4)
    expect(caller.frames.map(({ id }) => id)).toEqual([1, 3, 2, 4])
  })

  test('is asked to close when idle, without losing any call', async () => {
    const keepAliveTimeoutMs = 3_600_000
    const api = await startApi(ECHO, { keepAliveTimeoutMs })
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    onTestFinished(() => void vi.useRealTimers())
    const { client } = api
    await client.node.swarmConnect({ addr: 'x' })
    expect(await openSockets()).toBe(1)
    vi.advanceTimersByTime(2 * keepAliveTimeoutMs)
    await expect.poll(openSockets).toBe(0)
    await client.node.swarmConnect({ addr: 'x' })
    // A call that was sent before the goodbye arrived is answered.
    const caller = new RawCaller(api, HELLO, callFrame(1))
    await caller.answered(1)
    caller.onFrame = ({ kind }) => kind === KIND.goodbye && caller.socket.write(callFrame(2))
    vi.advanceTimersByTime(2 * keepAliveTimeoutMs)
    await caller.answered(2)
    // A client that doesn't close the connection is disconnected.
    vi.advanceTimersByTime(keepAliveTimeoutMs)
    await caller.closed()
  })

  test.each([
    ['does not say who it is', Buffer.alloc(0), { headersTimeoutMs: 50 }],
    ['stops in the token', HELLO.subarray(0, 12), { headersTimeoutMs: 50 }],
    [
      'stops in a call',
      Buffer.concat([HELLO, callFrame(1).subarray(0, 20)]),
      { requestTimeoutMs: 50 },
    ],
    [
      'stops in a call that is too large',
      Buffer.concat([HELLO, callFrame(1, { addr: 'x'.repeat(2_000_000) }).subarray(0, 20)]),
      { requestTimeoutMs: 50 },
    ],
  ])('is closed if its client %s', async (_, bytes, init) => {
    const api = await startApi(ECHO, init)
    await new RawCaller(api, bytes).closed()
  })

  test('stays open while frames keep arriving, even if it is always mid-frame', async () => {
    const requestTimeoutMs = 300
    const api = await startApi(ECHO, { requestTimeoutMs })
    const caller = new RawCaller(api, HELLO, callFrame(1))
    await caller.answered(1)
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    caller.socket.write(callFrame(2).subarray(0, 10))
    for (let id = 2; id < 6; id++) {
      const answered = new Promise((resolve) => {
        caller.onFrame = resolve
      })
      const next = callFrame(id + 1).subarray(0, 10)
      caller.socket.write(Buffer.concat([callFrame(id).subarray(10), next]))
      await answered
      vi.advanceTimersByTime(requestTimeoutMs * 0.9)
    }
    vi.advanceTimersByTime(requestTimeoutMs)
    await caller.closed()
  })

  test('stays open on a slow link while a frame is arriving, and tells the client so', async () => {
    const api = await startApi(ECHO, { requestTimeoutMs: 60_000 })
    const caller = new RawCaller(api, HELLO, callFrame(1))
    await caller.answered(1)
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const frame = callFrame(3, { addr: 'x'.repeat(100) })
    caller.socket.write(Buffer.concat([callFrame(2), frame.subarray(0, 10)]))
    await caller.answered(2)
    for (let at = 10; at < 50; at += 10) {
      vi.advanceTimersByTime(50_000)
      const told = once(caller.socket, 'data')
      caller.socket.write(frame.subarray(at, at + 10))
      expect((await told)[0][4]).toBe(KIND.arriving)
    }
    caller.socket.write(frame.subarray(50))
    await caller.answered(3)
  })

  test('is eventually closed if a frame never completes', async () => {
    const api = await startApi(ECHO, { keepAliveTimeoutMs: 2 })
    await new RawCaller(api, HELLO, callFrame(1).subarray(0, 20)).closed()
  })

  test('is not read from while its client does not read its responses', async () => {
    let ran = 0
    const api = await startApi({
      node: {
        async swarmConnect() {
          ran++
          return 'x'.repeat(100_000)
        },
      },
    })
    const caller = new RawCaller(api, HELLO)
    caller.socket.pause()
    let id = 1
    const more = () => {
      const calls = Array.from({ length: 500 }, () => callFrame(id++, { addr: 'y'.repeat(500) }))
      caller.socket.write(Buffer.concat(calls))
    }
    let before = -1
    const stands = () => {
      const still = ran > 0 && before === ran
      before = ran
      more()
      return still
    }
    await expect.poll(stands, { interval: 50 }).toBe(true)
    const held = ran
    // Far fewer than the 10,000 calls and more that 1 GB of answers would need.
    expect(held).toBeLessThan(4 * CALLS_MAX)
    caller.socket.resume()
    await expect.poll(() => ran).toBeGreaterThan(held)
  })
})

/** The ends of all open TCP connections of this process. */
function socketEnds(): string[] {
  const { libuv } = process.report.getReport() as unknown as {
    libuv: { type: string; localEndpoint?: object | null; remoteEndpoint?: object | null }[]
  }
  return libuv
    .filter(({ type, remoteEndpoint }) => type === 'tcp' && remoteEndpoint)
    .map(({ localEndpoint, remoteEndpoint }) => JSON.stringify([localEndpoint, remoteEndpoint]))
}

/** Other test files share this process, and may have left connections open. */
let earlierEnds = new Set<string>()
let earlierHolding = 0
beforeAll(() => {
  earlierEnds = new Set(socketEnds())
  earlierHolding = holding()
})

/** Counts the sockets of this file that keep the process alive. */
function holding(): number {
  const all = process.getActiveResourcesInfo().filter((one) => one === 'TCPSocketWrap')
  return all.length - earlierHolding
}

/** Counts the open connections of this file that have both ends in this process. */
async function openSockets(): Promise<number> {
  return Math.ceil(socketEnds().filter((end) => !earlierEnds.has(end)).length / 2)
}
