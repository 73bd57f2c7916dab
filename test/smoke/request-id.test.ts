/** A request has the same ids in the logs of every node that works on it. */
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { jsonLines, spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

type Line = Record<string, unknown>
const FLAGS = ['--log-level', 'debug', '--log-format', 'json']

const TRACE_ID = '4bf92f3577b34da6a3ce929d0e0e4736'
const TRACEPARENT = `00-${TRACE_ID}-00f067aa0ba902b7-01`

interface SpanLine extends Line {
  name: string
  traceId: string
}

/** Stands for a collector of OpenTelemetry. Returns its address, and the spans that it gets. */
async function startCollector() {
  const spans: SpanLine[] = []
  const server = createServer(async (request, response) => {
    const { resourceSpans } = JSON.parse(await text(request))
    if (request.url === '/v1/traces') spans.push(...resourceSpans[0].scopeSpans[0].spans)
    response.end('{}')
  })
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening))
  cleanUp(async () => {
    server.closeAllConnections()
    await new Promise((closed) => server.close(closed))
  })
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, spans }
}

test('logs: the request id of a get appears in the log of the peer that serves it', {
  tags: 'slow',
}, async () => {
  const a = await spawnNode({ flags: FLAGS })
  const collector = await startCollector()
  const env = { DPS_LOG_TRACES: collector.url }
  const b = await spawnNode({ flags: FLAGS, bootstrap: a.addrs, env })
  await b.connectedTo(a)
  const file = join(tempDir(), 'file')
  writeFileSync(file, Buffer.alloc(600_000, 'x'))
  const cid = (await a.ok(['publish', '-Q', file])).stdout.trim()

  const requestId = 'feedface00112233'
  const response = await fetch(`${b.api}/v1/content/${cid}`, {
    headers: {
      authorization: `Bearer ${b.token}`,
      'x-request-id': requestId,
      traceparent: TRACEPARENT,
    },
  })
  expect(response.headers.get('x-request-id')).toBe(requestId)
  expect((await response.arrayBuffer()).byteLength).toBe(600_000)

  const linesOf = (log: string) => jsonLines<Line>(log).filter((l) => l.request_id === requestId)
  const served = await eventually('a line of the serving peer', () =>
    linesOf(a.log).find((line) => line.method === 'retrieve'),
  )
  const own = await eventually('a line of the asking node', () =>
    linesOf(b.log).find((line) => line.component === 'gateway'),
  )
  expect(served).toMatchObject({
    component: 'calls',
    peer: b.peerId,
    node_id: a.peerId,
    code: 'OK',
    trace_id: TRACE_ID,
  })
  expect(own).toMatchObject({
    node_id: b.peerId,
    service_id: 'gateway',
    code: 'OK',
    trace_id: TRACE_ID,
  })
  const span = await eventually('the span of the get', () =>
    collector.spans.find(({ traceId }) => traceId === TRACE_ID),
  )
  expect(span).toMatchObject({
    name: own.method,
    parentSpanId: '00f067aa0ba902b7',
    spanId: expect.stringMatching(/^[0-9a-f]{16}$/),
    status: {},
  })
  const { startTimeUnixNano: start, endTimeUnixNano: end } = span
  expect(BigInt(String(end))).toBeGreaterThan(BigInt(String(start)))
  for (const line of [...jsonLines<Line>(a.log), ...jsonLines<Line>(b.log)]) {
    for (const field of ['level', 'time', 'message', 'component', 'node_id', 'instance_id']) {
      expect(line, JSON.stringify(line)).toHaveProperty(field, expect.any(String))
    }
  }
})

test('logs: the trace of a change appears in the log of the leader that executes it', {
  tags: 'slow',
}, async () => {
  const [a, b] = await Promise.all([spawnNode({ flags: FLAGS }), spawnNode({ flags: FLAGS })])
  const token = (await a.ok(['cluster', 'invite'])).stdout.trim()
  await b.ok(['cluster', 'join', '--full-time', token])
  const { leader } = JSON.parse((await a.ok(['cluster', 'status', '--json'])).stdout)
  const [leading, other] = leader.startsWith(a.peerId) ? [a, b] : [b, a]
  const response = await fetch(`${other.api}/dps.api.v1.NamespaceService/Mkdir`, {
    method: 'POST',
    headers: {
      authorization: `Bearer ${other.token}`,
      'content-type': 'application/json',
      traceparent: TRACEPARENT,
    },
    body: JSON.stringify({ path: '/photos' }),
  })
  expect(await response.json()).toMatchObject({ path: '/photos' })
  for (const node of [leading, other]) {
    await eventually('a line with the trace on both nodes', () =>
      jsonLines<Line>(node.log).some(({ trace_id }) => trace_id === TRACE_ID),
    )
  }
})
