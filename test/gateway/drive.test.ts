/** Uses the API like a web page: JSON over `fetch`, with a session cookie. */
import { expect, test } from 'vitest'
import { bound, collected, NamespaceWorld } from '../support/namespace.js'
import { sessionOf } from '../support/sessions.js'
import { startApi } from './fakes.js'

type Json = Record<string, unknown>

async function drive() {
  const process = await (await NamespaceWorld.create()).start()
  const { namespace, files, uploads } = process
  const services = { namespace: bound(namespace), files: bound(files), uploads: bound(uploads) }
  const { server, url } = await startApi(services)
  const own = { origin: url, 'sec-fetch-site': 'same-origin' }
  const code = new URL(server.createLogin()).hash.replace('#login=', '')
  const login = { method: 'POST', headers: own, body: JSON.stringify({ code }) }
  const session = sessionOf(await fetch(`${url}/v1/session`, login))
  const send = (
    path: string,
    type: string,
    body: string | Buffer | undefined,
    init: RequestInit = {},
  ) => {
    const headers = { ...own, ...session, 'content-type': type, ...init.headers }
    return fetch(`${url}${path}`, { method: 'POST', ...init, headers, body })
  }
  const call = async (method: string, message: Json): Promise<Json> => {
    const path = `/dps.api.v1.NamespaceService/${method}`
    const answer = await send(path, 'application/json', JSON.stringify(message))
    return (await answer.json()) as Json
  }
  /** Calls a method that answers with a stream. */
  async function* stream(method: string, message: Json): AsyncGenerator<Json> {
    const text = Buffer.from(JSON.stringify(message))
    const head = Buffer.alloc(5)
    head.writeUInt32BE(text.length, 1)
    const path = `/dps.api.v1.NamespaceService/${method}`
    const answer = await send(path, 'application/connect+json', Buffer.concat([head, text]))
    let rest = Buffer.alloc(0)
    for await (const piece of answer.body!) {
      rest = Buffer.concat([rest, piece])
      while (rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1)) {
        const end = 5 + rest.readUInt32BE(1)
        if (rest[0] === 0) yield JSON.parse(rest.subarray(5, end).toString())
        rest = rest.subarray(end)
      }
    }
  }
  const entries = async (method: string, message: Json) => {
    const found: { path: string; sizeBytes?: string }[] = []
    for await (const page of stream(method, message)) found.push(...(page.entries as []))
    return found
  }
  const put = async (path: string, text: string) => {
    const answer = await send(`/v1/files${path}`, 'text/plain', text, { method: 'PUT' })
    expect(answer.status).toBe(200)
    await answer.text()
  }
  const text = async (path: string) =>
    (await send(`/v1/files${path}`, '', undefined, { method: 'GET' })).text()
  return { send, call, stream, entries, put, text, collected: () => collected(process) }
}

test('folders: are created, listed in pages with their sizes, moved and removed', async () => {
  const { call, entries, put } = await drive()
  expect(await call('Mkdir', { path: '/a/b', parents: true })).toMatchObject({ path: '/a/b' })
  await put('/a/b/one', '1')
  await put('/a/b/two', '22')
  const listed = await entries('ListPath', { path: '/', folderSizes: true })
  expect(listed).toMatchObject([{ path: '/a', kind: 'ENTRY_KIND_DIRECTORY', sizeBytes: '3' }])
  const page = await entries('ListPath', { path: '/a/b', limit: 1, after: 'one' })
  expect(page).toMatchObject([{ path: '/a/b/two', sizeBytes: '2' }])
  expect(await call('Move', { from: '/a/b', to: '/c', exactly: true })).toMatchObject({
    path: '/c',
  })
  expect(await call('StatPath', { path: '/c' })).toMatchObject({ entry: { entries: '2' } })
  expect(await call('RemovePath', { path: '/c' })).toMatchObject({ code: 'failed_precondition' })
  await call('RemovePath', { path: '/c', recursive: true })
  expect(await call('StatPath', { path: '/c' })).toMatchObject({ code: 'not_found' })
})

test('a listing shows the size of each of many folders', async () => {
  const { call, entries, put } = await drive()
  const sizes = Array.from({ length: 12 }, (_, i) => i + 1)
  for (const size of sizes) {
    await call('Mkdir', { path: `/${size + 10}/in`, parents: true })
    await put(`/${size + 10}/in/file`, 'x'.repeat(size))
  }
  const listed = await entries('ListPath', { path: '/', folderSizes: true })
  expect(listed.map(({ sizeBytes }) => sizeBytes)).toEqual(sizes.map(String))
})

