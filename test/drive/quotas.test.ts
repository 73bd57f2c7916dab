// @module-tag full
/** What a person with a quota can make a cluster keep, and how this person gets room again. */
import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Writes } from '../../src/write/index.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { S3Client, valuesOf } from '../support/s3-client.js'

const FULL = 429
const MIB = 1024 * 1024

/** Calls a node with a token. */
function through({ node }: Pick<LocalPeer, 'node'>, secret: string) {
  const send = (method: string, path: string, body?: RequestInit['body'], headers = {}) =>
    fetch(new URL(path, node.api.url), {
      method,
      headers: { authorization: `Bearer ${secret}`, ...headers },
      ...(body !== undefined && { body, duplex: 'half' }),
    })
  const rpc = async (method: string, request: object) => {
    const json = { 'content-type': 'application/json' }
    const answer = await send('POST', `/dps.api.v1.${method}`, JSON.stringify(request), json)
    return (await answer.json()) as Record<string, unknown>
  }
  const put = async (path: string, body: RequestInit['body']) =>
    (await send('PUT', `/v1/files${path}`, body)).status
  const begin = (path: string, sizeBytes: number) =>
    send('POST', '/v1/uploads', undefined, {
      'upload-length': `${sizeBytes}`,
      'upload-metadata': `path ${btoa(path)}`,
    })
  const append = async (upload: Response, text: RequestInit['body'], offset = 0) => {
    const headers = {
      'upload-offset': `${offset}`,
      'content-type': 'application/offset+octet-stream',
    }
    return (await send('PATCH', upload.headers.get('location')!, text, headers)).status
  }
  return { send, rpc, put, begin, append }
}

/** The folder `/ann` with a quota of 10 bytes, and a token for it. */
async function withQuota(peer: LocalPeer) {
  const { client, node } = peer
  await client.namespace.mkdir({ path: '/ann' })
  await client.namespace.setQuota({ path: '/ann', limitBytes: 10 })
  const { secret } = await client.access.createToken({ paths: ['/ann'], role: 'writer' })
  const quota = async () => (await client.namespace.listQuotas({})).quotas[0]
  return { client, node, secret, quota, ann: through(peer, secret) }
}

test('a user can free space in their own trash, and sealed states keep their files', async () => {
  const { client, quota, ann } = await withQuota(await startPeer('a'))
  const text = (fill: number) => `${fill}`.repeat(10)
  await ann.put('/ann/f', text(0))
  const { block } = await client.history.seal({})
  await ann.put('/ann/f', text(1))
  const refused = await ann.send('PUT', '/v1/files/ann/f', text(2))
  expect(await refused.text()).toContain('trash empty --all /ann')
  expect(await quota()).toMatchObject({ usedBytes: 10, pastBytes: 10, pastLimitBytes: 10 })
  const empty = () => ann.rpc('VersionsService/EmptyTrash', { path: '/ann', all: true })
  expect(await empty()).toMatchObject({ dropped: '1' })
  expect(await quota()).toMatchObject({ pastBytes: 0, historyBytes: 10 })
  expect(await (await ann.send('GET', `/v1/files/ann/f?at=${block!.height}`)).text()).toBe(text(0))
  // A version that is not in any state is permanently deleted.
  await ann.put('/ann/f', text(2))
  await empty()
  expect(await quota()).toMatchObject({ pastBytes: 0, historyBytes: 10 })
  for (let fill = 1; fill <= 8; fill++) {
    await client.history.seal({})
    await ann.put('/ann/f', `${fill}`.padEnd(10))
    await empty()
  }
  expect(await quota()).toMatchObject({ usedBytes: 10, pastBytes: 0, historyBytes: 90 })
  expect(await (await ann.send('PUT', '/v1/files/ann/f', 'x')).text()).toContain(
    'their entire history',
  )
  // Without a quota, a stolen token can't empty the trash.
  await client.namespace.setQuota({ path: '/ann', limitBytes: 0 })
  expect(await empty()).toMatchObject({ code: 'permission_denied' })
})

