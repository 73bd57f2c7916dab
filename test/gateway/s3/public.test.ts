// @module-tag slow
/** Public buckets: policies, canned ACLs, and what callers without a key can and can't do. */
import { once } from 'node:events'
import { request } from 'node:http'
import { expect, test } from 'vitest'
import { ANONYMOUS_WRITER } from '../../../src/gateway/access/principal.js'
import { grantsOfPolicy } from '../../../src/gateway/s3/policy-document.js'
import { PublicCalls } from '../../../src/gateway/s3/public-calls.js'
import { type LocalPeer, startPeer, startPeers } from '../../support/nodes.js'
import { S3Client, sendAsIs, valuesOf } from '../../support/s3-client.js'

const PUBLIC = { 'x-amz-acl': 'public-read' }
const UPLOAD = ['s3:PutObject', 's3:DeleteObject', 's3:AbortMultipartUpload']

function allow(Action: unknown, resource: string, more: object = {}) {
  return { Effect: 'Allow', Principal: '*', Action, Resource: `arn:aws:s3:::${resource}`, ...more }
}

const policy = (...Statement: object[]) => JSON.stringify({ Version: '2012-10-17', Statement })

async function accessTo({ node, client }: LocalPeer) {
  const keyFor = async (path: string) =>
    new S3Client({ ...(await client.s3.createKey({ path })), endpoint: node.api.url })
  const admin = await keyFor('/')
  const anybody = (method: string, path: string, body = '', headers: Record<string, string> = {}) =>
    sendAsIs(`${node.api.url}${path}`, method, headers, body)
  const statusOf = async (...args: Parameters<typeof anybody>) => (await anybody(...args)).status
  const setPolicy = (bucket: string, ...statements: object[]) =>
    admin.send('PUT', `/${bucket}?policy`, { body: policy(...statements) })
  return { node, client, keyFor, admin, anybody, statusOf, setPolicy }
}

/** A node with the bucket `site` and the folder `/drive`. */
async function start(settings: Parameters<typeof startPeer>[1] = {}) {
  const access = await accessTo(await startPeer('a', settings))
  await access.admin.send('PUT', '/site')
  await access.client.namespace.mkdir({ path: '/drive' })
  return access
}

test('a policy from mc is interpreted as mc intends', () => {
  const Principal = { AWS: ['*'] }
  const Condition = { StringEquals: { 's3:prefix': ['pub'] } }
  const text = policy(
    allow(['s3:GetBucketLocation'], 'site', { Principal, Sid: '' }),
    allow(['s3:ListBucket'], 'site', { Principal, Condition }),
    allow(['s3:GetObject', 's3:getobject'], 'site/pub*', { Principal }),
  )
  expect(grantsOfPolicy(text, 'site')).toEqual([
    { action: 'GetBucketLocation', pattern: '*' },
    { action: 'ListBucket', pattern: 'pub' },
    { action: 'GetObject', pattern: 'pub*' },
  ])
})

test.each([
  [{ Effect: 'Deny' }, 'Statement[1].Effect must be "Allow"'],
  [{ Principal: { AWS: 'arn:aws:iam::1:root' } }, 'Principal must be "*"'],
  [{ Principal: undefined, NotPrincipal: '*' }, 'has NotPrincipal'],
  [{ Action: 's3:*' }, 's3:* can'],
  [{ Resource: 'arn:aws:s3:::site/' }, 'needs a key'],
  [{ Action: undefined }, 'Action is missing'],
  [{ Action: ['s3:GetObject', 's3:GetObjectVersion'] }, 's3:GetObjectVersion can'],
  [{ Resource: 'arn:aws:s3:::site2/*' }, 'site2'],
  [{ Resource: 'arn:aws:s3:::site/*.jpg' }, '*.jpg contains'],
  [{ Resource: 'arn:aws:s3:::site' }, 'allows nothing'],
  [{ Condition: { IpAddress: { 'aws:SourceIp': '10.0.0.0/8' } } }, 'has IpAddress'],
  [{ Condition: { StringLike: { 'aws:Referer': 'a*' } } }, 'has aws:Referer'],
  [{ Condition: { StringLike: { 's3:prefix': 'a*' } } }, 'allows nothing'],
])('a policy with %j is rejected entirely', (change, message) => {
  const good = allow('s3:GetObject', 'site/*')
  expect(() => grantsOfPolicy(policy(good, { ...good, ...change }), 'site')).toThrow(
    expect.objectContaining({
      s3Code: 'MalformedPolicy',
      message: expect.stringContaining(message),
    }),
  )
})

