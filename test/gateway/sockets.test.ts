// @module-tag slow
import { once } from 'node:events'
import { Agent, get } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { connect, createServer, type Socket } from 'node:net'
import fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { delay } from '../../src/base/index.js'
import { newToken } from '../../src/gateway/access/principals.js'
import { requestBody } from '../../src/gateway/http/body.js'
import { ApiListener } from '../../src/gateway/http/listener.js'
import { ApiServer } from '../../src/gateway/server.js'
import { Metrics, silentLog } from '../../src/observability/index.js'
import { bounded, cleanUp, eventually, NEVER_MS } from '../support/temp.js'
import {
  auth,
  bytesOf,
  fileOf,
  publishSummary,
  SOME_CID_TEXT,
  startApi,
  type TestApi,
  TOKEN,
} from './fakes.js'

const READY = { node: { ready: () => true } }

/** Discards what the server sends, and waits until it closes the connection. */
function closedByServer(socket: Socket): Promise<unknown> {
  const closed = new Promise((resolve) => socket.resume().once('close', resolve))
  return bounded('the server closes the connection', closed)
}

/** Sends `bytes`. Resolves to everything received until the connection closed. */
async function exchange(
  api: TestApi,
  bytes: Uint8Array | string,
  { end = false } = {},
): Promise<string> {
  const socket = connect(api.server.port, '127.0.0.1')
  let text = ''
  socket.on('data', (piece) => {
    text += piece.toString('latin1')
  })
  socket.on('error', () => {})
  socket.write(bytes)
  if (end) socket.end()
  await closedByServer(socket)
  return text
}

async function expectAlive(api: TestApi): Promise<void> {
  // On a busy machine, a short limit of the server may end this request too.
  await expect.poll(async () => (await fetch(`${api.url}/ready`)).status).toBe(200)
}

test('sockets: random bytes are harmless', async () => {
  const api = await startApi(READY)
  await fc.assert(
    fc.asyncProperty(fc.uint8Array({ minLength: 1, maxLength: 300 }), async (bytes) => {
      const text = await exchange(api, bytes, { end: true })
      if (text !== '') expect(text).toMatch(/^HTTP\/1\.1 4\d\d |^\0\0/)
    }),
    { numRuns: 100 },
  )
  await expectAlive(api)
})

test('sockets: random HTTP/2 frames are harmless, and keep no connection open', async () => {
  const api = await startApi(READY, { keepAliveTimeoutMs: 100 })
  const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
  const frame = fc
    .tuple(
      fc.integer({ min: 0, max: 12 }),
      fc.integer({ min: 0, max: 255 }),
      fc.integer({ min: 0, max: 5 }),
      fc.uint8Array({ maxLength: 60 }),
    )
    .map(([type, flags, stream, payload]) =>
      Buffer.concat([Buffer.from([0, 0, payload.length, type, flags, 0, 0, 0, stream]), payload]),
    )
  await fc.assert(
    fc.asyncProperty(fc.array(frame, { maxLength: 8 }), async (frames) => {
      await exchange(api, Buffer.concat([preface, ...frames]), { end: true })
    }),
    { numRuns: 60 },
  )
  await expectAlive(api)
})

test('sockets: slightly malformed requests are harmless', async () => {
  const api = await startApi({ ...READY, files: fileOf(bytesOf(100)) })
  const word = fc.constantFrom(
    'GET',
    'POST',
    'PRI',
    ' ',
    '\r\n',
    '\r\n\r\n',
    '*',
    'HTTP/2.0',
    'HTTP/1.1',
    'HTTP/1.0',
    '/',
    `/v1/content/${SOME_CID_TEXT}`,
    '/v1/content',
    '?',
    '%',
    '/dps.api.v1.NodeService/Id',
    'host: localhost',
    'host:',
    'content-length: 5',
    'content-length: -1',
    'range: bytes=0-1',
    'transfer-encoding: chunked',
    'expect: 100-continue',
    `authorization: Bearer ${TOKEN}`,
    'content-type: application/grpc',
    'content-type: application/json',
    'connection: upgrade',
    'upgrade: h2c',
    'grpc-timeout: x',
    'connect-timeout-ms: -1',
    '\0',
    'é',
    '5\r\nabcde\r\n',
  )
  await fc.assert(
    fc.asyncProperty(fc.array(word, { minLength: 1, maxLength: 20 }), async (words) => {
      await exchange(api, Buffer.from(words.join(''), 'latin1'), { end: true })
    }),
    { numRuns: 200 },
  )
  await expectAlive(api)
})

