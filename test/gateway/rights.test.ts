// @module-tag slow
/**
 * Every method of the API, called by everybody, over the shared connection, Connect, gRPC and plain
 * HTTP. The file `golden/rights.txt` says who may call what. After a change on purpose:
 * UPDATE_GOLDEN=1.
 */
import { createHash, createHmac } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { createClient, type Interceptor, type Transport } from '@connectrpc/connect'
import {
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
} from '@connectrpc/connect-node'
import { expect, onTestFinished, test } from 'vitest'
import {
  AccessService,
  BytesService,
  fromConnectError,
  NamespaceService,
} from '../../src/api-protocol/codec.js'
import { DpsError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { encodeDetails } from '../../src/drive/buckets/codec.js'
import { objectOf } from '../../src/drive/buckets/entries.js'
import type { Handle } from '../../src/drive/index.js'
import { newToken } from '../../src/gateway/access/principals.js'
import type { AccessToken, User } from '../../src/metadata/index.js'
import { METHODS } from '../../src/wire/api/schema.js'
import { aborted, deferred, fileOf, SOME_CID, SOME_CID_TEXT, startApi } from './fakes.js'
import { http2Sessions } from './http2.js'

const GOLDEN = new URL('golden/rights.txt', import.meta.url)

/** `folder` is a writer who may use only `/a`. */
const PEOPLE = ['reader', 'writer', 'admin', 'folder'] as const

/** Fields that a message doesn't have are ignored. */
const inside = {
  path: '/a',
  from: '/a/b',
  to: '/a/c',
  target: '/a/d',
  cid: SOME_CID_TEXT,
  saved: [{ path: '/a' }],
}
const outside = {
  path: '/b',
  from: '/b',
  to: '/a/c',
  target: '/b/d',
  cid: SOME_CID_TEXT,
  saved: [{ path: '/b' }],
}

const ROUTES = [
  ...['GET /v1/files/a', 'PUT /v1/files/a', 'DELETE /v1/files/a', 'GET /v1/thumbnails/a'],
  'GET /v1/capture-times?path=/a',
  'GET /v1/timeline?folder=/a',
  'PUT /v1/sync/a',
  ...[`GET /v1/content/${SOME_CID_TEXT}`, 'POST /v1/content', 'DELETE /v1/session'],
]

function everybody() {
  const users = new Map<string, User>()
  const tokens = new Map<string, AccessToken>()
  const secrets = new Map<string, string>()
  for (const [index, name] of PEOPLE.entries()) {
    const role = name === 'folder' ? 'writer' : name
    const paths = name === 'folder' ? ['/a'] : ['/']
    const rights = { role, paths, createdAtMs: 0 }
    users.set(name, { name, id: index + 1, passwordIndex: 0, passkeys: [], ...rights })
    const { id, secretHash, text } = newToken()
    const token = {
      id,
      secretHash,
      user: name,
      userId: index + 1,
      label: '',
      expiresAtMs: 0,
      parent: '',
    }
    tokens.set(id, { ...token, ...rights })
    secrets.set(name, text)
  }
  const people = {
    user: (name: string) => users.get(name),
    token: (id: string) => tokens.get(id),
    tokens: async () => [...tokens.values()],
    onChange: () => () => {},
  }
  return { people, secrets, tokens }
}

/** Our own client doesn't have this service. */
function bytesClient(url: string, token: string): Record<string, Call> {
  const transport = createGrpcTransport({
    baseUrl: url,
    sessionManager: http2Sessions(url),
    interceptors: [
      (next) => (request) => {
        request.header.set('authorization', `Bearer ${token}`)
        return next(request)
      },
    ],
  })
  const client = createClient(BytesService, transport)
  return {
    readBytes: (message) => client.readBytes(message),
    writeBytes: (message) =>
      client.writeBytes(
        (async function* () {
          yield message
        })(),
      ),
  }
}

type Call = (message: object) => Promise<unknown> | AsyncIterable<unknown>

async function codeOf(call: () => ReturnType<Call>): Promise<string> {
  try {
    const answer = call()
    if (Symbol.asyncIterator in answer) for await (const _ of answer);
    else await answer
    return 'OK'
  } catch (error) {
    return fromConnectError(error).code
  }
}

test('every caller may call only what their role and folders allow', async () => {
  const { people, secrets } = everybody()
  const { url } = await startApi({ people, node: { stop: () => {} } })
  const lines = new Map<string, string[]>()
  const allow = (method: string, who: string) => {
    lines.set(method, [...(lines.get(method) ?? []), who])
  }
  for (const who of PEOPLE) {
    const token = secrets.get(who)!
    const client = new ApiClient({ url, token })
    for (const service of Object.keys(METHODS) as (keyof typeof METHODS)[]) {
      const first = Object.keys(METHODS[service])[0]!
      const parts = [...Object.values(client), bytesClient(url, token)]
      const part = parts.find((value) => typeof value === 'object' && first in value)
      for (const name of Object.keys(METHODS[service])) {
        const call = (part as Record<string, Call>)[name]!
        const method = `${service}/${name}`
        lines.set(method, lines.get(method) ?? [])
        if ((await codeOf(() => call(inside))) !== 'PERMISSION_DENIED') allow(method, who)
        if (who !== 'folder') continue
        if ((await codeOf(() => call(outside))) !== 'PERMISSION_DENIED') allow(method, 'everywhere')
      }
    }
    client.close()
    for (const route of ROUTES) {
      const [method = '', path] = route.split(' ')
      const headers = { authorization: `Bearer ${token}` }
      const { status } = await fetch(`${url}${path}`, { method, headers })
      lines.set(route, lines.get(route) ?? [])
      if (status !== 403) allow(route, who)
    }
  }
  const text = [...lines].map(([method, who]) => `${method}: ${who.join(' ') || '-'}\n`).join('')
  if (process.env.UPDATE_GOLDEN === '1') writeFileSync(GOLDEN, text)
  expect(text).toBe(readFileSync(GOLDEN, 'utf8'))
})

test('an open file can be used only while its path is accessible', async () => {
  const { people, secrets } = everybody()
  const named = { path: '/a/b', file: { committed: { version: 1 }, attributes: {} } }
  const handle = () => ({ named, client: { waits: 0 } }) as unknown as Handle
  const editing = { handle, writable: handle, close: async () => {} }
  const { url } = await startApi({ people, editing })
  const client = new ApiClient({ url, token: secrets.get('folder')! })
  const file = { handle: 1 }
  expect(await codeOf(() => client.edit.statFile(file))).toBe('OK')
  named.path = '/secret/b'
  for (const use of ['statFile', 'readFile', 'resizeFile', 'syncFile'] as const) {
    expect(await codeOf(() => client.edit[use](file)), use).toBe('PERMISSION_DENIED')
  }
  expect(await codeOf(() => client.edit.closeFile(file))).toBe('OK')
  client.close()
})

test('a reader can close a file that they opened as a writer, but cannot change it', async () => {
  const { people, secrets } = everybody()
  const written: number[] = []
  const file = {
    committed: { version: 1 },
    attributes: {},
    write: async (at: number) => written.push(at),
  }
  const handle = () =>
    ({
      named: { path: '/a/b', file },
      openedPath: '/a/b',
      client: { waits: 0 },
    }) as unknown as Handle
  const editing = { handle, writable: handle, checkQuota: async () => {}, close: async () => {} }
  const { url } = await startApi({ people, editing })
  const ranges = [{ offset: 7, data: new Uint8Array(1) }]
  const codes: string[] = []
  for (const who of ['writer', 'reader']) {
    const client = new ApiClient({ url, token: secrets.get(who)! })
    codes.push(await codeOf(() => client.edit.closeFile({ handle: 1, ranges })))
    codes.push(await codeOf(() => client.edit.closeFile({ handle: 1 })))
    client.close()
  }
  expect(codes).toEqual(['OK', 'OK', 'PERMISSION_DENIED', 'OK'])
  expect(written).toEqual([7])
})

test('an upload continues only while its path is accessible', async () => {
  const { people, secrets } = everybody()
  const pathOf = async (id: string) => `/${id}/b`
  const { url } = await startApi({ people, uploads: { pathOf } })
  const statusOf = async (id: string, method: string) => {
    const headers = {
      authorization: `Bearer ${secrets.get('folder')}`,
      'content-type': 'application/offset+octet-stream',
      'upload-offset': '0',
    }
    return (await fetch(`${url}/v1/uploads/${id}`, { method, headers })).status
  }
  for (const method of ['HEAD', 'PATCH']) {
    expect(await statusOf('secret', method), method).toBe(403)
    // The test has no such upload.
    expect(await statusOf('a', method), method).toBe(501)
  }
})

test('a token cannot create a token that outlives it', async () => {
  const { people, secrets, tokens } = everybody()
  const expiresAtMs = Date.now() + 3_600_000
  for (const [id, token] of tokens) tokens.set(id, { ...token, expiresAtMs })
  const lifetimes: number[] = []
  const change = async (command: object) => {
    lifetimes.push((command as { ttlMs: number }).ttlMs)
    return { createdAtMs: 0, expiresAtMs: 0 } as never
  }
  const { url } = await startApi({ people: { ...people, change } })
  const client = new ApiClient({ url, token: secrets.get('folder')! })
  for (const ttlMs of [0, 1000, 86_400_000]) await client.access.createToken({ ttlMs })
  client.close()
  expect(lifetimes[1]).toBe(1000)
  for (const ttlMs of [lifetimes[0]!, lifetimes[2]!]) {
    expect(ttlMs).toBeGreaterThan(0)
    expect(ttlMs).toBeLessThanOrEqual(3_600_000)
  }
})

test('a program with a token sees and changes only the tokens and links that it has created', async () => {
  const { people, tokens } = everybody()
  const own = { ...[...tokens.values()].find(({ user }) => user === 'writer')!, paths: ['/a'] }
  const [all, program] = [newToken(), newToken()]
  tokens.clear()
  tokens.set(all.id, { ...own, ...all, paths: ['/'] })
  tokens.set(program.id, { ...own, ...program })
  const link = { ...own, share: 'view' as const, role: 'reader' as const }
  tokens.set('inside00', { ...link, id: 'inside00', paths: ['/a/b'], parent: program.id })
  tokens.set('outside0', { ...link, id: 'outside0', paths: ['/secret'] })
  const drop = { ...own, id: 'adding00', share: 'drop' as const }
  tokens.set('adding00', drop)
  const { url } = await startApi({ people: { ...people, change: async () => ({}) as never } })
  const results = async (token: string) => {
    const client = new ApiClient({ url, token })
    const seen = (await client.access.listTokens({})).tokens.map(({ id }) => id)
    const codes: string[] = []
    for (const id of ['inside00', 'outside0', 'adding00']) {
      codes.push(await codeOf(() => client.access.setLink({ id, ttlMs: 0, password: '' })))
    }
    client.close()
    return { seen, codes }
  }
  expect(await results(program.text)).toEqual({
    seen: [program.id, 'inside00'],
    codes: ['OK', 'NOT_FOUND', 'NOT_FOUND'],
  })
  tokens.set(program.id, { ...own, ...program, role: 'reader' })
  expect((await results(program.text)).codes).toEqual(Array(3).fill('PERMISSION_DENIED'))
  expect((await results(all.text)).codes).toEqual(Array(3).fill('NOT_FOUND'))
})

test("nobody can exhaust the cluster's tokens", async () => {
  const { people, secrets, tokens } = everybody()
  const [some] = tokens.values()
  for (let i = 0; i < 1000; i++) tokens.set(`${i}`, { ...some!, user: 'folder' })
  const change = async () => ({ createdAtMs: 0, expiresAtMs: 0 }) as never
  const { url, client: owner } = await startApi({ people: { ...people, change } })
  const create = async (token: string) => {
    const client = new ApiClient({ url, token })
    const code = await codeOf(() => client.access.createToken({}))
    client.close()
    return code
  }
  expect(await create(secrets.get('folder')!)).toBe('RESOURCE_EXHAUSTED')
  expect(await create(secrets.get('writer')!)).toBe('OK')
  expect(await codeOf(() => owner.access.createToken({ role: 'admin' }))).toBe('OK')
})

/**
 * Calls `read`, `write` and `manage` over each protocol. Paths are `/a`, or `/b` for the last one.
 */
type Protocol = (url: string, who: string, token: string) => Record<string, () => Promise<unknown>>

const withToken =
  (token: string): Interceptor =>
  (next) =>
  (request) => {
    request.header.set('authorization', `Bearer ${token}`)
    return next(request)
  }

/** The same service over different transports of Connect. */
const over =
  (transportTo: (baseUrl: string, interceptors: Interceptor[]) => Transport): Protocol =>
  (url, _, token) => {
    const transport = transportTo(url, [withToken(token)])
    const files = createClient(NamespaceService, transport)
    const people = createClient(AccessService, transport)
    return {
      read: () => files.statPath({ path: '/a' }),
      write: () => files.removePath({ path: '/a' }),
      manage: () => people.listUsers({}),
      outside: () => files.statPath({ path: '/b/c' }),
    }
  }

const overHttp: Protocol = (url, _, token) => {
  const ask = async (method: string, path: string) => {
    const headers = { authorization: `Bearer ${token}` }
    refuse(await fetch(`${url}${path}`, { method, headers }))
  }
  return {
    read: () => ask('GET', '/v1/files/a'),
    write: () => ask('DELETE', '/v1/files/a'),
    outside: () => ask('GET', '/v1/files/b/c'),
  }
}

/** Keys of S3 have no role: they are for reading or for everything, below a path. */
const overS3: Protocol = (url, who) => {
  const ask = async (method: string, path: string) =>
    refuse(await fetch(`${url}${path}`, { method, headers: signedHeaders(url, method, path, who) }))
  return {
    read: () => ask('GET', '/a/x'),
    write: () => ask('DELETE', '/a/x'),
    outside: () => ask('GET', '/b/x'),
  }
}

function refuse({ status }: Response): void {
  if (status === 401 || status === 403) throw new DpsError('PERMISSION_DENIED', `${status}`)
}

const SECRET = 'secret of all keys'

/** Signature version 4 of a request without a body. */
function signedHeaders(url: string, method: string, path: string, id: string) {
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '')
  const scope = `${time.slice(0, 8)}/us-east-1/s3/aws4_request`
  const hash = 'UNSIGNED-PAYLOAD'
  const signed = 'host;x-amz-content-sha256;x-amz-date'
  const lines = `host:${new URL(url).host}\nx-amz-content-sha256:${hash}\nx-amz-date:${time}\n`
  const request = [method, path, '', lines, signed, hash].join('\n')
  const digest = createHash('sha256').update(request).digest('hex')
  const hmac = (key: string | Buffer, text: string) =>
    createHmac('sha256', key).update(text).digest()
  const key = scope.split('/').reduce<string | Buffer>(hmac, `AWS4${SECRET}`)
  const signature = hmac(key as Buffer, `AWS4-HMAC-SHA256\n${time}\n${scope}\n${digest}`)
  return {
    'x-amz-date': time,
    'x-amz-content-sha256': hash,
    authorization: `AWS4-HMAC-SHA256 Credential=${id}/${scope}, SignedHeaders=${signed}, Signature=${signature.toString('hex')}`,
  }
}

