/** What one person, link or address can hold of a node, and what happens beyond it. */

import { once } from 'node:events'
import { type ClientHttp2Stream, connect as connectHttp2 } from 'node:http2'
import { connect } from 'node:net'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { delay, MEMORY_BYTES_MIN, setMemoryBudget } from '../../src/base/index.js'
import type { CommandContext } from '../../src/cli/api/context.js'
import { RetryingNode } from '../../src/cli/api/retrying-node.js'
import { ApiClient } from '../../src/client/index.js'
import { Handles } from '../../src/drive/open/handles.js'
import { newToken } from '../../src/gateway/access/principals.js'
import {
  CallMemory,
  LISTING_BYTES,
  MemoryBudget,
  STALL_MS,
} from '../../src/gateway/limits/budget.js'
import { MIB } from '../support/data.js'
import { bounded, cleanUp } from '../support/temp.js'
import {
  aborted,
  auth,
  bytesOf,
  deferred,
  type Fakes,
  fileOf,
  partsOf,
  SOME_CID_TEXT,
  startApi,
  type TestApi,
  TOKEN,
} from './fakes.js'

const CONTENT = `/v1/content/${SOME_CID_TEXT}`

/** A node with one writer, who has two tokens. */
async function withWriter(fakes: Fakes, init: Parameters<typeof startApi>[1] = {}) {
  const user = { name: 'mira', id: 1, role: 'writer', paths: ['/'], passwordIndex: 0 }
  const made = [newToken(), newToken()]
  const rest = { user: 'mira', userId: 1, role: 'writer', paths: ['/'], parent: '', expiresAtMs: 0 }
  const tokens = new Map(made.map(({ id, secretHash }) => [id, { id, secretHash, ...rest }]))
  const listeners: (() => void)[] = []
  const people = {
    user: () => user,
    token: (id: string) => tokens.get(id),
    onChange: (listener: () => void) => listeners.push(listener),
  } as never
  const api = await startApi({ ...fakes, people, node: { ready: () => true, ...fakes.node } }, init)
  const removeTokens = () => {
    tokens.clear()
    for (const listener of listeners) listener()
  }
  const tokenOf = (i: number) => made[i % 2]!.text
  return {
    api,
    removeTokens,
    tokenOf,
    as: (i: number) => ({ authorization: `Bearer ${tokenOf(i)}` }),
  }
}

function socketTo(api: TestApi, text: string) {
  const socket = connect(api.server.port, '127.0.0.1').on('error', () => {})
  cleanUp(() => void socket.destroy())
  socket.write(text)
  return socket
}

function sessionTo(api: TestApi) {
  const session = connectHttp2(api.url).on('error', () => {})
  cleanUp(() => session.destroy())
  return session
}

const head = (line: string, headers: Record<string, string> = {}) =>
  `${line} HTTP/1.1\r\nhost: localhost\r\n${Object.entries(headers)
    .map(([name, value]) => `${name}: ${value}\r\n`)
    .join('')}\r\n`

async function running(api: TestApi, method: string): Promise<number> {
  const line = new RegExp(`dps_api_calls_running{.*method="${method}".*} (\\d+)`)
  return Number(line.exec(await api.metrics.text())?.[1] ?? 0)
}

