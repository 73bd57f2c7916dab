// @module-tag slow
import { expect, test, vi } from 'vitest'
import { DiskFullError, DpsError, delay } from '../../src/base/index.js'
import { CallClient, type CallClientInit } from '../../src/network/calls/client.js'
import { PeerLink } from '../../src/network/calls/link.js'
import { CallServer, type CallServerInit } from '../../src/network/calls/server.js'
import type { Call, CallHandler } from '../../src/network/calls/types.js'
import { Metrics, silentLog } from '../../src/observability/index.js'
import { bounded, cleanUp, NEVER_MS } from '../support/temp.js'
import { type BareNode, bareNodes, keptLog, patterned, until } from './calls-support.js'

const MIB = 1024 * 1024
const PROTOCOL = '/test/calls/1.0.0'
const text = (value: string) => new TextEncoder().encode(value)
const read = (bytes: Uint8Array) => new TextDecoder().decode(bytes)

const echo: CallHandler = async ({ payload, body }) => ({ payload, body })

interface Pair {
  server: BareNode
  client: BareNode
  calls: CallClient
  served: CallServer
}

async function pair(
  handlers: Record<string, CallHandler>,
  server: Partial<CallServerInit> = {},
  client: Partial<CallClientInit> = {},
  log = silentLog,
): Promise<Pair> {
  const [serverNode, clientNode] = await bareNodes(2)
  const served = new CallServer(
    { streams: serverNode!.streams, log },
    { protocol: PROTOCOL, maxBodyBytes: 4 * MIB, handlers, ...server },
  )
  await served.start()
  const calls = new CallClient(
    { streams: clientNode!.streams, log },
    { protocol: PROTOCOL, maxBodyBytes: 4 * MIB, timeoutMs: NEVER_MS, ...client },
  )
  await calls.start()
  cleanUp(async () => {
    await calls.stop()
    await served.stop()
  })
  return { server: serverNode!, client: clientNode!, calls, served }
}

async function failure(promise: Promise<unknown>): Promise<DpsError> {
  try {
    await promise
  } catch (error) {
    return error as DpsError
  }
  throw new Error('it did not fail')
}

test('calls: payload and body are sent and returned unchanged', async () => {
  const { server, calls } = await pair({ echo })
  const body = patterned(3 * MIB + 7)
  const answer = await calls.call(server.peerId, 'echo', { payload: text('hello'), body })
  expect(read(answer.payload)).toBe('hello')
  expect(Buffer.compare(answer.body.slice(), body)).toBe(0)
})

test('calls: a thousand concurrent calls share one stream, and each gets its own response', async () => {
  const { server, client, calls } = await pair({ echo })
  const answers = await Promise.all(
    Array.from({ length: 1000 }, (_, i) =>
      calls.call(server.peerId, 'echo', { payload: text(`call ${i}`) }),
    ),
  )
  expect(answers.map(({ payload }) => read(payload))).toEqual(
    Array.from({ length: 1000 }, (_, i) => `call ${i}`),
  )
  expect(client.opened.length).toBe(1)
})

test('calls: a small request may overtake an earlier large one', async () => {
  const { server, calls } = await pair({ echo })
  const sizes = [MIB, 10, 2 * MIB, 0]
  const answers = await Promise.all(
    sizes.map((size) => calls.call(server.peerId, 'echo', { body: patterned(size) })),
  )
  expect(answers.map(({ body }) => body.byteLength)).toEqual(sizes)
})

test('calls: an error keeps its reason, unless it would appear to refer to the caller’s own node', async () => {
  const { server, calls } = await pair({
    full: () => Promise.reject(new DiskFullError('no free space')),
    stopping: () => Promise.reject(new DpsError('UNAVAILABLE', 'bye', { reason: 'NODE_STOPPING' })),
    newer: () => Promise.reject(new DpsError('ABORTED', 'no', { reason: 'NEWER' as never })),
  })
  const full = await failure(calls.call(server.peerId, 'full'))
  expect(full.reason).toBe('DISK_FULL')
  expect(full).not.toBeInstanceOf(DiskFullError)
  for (const method of ['stopping', 'newer']) {
    expect((await failure(calls.call(server.peerId, method))).reason, method).toBeUndefined()
  }
})

