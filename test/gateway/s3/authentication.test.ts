/**
 * A node checks each kind of signature. `signature.test.ts` has the details. Each test can be
 * repeated.
 */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { request } from 'node:http'
import { beforeAll, expect, test, vi } from 'vitest'
import { hmac, signingKeyOf } from '../../../src/gateway/s3/signature.js'
import { signatureV2 } from '../../../src/gateway/s3/signature-v2.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { type S3Access, type S3Answer, S3Client, sendAsIs } from '../../support/s3-client.js'

let client: LocalPeer['client']
let key: S3Access
let readOnly: S3Access
let withoutV2: S3Access

beforeAll(async () => {
  client = (await startPeer('a', { 's3.signature_v2': true })).client
  key = await client.s3.createKey({})
  readOnly = await client.s3.createKey({ readOnly: true })
  const s3 = new S3Client(key)
  await s3.send('PUT', '/bucket')
  await s3.send('PUT', '/open')
  await client.namespace.setQuota({ path: 's3://open', limitBytes: 100_000_000 })
  const Action = ['s3:GetObject', 's3:PutObject']
  const Statement = [{ Effect: 'Allow', Principal: '*', Action, Resource: 'arn:aws:s3:::open/*' }]
  await s3.send('PUT', '/open?policy', {
    body: JSON.stringify({ Version: '2012-10-17', Statement }),
  })
  const strict = await startPeer('b', { 's3.signature_v2': false })
  withoutV2 = await strict.client.s3.createKey({})
})

const timeOf = (ms: number) => new Date(ms).toISOString().replace(/[-:]|\.\d+/g, '')
const outcomeOf = ({ status, code }: S3Answer) => (status < 300 ? 'stored' : code)

/** The fields of a form that allows files of 2 to 4 bytes. */
function fieldsOf({ id, secret }: S3Access, version: 2 | 4): Record<string, string> {
  const time = timeOf(Date.now())
  const scope = `${time.slice(0, 8)}/us-east-1/s3/aws4_request`
  const ofV4 = {
    'x-amz-algorithm': 'AWS4-HMAC-SHA256',
    'x-amz-credential': `${id}/${scope}`,
    'x-amz-date': time,
  }
  const names = ['bucket', 'key', ...Object.keys(ofV4)]
  const conditions = [
    ...names.map((name) => ['starts-with', `$${name}`, '']),
    ['content-length-range', 2, 4],
  ]
  const policy = btoa(JSON.stringify({ expiration: '2999-01-01T00:00:00Z', conditions }))
  if (version === 2) return { policy, AWSAccessKeyId: id, signature: signatureV2(secret, policy) }
  const signature = hmac(signingKeyOf(secret, scope), policy).toString('hex')
  return { ...ofV4, policy, 'x-amz-signature': signature }
}

