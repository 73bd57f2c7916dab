// @module-tag slow
/** The S3 service of a whole node. `test/interop/s3.test.ts` has programs of other projects. */
import { createHash, createHmac, randomBytes } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { IncomingMessage, request } from 'node:http'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { beforeAll, describe, expect, test } from 'vitest'
import { joinRepeated } from '../../../src/gateway/s3/amz-headers.js'
import { startPeer, startPeers } from '../../support/nodes.js'
import { S3Client, sendAsIs, valuesOf } from '../../support/s3-client.js'
import { eventually } from '../../support/temp.js'

type Peer = Awaited<ReturnType<typeof startPeer>>
let peer: Peer
let s3: S3Client

async function clientFor(request: { path?: string; readOnly?: boolean } = {}): Promise<S3Client> {
  const { endpoint, id, secret } = await peer.client.s3.createKey(request)
  return new S3Client({ endpoint, id, secret })
}

beforeAll(async () => {
  peer = await startPeer('s3', { 's3.domains': ['example.test', 's3.example.test'] })
  s3 = await clientFor()
})

const encoded = (key: string) => key.split('/').map(encodeURIComponent).join('/')

async function bucketWith(name: string, keys: readonly string[]): Promise<void> {
  expect((await s3.send('PUT', `/${name}`)).status).toBe(200)
  for (const key of keys) {
    const answer = await s3.send('PUT', `/${name}/${encoded(key)}`, { body: key })
    expect([key, answer.status]).toEqual([key, 200])
  }
}

test('small objects that arrive together succeed or fail independently', async () => {
  await bucketWith('together', [])
  const put = (key: string, body: string, headers = {}) =>
    s3.send('PUT', `/together/${key}`, { body, headers })
  const answers = await Promise.all([
    ...Array.from({ length: 30 }, (_, n) => put(`own-${n}`, `body ${n}`)),
    ...Array.from({ length: 10 }, (_, n) => put('one', `winner ${n}`, { 'if-none-match': '*' })),
    put('own-0', 'another', { 'if-match': '"0123"' }),
    put('empty', ''),
    put('large', 'x'.repeat(70_000)),
  ])
  const codes = answers.map(({ status }) => status)
  expect(codes.slice(0, 30)).toEqual(Array(30).fill(200))
  expect(codes.slice(30, 40).sort()).toEqual([200, ...Array(9).fill(412)])
  expect(codes.slice(40)).toEqual([expect.not.toBeOneOf([200]), 200, 200])
  const winner = codes.indexOf(200, 30) - 30
  const get = async (key: string) => (await s3.send('GET', `/together/${key}`)).text
  expect(await get('one')).toBe(`winner ${winner}`)
  for (let n = 1; n < 30; n++) expect(await get(`own-${n}`)).toBe(`body ${n}`)
  expect([await get('empty'), (await get('large')).length]).toEqual(['', 70_000])
})

test('a root entry with an invalid bucket name is not a bucket', async () => {
  await bucketWith('private', ['a'])
  // The path of this key is the beginning of the name under which the root has each bucket.
  const limited = await clientFor({ path: '/s3:' })
  const path = `/${encodeURIComponent('s3://private')}/a`
  for (const method of ['GET', 'HEAD', 'DELETE']) {
    expect([method, (await limited.send(method, path)).status]).toEqual([method, 404])
  }
  expect((await s3.send('GET', '/private/a')).text).toBe('a')
})

describe('a bucket', () => {
  const KEYS = [
    'a',
    'a!',
    'a.b',
    'a//b',
    'a/b',
    'a/c/d',
    'a/c/e',
    'b/',
    'ä',
    '\u{ffff}',
    '\u{1f600}',
  ]

  test('lists all keys in byte order', async () => {
    await bucketWith('keys', KEYS)
    const order = [...KEYS].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
    const list = async (query: string) => {
      const answer = await s3.send('GET', `/keys?list-type=2&encoding-type=url&${query}`)
      return ['Key', 'Prefix'].map((name) => valuesOf(answer, name).map(decodeURIComponent))
    }
    expect((await list(''))[0]).toEqual(order)
    expect(await list('delimiter=%2F')).toEqual([
      order.filter((key) => !key.includes('/')),
      ['', 'a/', 'b/'],
    ])
    expect(await list('delimiter=%2F&prefix=a%2F')).toEqual([['a/b'], ['a/', 'a//', 'a/c/']])
    expect((await list('start-after=a%2Fb'))[0]).toEqual(order.slice(order.indexOf('a/b') + 1))
    for (const key of KEYS) {
      expect((await s3.send('GET', `/keys/${encoded(key)}`)).text).toBe(key)
    }
  })

  test('is listed completely in pages of any size', async () => {
    for (const size of [1, 2, 3]) {
      const found: string[] = []
      for (let token: string | undefined = ''; token !== undefined; ) {
        const after: string = token && `&continuation-token=${token}`
        const query = `list-type=2&delimiter=%2F&max-keys=${size}${after}`
        const answer = await s3.send('GET', `/keys?${query}`)
        found.push(...valuesOf(answer, 'Key'), ...valuesOf(answer, 'Prefix').slice(1))
        token = valuesOf(answer, 'NextContinuationToken')[0]
      }
      expect(found).toHaveLength(8)
      expect(new Set(found).size).toBe(8)
    }
  })

  test('can only be removed when it is empty', async () => {
    await bucketWith('full', ['one', 'two'])
    expect(await s3.send('DELETE', '/full')).toMatchObject({ status: 409, code: 'BucketNotEmpty' })
    const body = '<Delete><Object><Key>one</Key></Object><Object><Key>two</Key></Object></Delete>'
    const deleted = await s3.send('POST', '/full?delete', { body })
    expect(valuesOf(deleted, 'Key')).toEqual(['one', 'two'])
    expect((await s3.send('DELETE', '/full')).status).toBe(204)
    expect(await s3.send('GET', '/full')).toMatchObject({ status: 404, code: 'NoSuchBucket' })
  })
})