test('calls: an error keeps its code, message and hint; details of internal errors are not sent', async () => {
  const kept = keptLog()
  const { server, calls } = await pair(
    {
      refuse: async () => {
        throw new DpsError('FAILED_PRECONDITION', 'not\u001b[31m today', { hint: 'come back' })
      },
      long: async () => {
        throw new DpsError('NOT_FOUND', 'x'.repeat(100_000), { hint: 'y'.repeat(100_000) })
      },
      bug: async () => {
        throw new TypeError('secret internals')
      },
    },
    {},
    {},
    kept.log,
  )
  const refused = await failure(calls.call(server.peerId, 'refuse'))
  expect(refused).toBeInstanceOf(DpsError)
  expect(refused.code).toBe('FAILED_PRECONDITION')
  // Control characters from a peer are removed, because the message may be shown in a terminal.
  expect(refused.message).toBe('not [31m today')
  expect(refused.hint).toBe('come back')
  const long = await failure(calls.call(server.peerId, 'long'))
  expect([long.code, long.message.length, long.hint!.length]).toEqual(['NOT_FOUND', 1024, 512])
  const bug = await failure(calls.call(server.peerId, 'bug'))
  expect([bug.code, bug.message]).toEqual(['INTERNAL', 'internal error'])
  expect(kept.lines.some(({ level }) => level === 'error')).toBe(true)
  const missing = await failure(calls.call(server.peerId, 'nothing'))
  expect(missing.code).toBe('UNIMPLEMENTED')
  expect((await failure(calls.call(server.peerId, 'toString'))).code).toBe('UNIMPLEMENTED')
})

test('calls: request id and trace id reach the other side and its log', async () => {
  const kept = keptLog()
  const seen: Call[] = []
  const { server, calls } = await pair(
    {
      look: async (call) => {
        seen.push(call)
        throw new DpsError('NOT_FOUND', 'no')
      },
    },
    {},
    {},
    kept.log,
  )
  const ids = { requestId: 'req-1', traceId: 'trace-1' }
  await failure(calls.call(server.peerId, 'look', {}, ids))
  expect(seen[0]).toMatchObject(ids)
  expect(kept.lines.some((line) => line.fields.request_id === 'req-1')).toBe(true)
  expect(kept.lines.find((line) => line.fields.request_id === 'req-1')!.fields.trace_id).toBe(
    'trace-1',
  )
  // A request id with characters that could break a log line is dropped.
  await failure(calls.call(server.peerId, 'look', {}, { requestId: 'a\n{"level":"fatal"}' }))
  expect(seen[1]!.requestId).toBe('')
})

test('calls: the deadline is sent with the request, and both sides apply it', async () => {
  const seen: Call[] = []
  let reason: unknown
  const { server, calls, served } = await pair({
    wait: (call) => {
      seen.push(call)
      return new Promise((_, reject) => {
        call.signal.addEventListener('abort', () => {
          reason = call.signal.reason
          reject(call.signal.reason)
        })
      })
    },
  })
  // The client cancels the call at its own deadline, which would end the handler even if the server
  // had none.
  const { send } = PeerLink.prototype
  const spy = vi.spyOn(PeerLink.prototype, 'send')
  spy.mockImplementation(function (this: PeerLink, header, ...rest) {
    return header.kind === 'cancel' ? () => false : send.call(this, header, ...rest)
  })
  cleanUp(() => spy.mockRestore())
  let timeoutMs = 75
  // On a busy machine the deadline may pass before the request arrives.
  while (seen.length === 0) {
    timeoutMs *= 2
    const error = await failure(calls.call(server.peerId, 'wait', {}, { timeoutMs }))
    expect(error.code).toBe('DEADLINE_EXCEEDED')
  }
  expect(seen[0]!.deadlineMs - performance.now()).toBeLessThan(timeoutMs)
  await until(() => served.inFlight === 0, 'the end of the handler')
  expect(reason).toMatchObject({ code: 'DEADLINE_EXCEEDED' })
})

test('calls: an abort throws its reason and cancels the handler', async () => {
  let aborted = 0
  const { server, calls, served } = await pair({
    wait: ({ signal }) =>
      new Promise((_, reject) => {
        signal.addEventListener('abort', () => {
          aborted++
          reject(signal.reason)
        })
      }),
    echo,
  })
  const controller = new AbortController()
  const reason = new Error('changed my mind')
  const pending = failure(calls.call(server.peerId, 'wait', {}, { signal: controller.signal }))
  await until(() => served.inFlight === 1, 'the request')
  controller.abort(reason)
  expect(await pending).toBe(reason)
  await until(() => served.inFlight === 0, 'the cancel')
  expect(aborted).toBe(1)
  const before = AbortSignal.abort(reason)
  expect(await failure(calls.call(server.peerId, 'wait', {}, { signal: before }))).toBe(reason)
  // The stream can still be used.
  expect(read((await calls.call(server.peerId, 'echo', { payload: text('on') })).payload)).toBe(
    'on',
  )
})