test('copies: a file and a whole folder keep their content when the original is removed', async () => {
  const { call, entries, put, text, collected } = await drive()
  await call('Mkdir', { path: '/a/b', parents: true })
  await put('/a/one', 'one')
  await put('/a/b/two', 'two')
  expect(await call('Copy', { from: '/a', to: '/c' })).toMatchObject({ path: '/c', files: '2' })
  expect(await call('Copy', { from: '/a/one', to: '/c/b' })).toMatchObject({ path: '/c/b/one' })
  const again = await call('Copy', { from: '/a/one', to: '/c/one', versionTo: 0 })
  expect(again).toMatchObject({ code: 'already_exists' })
  const inside = await call('Copy', { from: '/a', to: '/a/b/x' })
  expect(inside).toMatchObject({ code: 'invalid_argument' })
  await call('RemovePath', { path: '/a', recursive: true })
  await collected()
  const listed = await entries('ListPath', { path: '/c/b' })
  expect(listed).toMatchObject([{ path: '/c/b/one' }, { path: '/c/b/two' }])
  expect(await call('StatPath', { path: '/c/b/two' })).toMatchObject({ policy: 'default' })
  expect(await text('/c/b/two')).toBe('two')
})

test('search: each word must match the name or its folders, ignoring case and accents', async () => {
  const { call, entries, put } = await drive()
  await call('Mkdir', { path: '/Müller/x', parents: true })
  await call('Mkdir', { path: '/gone' })
  for (const path of [
    '/M%C3%BCller/Rechnung%20M%C3%A4rz.pdf',
    '/M%C3%BCller/x/rechnung',
    '/gone/rechnung',
  ]) {
    await put(path, 'x')
  }
  await call('RemovePath', { path: '/gone', recursive: true })
  const search = async (message: Json) =>
    (await entries('SearchPaths', message)).map(({ path }) => path).sort()
  const both = ['/Müller/Rechnung März.pdf', '/Müller/x/rechnung']
  expect(await search({ text: 'RECHNUNG' })).toEqual(both)
  expect(await search({ text: 'marz rech' })).toEqual(both.slice(0, 1))
  expect(await search({ text: 'muller' })).toEqual(['/Müller'])
  expect(await search({ text: 'rechnung', path: '/Müller/x' })).toEqual(both.slice(1))
  expect(await search({ text: 'muller rechnung' })).toEqual(both)
  expect(await search({ text: 'x/rechnung' })).toEqual(both.slice(1))
  expect(await search({ text: 'gone rechnung' })).toEqual([])
  expect(await search({ text: 'r', limit: 1 })).toHaveLength(1)
  expect(await search({ text: ' ' })).toEqual([])
})

test('changes: the page receives them from the moment it starts', async () => {
  const { call, stream } = await drive()
  const changes = stream('FollowChanges', {})
  expect((await changes.next()).value).toMatchObject({ isReset: true })
  const next = changes.next()
  await call('Mkdir', { path: '/new' })
  expect((await next).value).toMatchObject({
    changes: [{ kind: 'CHANGE_KIND_ADDED', path: '/new' }],
  })
  await changes.return(undefined)
})

test('uploads: a file in two requests', async () => {
  const { send, call } = await drive()
  const path = Buffer.from('/x').toString('base64')
  const headers = { 'upload-length': '5', 'upload-metadata': `path ${path}` }
  const type = 'application/offset+octet-stream'
  const created = await send('/v1/uploads', type, 'he', { headers })
  expect([created.status, created.headers.get('upload-offset')]).toEqual([201, '2'])
  const at = created.headers.get('location')!
  const patch = { method: 'PATCH', headers: { 'upload-offset': '2' } }
  expect((await send(at, type, 'llo', patch)).headers.get('content-location')).toBe('/v1/files/x')
  expect(await call('StatPath', { path: '/x' })).toMatchObject({ entry: { sizeBytes: '5' } })
})

const upload = (path: string, length = '1') => ({
  'upload-length': length,
  'upload-metadata': `path ${Buffer.from(path).toString('base64')}`,
})

const refused: [string, string, string, Record<string, string>, number][] = [
  ['a path that leads out', 'POST', '/v1/uploads', upload('/a/../../x'), 400],
  ['a path that doesn’t begin with a slash', 'POST', '/v1/uploads', upload('x'), 400],
  ['a folder that doesn’t exist', 'POST', '/v1/uploads', upload('/none/x'), 404],
  ['no length', 'POST', '/v1/uploads', {}, 400],
  ['a length that no file has', 'POST', '/v1/uploads', upload('/x', '999999999999999'), 400],
  ['more bytes than announced', 'POST', '/v1/uploads', upload('/x', '2'), 400],
  ['an unknown upload', 'PATCH', '/v1/uploads/x', { 'upload-offset': '0' }, 404],
  ['no offset', 'PATCH', '/v1/uploads/x', {}, 400],
  ['a newer protocol', 'DELETE', '/v1/uploads/x', { 'tus-resumable': '2.0.0' }, 412],
  ['another page', 'POST', '/v1/uploads', { ...upload('/x'), origin: 'http://evil.test' }, 403],
  [
    'a page on another port',
    'POST',
    '/v1/uploads',
    { 'sec-fetch-site': 'same-site', origin: '' },
    403,
  ],
]
test.each(refused)('uploads: %s is rejected', async (_, method, path, headers, status) => {
  const { send } = await drive()
  const answer = await send(path, 'application/offset+octet-stream', 'body', { method, headers })
  expect(answer.status).toBe(status)
})