test('a folder of the drive is a bucket, and its files are objects', async () => {
  await peer.client.namespace.mkdir({ path: '/drive' })
  await s3.send('PUT', '/drive/a/b.txt', { body: 'one' })
  await s3.send('PUT', '/drive/a.txt', { body: 'two' })
  const { path, sizeBytes } = (await peer.client.namespace.statPath({ path: '/drive/a/b.txt' }))
    .entry!
  expect([path, Number(sizeBytes)]).toEqual(['/drive/a/b.txt', 3])
  expect(valuesOf(await s3.send('GET', '/drive'), 'Key')).toEqual(['a.txt', 'a/b.txt'])
  expect((await s3.send('GET', '/drive/a.txt/')).code).toBe('NoSuchKey')
  await s3.send('DELETE', '/drive/a.txt/')
  expect((await s3.send('GET', '/drive/a.txt')).text).toBe('two')
  expect(await s3.send('PUT', '/drive/a//b', { body: 'x' })).toMatchObject({ status: 400 })
  expect(await s3.send('PUT', '/drive/a.txt/b', { body: 'x' })).toMatchObject({ status: 412 })
})

test('a folder created implicitly by keys disappears with the last key', async () => {
  const { namespace, versions } = peer.client
  await namespace.mkdir({ path: '/implicit/made', parents: true })
  const send = async (method: string, key: string, more = {}) =>
    expect((await s3.send(method, `/implicit/${key}`, more)).code, key).toBe('')
  const folders = async (prefix = '') =>
    valuesOf(await s3.send('GET', `/implicit?delimiter=%2F&prefix=${prefix}`), 'Prefix').slice(1)
  const keys = ['a/b/1', 'a/b/2', 'made/below/1', 'marked/1', 'changed/1']
  for (const key of keys) await send('PUT', key, { body: key })
  await send('PUT', 'large/1', { body: 'x'.repeat(70_000) })
  await send('PUT', 'copied/1', { headers: { 'x-amz-copy-source': 'implicit/a/b/1' } })
  await send('PUT', 'marked/')
  await send('PUT', 'tree/leaf/')
  await namespace.move({ from: '/implicit/changed', to: '/implicit/moved' })
  await send('DELETE', 'a/b/1')
  expect(await folders('a/')).toEqual(['a/b/'])
  for (const key of [
    'large/1',
    'copied/1',
    'tree/leaf/',
    'moved/1',
    'marked/1',
    'made/below/1',
    'a/b/2',
  ]) {
    await send('DELETE', key)
  }
  expect([await folders(), await folders('made/')]).toEqual([['made/', 'marked/', 'moved/'], []])

  for await (const _ of versions.undo({}));
  await versions.restore({ path: '/implicit/a/b/1' })
  await versions.restore({ path: '/implicit/copied/1' })
  expect(valuesOf(await s3.send('GET', '/implicit'), 'Key')).toEqual(['a/b/1', 'a/b/2', 'copied/1'])
})

test('undoing a time range restores keys whose folder was removed and recreated', async () => {
  await peer.client.namespace.mkdir({ path: '/rewound' })
  await s3.send('PUT', '/rewound/a/b/old', { body: 'old' })
  const sinceMs = Date.now() + 1
  await eventually('the clock has moved on', () => Date.now() > sinceMs)
  await s3.send('DELETE', '/rewound/a/b/old')
  await s3.send('PUT', '/rewound/a/b/new', { body: 'new' })
  for await (const _ of peer.client.versions.undo({ path: '/rewound', sinceMs }));
  expect(valuesOf(await s3.send('GET', '/rewound'), 'Key')).toEqual(['a/b/old'])
})

test('undo continues after a folder has disappeared, and a folder remains when a file is moved out', async () => {
  const { namespace, versions } = peer.client
  const undo = async (path: string) => {
    for await (const _ of versions.undo({ path }));
  }
  await namespace.mkdir({ path: '/undone' })
  for (const body of ['one', 'two']) await s3.send('PUT', '/undone/d/x', { body })
  await s3.send('DELETE', '/undone/d/x')
  for (const text of ['two', 'one']) {
    await undo('/undone')
    expect((await s3.send('GET', '/undone/d/x')).text).toBe(text)
  }

  for (const key of ['moved', 'last']) await s3.send('PUT', `/undone/e/${key}`, { body: key })
  await namespace.move({ from: '/undone/e/moved', to: '/undone/moved' })
  await s3.send('DELETE', '/undone/e/last')
  await undo('/undone/moved')
  expect((await s3.send('GET', '/undone/e/moved')).text).toBe('moved')
})