test('a policy grants access only to what it lists', async () => {
  const { admin, anybody, statusOf, setPolicy, client } = await start({ 's3.domains': ['s3.lan'] })
  const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await admin.send('PUT', '/site?versioning', { body: versioning })
  const page = { 'content-type': 'text/html', 'x-amz-tagging': 'a=b' }
  const put = await admin.send('PUT', '/site/pub/a', { body: 'open', headers: page })
  await admin.send('PUT', '/site/secret', { body: 'closed' })
  expect(await statusOf('GET', '/site/pub/a')).toBe(403)
  const Condition = { StringEquals: { 's3:prefix': 'pub' } }
  const statements = [
    allow('s3:GetObject', 'site/pub/*'),
    allow('s3:ListBucket', 'site', { Condition }),
  ]
  expect((await setPolicy('site', ...statements)).status).toBe(204)
  expect((await setPolicy('site', allow('s3:*', 'site/*'))).code).toBe('MalformedPolicy')
  expect((await admin.send('GET', '/site?policy')).text).toBe(policy(...statements))
  expect(valuesOf(await admin.send('GET', '/site?policyStatus'), 'IsPublic')).toEqual(['true'])

  const { text, headers } = await anybody('GET', '/site/pub/a', '', { accept: 'text/html' })
  expect(text).toBe('open')
  expect(headers.get('content-security-policy')).toMatch(/^sandbox;/)
  expect(headers.get('cross-origin-resource-policy')).toBe('cross-origin')
  expect([...headers.keys()].filter((name) => /version|tagging/.test(name))).toEqual([])
  expect((await anybody('GET', '/pub/a', '', { host: 'site.s3.lan' })).text).toBe('open')
  expect(valuesOf(await anybody('GET', '/site?prefix=pub/'), 'Key')).toEqual(['pub/a'])
  expect(await statusOf('GET', '/site/pub/missing')).toBe(404)
  const version = put.headers.get('x-amz-version-id')
  const closed = `/site/secret /site/missing /site /site?prefix=s /site?versions&prefix=pub/ /site?policy /site?uploads
    /site/pub/a?versionId=${version} /site/pub/a?tagging /site/pub/a?acl /site/pub/a?attributes /other/pub/a`
  for (const path of closed.split(/\s+/)) expect(await statusOf('GET', path), path).toBe(403)
  for (const method of ['PUT', 'DELETE']) expect(await statusOf(method, '/site/pub/a')).toBe(403)

  const shown = { path: 's3://site', read: ['pub/*'], list: ['pub'], upload: [] }
  expect((await client.node.status({})).publicBuckets).toMatchObject([shown])
  expect((await client.access.listAudit({})).entries).toContainEqual(
    expect.objectContaining({
      method: 'setPublicAccess',
      paths: ['s3://site'],
      subject: 'anybody may GetObject pub/*, ListBucket pub',
    }),
  )
  await admin.send('DELETE', '/site?policy')
  expect(await statusOf('GET', '/site/pub/a')).toBe(403)
})

test('only keys for all buckets can grant access, and other keys may repeat an existing grant', async () => {
  const { admin, keyFor, statusOf, setPolicy } = await start()
  const app = await keyFor('/site')
  const read = allow('s3:GetObject', 'site/pub/*')
  const upload = (key: string) => app.send('PUT', `/site/${key}`, { body: 'x', headers: PUBLIC })
  expect((await app.send('PUT', '/site?policy', { body: policy(read) })).status).toBe(403)
  expect((await app.send('PUT', '/site?acl', { headers: PUBLIC })).status).toBe(403)
  expect((await (await keyFor('/new')).send('PUT', '/new', { headers: PUBLIC })).status).toBe(403)
  expect((await admin.send('HEAD', '/new')).status).toBe(404)
  expect((await upload('pub/a')).status).toBe(403)

  await setPolicy('site', read)
  expect((await app.send('PUT', '/site?policy', { body: policy(read) })).status).toBe(204)
  expect((await app.send('DELETE', '/site?policy')).status).toBe(403)
  expect([(await upload('pub/a')).status, (await upload('b')).status]).toEqual([200, 403])
  const other = await keyFor('/drive')
  expect((await other.send('GET', '/site/pub/a')).text).toBe('x')
  expect((await other.send('GET', '/site/pub/a?tagging')).status).toBe(403)
  await admin.send('DELETE', '/site?policy')
  expect(await statusOf('GET', '/site/pub/a')).toBe(403)
})