test('calls: the response to a cancelled call is released and not sent', async () => {
  const released: string[] = []
  let finish: (() => void) | undefined
  const { server, calls, served } = await pair({
    slow: async () => {
      await new Promise<void>((resolve) => {
        finish = resolve
      })
      return {
        payload: new Uint8Array(0),
        body: new Uint8Array(MIB),
        onReleased: () => released.push('slow'),
      }
    },
  })
  const controller = new AbortController()
  const pending = failure(calls.call(server.peerId, 'slow', {}, { signal: controller.signal }))
  await until(() => finish !== undefined, 'the handler')
  controller.abort(new Error('enough'))
  await pending
  await delay(20)
  finish!()
  await until(() => served.inFlight === 0, 'the end')
  expect(released).toEqual(['slow'])
  expect(calls.receivedBytes(server.peerId)).toBe(0)
})

test('calls: requests over the limit are queued in the client', async () => {
  let running = 0
  let most = 0
  const { server, calls } = await pair(
    {
      work: async () => {
        running++
        most = Math.max(most, running)
        await until(() => most >= 7, 'the limit')
        await delay(2)
        running--
        return { payload: new Uint8Array(0) }
      },
    },
    {},
    { maxInFlightPerPeer: 7 },
  )
  await Promise.all(Array.from({ length: 60 }, () => calls.call(server.peerId, 'work')))
  expect(most).toBe(7)
})

test('calls: the client limits the bytes in flight too', async () => {
  let running = 0
  let most = 0
  const { server, calls } = await pair(
    {
      work: async () => {
        running++
        most = Math.max(most, running)
        await until(() => most >= 3, 'the limit')
        await delay(5)
        running--
        return { payload: new Uint8Array(0) }
      },
    },
    {},
    { maxInFlightBytesPerPeer: 2 * MIB },
  )
  await Promise.all(
    Array.from({ length: 10 }, () =>
      calls.call(server.peerId, 'work', {}, { replyBodyBytesMax: 600 * 1024 }),
    ),
  )
  expect(most).toBe(3)
})

test('calls: a server at its limit stops reading, which applies backpressure to the client', async () => {
  let running = 0
  let most = 0
  let mostBytes = 0
  let bytes = 0
  const { server, calls } = await pair(
    {
      work: async ({ body }) => {
        running++
        bytes += body.byteLength
        most = Math.max(most, running)
        mostBytes = Math.max(mostBytes, bytes)
        await until(() => (body.byteLength === 0 ? most >= 5 : mostBytes >= 2 * MIB), 'the limit')
        await delay(2)
        running--
        bytes -= body.byteLength
        return { payload: new Uint8Array(0) }
      },
    },
    { maxInFlightPerPeer: 5, maxInFlightBytesPerPeer: 2 * MIB },
    { maxInFlightPerPeer: 1000 },
  )
  await Promise.all(Array.from({ length: 100 }, () => calls.call(server.peerId, 'work')))
  expect(most).toBe(5)
  const body = new Uint8Array(MIB)
  await Promise.all(Array.from({ length: 30 }, () => calls.call(server.peerId, 'work', { body })))
  expect(mostBytes).toBe(2 * MIB)
  // A single request may be as large as the whole limit.
  await calls.call(server.peerId, 'work', { body: new Uint8Array(4 * MIB) })
})

test('calls: the server discards the body of a rejected request', async () => {
  let ran = 0
  const { server, calls } = await pair(
    {
      put: async () => {
        ran++
        return { payload: new Uint8Array(0) }
      },
    },
    {
      admit: ({ method, bodyBytes }) => {
        if (bodyBytes > 10) throw new DpsError('PERMISSION_DENIED', `no ${method} for you`)
      },
    },
  )
  const error = await failure(calls.call(server.peerId, 'put', { body: new Uint8Array(4 * MIB) }))
  expect([error.code, error.message, ran]).toEqual(['PERMISSION_DENIED', 'no put for you', 0])
  await calls.call(server.peerId, 'put', { body: new Uint8Array(10) })
  expect(ran).toBe(1)
})

test('calls: a small call does not wait behind bulk data on the same stream', async () => {
  const body = new Uint8Array(4 * MIB)
  const { server, calls } = await pair({
    bulk: async () => ({ payload: new Uint8Array(0), body }),
    echo,
  })
  let bulkDone = 0
  const bulk = Array.from({ length: 24 }, () =>
    calls.call(server.peerId, 'bulk').then(() => bulkDone++),
  )
  await until(() => bulkDone > 0, 'the first bulk reply')
  await calls.call(server.peerId, 'echo')
  // At most the replies that the writer had already passed on: the window, the queue, and the frame
  // being sent.
  expect(bulkDone).toBeLessThan(12)
  await Promise.all(bulk)
})