test('rejected and aborted writes leave a bounded amount of garbage in every protocol', async () => {
  const peer = await startPeer('a')
  const { client, ann } = await withQuota(peer)
  await client.namespace.setQuota({ path: '/ann', limitBytes: MIB })
  const s3 = new S3Client({
    ...(await client.s3.createKey({ path: '/ann' })),
    endpoint: peer.node.api.url,
  })
  const storedBytes = async () => (await client.node.status({})).content!.bytes
  const collect = async () => {
    for await (const _ of client.content.collect({}));
  }
  const asked = vi.spyOn(Writes.prototype, 'readyForSmall')
  onTestFinished(() => asked.mockRestore())
  // A condition is checked before the body is stored.
  expect(await ann.put('/ann/f?version=7', randomBytes(MIB))).toBe(409)
  expect(await storedBytes()).toBe(0)

  const upload = await ann.begin('/ann/resumable', 2)
  await client.put(new Uint8Array(0), '/other')
  // The lease of a running write protects all that is stored from now on, until it is closed.
  const running = await (asked.mock.contexts[0] as Writes).begin({
    wanted: { policy: 'default', copies: 1, copiesMin: 1 },
    caller: undefined,
    signal: new AbortController().signal,
  })
  const wrongChecksum = async () => {
    const headers = { 'content-md5': randomBytes(16).toString('base64') }
    return (await s3.send('PUT', '/ann/f', { body: randomBytes(MIB - 1024), headers })).status
  }
  for (let count = 0; count < 9; count++) expect(await wrongChecksum()).toBe(400)
  // With the KiB that each write counts, this fills the 10 MiB exactly.
  const rest = new Uint8Array(MIB - 2048)
  expect(await ann.put('/ann/f', rest)).toBe(200)
  const { opened } = await ann.rpc('EditService/OpenWrite', { path: '/ann/f', client: 'c' })
  const { handle } = opened as { handle: string }
  const ranges = [{ data: btoa('x') }]
  const TOO_MUCH = /since the last garbage collection/
  const refusals = [
    (await s3.send('PUT', '/ann/small', { body: 'x' })).text,
    await (await ann.send('PUT', '/v1/files/ann/f', 'x')).text(),
    (await ann.rpc('EditService/WriteFile', { handle, ranges })).message,
  ]
  expect(refusals).toEqual(refusals.map(() => expect.stringMatching(TOO_MUCH)))
  expect(await ann.append(upload, '1')).toBe(FULL)
  expect(await storedBytes()).toBeLessThan(10 * MIB)

  await collect()
  expect(await ann.put('/ann/g', 'x')).toBe(FULL)
  running.close()
  await collect()
  expect(await ann.put('/ann/g', 'x')).toBe(200)
  expect(await storedBytes()).toBeLessThan(2 * MIB)
})

test('rejected guest uploads leave a bounded amount of garbage per link', async () => {
  const { client, node } = await startPeer('a')
  await client.namespace.mkdir({ path: '/in' })
  const newLink = async () => {
    const { secret, token } = await client.access.createToken({ paths: ['/in'], share: 'drop' })
    await client.access.setLink({ id: token!.id, limitBytes: MIB })
    return async () => {
      const init = { method: 'PUT', body: new Uint8Array(MIB + 1) }
      return (await fetch(`${node.api.url}/v1/shared/${secret}/f`, init)).text()
    }
  }
  const [sendTooMuch, sendToOther] = [await newLink(), await newLink()]
  const TOO_LARGE = "this file would exceed the link's upload limit"
  for (let count = 0; count < 9; count++) expect(await sendTooMuch()).toContain(TOO_LARGE)
  // The last piece of each body is not stored, and its size varies.
  for (let count = 0; count < 2; count++) await sendTooMuch()
  expect(await sendTooMuch()).toContain('since the last garbage collection')
  expect(await sendToOther()).toContain(TOO_LARGE)
  for await (const _ of client.content.collect({}));
  expect(await sendTooMuch()).toContain(TOO_LARGE)
})