test('parts are combined into one object, with the ETag that AWS would give it', async () => {
  await bucketWith('parts', [])
  const [id] = valuesOf(await s3.send('POST', '/parts/big?uploads'), 'UploadId')
  const parts = [randomBytes(5 * 1024 * 1024), randomBytes(100)]
  const etags: string[] = []
  for (const [i, body] of parts.entries()) {
    const query = `uploadId=${id}&partNumber=${i + 1}`
    etags.push((await s3.send('PUT', `/parts/big?${query}`, { body })).headers.get('etag')!)
  }
  const list = (numbers: number[]) =>
    numbers.map((n) => `<Part><PartNumber>${n}</PartNumber><ETag>${etags[n - 1]}</ETag></Part>`)
  const complete = (numbers: number[]) =>
    s3.send('POST', `/parts/big?uploadId=${id}`, {
      body: `<CompleteMultipartUpload>${list(numbers).join('')}</CompleteMultipartUpload>`,
    })
  expect((await complete([2, 1])).code).toBe('InvalidPartOrder')
  expect((await s3.send('GET', '/parts/big')).code).toBe('NoSuchKey')
  const completed = await complete([1, 2])
  expect(completed.status).toBe(200)
  const md5 = (bytes: Uint8Array) => createHash('md5').update(bytes).digest()
  const got = await s3.send('HEAD', '/parts/big')
  expect(got.headers.get('etag')).toBe(`"${md5(Buffer.concat(parts.map(md5))).toString('hex')}-2"`)
  expect(got.headers.get('content-length')).toBe(String(5 * 1024 * 1024 + 100))
  const second = await s3.send('HEAD', '/parts/big?partNumber=2')
  expect(second.headers.get('content-range')).toBe('bytes 5242880-5242979/5242980')
  expect((await s3.send('HEAD', '/parts/big?partNumber=3')).status).toBe(416)
  // A program that got no answer asks again.
  expect((await complete([1, 2])).text).toBe(completed.text)
  await s3.send('PUT', '/parts/big', { body: 'newer' })
  expect((await complete([1, 2])).code).toBe('NoSuchUpload')
  expect((await s3.send('GET', '/parts/big')).text).toBe('newer')
})

test('unfinished uploads are listed like keys, and are deleted with their bucket', async () => {
  await bucketWith('uploads', [])
  for (const key of ['b/2', 'a', 'b/1', 'c']) await s3.send('POST', `/uploads/${key}?uploads`)
  const list = async (query: string) => {
    const answer = await s3.send('GET', `/uploads?uploads&${query}`)
    return ['Key', 'Prefix', 'NextKeyMarker'].map((name) => valuesOf(answer, name))
  }
  expect(await list('delimiter=%2F')).toEqual([['a', 'c'], ['', 'b/'], []])
  expect(await list('delimiter=%2F&max-uploads=2')).toEqual([['a'], ['', 'b/'], ['b/']])
  expect(await list('delimiter=%2F&key-marker=b%2F')).toEqual([['c'], [''], []])
  expect((await list('prefix=b%2F&delimiter=%2F'))[0]).toEqual(['b/1', 'b/2'])
  expect((await s3.send('DELETE', '/uploads')).status).toBe(204)
  await bucketWith('uploads', [])
  expect((await list(''))[0]).toEqual([])
})

test('copies and parts have the checksum that the client asks for', async () => {
  await bucketWith('sums', ['a'])
  const sha256 = createHash('sha256').update('a').digest('base64')
  const source = { 'x-amz-copy-source': 'sums/a' }
  const headers = { ...source, 'x-amz-checksum-algorithm': 'SHA256' }
  const copied = await s3.send('PUT', '/sums/b', { headers })
  expect(valuesOf(copied, 'ChecksumSHA256')).toEqual([sha256])
  const mode = { headers: { 'x-amz-checksum-mode': 'ENABLED' } }
  const part = await s3.send('HEAD', '/sums/b?partNumber=1', mode)
  expect(part.headers.get('x-amz-checksum-sha256')).toBe(sha256)

  const wanted = { headers: { 'x-amz-checksum-algorithm': 'SHA256' } }
  const [id] = valuesOf(await s3.send('POST', '/sums/c?uploads', wanted), 'UploadId')
  const target = `/sums/c?uploadId=${id}&partNumber`
  await s3.send('PUT', `${target}=1`, { headers: source })
  expect((await s3.send('PUT', `${target}=2`, { body: 'a' })).code).toBe('InvalidRequest')
  await s3.send('PUT', `${target}=2`, { body: 'a', headers: { 'x-amz-checksum-sha256': sha256 } })
  const parts = await s3.send('GET', `/sums/c?uploadId=${id}`)
  expect(valuesOf(parts, 'ChecksumSHA256')).toEqual([sha256, sha256])
})

