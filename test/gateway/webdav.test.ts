// @module-tag slow
/** The WebDAV service of whole nodes. `test/interop/s3.test.ts` has programs of other projects. */
import { chmodSync, writeFileSync } from 'node:fs'
import { request as httpRequest } from 'node:http'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeers } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

let peers: LocalPeer[]
let token: string
beforeAll(async () => {
  peers = await startPeers(2)
  token = (await peers[0]!.client.access.createToken({})).secret
  await eventually('the other node knows the token', async () => {
    return (await send('PROPFIND', '/', { node: 1, headers: { depth: '0' } })).status === 207
  })
})

interface Options {
  body?: string
  headers?: Record<string, string>
  /** Name and password. */
  login?: string
  /** The number of the node. */
  node?: number
}

async function send(method: string, path: string, options: Options = {}) {
  const { body, headers = {}, login = `any:${token}`, node = 0 } = options
  const authorization = `Basic ${Buffer.from(login).toString('base64')}`
  const answer = await fetch(`${peers[node]!.node.api.url}/dav${path}`, {
    method,
    headers: { authorization, ...headers },
    ...(body !== undefined && { body }),
  })
  return { status: answer.status, headers: answer.headers, text: await answer.text() }
}

const FINDER = { 'user-agent': 'WebDAVFS/3.0.0 (03008000) Darwin/24.0.0 (arm64)' }
const hrefs = (text: string) => [...text.matchAll(/<d:href>([^<]*)/g)].map(([, href]) => href)
const list = async (path: string, options: Options = {}) => {
  const answer = await send('PROPFIND', path, { headers: { depth: '1' }, ...options })
  return answer.status === 207 ? hrefs(answer.text) : answer.status
}

test('users log in with their passwords and see only their own folders', async () => {
  await send('MKCOL', '/team/')
  await send('MKCOL', '/secret/')
  await send('PUT', '/team/größe & <x>.txt', { body: 'text' })
  const password = 'correct horse battery'
  const ann = { name: 'ann', isNew: true, password, role: 'reader' as const, paths: ['/team'] }
  await peers[0]!.client.access.setUser(ann)
  // A program that keeps using a removed token doesn't lock her out.
  const removed = { login: `ann:dps_0123456789_${'a'.repeat(43)}` }
  for (let at = 0; at < 30; at++) expect(await list('/', removed)).toBe(401)
  const login = `ann:${password}`
  expect(await list('/', { login })).toEqual(['/dav/', '/dav/team/'])
  expect(await list('/team/', { login })).toEqual([
    '/dav/team/',
    `/dav/team/${encodeURIComponent('größe & <x>.txt')}`,
  ])
  expect(await list('/secret/', { login })).toBe(403)
  expect((await send('PUT', '/team/b', { login, body: 'x' })).status).toBe(403)
  await send('PUT', '/secret/._plan', { body: 'x', headers: FINDER })
  expect(await list('/secret/._plan', { login, headers: FINDER })).toBe(403)
  expect(await list('/', { login: 'ann:wrong password' })).toBe(401)
})

test('a lock taken on one node applies on all nodes, and to everything in the folder', async () => {
  await send('MKCOL', '/locked/')
  await send('PUT', '/locked/a', { body: 'one' })
  const body =
    '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
  const answer = await send('LOCK', '/locked/', { body })
  const lock = answer.headers.get('lock-token')!
  for (const node of [0, 1]) {
    const change = { node, body: 'two' }
    expect((await send('PUT', '/locked/a', change)).status).toBe(423)
    expect((await send('DELETE', '/locked', { node })).status).toBe(423)
    expect((await send('LOCK', '/locked/a', { node, body })).status).toBe(423)
    const headers = { if: `<${peers[node]!.node.api.url}/dav/locked/> (${lock})` }
    expect((await send('PUT', '/locked/a', { ...change, headers })).status).toBe(204)
  }
  const unlock = { node: 1, headers: { 'lock-token': lock } }
  expect((await send('UNLOCK', '/locked/', unlock)).status).toBe(204)
  expect((await send('PUT', '/locked/a', { body: 'three' })).status).toBe(204)
})