function post({ endpoint }: S3Access, fields: Record<string, string | undefined>, file = 'abc') {
  const parts = Object.entries({ key: 'k', ...fields, file })
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) =>
        `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
    )
  const headers = { 'content-type': 'multipart/form-data; boundary=b' }
  return sendAsIs(`${endpoint}/bucket`, 'POST', headers, `${parts.join('')}--b--\r\n`)
}

function putV2({ endpoint, id, secret }: S3Access, expires = 9_999_999_999) {
  const Signature = signatureV2(secret, `PUT\n\n\n${expires}\n/bucket/k`)
  const query = new URLSearchParams({ AWSAccessKeyId: id, Expires: `${expires}`, Signature })
  return sendAsIs(`${endpoint}/bucket/k?${query}`, 'PUT')
}

test.each<[what: string, put: (access: S3Access) => Promise<S3Answer>]>([
  ['a header', (access) => new S3Client(access).send('PUT', '/bucket/k')],
  ['an address', (access) => sendAsIs(new S3Client(access).presigned('PUT', '/bucket/k'), 'PUT')],
  ['an address of version 2', putV2],
  ['a form', (access) => post(access, fieldsOf(access, 4))],
  ['a form of version 2', (access) => post(access, fieldsOf(access, 2))],
])('a signature in %s needs a key with write access, and its secret', async (_, put) => {
  expect(outcomeOf(await put(key))).toBe('stored')
  expect(outcomeOf(await put({ ...key, secret: readOnly.secret }))).toBe('SignatureDoesNotMatch')
  expect(outcomeOf(await put({ ...key, id: 'UNKNOWN' }))).toBe('InvalidAccessKeyId')
  expect(outcomeOf(await put(readOnly))).toBe('AccessDenied')
})

test('a key can sign for several regions in turn', async () => {
  for (const region of ['here', 'there']) {
    expect(outcomeOf(await new S3Client(key).send('PUT', '/bucket/k', { region }))).toBe('stored')
  }
})

test('nothing is stored without a signature', async () => {
  expect(outcomeOf(await sendAsIs(`${key.endpoint}/bucket/k`, 'PUT'))).toBe('AccessDenied')
  expect(outcomeOf(await post(key, {}))).toBe('AccessDenied')
})

test('an expired URL is rejected', async () => {
  const signedAgo = (ms: number) => {
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - ms)
    const address = new S3Client(key).presigned('PUT', '/bucket/k', { 'X-Amz-Expires': '3600' })
    now.mockRestore()
    return sendAsIs(address, 'PUT')
  }
  expect(outcomeOf(await signedAgo(1_800_000))).toBe('stored')
  expect(outcomeOf(await signedAgo(3_700_000))).toBe('AccessDenied')
  expect(outcomeOf(await putV2(key, 1))).toBe('AccessDenied')
})

test('a node can reject version 2 and still accept version 4', async () => {
  expect(outcomeOf(await putV2(withoutV2))).toBe('InvalidRequest')
  expect(outcomeOf(await post(withoutV2, fieldsOf(withoutV2, 2)))).toBe('InvalidRequest')
  expect(outcomeOf(await post(withoutV2, fieldsOf(withoutV2, 4)))).toBe('NoSuchBucket')
})

test('a form must satisfy its policy and include all signature fields', async () => {
  const fields = fieldsOf(key, 4)
  const outcomes = {
    a: 'EntityTooSmall',
    ab: 'stored',
    abcd: 'stored',
    abcde: 'EntityTooLarge',
  }
  for (const [file, outcome] of Object.entries(outcomes)) {
    expect(outcomeOf(await post(key, fields, file)), file).toBe(outcome)
  }
  expect(outcomeOf(await post(key, { ...fields, acl: 'private' }))).toBe('AccessDenied')
  for (const all of [fields, fieldsOf(key, 2)]) {
    for (const name of Object.keys(all)) {
      expect(outcomeOf(await post(key, { ...all, [name]: undefined })), name).toBe(
        'InvalidArgument',
      )
    }
  }
  for (const name of ['x-amz-algorithm', 'x-amz-date']) {
    expect(outcomeOf(await post(key, { ...fields, [name]: 'x' })), name).toBe('InvalidArgument')
  }
})

test('a body must match the signed MD5', async () => {
  const put = (body: string) => {
    const headers = { 'content-md5': createHash('md5').update('a').digest('base64') }
    return new S3Client(key).send('PUT', '/bucket/k', { body, headers })
  }
  expect([outcomeOf(await put('a')), outcomeOf(await put('b'))]).toEqual(['stored', 'BadDigest'])
})

test('a body must match the checksum in its URL', async () => {
  const address = new S3Client(key).presigned('PUT', '/bucket/k', {
    'x-amz-checksum-sha256': createHash('sha256').update('a').digest('base64'),
  })
  expect(outcomeOf(await sendAsIs(address, 'PUT', {}, 'a'))).toBe('stored')
  expect(outcomeOf(await sendAsIs(address, 'PUT', {}, 'b'))).toBe('BadDigest')
})

test('a file posted in a form is stored', async () => {
  const file = randomBytes(2).toString('hex')
  await post(key, fieldsOf(key, 4), file)
  expect((await new S3Client(key).send('GET', '/bucket/k')).text).toBe(file)
})

test("unsigned requests get only the bucket's public access", async () => {
  const address = `${key.endpoint}/open/k`
  expect(outcomeOf(await sendAsIs(address, 'PUT', {}, 'a'))).toBe('stored')
  expect((await sendAsIs(address, 'GET')).text).toBe('a')
})

test('an upload is rejected if its key is removed before it completes', async () => {
  const own = await client.s3.createKey({})
  const address = new S3Client(own).presigned('PUT', '/bucket/k')
  const headers = { expect: '100-continue', 'content-length': 1 }
  const upload = request(address, { method: 'PUT', headers, agent: false })
  const answering = once(upload, 'response')
  await Promise.race([once(upload, 'continue'), answering])
  await client.s3.removeKey({ id: own.id })
  upload.end('a')
  const [answer] = await answering
  expect(answer.resume().statusCode).toBe(403)
})

test('a short secret from the settings can be guessed only ten times from a known address', async () => {
  const short = { id: 'admin', secret: 'short secret' }
  const { node } = await startPeer('c', {
    's3.access_key': short.id,
    's3.secret_key': short.secret,
  })
  const access = { ...short, endpoint: node.api.url }
  const list = async (secret: string) =>
    (await new S3Client({ ...access, secret }).send('GET', '/')).status
  for (let at = 0; at < 11; at++) expect((await putV2(access, 1)).code).toBe('AccessDenied')
  for (let at = 0; at < 5; at++) expect(await list('guess')).toBe(403)
  expect(await list(short.secret)).toBe(200)
  for (let at = 0; at < 10; at++) expect(await list('guess')).toBe(403)
  expect(await list(short.secret)).not.toBe(200)
})