test('an object ACL applies to these bytes at this key until it is revoked', async () => {
  const { admin, client, statusOf } = await start()
  const publish = () => admin.send('PUT', '/drive/a', { body: 'x', headers: PUBLIC })
  const permissions = async (key: string) =>
    valuesOf(await admin.send('GET', `/drive/${key}?acl`), 'Permission')
  await publish()
  expect([await statusOf('GET', '/drive/a'), await statusOf('GET', '/drive')]).toEqual([200, 403])
  expect(await permissions('a')).toEqual(['READ', 'FULL_CONTROL'])
  expect((await client.s3.listPublic({ path: '/drive/a' })).isReadable).toBe(true)

  await admin.send('PUT', '/drive/copy', { headers: { 'x-amz-copy-source': '/drive/a' } })
  await client.namespace.move({ from: '/drive/a', to: '/drive/moved' })
  for (const key of ['copy', 'moved']) {
    expect(await statusOf('GET', `/drive/${key}`)).toBe(403)
    expect(await permissions(key)).toEqual(['FULL_CONTROL'])
  }
  await admin.send('PUT', '/drive/copy?acl', { headers: PUBLIC })
  expect(await statusOf('HEAD', '/drive/copy')).toBe(200)
  await admin.send('PUT', '/drive/copy?acl', { headers: { 'x-amz-acl': 'private' } })
  expect(await statusOf('HEAD', '/drive/copy')).toBe(403)

  expect((await sendAsIs(admin.presigned('PUT', '/drive/a'), 'PUT', PUBLIC)).status).toBe(403)
  await publish()
  await admin.send('PUT', '/drive/a', { body: 'private' })
  expect(await statusOf('GET', '/drive/a')).toBe(403)

  await publish()
  await client.s3.withdrawPublic({ bucket: 'drive' })
  await admin.send('PUT', '/drive/later', { body: 'x', headers: PUBLIC })
  expect([await statusOf('GET', '/drive/a'), await statusOf('GET', '/drive/later')]).toEqual([
    403, 200,
  ])
})

test('a restored object does not get its ACL back', async () => {
  const { admin, client, statusOf } = await start()
  await admin.send('PUT', '/drive/a', { body: 'x', headers: PUBLIC })
  const { height } = (await client.history.seal({})).block!
  for (const restore of [
    () => client.versions.restore({ path: '/drive/a' }),
    () => client.history.restoreHistory({ height, path: '/drive/a' }),
  ]) {
    await admin.send('DELETE', '/drive/a')
    await restore()
    expect((await admin.send('GET', '/drive/a')).status).toBe(200)
    expect(await statusOf('GET', '/drive/a')).toBe(403)
  }
})