test("a page in a bucket can’t run scripts, which could use the browser's session", async () => {
  const none = new Map<string, string>()
  const headers = new Map([['content-type', 'text/html']])
  const details = encodeDetails({ etag: 'e', headers, metadata: none, tags: none })
  const attributes = { mode: 0, uid: 0, gid: 0, mtimeNs: 0n }
  const info = {
    path: '/a/x',
    name: 'x',
    kind: 'file' as const,
    attributes,
    details,
    cid: SOME_CID,
  }
  const open = async () => ({
    object: objectOf('x', { ...info, ctimeNs: 0n, version: 1, sizeBytes: 8 } as never),
    content: await fileOf(Buffer.from('<script>')).open!(SOME_CID),
    isVersioned: false,
  })
  const find = async (id: string) => ({
    id,
    path: '/',
    readOnly: true,
    secret: SECRET,
    createdAtMs: 0,
  })
  const versions = { status: async () => undefined }
  const { url } = await startApi({
    buckets: { open: open as never, versions: versions as never },
    s3Keys: { find },
  })
  const answer = await fetch(`${url}/a/x`, { headers: signedHeaders(url, 'GET', '/a/x', 'key') })
  expect(await answer.text()).toBe('<script>')
  expect(answer.headers.get('content-type')).toBe('text/html')
  expect(answer.headers.get('content-security-policy')).toMatch(/^sandbox; default-src 'none'/)
})