describe('sockets: rejected immediately', () => {
  test.each([
    ['no Host', 'GET /ready HTTP/1.1\r\n\r\n', /^HTTP\/1.1 400 /],
    ['no Host, HTTP/1.0', 'GET /ready HTTP/1.0\r\n\r\n', /^HTTP\/1.1 403 /],
    [
      'an empty Host',
      'GET /ready HTTP/1.1\r\nhost:\r\nconnection: close\r\n\r\n',
      /^HTTP\/1.1 403 /,
    ],
    [
      'two Hosts, the first foreign',
      'GET /ready HTTP/1.1\r\nhost: evil.example\r\nhost: localhost\r\nconnection: close\r\n\r\n',
      /^HTTP\/1.1 40[03] /,
    ],
    ['another protocol', 'SSH-2.0-OpenSSH_9.9\r\n', /^HTTP\/1.1 400 /],
    ['TLS', Buffer.from([0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0]), /^HTTP\/1.1 400 /],
    [
      'a length that is two lengths',
      'POST /v1/content HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n',
      /^HTTP\/1.1 400 /,
    ],
    [
      'a length and chunks',
      'POST /v1/content HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\ntransfer-encoding: chunked\r\n\r\n',
      /^HTTP\/1.1 400 /,
    ],
    [
      'too many headers',
      `GET /ready HTTP/1.1\r\nhost: localhost\r\n${'x: y\r\n'.repeat(20_000)}\r\n`,
      /^HTTP\/1.1 431 /,
    ],
    ['a target without end', `GET /${'a'.repeat(100_000)}`, /^HTTP\/1.1 431 /],
  ])('%s', async (_, bytes, expected) => {
    const api = await startApi(READY)
    expect(await exchange(api, bytes)).toMatch(expected)
    await expectAlive(api)
  })

  test('foreign authorities over HTTP/2, and missing tokens', async () => {
    const api = await startApi({ ...READY, files: fileOf(bytesOf(10)) })
    const session = connectHttp2(api.url)
    const ask = (headers: Record<string, string>) =>
      new Promise<unknown>((resolve, reject) => {
        const stream = session.request({ ':path': `/v1/content/${SOME_CID_TEXT}`, ...headers })
        stream.on('response', (answer) => resolve(answer[':status']))
        stream.on('error', reject)
        stream.resume()
      })
    expect(await ask(auth())).toBe(200)
    expect(await ask({})).toBe(401)
    expect(await ask(auth({ ':authority': 'evil.example' }))).toBe(403)
    expect(await ask(auth({ ':authority': 'localhost', host: 'evil.example' }))).not.toBe(500)
    expect(await ask(auth({ origin: 'https://evil.example' }))).toBe(403)
    session.destroy()
  })

  test.each([
    ['many', 1000, 10],
    ['large', 100, 60_000],
  ])('%s header fields over HTTP/2', async (_, count, length) => {
    const api = await startApi(READY)
    const session = connectHttp2(api.url, {
      maxSendHeaderBlockLength: 100_000_000,
      settings: { maxHeaderListSize: 100_000_000 },
    })
    session.on('error', () => {})
    const fields = Object.fromEntries(
      Array.from({ length: count }, (_, i) => [`x-${i}`, 'y'.repeat(length)]),
    )
    const outcome = await new Promise<unknown>((resolve) => {
      const stream = session.request({ ':path': '/ready', ...fields })
      stream.on('response', (answer) => resolve(answer[':status']))
      stream.on('error', () => resolve('reset'))
      stream.on('close', () => resolve('closed'))
    })
    expect(outcome).not.toBe(200)
    session.destroy()
    await expectAlive(api)
  })
})