test('a rejected LOCK of a new name leaves no file behind', async () => {
  await send('MKCOL', '/names/')
  const bodyOf = (scope: string, owner = '') =>
    `<lockinfo xmlns="DAV:"><lockscope><${scope}/></lockscope><locktype><write/></locktype><owner>${owner}</owner></lockinfo>`
  const lock = async (path: string, body: string, headers = {}) =>
    (await send('LOCK', path, { body, headers })).status
  expect(await lock('/names/a', bodyOf('unknown'))).toBe(400)
  expect(await lock('/names/b', bodyOf('exclusive', 'x'.repeat(3000)))).toBe(413)
  expect(await lock('/names/missing/c', bodyOf('exclusive'))).toBe(409)
  const folder = await send('LOCK', '/names/', { body: bodyOf('exclusive') })
  const held = {
    if: `<${peers[0]!.node.api.url}/dav/names/> (${folder.headers.get('lock-token')})`,
  }
  expect(await lock('/names/d', bodyOf('exclusive'))).toBe(423)
  expect(await lock('/names/e', bodyOf('exclusive'), held)).toBe(423)
  await send('UNLOCK', '/names/', { headers: { 'lock-token': folder.headers.get('lock-token')! } })
  expect(await list('/names/')).toEqual(['/dav/names/'])
})

test("locks are released when their holder loses write access, and other users' locks remain", async () => {
  const { client, node } = peers[0]!
  const password = 'correct horse battery'
  const body =
    '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
  await send('MKCOL', '/held/')
  for (const name of ['removed', 'reader', 'stays']) {
    await client.access.setUser({ name, isNew: true, password, paths: ['/held'] })
    const login = `${name}:${password}`
    expect((await send('LOCK', `/held/${name}`, { body, login })).status).toBe(201)
  }
  const { secret, token } = await client.access.createToken({ paths: ['/'] })
  const program = new ApiClient({ url: node.api.url, token: secret })
  cleanUp(() => program.close())
  await send('PUT', '/held/open', { body: 'x' })
  const { handle } = await program.edit.openWrite({ client: 'a', path: '/held/open' })
  await program.edit.lockFile({ handle, flock: true, exclusive: true, owner: 'a' })
  const lockOpen = async () => (await send('LOCK', '/held/open', { body })).status
  expect(await lockOpen()).toBe(423)

  await client.access.removeUser({ name: 'removed' })
  await client.access.setUser({ name: 'reader', role: 'reader' })
  await client.access.removeToken({ id: token!.id })

  const put = async (name: string) => (await send('PUT', `/held/${name}`, { node: 1, body })).status
  for (const name of ['removed', 'reader'])
    await eventually(name, async () => (await put(name)) === 204)
  await eventually('the open file is free', async () => (await lockOpen()) === 200)
  expect(await put('stays')).toBe(423)
})

test('a file sent without a length is stored only if it is complete', async () => {
  const upload = (length: string) =>
    new Promise<number | undefined>((resolve, reject) => {
      const authorization = `Basic ${Buffer.from(`x:${token}`).toString('base64')}`
      const headers = { authorization, 'x-expected-entity-length': length }
      const url = `${peers[0]!.node.api.url}/dav/chunked`
      const sent = httpRequest(url, { method: 'PUT', headers }, (answer) => {
        answer.resume().on('end', () => resolve(answer.statusCode))
      })
      sent.on('error', reject)
      sent.write('01234')
      sent.end('56789')
    })
  expect(await upload('11')).toBe(400)
  expect((await send('GET', '/chunked')).status).toBe(404)
  expect(await upload('10')).toBe(201)
  const part = await send('GET', '/chunked', { headers: { range: 'bytes=3-5' } })
  expect([part.status, part.text]).toEqual([206, '345'])
})

test('only Finder sees the files that it writes for itself', async () => {
  await send('MKCOL', '/mac/')
  const headers = FINDER
  expect((await send('PUT', '/mac/._a', { headers, body: 'more' })).status).toBe(201)
  expect((await send('GET', '/mac/._a', { headers })).text).toBe('more')
  expect((await send('PROPFIND', '/mac/._a', { headers })).status).toBe(207)
  expect((await send('GET', '/mac/._a')).status).toBe(404)
  const moveTo = async (name: string) => {
    const destination = `${peers[0]!.node.api.url}/dav/mac/${name}`
    return (await send('MOVE', '/mac/._a', { headers: { ...headers, destination } })).status
  }
  expect([await moveTo('a'), await moveTo('._b')]).toEqual([403, 204])
  expect((await send('GET', '/mac/._b', { headers })).text).toBe('more')
  expect(await list('/mac/', { headers: { ...headers, depth: '1' } })).toEqual(['/dav/mac/'])
})