test('large objects are copied in parts, and their checksum is verified at the end', async () => {
  await bucketWith('copies', [])
  const bytes = randomBytes(5 * 1024 * 1024 + 1000)
  await s3.send('PUT', '/copies/from', { body: bytes })
  const crc = (piece: Uint8Array) => {
    const value = Buffer.alloc(4)
    value.writeUInt32BE(crc32(piece))
    return value.toString('base64')
  }
  const [id] = valuesOf(await s3.send('POST', '/copies/to?uploads'), 'UploadId')
  const cut = 5 * 1024 * 1024
  const range = {
    'x-amz-copy-source': 'copies/from',
    'x-amz-copy-source-range': `bytes=0-${cut - 1}`,
  }
  const first = await s3.send('PUT', `/copies/to?partNumber=1&uploadId=${id}`, { headers: range })
  expect(first.status).toBe(200)
  const put = (number: number, body: Uint8Array) => {
    const headers = { 'x-amz-checksum-crc32': crc(body) }
    return s3.send('PUT', `/copies/to?partNumber=${number}&uploadId=${id}`, { body, headers })
  }
  await put(2, bytes.subarray(cut))
  const complete = async (checksum: string) => {
    const list = await s3.send('GET', `/copies/to?uploadId=${id}`)
    const parts = valuesOf(list, 'ETag').map((etag, at) => {
      return `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`
    })
    const body = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`
    const headers = { 'x-amz-checksum-crc32': checksum }
    return s3.send('POST', `/copies/to?uploadId=${id}`, { body, headers })
  }
  expect((await complete(crc(bytes))).code).toBe('InvalidRequest')
  await put(1, bytes.subarray(0, cut))
  expect((await complete(crc(bytes.subarray(1)))).code).toBe('BadDigest')
  expect(valuesOf(await complete(crc(bytes)), 'ChecksumCRC32')).toEqual([crc(bytes)])
  const headers = { 'x-amz-checksum-mode': 'ENABLED' }
  const got = await s3.send('HEAD', '/copies/to', { headers })
  expect(got.headers.get('x-amz-checksum-crc32')).toBe(crc(bytes))

  const last = await s3.send('GET', '/copies/to?partNumber=2', { headers })
  expect(last.headers.get('x-amz-checksum-crc32')).toBe(crc(bytes.subarray(cut)))
  const page = async (more: Record<string, string>) => {
    const headers = { 'x-amz-object-attributes': 'ObjectParts', ...more }
    const answer = await s3.send('GET', '/copies/to?attributes', { headers })
    const names = ['PartsCount', 'IsTruncated', 'PartNumber', 'Size', 'ChecksumCRC32']
    return names.flatMap((name) => valuesOf(answer, name))
  }
  expect(await page({ 'x-amz-max-parts': '1' })).toEqual([
    '2',
    'true',
    '1',
    `${cut}`,
    crc(bytes.subarray(0, cut)),
  ])
  expect(await page({ 'x-amz-part-number-marker': '1' })).toEqual([
    '2',
    'false',
    '2',
    '1000',
    crc(bytes.subarray(cut)),
  ])
})

test('a whole object and an earlier version become parts, with their checksums', async () => {
  await bucketWith('sources', [])
  const enabled = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
  await s3.send('PUT', '/sources?versioning', { body: enabled })
  const put = async (body: Buffer) => {
    const headers = { 'x-amz-checksum-sha1': createHash('sha1').update(body).digest('base64') }
    return (await s3.send('PUT', '/sources/a', { body, headers })).headers.get('x-amz-version-id')
  }
  const [earlier, current] = [Buffer.from('earlier'), randomBytes(5 * 1024 * 1024 + 1)]
  const sources = ['sources/a', `sources/a?versionId=${await put(earlier)}`]
  await put(current)
  const sha1 = { 'x-amz-checksum-algorithm': 'SHA1' }
  const [id] = valuesOf(await s3.send('POST', '/sources/b?uploads', { headers: sha1 }), 'UploadId')
  let parts = ''
  for (const [at, source] of sources.entries()) {
    const headers = { 'x-amz-copy-source': source }
    const copied = await s3.send('PUT', `/sources/b?partNumber=${at + 1}&uploadId=${id}`, {
      headers,
    })
    const sums = copied.text.match(/<(ETag|ChecksumSHA1)>.*<\/\1>/g)?.join('')
    parts += `<Part><PartNumber>${at + 1}</PartNumber>${sums}</Part>`
  }
  const body = `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`
  expect((await s3.send('POST', `/sources/b?uploadId=${id}`, { body })).code).toBe('')
  const { bytes } = await s3.send('GET', '/sources/b')
  expect(bytes.equals(Buffer.concat([current, earlier]))).toBe(true)
})

test('an upload that cannot succeed is rejected before its body is sent', async () => {
  await bucketWith('expecting', ['there'])
  const attempt = (url: string, more = {}) =>
    new Promise<[status: number | undefined, wasSent: boolean]>((resolve, reject) => {
      const headers = { expect: '100-continue', 'content-length': 4, ...more }
      const put = request(url, { method: 'PUT', headers, agent: false })
      put.on('continue', () => put.end('body')).on('error', reject)
      put.on('response', ({ statusCode }) => {
        resolve([statusCode, put.writableEnded])
        put.destroy()
      })
    })
  const to = (target: string) => s3.presigned('PUT', target)
  expect(await attempt(to('/expecting/new'))).toEqual([200, true])
  expect(await attempt(to('/expecting/new').replace('/new', '/other'))).toEqual([403, false])
  expect(await attempt(to('/no-such-bucket/new'))).toEqual([404, false])
  expect(await attempt(to('/expecting/there'), { 'if-match': '"0"' })).toEqual([412, false])
})

test('a bucket keeps the tags that it was created with until they are removed', async () => {
  const tags = '<Tags><Tag><Key>team</Key><Value>blue</Value></Tag></Tags>'
  const body = `<CreateBucketConfiguration>${tags}</CreateBucketConfiguration>`
  await s3.send('PUT', '/tagged', { body })
  expect(valuesOf(await s3.send('GET', '/tagged?tagging'), 'Value')).toEqual(['blue'])
  await s3.send('DELETE', '/tagged?tagging')
  expect((await s3.send('GET', '/tagged?tagging')).code).toBe('NoSuchTagSet')
})

test('exactly one of many concurrent create-if-absent requests succeeds', async () => {
  await bucketWith('locks', [])
  const headers = { 'if-none-match': '*' }
  const attempts = Array.from({ length: 20 }, (_, n) =>
    s3.send('PUT', '/locks/lock', { body: `${n}`, headers }),
  )
  const statuses = (await Promise.all(attempts)).map(({ status }) => status)
  expect(statuses.sort()).toEqual([200, ...Array(19).fill(412)])
})

test('a key grants no more access than it declares', async () => {
  await bucketWith('shared', ['in/a', 'out'])
  const inside = await clientFor({ path: '/shared/in' })
  expect((await inside.send('GET', '/shared/in/a')).text).toBe('in/a')
  expect((await inside.send('GET', '/shared?prefix=in%2F')).status).toBe(200)
  const body = '<Delete><Object><Key>out</Key></Object></Delete>'
  for (const answer of [
    await inside.send('GET', '/shared/out'),
    await inside.send('GET', '/shared'),
    await inside.send('POST', '/shared?delete', { body }),
    await inside.send('PUT', '/shared/in/b', { headers: { 'x-amz-copy-source': '/shared/out' } }),
    await (await clientFor({ readOnly: true })).send('PUT', '/shared/out', { body: 'x' }),
  ]) {
    expect(answer).toMatchObject({ status: 403, code: 'AccessDenied' })
  }
})

test("a key's secret is not in any file on the node, even after a history block is written", async () => {
  const { id, secret } = await peer.client.s3.createKey({})
  await peer.client.history.seal({})
  const entries = await readdir(peer.dataDir, { recursive: true, withFileTypes: true })
  const paths = entries
    .filter((each) => each.isFile())
    .map((each) => join(each.parentPath, each.name))
  // LevelDB may delete a file meanwhile.
  const files = await Promise.all(paths.map((path) => readFile(path).catch(() => Buffer.alloc(0))))
  const isStored = (bytes: string | Buffer) => files.some((file) => file.includes(bytes))
  expect([id, secret, Buffer.from(secret, 'base64url')].map(isStored)).toEqual([true, false, false])
})

test('a presigned URL can contain headers, and grants no more access than its key', async () => {
  await bucketWith('signed', ['in/a', 'out'])
  const read = await fetch(s3.presigned('GET', '/signed/out', { 'X-Amz-Checksum-Mode': 'ENABLED' }))
  expect(await read.text()).toBe('out')
  const inside = await clientFor({ path: '/signed/in' })
  const [id] = valuesOf(await inside.send('POST', '/signed/in/b?uploads'), 'UploadId')
  const part = `/signed/in/b?partNumber=1&uploadId=${id}`
  const copy = (source: string) =>
    fetch(inside.presigned('PUT', part, { 'X-Amz-Copy-Source': source }), { method: 'PUT' })
  expect((await copy('signed/in/a')).status).toBe(200)
  expect((await copy('signed/out')).status).toBe(403)
})

test('an unsigned header cannot select the operation', async () => {
  await bucketWith('chosen', ['a'])
  const answer = await fetch(s3.presigned('GET', '/chosen/a'), { headers: { tagging: '1' } })
  expect(await answer.text()).toBe('a')
})

test('only the origins that a bucket lists may use it', async () => {
  await bucketWith('pages', ['a'])
  const names = {
    AllowedOrigin: 'https://*.example.org',
    AllowedMethod: 'GET',
    AllowedHeader: 'x-a*',
  }
  const fields = Object.entries(names).map(([name, text]) => `<${name}>${text}</${name}>`)
  const body = `<CORSConfiguration><CORSRule>${fields.join('')}</CORSRule></CORSConfiguration>`
  expect((await s3.send('PUT', '/pages?cors', { body })).status).toBe(200)
  expect(valuesOf(await s3.send('GET', '/pages?cors'), 'AllowedOrigin')).toEqual([
    names.AllowedOrigin,
  ])
  const address = s3.presigned('GET', '/pages/a')
  const ask = async (method: string, origin: string, wanted = 'GET') => {
    const headers = { origin, 'access-control-request-method': wanted }
    const answer = await fetch(address, { method, headers })
    await answer.text()
    return [answer.status, answer.headers.get('access-control-allow-origin')]
  }
  const page = 'https://app.example.org'
  expect(await ask('OPTIONS', page)).toEqual([200, page])
  expect(await ask('GET', page)).toEqual([200, page])
  expect(await ask('OPTIONS', page, 'PUT')).toEqual([403, null])
  expect(await ask('OPTIONS', 'https://example.com')).toEqual([403, null])
  expect(await ask('GET', 'https://example.com')).toEqual([200, null])
  expect((await s3.send('DELETE', '/pages?cors')).status).toBe(204)
  expect((await s3.send('GET', '/pages?cors')).code).toBe('NoSuchCORSConfiguration')
  expect(await ask('OPTIONS', page)).toEqual([403, null])
})

test('repeated headers are combined into one value', async () => {
  const request = new IncomingMessage(new Socket())
  request.headers = { 'x-amz-object-attributes': 'ETag, ObjectSize', accept: 'a, b' }
  const name = 'X-Amz-Object-Attributes'
  request.rawHeaders = [name, 'ETag', 'accept', 'a', name, ' ObjectSize', 'accept', 'b']
  joinRepeated(request)
  expect(request.headers).toEqual({ 'x-amz-object-attributes': 'ETag,ObjectSize', accept: 'a, b' })
})

describe('two nodes of a cluster', () => {
  let id: string
  let here: S3Client
  let there: S3Client
  let second: Peer
  beforeAll(async () => {
    const [first, other] = await startPeers(2)
    second = other!
    const key = await first!.client.s3.createKey({})
    id = key.id
    here = new S3Client({ endpoint: key.endpoint, id, secret: key.secret })
    there = new S3Client({ endpoint: second.node.api.url, id, secret: key.secret })
    expect((await there.send('PUT', '/everywhere')).status).toBe(200)
  })

  test('have the same objects', async () => {
    expect((await here.send('PUT', '/everywhere/a', { body: 'text' })).status).toBe(200)
    expect((await there.send('GET', '/everywhere/a')).text).toBe('text')
  })

  test('agree on which of them wins a create-if-absent', async () => {
    const headers = { 'if-none-match': '*' }
    const attempts = [here, there, here, there].map((s3, n) =>
      s3.send('PUT', '/everywhere/lock', { body: `${n}`, headers }),
    )
    const statuses = (await Promise.all(attempts)).map(({ status }) => status)
    expect(statuses.sort()).toEqual([200, 412, 412, 412])
  })

  test('each accept parts of the same upload', async () => {
    const [upload] = valuesOf(await here.send('POST', '/everywhere/big?uploads'), 'UploadId')
    const bodies = ['a'.repeat(5 * 1024 * 1024), 'b']
    const parts: string[] = []
    for (const [i, s3] of [here, there].entries()) {
      const target = `/everywhere/big?uploadId=${upload}&partNumber=${i + 1}`
      const etag = (await s3.send('PUT', target, { body: bodies[i]! })).headers.get('etag')
      parts.push(`<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`)
    }
    const body = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`
    const done = await there.send('POST', `/everywhere/big?uploadId=${upload}`, { body })
    expect(done.status).toBe(200)
    expect((await here.send('GET', '/everywhere/big')).text === bodies.join('')).toBe(true)
  })

  test('reject a key after one of them has removed it', async () => {
    await second.client.s3.removeKey({ id })
    await eventually('the other node refuses the key', async () => {
      return (await here.send('GET', '/everywhere/a')).code === 'InvalidAccessKeyId'
    })
  })
})