test('incomplete uploads share one limit across all nodes and protocols, and can be cancelled', async () => {
  const [a, b] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const { client, secret, quota, ann } = await withQuota(a)
  const s3 = new S3Client({
    ...(await client.s3.createKey({ path: '/ann' })),
    endpoint: a.node.api.url,
  })
  const [id] = valuesOf(await s3.send('POST', '/ann/parts?uploads'), 'UploadId')
  const part = async () =>
    (await s3.send('PUT', `/ann/parts?uploadId=${id}&partNumber=1`, { body: '123' })).status
  expect(await part()).toBe(200)
  // A linearizable read, after which the other node knows the token.
  await b.client.namespace.listQuotas({})
  const there = through(b, secret)
  const [one, two] = await Promise.all([ann.begin('/ann/1', 6), there.begin('/ann/2', 6)])
  expect([one.status, two.status].sort()).toEqual([201, FULL])
  expect(await quota()).toMatchObject({ usedBytes: 0, uploadBytes: 9 })
  expect(await ann.rpc('NamespaceService/CancelUploads', { path: '/ann' })).toEqual({
    uploads: '2',
  })
  expect([await part(), await (one.ok ? ann.append(one, '1') : there.append(two, '1'))]).toEqual([
    404, 404,
  ])
  expect(await ann.append(await ann.begin('/ann/3', 10), '0123456789')).toBe(204)
  await ann.send('DELETE', (await ann.begin('/ann/3', 10)).headers.get('location')!)
  expect(await quota()).toMatchObject({ usedBytes: 10, uploadBytes: 0 })
})

test('any node can resume an upload, and one of two requests for the same bytes is rejected', async () => {
  const [a, b] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const { secret, quota, ann } = await withQuota(a)
  await b.client.namespace.listQuotas({})
  const there = through(b, secret)
  const upload = await ann.begin('/ann/f', 10)
  expect(await there.append(upload, 'abc')).toBe(204)
  const both = await Promise.all([ann.append(upload, 'de', 3), there.append(upload, 'de', 3)])
  expect(both.sort()).toEqual([204, 409])
  expect(await quota()).toMatchObject({ usedBytes: 0, uploadBytes: 10 })
  expect(await ann.append(upload, 'fghij', 5)).toBe(204)
  const { headers } = await there.send('HEAD', upload.headers.get('location')!)
  expect(await (await there.send('GET', headers.get('content-location')!)).text()).toBe(
    'abcdefghij',
  )
  expect(await quota()).toMatchObject({ usedBytes: 10, uploadBytes: 0 })
})

test('undo skips upload parts, and reverts the file that an upload created', async () => {
  const { client, ann } = await withQuota(await startPeer('a'))
  await ann.put('/ann/f', 'old')
  const [done, running] = [await ann.begin('/ann/f', 3), await ann.begin('/ann/g', 6)]
  await ann.append(done, 'new')
  await ann.append(running, '012')
  expect(await (await ann.begin('/ann/h', 5)).text()).toContain('quota cancel-uploads /ann')
  for await (const _ of client.versions.undo({}));
  expect(await (await ann.send('GET', '/v1/files/ann/f')).text()).toBe('old')
  await ann.append(running, '345', 3)
  expect(await (await ann.send('GET', '/v1/files/ann/g')).text()).toBe('012345')
})

test('a user without access to its path cannot end an upload, and a corrupt first request is rejected', async () => {
  const peer = await startPeer('a')
  const { client, ann } = await withQuota(peer)
  const { secret } = await client.access.createToken({ paths: ['/bob'], role: 'writer' })
  const upload = await ann.begin('/ann/f', 1)
  const { status } = await through(peer, secret).send('DELETE', upload.headers.get('location')!)
  expect([status, await ann.append(upload, 'x')]).toEqual([403, 204])
  const damaged = await ann.send('POST', '/v1/uploads', 'x', {
    'upload-length': '1',
    'upload-metadata': `path ${btoa('/ann/g')}`,
    'upload-checksum': `sha1 ${randomBytes(20).toString('base64')}`,
    'content-type': 'application/offset+octet-stream',
  })
  expect(damaged.status).toBe(460)
  // The first bytes become a part, which is stored outside the user's folders.
  const begun = await ann.send('POST', '/v1/uploads', 'x', {
    'upload-length': '2',
    'upload-metadata': `path ${btoa('/ann/g')}`,
    'content-type': 'application/offset+octet-stream',
  })
  expect([begun.status, await ann.append(begun, 'y', 1)]).toEqual([201, 204])
})