test('XML that would need too much memory is rejected', async () => {
  const ask = async (properties: string, before = '') => {
    const body = `${before}<propfind xmlns="DAV:"><prop>${properties}</prop></propfind>`
    return (await send('PROPFIND', '/', { body, headers: { depth: '0' } })).status
  }
  expect(await ask('<x>&a;</x>', '<!DOCTYPE p [<!ENTITY a "b">]>')).toBe(400)
  expect(await ask('<x/>'.repeat(1000))).toBe(207)
  expect(await ask('<x/>'.repeat(10_000))).toBe(413)
  // The answer names the namespace with each property.
  expect(await ask(`<a:x xmlns:a="${'y'.repeat(257)}"/>`)).toBe(400)
  const many = Array.from({ length: 65 }, (_, at) => `xmlns:a${at}="b"`).join(' ')
  expect(await ask(`<a0:x ${many}/>`)).toBe(400)
})

test('a folder is listed even if a program has stored invalid data as its properties', async () => {
  await send('MKCOL', '/broken/')
  for (const text of ['[[1, 2]]', '[null]', '{}', 'null', 'no JSON']) {
    const value = Buffer.from(text)
    await peers[0]!.client.edit.setUserAttribute({ path: '/broken', name: 'user.webdav', value })
    expect(await list('/broken/'), text).toEqual(['/dav/broken/'])
  }
})

test('after too many guesses, even the correct password is rejected, except from a known address', async () => {
  const password = 'correct horse staple'
  await peers[0]!.client.access.setUser({ name: 'bea', isNew: true, password, role: 'reader' })
  const status = (localAddress: string, guess: string) =>
    new Promise((resolve, reject) => {
      const options = {
        method: 'PROPFIND',
        headers: { depth: '0' },
        auth: `bea:${guess}`,
        localAddress,
      }
      httpRequest(`${peers[0]!.node.api.url}/dav/`, options, (answer) =>
        resolve(answer.resume().statusCode),
      )
        .on('error', reject)
        .end()
    })
  expect(await status('127.0.0.1', password)).toBe(207)
  for (let i = 0; i < 10; i++) expect(await status('127.0.0.9', `wrong ${i}`)).toBe(401)
  expect(await status('127.0.0.9', password)).toBe(429)
  const together = Array.from({ length: 20 }, () => status('127.0.0.1', password))
  expect(new Set(await Promise.all(together))).toEqual(new Set([207]))
})

test('preconditions apply to every change', async () => {
  await send('MKCOL', '/conditions/')
  const { headers } = await send('PUT', '/conditions/a', { body: 'first' })
  const etag = headers.get('etag')!
  const destination = '/dav/conditions/b'
  const patch =
    '<propertyupdate xmlns="DAV:"><set><prop><x xmlns="x">1</x></prop></set></propertyupdate>'
  const unmet: Record<string, string>[] = [
    { 'if-match': '"other"' },
    { 'if-match': `W/${etag}` },
    { 'if-none-match': '*' },
    { 'if-none-match': etag },
    { 'if-unmodified-since': 'Sat, 01 Jan 2000 00:00:00 GMT' },
  ]
  for (const [method, body] of [
    ['PUT', 'x'],
    ['PROPPATCH', patch],
    ['DELETE'],
    ['COPY'],
    ['MOVE'],
  ]) {
    for (const condition of unmet) {
      const options = { headers: { destination, ...condition }, ...(body && { body }) }
      const { status } = await send(method!, '/conditions/a', options)
      expect(status, `${method} ${JSON.stringify(condition)}`).toBe(412)
    }
  }
  expect((await send('MKCOL', '/conditions/c/', { headers: { 'if-match': '*' } })).status).toBe(412)
  expect(await list('/conditions/')).toEqual(['/dav/conditions/', '/dav/conditions/a'])
  const met = {
    destination,
    'if-match': etag,
    'if-unmodified-since': 'Sat, 01 Jan 2000 00:00:00 GMT',
  }
  expect((await send('MOVE', '/conditions/a', { headers: met })).status).toBe(201)
  expect((await send('GET', '/conditions/b')).text).toBe('first')
  const racing = ['1', '2', '3'].map((body) =>
    send('PUT', '/conditions/b', { body, headers: { 'if-match': etag } }),
  )
  expect((await Promise.all(racing)).map(({ status }) => status).sort()).toEqual([204, 412, 412])
})