describe('connections', () => {
  test('the user with the most connections loses one, so the owner can connect and keeps hers', async () => {
    const { api, as } = await withWriter({}, { connectionsMax: 8 })
    const owners = socketTo(api, head('GET /v1/session', auth()))
    await once(owners, 'data')
    for (let i = 0; i < 20; i++) await once(socketTo(api, head('GET /v1/session', as(i))), 'data')
    await expect(api.client.node.id({})).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
    owners.write(head('GET /v1/session', auth()))
    await once(owners, 'data')
  })

  test('connections of a removed token are closed', async () => {
    const { api, as, removeTokens } = await withWriter({})
    const socket = socketTo(api, head('GET /v1/session', as(0)))
    await once(socket, 'data')
    vi.useFakeTimers({ toFake: ['setTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    removeTokens()
    vi.runOnlyPendingTimers()
    vi.useRealTimers()
    await bounded('the server closes the connection', once(socket, 'end'))
  })

  test('pipelined calls are aborted when their connection closes', async () => {
    const open = async (_: unknown, options?: { signal?: AbortSignal }) => {
      throw await aborted(options?.signal)
    }
    const api = await startApi({ files: { open } })
    const socket = socketTo(api, head(`GET ${CONTENT}`, auth()).repeat(3))
    await expect.poll(() => running(api, 'Http/download')).toBe(3)
    socket.destroy()
    await expect.poll(() => running(api, 'Http/download')).toBe(0)
  })
})

describe('calls', () => {
  test('an unauthenticated client at its limit is told to retry, and probes from its address still work', async () => {
    // An address gets 10 calls.
    const { api, as } = await withWriter({}, { memory: partsOf(24 * MIB) })
    for (let i = 0; i < 10; i++) socketTo(api, head('POST /v1/session', { 'content-length': '9' }))
    await expect.poll(() => running(api, 'Http/login')).toBe(10)
    const type = { 'content-type': 'multipart/form-data; boundary=b', 'content-length': '9' }
    const [form] = await once(socketTo(api, head('POST /bucket', type)), 'data')
    expect(`${form}`).toMatch(/^HTTP\/1.1 429 .*retry-after: 1\r/s)
    expect((await fetch(`${api.url}/v1/session`)).status).toBe(429)
    expect((await fetch(`${api.url}/ready`)).status).toBe(200)
    expect((await fetch(`${api.url}/v1/session`, { headers: as(0) })).status).toBe(204)
  })

  test("one user's clients and open files cannot starve others", () => {
    const handles = new Handles()
    const party = { name: 'user mira' }
    const clients = () => {
      for (let i = 0; i < 1024; i++) handles.clientOf('a', { owner: `token ${i}`, party })
    }
    expect(clients).toThrow('too many clients of user mira')
    const files = () => {
      for (let i = 0; i < 32_768; i++) {
        const client = handles.clientOf('a', { owner: `token ${i % 2}`, party })
        handles.checkHandleLimit(client)
        handles.add({ client } as never)
      }
    }
    expect(files).toThrow('user mira has too many open files')
    handles.checkHandleLimit(handles.clientOf('a', { owner: 'noor' }))
  })
})

describe('memory', () => {
  test("downloads beyond a user's share wait, other users' don’t, and none is lost", async () => {
    const { api, as } = await withWriter({ files: fileOf(bytesOf(8 * MIB), 4 * MIB) })
    const session = sessionTo(api)
    const begun: ClientHttp2Stream[] = []
    const streams = Array.from({ length: 20 }, (_, i) => {
      const stream = session.request({ ':path': CONTENT, ...as(i) })
      return stream.on('response', () => begun.push(stream))
    })
    await expect.poll(() => running(api, 'Http/download')).toBe(20)
    const owners = await fetch(`${api.url}${CONTENT}`, { headers: auth() })
    expect((await owners.arrayBuffer()).byteLength).toBe(8 * MIB)
    await new Promise((resolve) => session.ping(resolve))
    expect(begun.length).toBeLessThanOrEqual(14)
    const sizes = streams.map((stream) => stream.reduce((sum, { length }) => sum + length, 0))
    expect(new Set(await Promise.all(sizes))).toEqual(new Set([8 * MIB]))
  })

  test("uploads beyond a user's share are not read until others have finished", async () => {
    let begun = 0
    const namespace = {
      // biome-ignore lint/correctness/useYield: it never ends
      async *putStream(source: AsyncIterable<Uint8Array>) {
        begun++
        for await (const _ of source);
      },
    }
    const { api, as } = await withWriter({ namespace })
    const upload = (i: number) =>
      socketTo(api, head('PUT /v1/files/a', { ...as(i), 'content-length': `${64 * MIB}` }))
    const first = upload(0)
    await expect.poll(() => begun).toBe(1)
    for (let i = 1; i < 30; i++) upload(i)
    await expect.poll(() => running(api, 'Http/put')).toBe(30)
    expect(begun).toBe(21)
    first.destroy()
    await expect.poll(() => begun).toBe(22)
  })

  test('large frames beyond the share wait, and all get a response', async () => {
    const { api, tokenOf } = await withWriter({}, { memory: partsOf(24 * MIB) })
    const calls = Array.from({ length: 8 }, (_, i) => {
      const client = new ApiClient({ url: api.url, token: tokenOf(i) })
      cleanUp(() => client.close())
      const ranges = [{ offset: 0, data: new Uint8Array(MIB) }]
      return client.edit.writeFile({ handle: 1, ranges }).catch(({ code }) => code)
    })
    expect(new Set(await Promise.all(calls))).toEqual(new Set(['UNIMPLEMENTED']))
  })

  test('a frame that waits for memory does not time out', async () => {
    const { promise: released, resolve: release } = deferred()
    const node = { swarmConnect: () => released.then(() => '') }
    const init = { memory: partsOf(24 * MIB), requestTimeoutMs: 500 }
    const { client, url } = await startApi({ node }, init)
    // They use up the owner's share.
    const calls = Array.from({ length: 100 }, () => client.node.swarmConnect({ addr: 'a' }))
    await expect(Promise.all(calls)).rejects.toMatchObject({ reason: 'TOO_MANY_CALLS' })
    await using other = new ApiClient({ url, token: TOKEN })
    const ranges = [{ offset: 0, data: new Uint8Array(MIB) }]
    const written = other.edit.writeFile({ handle: 1, ranges }).catch(({ code }) => code)
    await delay(3 * init.requestTimeoutMs)
    release()
    expect(await written).toBe('UNIMPLEMENTED')
  })

  test('a command repeats the calls that exceed its share', async () => {
    const node = { swarmConnect: () => delay(200).then(() => '') }
    const { client } = await startApi({ node }, { memory: partsOf(24 * MIB) })
    const retrying = new RetryingNode({} as CommandContext, client)
    let attempts = 0
    const call = () =>
      retrying.call(({ node }) => {
        attempts++
        return node.swarmConnect({ addr: 'a' })
      })
    await Promise.all(Array.from({ length: 100 }, call))
    expect(attempts).toBeGreaterThan(100)
  })

  test('with the smallest budget, a user can list a folder during a download', () => {
    setMemoryBudget(MEMORY_BYTES_MIN)
    onTestFinished(() => setMemoryBudget(0))
    const budget = new MemoryBudget()
    const client = { isAwaited: () => true, disconnect: vi.fn() }
    for (const bytes of [4 * MIB, LISTING_BYTES]) {
      const memory = new CallMemory(budget, { name: 'mira' }, client)
      expect(memory.reserveResponse(bytes, {})).toBeUndefined()
      memory.setUnsent(MIB)
    }
    expect(client.disconnect).not.toHaveBeenCalled()
  })

  test('a stalled client is disconnected only while others of its party are waiting', async () => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const budget = new MemoryBudget()
    const gone: string[] = []
    const holder = (label: string, name: string, isAwaited: boolean) => {
      const disconnect = () => {
        gone.push(label)
        memory.releaseResponse()
      }
      const memory = new CallMemory(budget, { name }, { isAwaited: () => isAwaited, disconnect })
      return { memory, waiting: memory.reserveResponse(15 * MIB, {}) }
    }
    holder('of another', 'b', true)
    holder('stalled', 'a', true)
    const slow = holder('slow', 'a', true)
    holder('waits for a peer', 'a', false)
    vi.advanceTimersByTime(10 * STALL_MS)
    const { waiting } = holder('next', 'a', true)
    vi.advanceTimersByTime(STALL_MS)
    slow.memory.setUnsent(1)
    expect(gone).toEqual([])
    vi.advanceTimersByTime(STALL_MS)
    expect(gone).toEqual(['stalled'])
    await waiting
  })

  test('responses without a reservation can’t pile up either', async () => {
    const summary = 'x'.repeat(MIB)
    const node = { health: async () => ({ ok: true, summary, problems: [] }) as never }
    const { api, as } = await withWriter({ node }, { memory: partsOf(24 * MIB) })
    const session = sessionTo(api)
    let closed = 0
    for (let i = 0; i < 10; i++) {
      session
        .request({ ':path': '/health', ...as(i) })
        .on('error', () => closed++)
        .pause()
    }
    await expect.poll(() => closed).toBeGreaterThanOrEqual(7)
  })
})

describe('message sizes', () => {
  test('a method accepts only small messages with few items, unless it is allowlisted', async () => {
    const { url, client } = await startApi()
    const refused = { code: 'RESOURCE_EXHAUSTED' }
    await expect(client.namespace.mkdir({ path: 'x'.repeat(70_000) })).rejects.toMatchObject(
      refused,
    )
    const saved = Array.from({ length: 1100 }, () => ({}))
    await expect(client.edit.saveFiles({ saved })).rejects.toMatchObject(refused)
    const post = async (method: string, type: string, body: string | Uint8Array) => {
      const init = { method: 'POST', headers: auth({ 'content-type': type }), body }
      return (await fetch(`${url}/dps.api.v1.${method}`, init)).text()
    }
    const path = JSON.stringify({ path: 'x'.repeat(100_000) })
    expect(await post('NamespaceService/Mkdir', 'application/json', path)).toContain('larger than')
    const json = JSON.stringify({ saved: [...saved, ...saved] })
    expect(await post('EditService/SaveFiles', 'application/json', json)).toContain('1024 items')
    const binary = Buffer.from('1200'.repeat(1100), 'hex')
    expect(await post('EditService/SaveFiles', 'application/proto', binary)).toContain('1024 items')
  })
})