const PROTOCOLS: Record<string, Protocol> = {
  gRPC: over((baseUrl, interceptors) =>
    createGrpcTransport({ baseUrl, interceptors, sessionManager: http2Sessions(baseUrl) }),
  ),
  'gRPC-Web': over((baseUrl, interceptors) =>
    createGrpcWebTransport({ baseUrl, interceptors, httpVersion: '1.1' }),
  ),
  JSON: over((baseUrl, interceptors) =>
    createConnectTransport({ baseUrl, interceptors, httpVersion: '1.1', useBinaryFormat: false }),
  ),
  'the shared connection': (url, _, token) => {
    const client = new ApiClient({ url, token })
    onTestFinished(() => client.close())
    return {
      read: () => client.namespace.statPath({ path: '/a' }),
      write: () => client.namespace.removePath({ path: '/a' }),
      manage: () => client.access.listUsers({}),
      outside: () => client.namespace.statPath({ path: '/b/c' }),
    }
  },
  'plain HTTP': overHttp,
  S3: overS3,
}

const ALLOWED: Record<string, string[]> = {
  reader: ['read', 'outside'],
  writer: ['read', 'write', 'outside'],
  admin: ['read', 'write', 'manage', 'outside'],
  folder: ['read', 'write'],
  nobody: [],
}