test('a folder reports its used and free space, even under a quota', async () => {
  await send('MKCOL', '/space/')
  await send('PUT', '/space/a', { body: 'x'.repeat(300) })
  const body =
    '<propfind xmlns="DAV:"><prop><quota-available-bytes/><quota-used-bytes/></prop></propfind>'
  const spaceOf = async (login = `any:${token}`, path = '/space/') => {
    const { text } = await send('PROPFIND', path, { headers: { depth: '0' }, body, login })
    return [...text.matchAll(/quota-\w+-bytes[^>]*>(\d+)</g)].map(([, bytes]) => Number(bytes))
  }
  const [free, used] = await spaceOf()
  expect([free! > 1e6, used]).toEqual([true, 300])
  await peers[0]!.client.namespace.setQuota({ path: '/space', limitBytes: 1000 })
  expect(await spaceOf()).toEqual([700, 300])
  // The top tells a limited user nothing about the files of others.
  const { secret } = await peers[0]!.client.access.createToken({ paths: ['/space'] })
  expect(await spaceOf(`any:${secret}`, '/')).toEqual([700, 300])
  expect((await send('PROPFIND', '/space/', { headers: { depth: '0' } })).text).not.toContain(
    'quota',
  )
})

test('a replaced file keeps its owner, mode and attributes, and a new one gets those of its folder', async () => {
  const { client } = peers[0]!
  const accessOf = async (path: string) => {
    const { mode, uid, gid, userAttributes } = (await client.namespace.statPath({ path })).entry!
    return [mode.toString(8), uid, gid, userAttributes.map(({ name }) => name).join()].join(' ')
  }
  await client.namespace.mkdir({ path: '/owners', mode: 0o2775, uid: 7, gid: 20 })
  await send('MKCOL', '/owners/new/')
  await send('PUT', '/owners/new/a', { body: 'first' })
  expect(await accessOf('/owners/new')).toBe('2775 7 20 ')
  expect(await accessOf('/owners/new/a')).toBe('664 7 20 ')

  const path = '/owners/new/a'
  await client.namespace.setAttributes({ path, mode: 0o4750, uid: 1001, gid: 30 })
  await client.edit.setUserAttribute({ path, name: 'user.colour', value: Buffer.from('blue') })
  const local = join(tempDir(), 'local')
  writeFileSync(local, 'local')
  chmodSync(local, 0o750)
  await cli(['--data-dir', peers[0]!.dataDir, 'put', local, '/owners/local'])
  expect(await accessOf('/owners/local')).toBe(`750 ${process.getuid?.() ?? 0} 20 `)
  await client.namespace.setAttributes({ path: '/owners/local', mode: 0o600, uid: 5, gid: 5 })
  await send('COPY', '/owners/local', { headers: { destination: '/dav/owners/copy' } })
  expect(await accessOf('/owners/copy')).toBe('600 5 20 ')
  const other = (method: string) => async () => {
    await send('PUT', '/owners/other', { body: method })
    await send(method, '/owners/other', { headers: { destination: `/dav${path}` } })
  }
  const ways = {
    PUT: () => send('PUT', path, { body: 'PUT' }),
    COPY: other('COPY'),
    MOVE: other('MOVE'),
    HTTP: () => client.put({ text: 'HTTP' }, path),
    local: () => cli(['--data-dir', peers[0]!.dataDir, 'put', local, path]),
  }
  for (const [name, replace] of Object.entries(ways)) {
    await replace()
    expect([(await send('GET', path)).text, await accessOf(path)]).toEqual([
      name,
      '750 1001 30 user.colour',
    ])
  }
})