describe('sockets: slow clients are bounded', () => {
  const headers = { headersTimeoutMs: 200 }
  const request = { requestTimeoutMs: 200 }
  const keepAlive = { keepAliveTimeoutMs: 200 }

  test.each([
    ['says nothing', '', headers],
    ['stops in the method', 'P', headers],
    ['stops in the preface', 'PRI * HT', headers],
    ['stops in the headers', 'GET /ready HTTP/1.1\r\nhost: loc', headers],
    ['stops after the preface', 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', keepAlive],
    [
      'asks nothing after its first request',
      'GET /ready HTTP/1.1\r\nhost: localhost\r\n\r\n',
      keepAlive,
    ],
    [
      'does not send its message',
      `POST /dps.api.v1.NodeService/Id HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer ${TOKEN}\r\ncontent-type: application/json\r\ncontent-length: 10\r\n\r\n{`,
      request,
    ],
  ])('a client that %s is disconnected', async (_, bytes, init) => {
    const api = await startApi(READY, init)
    // Resolves only when the server closes the connection.
    await exchange(api, bytes)
    await expectAlive(api)
  })

  test('trickling header bytes does not keep a connection open', async () => {
    const api = await startApi(READY, headers)
    const socket = connect(api.server.port, '127.0.0.1')
    socket.on('error', () => {})
    socket.write('GET /ready HTTP/1.1\r\nhost: localhost\r\nx: ')
    // Single bytes, because a faster drip would also be ended by the limit on the size of headers.
    const drip = setInterval(() => socket.write('y'), 30)
    onTestFinished(() => clearInterval(drip))
    await closedByServer(socket)
  })

  test('a remote client that stalls in the request headers without TLS is disconnected', async () => {
    const listener = new ApiListener(
      {
        connection: (socket) =>
          Object.defineProperty(socket, 'remoteAddress', { value: '192.0.2.1' }),
        request: () => {},
        checkContinue: () => {},
        calls: () => {},
      },
      { headersTimeoutMs: 200, keepAliveTimeoutMs: NEVER_MS },
    )
    const port = await listener.listen('127.0.0.1', 0)
    cleanUp(() => listener.close(0))
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    socket.write('GET / HTTP/1.1\r\nhost: nas\r\n')
    await closedByServer(socket)
  })

  test('trickling a large message does not keep a connection open forever', async () => {
    const api = await startApi(READY, request)
    const socket = connect(api.server.port, '127.0.0.1').on('error', () => {})
    socket.write(
      `POST /dps.api.v1.SyncService/ApplyChanges HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer ${TOKEN}\r\ncontent-type: application/json\r\ncontent-length: 60000\r\n\r\n{`,
    )
    let nowMs = performance.now()
    const now = vi.spyOn(performance, 'now').mockImplementation(() => nowMs)
    const drip = setInterval(() => {
      nowMs += 1_000
      socket.write(' ')
    }, 10)
    onTestFinished(() => {
      clearInterval(drip)
      now.mockRestore()
    })
    await closedByServer(socket)
  })

  test('trickling the preface does not keep a connection open', async () => {
    const api = await startApi(READY, { headersTimeoutMs: 100 })
    const socket = connect(api.server.port, '127.0.0.1')
    socket.on('error', () => {})
    const preface = 'PRI * HTTP/2.0'
    let at = 0
    const drip = setInterval(() => socket.write(preface[at++] ?? ''), 50)
    onTestFinished(() => clearInterval(drip))
    await closedByServer(socket)
    expect(at).toBeLessThan(preface.length)
  })

  test('an upload is allowed to be slow', async () => {
    let hasArrived = false
    const api = await startApi(
      {
        files: {
          async *publishStream(source) {
            hasArrived = true
            let sizeBytes = 0
            for await (const piece of source) sizeBytes += piece.byteLength
            yield publishSummary(sizeBytes)
          },
        },
      },
      { ...headers, ...request, ...keepAlive },
    )
    async function* source() {
      yield bytesOf(10)
      await new Promise((resolve) => setTimeout(resolve, 1500))
      yield bytesOf(10)
    }
    let outcome: unknown
    // On a busy machine, the limit for the headers may end the request before it arrives.
    await eventually('the upload arrives', async () => {
      outcome = await api.client.publish(source()).catch((error) => error)
      return hasArrived
    })
    expect(outcome).toMatchObject({ sizeBytes: 20 })
  })

  test("unauthenticated connections are evicted in favour of the owner's", async () => {
    const api = await startApi(READY, { connectionsMax: 20 })
    const http = new Agent({ keepAlive: true, maxSockets: 1 })
    cleanUp(() => http.destroy())
    const ask = async () => {
      const [response] = await once(
        get(`${api.url}/v1/nothing`, { agent: http, headers: auth() }),
        'response',
      )
      const port: number = response.socket.localPort
      response.resume()
      await once(response, 'end')
      return port
    }
    const port = await ask()
    const http2 = connectHttp2(api.url)
    cleanUp(() => http2.destroy())
    const stream = http2.request({ ':path': '/v1/nothing', ...auth() })
    await once(stream.resume(), 'end')
    const idle = Array.from({ length: 60 }, () => {
      const socket = connect(api.server.port, '127.0.0.1')
      socket.on('error', () => {})
      cleanUp(() => void socket.destroy())
      return socket
    })
    await expect.poll(() => idle.filter((socket) => socket.destroyed).length).toBe(42)
    await expect(api.client.node.id({})).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    expect(await ask(), 'the connection of before').toBe(port)
    expect(http2.destroyed).toBe(false)
  })

  test('guests with a link can’t occupy all connections', async () => {
    const { id, secretHash, text } = newToken()
    const rights = { role: 'reader' as const, paths: ['/a'], share: 'view' as const, parent: '' }
    const times = { createdAtMs: 0, expiresAtMs: 0 }
    const link = { id, secretHash, user: '', userId: 0, label: '', ...rights, ...times }
    const people = {
      user: () => undefined,
      token: (wanted: string) => (wanted === id ? link : undefined),
      onChange: () => () => {},
    }
    const api = await startApi({ ...READY, people }, { connectionsMax: 5 })
    for (let i = 0; i < 5; i++) {
      const socket = connect(api.server.port, '127.0.0.1')
      cleanUp(() => void socket.destroy())
      socket.on('error', () => {})
      socket.write(`GET /v1/share/${text} HTTP/1.1\r\nhost: localhost\r\n\r\n`)
      await once(socket, 'data')
    }
    await expect(api.client.node.id({})).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
  })

  test('connections beyond the limit are closed, and slots become available again', async () => {
    const api = await startApi(READY, { connectionsMax: 5 })
    const sockets: Socket[] = []
    let closed = 0
    for (let i = 0; i < 20; i++) {
      const socket = connect(api.server.port, '127.0.0.1')
      socket.on('error', () => {})
      socket.on('close', () => closed++)
      sockets.push(socket)
    }
    await expect.poll(() => closed).toBe(15)
    for (const socket of sockets) socket.destroy()
    await expect
      .poll(() =>
        fetch(`${api.url}/ready`).then(
          ({ status }) => status,
          () => 0,
        ),
      )
      .toBe(200)
  })
})

describe('sockets: server lifecycle', () => {
  test('a port that is in use gives an error with its number', async () => {
    const squatter = createServer()
    await new Promise<void>((resolve) => squatter.listen(0, '127.0.0.1', resolve))
    const { port } = squatter.address() as { port: number }
    await expect(startApi({}, { port })).rejects.toMatchObject({
      code: 'FAILED_PRECONDITION',
      message: expect.stringContaining(`127.0.0.1:${port}`),
      hint: expect.stringContaining('--api'),
    })
    await new Promise((resolve) => squatter.close(resolve))
  })

  test("binding to another machine's address is an error", async () => {
    await expect(startApi({}, { host: '192.0.2.1' })).rejects.toMatchObject({
      code: 'FAILED_PRECONDITION',
    })
  })

  test('it listens only on loopback by default', async () => {
    const { url } = await startApi()
    expect(url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/)
  })

  test('IPv6 addresses are enclosed in brackets', async () => {
    const { url, client } = await startApi(
      { node: { id: async () => ({}) as never } },
      { host: '::1' },
    )
    expect(url).toMatch(/^http:\/\/\[::1\]:\d+$/)
    await client.node.id({})
  })

  test('stop does not wait for idle or silent connections', async () => {
    const api = await startApi(READY, { stopGraceMs: NEVER_MS })
    await expectAlive(api)
    const silent = connect(api.server.port, '127.0.0.1')
    silent.on('error', () => {})
    await new Promise((resolve) => silent.once('connect', resolve))
    const session = connectHttp2(api.url)
    session.on('error', () => {})
    await new Promise((resolve) => session.once('remoteSettings', resolve))
    onTestFinished(() => {
      silent.destroy()
      session.destroy()
    })
    await bounded('the server stops', api.server.stop())
  })

  test('stopping twice, or without starting, is harmless', async () => {
    const quiet = { onChange: () => {} }
    const services = { files: {}, collector: {}, verifier: {}, node: {}, namespace: {} }
    const components = { ...services, people: quiet, sessions: quiet } as never
    const server = new ApiServer(
      Object.assign(components, { log: silentLog, metrics: new Metrics() }),
      { token: TOKEN, port: 0 },
    )
    await server.stop()
    const { server: other } = await startApi()
    await other.stop()
    await other.stop()
  })
})

test('a slowly read body applies backpressure, even if its first bytes arrived with the headers', async () => {
  const sizeBytes = 32 * 1024 * 1024
  let mostBytes = 0
  const listener = new ApiListener(
    {
      request: async (request, response) => {
        await delay(1)
        for await (const _ of requestBody(request)) {
          mostBytes = Math.max(mostBytes, request.readableLength)
          await delay(0)
        }
        response.end()
      },
      connection: () => {},
      checkContinue: () => {},
      calls: () => {},
    },
    { headersTimeoutMs: 60_000, keepAliveTimeoutMs: 60_000 },
  )
  const socket = connect(await listener.listen('127.0.0.1', 0), '127.0.0.1')
  onTestFinished(async () => {
    socket.destroy()
    await listener.close(0)
  })
  const head = `PUT / HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${sizeBytes}\r\n\r\n`
  socket.write(Buffer.concat([Buffer.from(head), Buffer.alloc(sizeBytes)]))
  await once(socket, 'data')
  expect(mostBytes).toBeLessThan(1024 * 1024)
})