test('a bucket ACL allows listing, and a multipart upload keeps its ACL', async () => {
  const { admin, anybody, statusOf } = await start()
  const create = async (acl: string) =>
    (await admin.send('PUT', '/open', { headers: { 'x-amz-acl': acl } })).code
  expect(await create('public')).toBe('InvalidArgument')
  expect(await create('public-read-write')).toBe('NotImplemented')
  expect(await create('public-read')).toBe('')
  await admin.send('PUT', '/open/closed', { body: 'x' })
  const [id] = valuesOf(
    await admin.send('POST', '/open/a?uploads', { headers: PUBLIC }),
    'UploadId',
  )
  const part = await admin.send('PUT', `/open/a?uploadId=${id}&partNumber=1`, { body: 'x' })
  const body = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${part.headers.get('etag')}</ETag></Part></CompleteMultipartUpload>`
  await admin.send('POST', `/open/a?uploadId=${id}`, { body })
  expect(valuesOf(await anybody('GET', '/open'), 'Key')).toEqual(['a', 'closed'])
  expect([await statusOf('GET', '/open/a'), await statusOf('GET', '/open/closed')]).toEqual([
    200, 403,
  ])
})

test('grants are revoked when their bucket is deleted or renamed', async () => {
  const { admin, client, statusOf, setPolicy } = await start()
  for (const bucket of ['site', 'drive']) await setPolicy(bucket, allow('s3:ListBucket', bucket))
  expect([await statusOf('GET', '/site'), await statusOf('GET', '/drive')]).toEqual([200, 200])
  expect(await statusOf('GET', '/drive?prefix=a/../')).toBe(403)
  await admin.send('DELETE', '/site')
  await admin.send('PUT', '/site')
  await client.namespace.move({ from: '/drive', to: '/moved' })
  expect(await statusOf('GET', '/moved/')).toBe(403)
  await client.namespace.move({ from: '/moved', to: '/drive' })
  expect([await statusOf('GET', '/site/'), await statusOf('GET', '/drive/')]).toEqual([403, 403])
  expect((await client.s3.listPublic({})).buckets).toEqual([])
})

test('public uploads need a quota, which also counts the trash and unfinished uploads', async () => {
  const { admin, anybody, client, statusOf, setPolicy } = await start()
  const bytes = (count: number, fill = 'x') => fill.repeat(count)
  expect((await setPolicy('site', allow(UPLOAD, 'site/in/*'))).text).toContain(
    'quota set s3://site',
  )
  await client.namespace.setQuota({ path: 's3://site', limitBytes: 1000 })
  await setPolicy('site', allow(UPLOAD, 'site/in/*'))
  expect((await client.namespace.listQuotas({})).quotas).toMatchObject([{ path: 's3://site' }])
  await admin.send('PUT', '/site/secret', { body: '' })
  const refused: Record<string, string>[] = [
    { 'x-amz-copy-source': '/site/secret' },
    { 'x-amz-object-lock-legal-hold': 'ON' },
    { 'x-amz-tagging': 'a=b' },
    { 'if-match': '"a"' },
    PUBLIC,
  ]
  for (const headers of refused) expect(await statusOf('PUT', '/site/in/a', '', headers)).toBe(403)
  for (const key of ['a%2F..%2Fb', 'a/'.repeat(32)]) {
    expect((await anybody('PUT', `/site/in/${key}`)).text).toContain('key of a public upload')
  }
  const deletion = (key: string) => `<Delete><Object><Key>${key}</Key></Object></Delete>`
  expect(await statusOf('POST', '/site?delete', deletion('secret'))).toBe(403)

  for (const fill of 'abc') expect(await statusOf('PUT', '/site/in/a', bytes(300, fill))).toBe(200)
  expect(await statusOf('GET', '/site/in/a')).toBe(403)
  const { entries } = await client.access.listAudit({})
  const stored = entries.filter(({ method, code }) => method === 'S3/PutObject' && code === 'OK')
  expect(stored).toHaveLength(4)
  expect(await statusOf('POST', '/site?delete', deletion('in/a'))).toBe(200)
  // Apps set their policy at each start.
  await setPolicy('site', allow(UPLOAD, 'site/in/*'))
  expect(await statusOf('PUT', '/site/in/a', bytes(300))).toBe(429)
  await client.versions.emptyTrash({ all: true })

  const [id] = valuesOf(await anybody('POST', '/site/in/b?uploads'), 'UploadId')
  const part = `/site/in/b?uploadId=${id}&partNumber=1`
  for (const fill of 'abc') expect(await statusOf('PUT', part, bytes(400, fill))).toBe(200)
  const wrongSum = { 'content-md5': 'AAAAAAAAAAAAAAAAAAAAAA==' }
  expect(await statusOf('PUT', part, 'x', wrongSum)).toBe(400)
  expect(valuesOf(await admin.send('GET', `/site/in/b?uploadId=${id}`), 'Size')).toEqual(['400'])
  expect((await client.node.status({})).past?.replaced).toBe(0)
  expect(await statusOf('PUT', '/site/in/c', bytes(700))).toBe(429)
  expect(await statusOf('DELETE', `/site/in/b?uploadId=${id}`)).toBe(204)
  expect(await statusOf('PUT', '/site/in/c', bytes(700))).toBe(200)

  const [own] = valuesOf(
    await admin.send('POST', '/site/in/d?uploads', { headers: PUBLIC }),
    'UploadId',
  )
  expect(await statusOf('PUT', `/site/in/d?uploadId=${own}&partNumber=1`, 'x')).toBe(404)
  await client.namespace.setQuota({ path: 's3://site', limitBytes: 0 })
  expect((await anybody('PUT', '/site/in/e', 'x')).text).toContain('require a quota')
})

test('concurrent uploads and forms share the free space', async () => {
  const { node, client, statusOf, setPolicy } = await start()
  await client.namespace.setQuota({ path: '/drive', limitBytes: 1000 })
  await setPolicy('drive', allow(UPLOAD, 'drive/*'))
  const post = async (sizeBytes: number) => {
    const body = new FormData()
    body.set('key', 'form')
    body.set('file', new Blob(['f'.repeat(sizeBytes)]))
    return (await fetch(`${node.api.url}/drive?uploadId=1`, { method: 'POST', body })).status
  }
  expect(await post(50)).toBe(204)
  const statuses = await Promise.all(
    [...'abcdef'].map((fill) => statusOf('PUT', '/drive/a', fill.repeat(400))),
  )
  expect(statuses.filter((status) => status === 200).length).toBeLessThanOrEqual(2)
  expect(statuses).toContain(200)
  expect(await post(600)).toBe(429)
})

test('a revocation applies on other nodes and aborts running calls, and a node without a quorum serves nobody', async () => {
  const [a, b] = (await startPeers(2)) as [LocalPeer, LocalPeer]
  const [first, second] = [await accessTo(a), await accessTo(b)]
  await first.admin.send('PUT', '/site')
  await a.client.namespace.setQuota({ path: 's3://site', limitBytes: 1000 })
  const open = () =>
    first.setPolicy('site', allow('s3:ListBucket', 'site'), allow(UPLOAD, 'site/*'))
  await open()
  expect(await second.statusOf('GET', '/site/')).toBe(200)
  const headers = { expect: '100-continue', 'content-length': 2 }
  const upload = request(`${b.node.api.url}/site/a`, { method: 'PUT', headers, agent: false })
  await once(upload, 'continue')
  const answer = once(upload, 'response')
  await a.client.s3.withdrawPublic({ bucket: 'site' })
  expect(await second.statusOf('GET', '/site/')).toBe(403)
  expect((await answer)[0].statusCode).toBe(403)
  upload.on('error', () => {}).destroy()

  await open()
  await a.node.stop()
  expect([503, 504]).toContain(
    await second.statusOf('GET', '/site/', '', { 'connect-timeout-ms': '500' }),
  )
})

test("a bucket never serves the web app's scripts", async () => {
  const { admin, anybody, setPolicy } = await start()
  await admin.send('PUT', '/assets')
  await setPolicy('assets', allow('s3:GetObject', 'assets/*'))
  for (const key of ['logo.png', 'index-AAAAAAAA.js']) {
    await admin.send('PUT', `/assets/${key}`, { body: 'stored' })
  }
  expect((await anybody('GET', '/assets/logo.png')).text).toBe('stored')
  expect((await anybody('GET', '/assets/index-AAAAAAAA.js')).status).toBe(404)
  const asScript = (site: string) =>
    anybody('GET', '/assets/logo.png', '', { 'sec-fetch-dest': 'script', 'sec-fetch-site': site })
  expect((await asScript('cross-site')).text).toBe('stored')
  expect((await asScript('same-origin')).status).toBe(404)
})

test('a bucket that is named like a host can be listed', async () => {
  const { admin, anybody, setPolicy } = await start()
  await admin.send('PUT', '/cdn.example.org')
  await setPolicy('cdn.example.org', allow('s3:ListBucket', 'cdn.example.org'))
  expect(valuesOf(await anybody('GET', '/cdn.example.org'), 'Name')).toEqual(['cdn.example.org'])
})

test('one address can make 1,200 changes a minute, and others are unaffected', async () => {
  const rights = async () => ({ allows: () => true })
  const buckets = { public: { rights, onChange: () => () => {} } } as never
  const calls = new PublicCalls({ buckets, isPublicBucket: () => true })
  const remove = (from: string) => {
    const call = { principal: ANONYMOUS_WRITER, verb: 'write', from, usePublicPaths: () => {} }
    const http = { request: { headers: {} }, query: new URLSearchParams() }
    const wanted = { action: 'DeleteObject' as const, keys: ['a', 'b'], paths: ['/site/a'] }
    return calls.authorise({ http, call, bucket: 'site', key: 'a' } as never, wanted)
  }
  for (let count = 0; count < 600; count++) await remove(`2001:db8::${count}`)
  await expect(remove('2001:db8::1')).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  await remove('192.0.2.1')
})