test('clients are told that buckets have no versions and no settings', async () => {
  await bucketWith('plain', ['a'])
  expect(valuesOf(await s3.send('GET', '/plain?versions'), 'VersionId')).toEqual(['null'])
  expect((await s3.send('GET', '/plain?versioning')).status).toBe(200)
  expect(valuesOf(await s3.send('GET', '/plain/a?acl'), 'Type')).toEqual(['CanonicalUser'])
  expect((await s3.send('GET', '/plain?cors')).code).toBe('NoSuchCORSConfiguration')
  expect((await s3.send('GET', '/plain/a?versionId=7')).code).toBe('NoSuchVersion')
  expect((await s3.send('DELETE', '/plain/a?versionId=null')).status).toBe(204)
})

test('headers and parameters that new SDKs add are ignored', async () => {
  await bucketWith('lenient', ['a'])
  const headers = { 'x-amz-api-version': '2006-03-01', 'x-amz-not-invented-yet': '1' }
  expect((await s3.send('PUT', '/lenient/b', { body: 'x', headers })).status).toBe(200)
  expect((await s3.send('GET', '/lenient/b?new=1', { headers })).text).toBe('x')
  const listing = await s3.send('GET', '/lenient?list-type=2&metadata=true', { headers })
  expect(valuesOf(listing, 'Key')).toEqual(['a', 'b'])
})

