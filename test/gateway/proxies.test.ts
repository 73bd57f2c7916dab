/**
 * A node behind a reverse proxy. The tests send what a proxy would; `test/interop/proxies.test.ts`
 * has real ones.
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { parseSetting } from '../../src/config/config.js'
import type { HttpRequest } from '../../src/gateway/http/http.js'
import { Senders, type SendersInit } from '../../src/gateway/http/senders.js'
import { silentLog } from '../../src/observability/index.js'
import { startPeer } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { cleanUp, eventually } from '../support/temp.js'
import { startApi } from './fakes.js'

const PUBLIC = 'https://drive.test'
const BEHIND = { 'api.public_url': PUBLIC, 'api.trusted_proxies': ['127.0.0.1'] }
const [ANN, STRANGER] = ['192.0.2.1', '198.51.100.9']

type Headers = Record<string, string>

async function ask(url: string, headers: Headers, method = 'GET', body = '') {
  const sent = request(url, { method, headers, agent: false }).end(body)
  const [answer] = (await once(sent, 'response')) as [IncomingMessage]
  const text = Buffer.concat(await answer.toArray()).toString()
  return { status: answer.statusCode, cookie: answer.headers['set-cookie']?.[0], text }
}

const from = (address: string) => ({
  host: 'drive.test',
  'x-forwarded-for': address,
  'x-forwarded-proto': 'https',
})

describe('the sender of a request', () => {
  const senderOf = (peer: string, headers: Headers, init: SendersInit = {}) => {
    const socket = { remoteAddress: peer, localAddress: '10.0.0.1', localPort: 4180 }
    const trustedProxies = ['127.0.0.1', '10.0.0.0/24', 'fd00::/64']
    const senders = new Senders(silentLog, { trustedProxies, ...init })
    return senders.of({ headers, socket } as unknown as HttpRequest)
  }

  test.each([
    ['127.0.0.1', ANN, ANN],
    ['::ffff:127.0.0.1', `::ffff:${ANN}`, ANN],
    ['fd00::2', '[2001:DB8::1]:50123', '2001:db8::1'],
    ['127.0.0.1', `${ANN}:50123`, ANN],
    ['127.0.0.1', `${ANN}, ${STRANGER}`, STRANGER],
    ['127.0.0.1', `127.0.0.1, ${STRANGER}, 10.0.0.7`, STRANGER],
    ['127.0.0.1', `${ANN}, unknown`, '127.0.0.1'],
    ['127.0.0.1', '', '127.0.0.1'],
    [STRANGER, ANN, STRANGER],
    ['127.0.0.2', ANN, '127.0.0.2'],
  ])('from %s with X-Forwarded-For %j is %s', (peer, header, address) => {
    expect(senderOf(peer, from(header))).toMatchObject({ address, isLocal: false })
  })

  test('is local only if it can’t be a proxy', () => {
    expect(senderOf('::1', {}).isLocal).toBe(true)
    expect(senderOf('::1', { 'x-real-ip': ANN }).isLocal).toBe(false)
    expect(senderOf('127.0.0.1', {}).isLocal).toBe(false)
  })

  test('uses TLS only if a trusted proxy says so', () => {
    expect(senderOf('127.0.0.1', from(ANN))).toMatchObject({ origin: PUBLIC, isSecure: true })
    expect(senderOf(STRANGER, from(ANN))).toMatchObject({ isSecure: false })
  })

  test.each([
    ['drive.test:8443', 'drive.test:8443'],
    ['drive.test', 'drive.test:8443'],
    ['10.0.0.1:4180', 'drive.test:8443'],
    ['localhost:4180', 'drive.test:8443'],
    ['s3.test', 's3.test'],
    ['drive.test:9000', 'drive.test:9000'],
  ])('has used the Host that a proxy sends as %s: %s', (host, used) => {
    const headers = { ...from(ANN), host }
    const { origin } = senderOf('10.0.0.2', headers, { publicUrl: `${PUBLIC}:8443` })
    expect([origin, headers.host]).toEqual([`https://${used}`, used])
  })
})

test('an attacker behind the proxy cannot lock anyone out, and the audit log records both addresses', {
  tags: 'slow',
}, async () => {
  const { node, client } = await startPeer('a', BEHIND)
  const password = 'the right password'
  await client.access.setUser({ name: 'ann', isNew: true, role: 'writer', password })
  const logIn = (address: string, password: string) => {
    const body = JSON.stringify({ user: 'ann', password })
    const headers = { ...from(address), origin: PUBLIC, 'content-type': 'application/json' }
    return ask(`${node.api.url}/v1/session`, headers, 'POST', body)
  }
  const dav = async (address: string, password: string) => {
    const authorization = `Basic ${btoa(`ann:${password}`)}`
    const headers = { ...from(address), authorization, depth: '0' }
    return (await ask(`${node.api.url}/dav/`, headers, 'PROPFIND')).status
  }
  expect((await logIn(ANN, password)).cookie).toMatch(/; Secure(;|$)/)
  await eventually('the stranger is refused', async () => {
    return (await logIn(`${ANN}, ${STRANGER}`, 'wrong')).status === 429
  })
  expect(await dav(ANN, password)).toBe(207)
  expect((await logIn(ANN, password)).status).toBe(204)
  const { entries } = await client.access.listAudit({})
  expect(entries.map(({ from }) => from)).toEqual(expect.arrayContaining([ANN, STRANGER]))
})

test('links, logins and S3 use the public address', async () => {
  const { node, client } = await startPeer('a', { ...BEHIND, 'api.public_url': `${PUBLIC}/` })
  await client.namespace.mkdir({ path: '/photos' })
  const link = await client.access.createToken({
    paths: ['/photos'],
    share: 'view',
    newPassword: true,
  })
  expect(link).toMatchObject({ url: PUBLIC, ca: '', isPublicUrl: true })
  const body = JSON.stringify({ password: link.password })
  const json = { ...from(ANN), 'content-type': 'application/json' }
  const opened = await ask(`${node.api.url}/v1/share/${link.secret}`, json, 'POST', body)
  expect(opened.cookie).toMatch(/; Secure(;|$)/)
  expect(node.createLogin()).toContain(`${PUBLIC}/#login=`)

  // The public name begins like a virtual-hosted address of this bucket.
  await client.namespace.mkdir({ path: '/drive' })
  const key = await client.s3.createKey({ path: '/' })
  expect(key.endpoint).toBe(PUBLIC)
  const signed = new S3Client(key).presigned('PUT', '/photos/a').replace(PUBLIC, node.api.url)
  // This proxy has replaced the Host by the address of the node.
  expect((await ask(signed, { 'x-forwarded-for': ANN }, 'PUT', 'a')).status).toBe(200)
})

test('metrics require a token through any proxy, even an unknown one', async () => {
  const unknown = await startApi()
  expect((await ask(`${unknown.url}/metrics`, {})).status).toBe(200)
  expect((await ask(`${unknown.url}/metrics`, { 'x-forwarded-for': ANN })).status).toBe(401)
  const { url } = await startApi({}, { trustedProxies: ['127.0.0.1'] })
  expect((await ask(`${url}/metrics`, {})).status).toBe(401)
  expect((await ask(`${url}/metrics`, { 'x-forwarded-for': '127.0.0.1' })).status).toBe(401)
})

test('forwarding headers cannot pass off a foreign host or origin as the node’s own', async () => {
  const { url } = await startApi({}, { publicUrl: PUBLIC, trustedProxies: ['127.0.0.1'] })
  const live = async (headers: Headers) =>
    (await ask(`${url}/live`, { ...from(ANN), ...headers })).status
  expect(await live({ origin: PUBLIC })).toBe(200)
  expect(await live({ host: 'evil.test', 'x-forwarded-host': 'drive.test' })).toBe(403)
  expect(await live({ origin: 'https://evil.test', 'x-forwarded-host': 'evil.test' })).toBe(403)
})

test('the web app loads behind an unknown proxy, so that it can explain the problem', async () => {
  const { url } = await startApi()
  expect((await ask(url, { accept: 'text/html', origin: PUBLIC })).status).toBe(200)
  expect((await ask(url, { accept: 'text/html', host: 'drive.test' })).status).toBe(403)
})

test('our own client falls back to HTTP calls behind a proxy', async () => {
  const { node } = await startPeer('a', BEHIND)
  const proxy = createServer((asked, response) => {
    const { method, headers } = asked
    const onward = request(`${node.api.url}${asked.url}`, { method, headers, agent: false })
    asked.pipe(onward).on('response', (answer) => {
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers))
    })
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  cleanUp(() => void proxy.close())
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const client = new ApiClient({ url, token: node.api.token })
  cleanUp(() => client.close())
  await Promise.all(['/a', '/b'].map((path) => client.namespace.mkdir({ path })))
  expect((await client.node.id({})).peerId).toBe(node.peerId)
  await expect(client.namespace.mkdir({ path: '/b' })).rejects.toMatchObject({
    code: 'ALREADY_EXISTS',
  })
})

test.each([
  ['api.public_url', 'drive.test'],
  ['api.public_url', 'https://example.org/drive'],
  ['api.public_url', 'https://ann:secret@drive.test'],
  ['api.trusted_proxies', 'caddy'],
  ['api.trusted_proxies', '10.0.0.0/33'],
])('%s rejects %s', (key, value) => {
  expect(() => parseSetting(key, value)).toThrow(key)
})