test('calls: a lost stream fails its calls, and the next call opens a new one', async () => {
  const { server, client, calls, served } = await pair({
    wait: ({ signal }) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
    echo,
  })
  const pending = failure(calls.call(server.peerId, 'wait'))
  await until(() => served.inFlight === 1, 'the request')
  server.opened[0]!.abort(new Error('cable pulled'))
  expect((await pending).code).toBe('UNAVAILABLE')
  await until(() => served.inFlight === 0, 'the handler to be told')
  await calls.call(server.peerId, 'echo')
  expect(client.opened.length).toBe(2)
  await client.libp2p.hangUp(server.libp2p.peerId)
  // The address is still known, so the peer is dialled again.
  await calls.call(server.peerId, 'echo')
  expect(client.opened.length).toBe(3)
})

test('calls: an unreachable peer and a missing protocol are distinct errors', async () => {
  const { server, client, calls } = await pair({ echo })
  const [stranger] = await bareNodes(1)
  expect((await failure(calls.call(stranger!.peerId, 'echo'))).code).toBe('UNAVAILABLE')
  const other = new CallClient(
    { streams: client.streams, log: silentLog },
    { protocol: '/test/none/1.0.0', maxBodyBytes: 10 },
  )
  cleanUp(() => other.stop())
  const error = await failure(other.call(server.peerId, 'echo'))
  expect(['UNIMPLEMENTED', 'UNAVAILABLE']).toContain(error.code)
})

test('calls: an idle stream is closed on both sides, and reopened when needed', async () => {
  const { server, client, calls } = await pair({ echo }, {}, { idleTimeoutMs: 60 })
  await calls.call(server.peerId, 'echo')
  await until(() => client.opened[0]!.status === 'closed', 'the client to close')
  await until(() => server.opened[0]!.status === 'closed', 'the server to close')
  expect(calls.peers()).toEqual([])
  await calls.call(server.peerId, 'echo')
  expect(client.opened.length).toBe(2)
})

test('calls: stopping either side fails its running calls and closes the streams', async () => {
  const wait: CallHandler = ({ signal }) =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
  const one = await pair({ wait })
  const pending = failure(one.calls.call(one.server.peerId, 'wait'))
  await until(() => one.served.inFlight === 1, 'the request')
  await one.served.stop()
  expect((await bounded('the call fails', pending)).code).toBe('UNAVAILABLE')
  expect((await failure(one.calls.call(one.server.peerId, 'wait'))).code).toMatch(
    /UNAVAILABLE|UNIMPLEMENTED/,
  )
  const two = await pair({ wait })
  const other = failure(two.calls.call(two.server.peerId, 'wait'))
  await until(() => two.served.inFlight === 1, 'the request')
  await two.calls.stop()
  expect((await bounded('the call fails', other)).code).toBe('UNAVAILABLE')
  await until(() => two.served.inFlight === 0, 'the handler to be told')
  for (const { server } of [one, two]) {
    await until(() => server.opened[0]!.status !== 'open', 'the stream to be closed')
  }
})

test('calls: outcomes are counted by side, method and code', async () => {
  const metrics = new Metrics()
  const [serverNode, clientNode] = await bareNodes(2)
  const served = new CallServer(
    { streams: serverNode!.streams, log: silentLog, metrics },
    { protocol: PROTOCOL, maxBodyBytes: 10, handlers: { echo } },
  )
  await served.start()
  const calls = new CallClient(
    { streams: clientNode!.streams, log: silentLog, metrics },
    { protocol: PROTOCOL, maxBodyBytes: 10 },
  )
  cleanUp(async () => {
    await calls.stop()
    await served.stop()
  })
  await calls.call(serverNode!.peerId, 'echo')
  await failure(calls.call(serverNode!.peerId, 'made-up-method'))
  const exposed = await metrics.text()
  const line = (side: string, method: string, code: string) =>
    `dps_network_calls_total{side="${side}",protocol="${PROTOCOL}",method="${method}",code="${code}"} 1`
  expect(exposed).toContain(line('client', 'echo', 'OK'))
  expect(exposed).toContain(line('server', 'echo', 'OK'))
  // A peer can't create metric series with method names of its own.
  expect(exposed).toContain(line('server', 'unknown', 'UNIMPLEMENTED'))
})