test('a request is rejected if ignoring part of it would break a guarantee', async () => {
  await bucketWith('strict', ['a'])
  const before = (await s3.send('GET', '/strict/a')).text
  const put = (name: string, value: string) =>
    s3.send('PUT', '/strict/a', { body: 'new', headers: { [name]: value } })
  for (const answer of [
    await put('x-amz-server-side-encryption', 'AES256'),
    await put('x-amz-server-side-encryption-customer-algorithm', 'AES256'),
    await put('x-amz-grant-read', 'id=1'),
    await put('x-amz-acl', 'authenticated-read'),
    await put('x-amz-write-offset-bytes', '1'),
    await put('x-amz-if-match-size', '7'),
    await put('x-amz-meta-snowball-auto-extract', 'true'),
    await s3.send('PUT', '/strict/a?new=1', { body: 'new' }),
    await s3.send('DELETE', '/strict/a?new=1'),
    await s3.send('GET', '/strict?replication'),
    await s3.send('GET', '/strict/a?torrent'),
  ]) {
    expect(answer).toMatchObject({ status: 501, code: 'NotImplemented' })
  }
  expect((await s3.send('GET', '/strict/a')).text).toBe(before)
})

test('objects are served sandboxed, regardless of their content type', async () => {
  await bucketWith('types', [])
  const policyFor = async (type: string) => {
    await s3.send('PUT', '/types/a', { body: 'x', headers: { 'content-type': type } })
    return (await s3.send('GET', '/types/a')).headers.get('content-security-policy')
  }
  for (const type of ['text/html', 'text/plain', 'application/x-new', 'application/pdf; a=b']) {
    expect(await policyFor(type), type).toMatch(/^sandbox; default-src 'none'/)
  }
  expect(await policyFor('video/mp4')).toMatch(/^sandbox allow-same-origin; default-src 'none'/)
})