test('users under a quota and guests see no usage figures, and get actionable hints', async () => {
  const { client, node } = await withQuota(await startPeer('a'))
  await client.namespace.mkdir({ path: '/ann/bob' })
  const tokenFor = (more: object) => client.access.createToken({ paths: ['/ann/bob'], ...more })
  const { secret } = await tokenFor({ role: 'writer' })
  const bob = through({ node }, secret)
  const refusal = async (text: string) =>
    ((await (await bob.send('PUT', '/v1/files/ann/bob/f', text)).json()) as { error: object }).error
  const message = '/ann/bob is full (it shares the quota of /ann)'
  expect(await refusal('x'.repeat(11))).toMatchObject({
    message,
    hint: 'ask an admin to raise the quota of /ann, or remove files in /ann/bob',
  })
  for (const fill of '01') await bob.put('/ann/bob/f', fill.repeat(10))
  expect(await refusal('2')).toMatchObject({
    hint: expect.stringMatching(/trash empty --all \/ann\/bob$/),
  })
  const emptied = await bob.rpc('VersionsService/EmptyTrash', { path: '/ann/bob', all: true })
  expect(emptied).toMatchObject({ dropped: '1' })
  const copy = { from: '/ann/bob/f', to: '/ann/bob/g' }
  expect(await bob.rpc('NamespaceService/Copy', copy)).toMatchObject({ message })
  const basic = { authorization: `Basic ${btoa(`bob:${secret}`)}` }
  expect(await (await bob.send('PUT', '/dav/ann/bob/g', 'x', basic)).text()).toContain(message)

  // Exact figures of the space would show whether a put was deduplicated.
  expect(await bob.rpc('NodeService/Status', {})).toMatchObject({ disks: [] })
  const { policy } = await bob.rpc('DurabilityService/ShowPolicy', { name: 'default' })
  const { usableBytes } = policy as { usableBytes: string }
  expect(Number(usableBytes).toString(2)).toMatch(/^1..0+$/)

  const guest = async (link: string, path: string, init = {}) =>
    (await fetch(`${node.api.url}/v1/${path.replace('*', link)}`, init)).json()
  const drop = (await tokenFor({ share: 'drop' })).secret
  expect(await guest(drop, 'share/*')).toMatchObject({ room: { bytes: 1e9, files: 1000 } })
  const answers = [
    await guest(drop, 'shared/*/g', { method: 'PUT', body: 'x' }),
    await guest((await tokenFor({ share: 'view' })).secret, 'shared/*/missing'),
  ]
  expect(answers).toMatchObject([
    { error: { message: 'the shared folder is full' } },
    { error: { code: 'NOT_FOUND' } },
  ])
  expect(JSON.stringify(answers)).not.toMatch(/ann|10 B/)
})

test("guests cannot exceed their link's limit, even through several nodes at once", async () => {
  const [a, b] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const { access, namespace } = a.client
  await namespace.mkdir({ path: '/in' })
  const { secret, token } = await access.createToken({ paths: ['/in'], share: 'drop' })
  expect(token).toMatchObject({ limitBytes: 1e9, limitFiles: 1000 })
  const id = token!.id
  await access.setLink({ id, limitBytes: 10, limitFiles: 3 })
  const add = async ({ node }: LocalPeer, name: string, body: string) =>
    (await fetch(`${node.api.url}/v1/shared/${secret}/${name}`, { method: 'PUT', body })).status
  expect((await Promise.all([add(a, '1', '123456'), add(b, '2', '654321')])).sort()).toEqual([
    204,
    FULL,
  ])
  expect([await add(a, '3', '1234'), await add(a, '4', ''), await add(a, '5', '')]).toEqual([
    204,
    204,
    FULL,
  ])
  expect((await access.setLink({ id, limitFiles: 0 })).token).toMatchObject({
    usedBytes: 10,
    usedFiles: 3,
  })
  expect([await add(a, '5', ''), await add(a, '6', '1')]).toEqual([204, FULL])
})