test.each(Object.keys(PROTOCOLS))('each role has the same permissions over %s', async (name) => {
  const { people, secrets } = everybody()
  const find = async (id: string) => {
    if (id === 'nobody') return undefined
    const path = id === 'folder' ? '/a' : '/'
    return { id, path, readOnly: id === 'reader', secret: SECRET, createdAtMs: 0 }
  }
  const { url } = await startApi({ people, s3Keys: { find } })
  for (const [who, allowed] of Object.entries(ALLOWED)) {
    const calls = PROTOCOLS[name]!(url, who, secrets.get(who) ?? 'no token')
    const done: string[] = []
    for (const [action, call] of Object.entries(calls)) {
      const code = await codeOf(call)
      if (code !== 'PERMISSION_DENIED' && code !== 'UNAUTHENTICATED') done.push(action)
    }
    expect(done, who).toEqual(allowed.filter((action) => action in calls))
  }
})

test('removing a user revokes their open session and aborts their running calls', async () => {
  const { people, secrets } = everybody()
  const listeners: (() => void)[] = []
  let isRemoved = false
  const following = deferred()
  const { url } = await startApi({
    people: {
      ...people,
      user: (name) => (isRemoved ? undefined : people.user(name)),
      onChange: (listener) => {
        listeners.push(listener)
        return () => {}
      },
    },
    namespace: {
      follow: ({ signal } = {}) => ({
        [Symbol.asyncIterator]: () => ({
          next: async () => {
            following.resolve()
            await aborted(signal)
            return { done: true, value: undefined }
          },
        }),
      }),
    },
  })
  const client = new ApiClient({ url, token: secrets.get('writer')! })
  onTestFinished(() => client.close())
  const running = codeOf(() => client.namespace.followChanges({}))
  await following.promise
  isRemoved = true
  for (const listener of listeners) listener()
  expect(await running).toBe('UNAUTHENTICATED')
  expect(await codeOf(() => client.access.whoAmI({}))).toBe('UNAUTHENTICATED')
})

test('1,000 failed logins cost the node only a few password checks', async () => {
  const { people } = everybody()
  const { url } = await startApi({ people })
  const body = JSON.stringify({ user: 'admin', password: 'a wrong password' })
  const counts: Record<number, number> = {}
  for (let i = 0; i < 20; i++) {
    const some = Array.from({ length: 50 }, () =>
      fetch(`${url}/v1/session`, { method: 'POST', body }),
    )
    for (const { status } of await Promise.all(some)) counts[status] = (counts[status] ?? 0) + 1
  }
  // One more attempt is possible every 30 seconds.
  expect(counts[401]).toBeGreaterThanOrEqual(10)
  expect(counts[401]).toBeLessThan(50)
  expect(counts[429]).toBe(1000 - counts[401]!)
})