describe('a virtual-hosted URL', () => {
  beforeAll(async () => {
    await bucketWith('in.host', [])
    await bucketWith('bystander', ['a'])
  })
  const put = (host: string) => s3.send('PUT', '/bystander/a', { body: 'new', host })

  test('has the bucket name before the longest configured domain', async () => {
    const host = 'In.Host.s3.example.test:9000'
    expect((await put(host)).status).toBe(200)
    expect(valuesOf(await s3.send('GET', '/', { host }), 'Key')).toEqual(['bystander/a'])
    expect((await s3.send('GET', '/bystander/a', { host: 's3.example.test' })).text).toBe('a')
    expect((await s3.send('PUT', '/', { host: 'by-host.example.test' })).status).toBe(200)
    expect((await s3.send('HEAD', '/by-host')).status).toBe(200)
    const limited = await clientFor({ path: '/bystander' })
    expect((await limited.send('GET', '/bystander/a', { host })).code).toBe('AccessDenied')
  })

  test('is rejected with a hint if its domain is not configured', async () => {
    for (const host of ['missing.localhost:1', 'missing.127.0.0.1', 'in.host.unknown.test']) {
      const answer = await put(host)
      expect(answer, host).toMatchObject({ status: 400, code: 'InvalidRequest' })
      expect(answer.text).toContain('s3.domains')
    }
    for (const host of ['dps:9000', 'storage.unknown.test', 'bystander.unknown.test', '[::1]:1']) {
      expect((await s3.send('GET', '/bystander/a', { host })).text, host).toBe('a')
    }
  })
})

test("a response without the object's bytes has no checksum, and an error has no encoding", async () => {
  await bucketWith('bodiless', [])
  const headers = { 'x-amz-checksum-crc32': 'NhCmhg==', 'content-encoding': 'identity, x' }
  const etag = (await s3.send('PUT', '/bodiless/a', { body: 'hello', headers })).headers.get('etag')
  const get = async (query: string, more = {}) => {
    const sent = { headers: { 'x-amz-checksum-mode': 'ENABLED', ...more } }
    const answer = await s3.send('GET', `/bodiless/a${query}`, sent)
    return [answer.status, ...Object.keys(headers).map((name) => answer.headers.get(name))]
  }
  expect(await get('')).toEqual([200, 'NhCmhg==', 'identity, x'])
  expect(await get('', { 'if-none-match': etag })).toEqual([304, null, 'identity, x'])
  expect(await get('', { range: 'bytes=9-' })).toEqual([416, null, null])
  expect(await get('?partNumber=2')).toEqual([416, null, null])
})

test('an upload presigned by the JavaScript SDK accepts any body', async () => {
  await bucketWith('presigned', [])
  const put = async (target: string, sum: string, more = {}) => {
    const parameters = {
      'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD',
      'x-amz-checksum-crc32': sum,
      'x-amz-sdk-checksum-algorithm': 'CRC32',
      'x-id': 'PutObject',
      ...more,
    }
    return (await sendAsIs(s3.presigned('PUT', target, parameters), 'PUT', {}, 'hello')).code
  }
  expect(await put('/presigned/a', 'AAAAAA==', { 'x-amz-meta-price': '5 €' })).toBe('')
  const { text, headers } = await s3.send('GET', '/presigned/a')
  const price = Buffer.from(headers.get('x-amz-meta-price')!, 'latin1').toString()
  expect([text, price]).toEqual(['hello', '5 €'])
  expect(await put('/presigned/a', 'AAAAAQ==')).toBe('BadDigest')
  expect(await put('/presigned/a', 'AAAAAA==', { 'x-amz-meta-a': 'b\nc' })).toBe('InvalidArgument')
  const wanted = { headers: { 'x-amz-checksum-algorithm': 'CRC32' } }
  const [id] = valuesOf(await s3.send('POST', '/presigned/b?uploads', wanted), 'UploadId')
  expect(await put(`/presigned/b?uploadId=${id}&partNumber=1`, 'AAAAAA==')).toBe('')
})

test("a presigned upload may pass its object's headers as query parameters", async () => {
  await bucketWith('hoisted', [])
  for (const name of ['response-content-type', 'Cache-Control', 'Content-Disposition']) {
    const address = s3.presigned('PUT', '/hoisted/a', { [name]: 'value' })
    expect((await sendAsIs(address, 'PUT', {}, name)).status, name).toBe(200)
  }
})

test('a storage class is stored and returned', async () => {
  await bucketWith('classes', [])
  const as = (name: string) => ({ headers: { 'x-amz-storage-class': name } })
  expect((await s3.send('PUT', '/classes/a', as('WARM'))).code).toBe('InvalidStorageClass')
  await s3.send('PUT', '/classes/a', as('STANDARD_IA'))
  await s3.send('PUT', '/classes/b', { headers: { 'x-amz-copy-source': 'classes/a' } })
  await s3.send('POST', '/classes/c?uploads', as('GLACIER'))
  const listed = async (query: string) =>
    valuesOf(await s3.send('GET', `/classes?${query}`), 'StorageClass')
  expect(await listed('list-type=2')).toEqual(['STANDARD_IA', 'STANDARD'])
  expect(await listed('versions')).toEqual(['STANDARD_IA', 'STANDARD'])
  expect(await listed('uploads')).toEqual(['GLACIER'])
  const { headers } = await s3.send('HEAD', '/classes/a')
  expect(headers.get('x-amz-storage-class')).toBe('STANDARD_IA')
})

test('every request for server-side encryption gets a hint on what to disable', async () => {
  await bucketWith('plaintext', [])
  const headers = { 'x-amz-server-side-encryption': 'AES256' }
  for (const { code, text } of [
    await s3.send('PUT', '/plaintext/a', { headers }),
    await s3.send('POST', '/plaintext/a?uploads', { headers }),
    await s3.send('PUT', '/plaintext?encryption'),
  ]) {
    expect([code, text]).toEqual(['NotImplemented', expect.stringContaining('encrypt = false')])
  }
})

describe('signature version 2', () => {
  type Key = { endpoint: string; id: string; secret: string }
  const sign = ({ secret }: Key, text: string) =>
    createHmac('sha1', secret).update(text).digest('base64')
  const expires = Math.floor(Date.now() / 1000) + 86_400
  const presigned = (key: Key, method: string, path: string, until = expires) => {
    const Signature = sign(key, `${method}\n\n\n${until}\n${path}`)
    const query = new URLSearchParams({ AWSAccessKeyId: key.id, Signature, Expires: `${until}` })
    return `${key.endpoint}${path}?${query}`
  }
  const post = async (key: Key, change = {}) => {
    const expiration = new Date(expires * 1000).toISOString()
    const conditions = [{ bucket: 'old' }, { key: 'form' }]
    const policy = Buffer.from(JSON.stringify({ expiration, conditions })).toString('base64')
    const fields = { key: 'form', AWSAccessKeyId: key.id, policy, signature: sign(key, policy) }
    const body = new FormData()
    for (const [name, value] of Object.entries({ ...fields, ...change })) body.set(name, value)
    body.set('file', new Blob(['posted']), 'a')
    const answer = await fetch(`${key.endpoint}/old`, { method: 'POST', body })
    return /<Code>(\w+)/.exec(await answer.text())?.[1] ?? answer.status
  }
  let key: Key
  beforeAll(async () => {
    await bucketWith('old', ['secret'])
    key = await peer.client.s3.createKey({ path: '/old' })
  })

  test('works in a header, even with a virtual-hosted URL', async () => {
    const put = async (date: string) => {
      const text = `PUT\n\ntext/plain\n${date}\nx-amz-meta-a:1\nx-amz-meta-b:2\n/old/a%20b`
      const headers = {
        host: 'old.example.test',
        date,
        'content-type': 'text/plain',
        'x-amz-meta-b': '2',
        'x-amz-meta-a': '1',
        authorization: `AWS ${key.id}:${sign(key, text)}`,
      }
      return (await sendAsIs(`${key.endpoint}/a%20b`, 'PUT', headers, 'text')).code
    }
    expect(await put(new Date(Date.now() - 3_600_000).toUTCString())).toBe('RequestTimeTooSkewed')
    expect(await put(new Date().toUTCString())).toBe('')
    expect((await s3.send('GET', '/old/a%20b')).text).toBe('text')
  })

  test('lets a URL do only what was signed', async () => {
    const address = presigned(key, 'PUT', '/old/up')
    expect((await sendAsIs(address, 'PUT', {}, 'sent')).status).toBe(200)
    for (const answer of [
      await sendAsIs(address, 'DELETE'),
      await sendAsIs(address.replace('/up', '/secret'), 'PUT'),
      await sendAsIs(address, 'PUT', { 'x-amz-copy-source': 'old/secret' }),
      await sendAsIs(`${address}&X-Amz-Copy-Source=old/secret`, 'PUT'),
      await sendAsIs(`${address}&content-type=text/html`, 'PUT'),
      await sendAsIs(`${address}&legal-hold`, 'PUT'),
    ]) {
      expect(answer.code).toBe('SignatureDoesNotMatch')
    }
    expect((await sendAsIs(presigned(key, 'GET', '/old/up'), 'GET')).text).toBe('sent')
    expect((await sendAsIs(presigned(key, 'GET', '/old/up', 1), 'GET')).text).toContain('expired')
    expect((await sendAsIs(presigned(key, 'GET', '/other/a'), 'GET')).code).toBe('AccessDenied')
  })

  test('rejects a value that injects another signed parameter', async () => {
    const address = `${presigned(key, 'GET', '/old/up')}&response-content-type=a%26response-expires`
    expect((await sendAsIs(address, 'GET')).code).toBe('InvalidArgument')
  })

  test('works in a form', async () => {
    expect(await post(key, { signature: sign(key, 'other') })).toBe('SignatureDoesNotMatch')
    expect(await post(key, { key: 'secret' })).toBe('AccessDenied')
    expect(await post(key)).toBe(204)
    expect((await s3.send('GET', '/old/form')).text).toBe('posted')
  })

  test('can be disabled', async () => {
    const strict = await startPeer('strict', { 's3.signature_v2': false })
    const own = await strict.client.s3.createKey({})
    expect((await sendAsIs(presigned(own, 'GET', '/'), 'GET')).text).toContain('s3.signature_v2')
    expect(await post(own)).toBe('InvalidRequest')
  })
})
