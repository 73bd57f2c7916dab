/**
 * Signature version 4, with the examples that AWS publishes
 * (docs.aws.amazon.com/AmazonS3/latest/API).
 */
import { createHash, randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import { HashPool } from '../../../src/content/index.js'
import { type ChecksumName, checksumOf } from '../../../src/gateway/s3/checksums.js'
import { ChunkedBody } from '../../../src/gateway/s3/chunked-body.js'
import { claimOf } from '../../../src/gateway/s3/claim.js'
import { type BodySigning, ObjectBody } from '../../../src/gateway/s3/object-body.js'
import { checksumOfParts } from '../../../src/gateway/s3/part-checksums.js'
import {
  canonicalRequest,
  isSigned,
  type SignedRequest,
  signingKeyOf,
  verify,
} from '../../../src/gateway/s3/signature.js'

const SECRET = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY'
const NOW = Date.UTC(2013, 4, 24, 0, 1)
const EMPTY = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'
const TIME = '20130524T000000Z'

function signed(
  method: string,
  url: string,
  headers: Record<string, string>,
  signature: string,
): SignedRequest {
  const [path = '', search = ''] = url.split('?')
  const all = {
    host: 'examplebucket.s3.amazonaws.com',
    'x-amz-content-sha256': EMPTY,
    'x-amz-date': TIME,
    ...headers,
  }
  const names = Object.keys(all).sort().join(';')
  const authorization = `AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders=${names},Signature=${signature}`
  return { method, path, search, headers: { ...all, authorization } }
}

function check(request: SignedRequest, nowMs = NOW, secret = SECRET): void {
  const claim = claimOf(request)
  verify(request, claim, signingKeyOf(secret, claim.scope), nowMs)
}

const GET = signed(
  'GET',
  '/test.txt',
  { range: 'bytes=0-9' },
  'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41',
)

const PRESIGNED: SignedRequest = {
  method: 'GET',
  path: '/test.txt',
  search:
    'X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404',
  headers: { host: 'examplebucket.s3.amazonaws.com' },
}

describe("AWS's examples are valid", () => {
  const examples: [what: string, request: SignedRequest][] = [
    ['GET Object', GET],
    [
      'PUT Object',
      signed(
        'PUT',
        '/test%24file.text',
        {
          date: 'Fri, 24 May 2013 00:00:00 GMT',
          'x-amz-storage-class': 'REDUCED_REDUNDANCY',
          'x-amz-content-sha256':
            '44ce7dd67c959e0d3524ffac1771dfbba87d2b6b4b4e99e42034a8b803f8b072',
        },
        '98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd',
      ),
    ],
    [
      'GET Bucket Lifecycle',
      signed(
        'GET',
        '/?lifecycle',
        {},
        'fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543',
      ),
    ],
    [
      'GET Bucket (List Objects)',
      signed(
        'GET',
        '/?max-keys=2&prefix=J',
        {},
        '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7',
      ),
    ],
    ['a presigned address', PRESIGNED],
  ]
  test.each(examples)('%s', (_, request) => check(request))
})

test.each<[what: string, code: string, attempt: () => void]>([
  ['another path', 'SignatureDoesNotMatch', () => check({ ...GET, path: '/other.txt' })],
  ['another secret', 'SignatureDoesNotMatch', () => check(GET, NOW, 'guessed')],
  ['an old request', 'RequestTimeTooSkewed', () => check(GET, NOW + 3_600_000)],
  [
    'a header that was added',
    'AccessDenied',
    () => check({ ...GET, headers: { ...GET.headers, 'x-amz-acl': 'public-read' } }),
  ],
])('%s is rejected', (_, s3Code, attempt) => {
  expect(attempt).toThrow(expect.objectContaining({ s3Code }))
})

/** The code of the error, or `valid`. */
function outcomeOf(request: SignedRequest, nowMs = NOW): string {
  try {
    check(request, nowMs)
    return 'valid'
  } catch (error) {
    return (error as { s3Code: string }).s3Code
  }
}

const SIGNED_MS = Date.UTC(2013, 4, 24)
const SKEW_MS = 15 * 60_000
const withHeaders = (headers: SignedRequest['headers'], request = GET) => ({
  ...request,
  headers: { ...request.headers, ...headers },
})

test('a request is valid for 15 minutes before and after its timestamp', () => {
  for (const sign of [1, -1]) {
    expect(outcomeOf(GET, SIGNED_MS + sign * SKEW_MS)).toBe('valid')
    expect(outcomeOf(GET, SIGNED_MS + sign * (SKEW_MS + 1))).toBe('RequestTimeTooSkewed')
  }
})

test('a presigned URL works from 15 minutes before its timestamp until it expires', () => {
  const at = (ms: number) => outcomeOf(PRESIGNED, SIGNED_MS + ms)
  expect([at(-SKEW_MS - 1), at(-SKEW_MS)]).toEqual(['RequestTimeTooSkewed', 'valid'])
  expect([at(86_400_000), at(86_400_001)]).toEqual(['valid', 'AccessDenied'])
})

test.each<[what: string, request: SignedRequest, outcome: string]>([
  ['another method', { ...GET, method: 'DELETE' }, 'SignatureDoesNotMatch'],
  ['another parameter', { ...GET, search: 'acl' }, 'SignatureDoesNotMatch'],
  ['a wrong escape', { ...GET, path: '/%' }, 'InvalidURI'],
  ['another range', withHeaders({ range: 'bytes=0-' }), 'SignatureDoesNotMatch'],
  ['another host', withHeaders({ host: 'other' }), 'SignatureDoesNotMatch'],
  ['no hash', withHeaders({ 'x-amz-content-sha256': undefined }), 'InvalidRequest'],
  ['no time', withHeaders({ 'x-amz-date': undefined }), 'AccessDenied'],
  ['text after its time', withHeaders({ 'x-amz-date': `${TIME}1` }), 'AccessDenied'],
  ['other unsigned headers', withHeaders({ 'x-forwarded-host': 'a' }), 'valid'],
  ['the host of HTTP/2', withHeaders({ host: undefined, ':authority': GET.headers.host }), 'valid'],
  ['no signature', { ...GET, headers: {} }, 'AccessDenied'],
])('a request with %s', (_, request, outcome) => {
  expect(outcomeOf(request)).toBe(outcome)
})

test.each([
  ['=host;range', '=HOST;Range', 'valid'],
  [/,/g, ', ', 'valid'],
  ['=host;', '=', 'AccessDenied'],
  [/.$/, '', 'SignatureDoesNotMatch'],
  ['us-east-1', 'eu-west-1', 'SignatureDoesNotMatch'],
  ['SHA256 ', 'SHA512 ', 'InvalidArgument'],
  [/ .*/, '', 'InvalidArgument'],
  [/$/, ',More=1', 'AuthorizationHeaderMalformed'],
  [/Signature=.*/, 'Signature', 'AuthorizationHeaderMalformed'],
  [/Signature=.*/, 'Signature=', 'AuthorizationHeaderMalformed'],
  ['AKIAIOSFODNN7EXAMPLE', '', 'AuthorizationHeaderMalformed'],
  ['/20130524/', '/20130523/', 'AuthorizationHeaderMalformed'],
  ['/20130524/us-east-1', '/20130523/20130524', 'AuthorizationHeaderMalformed'],
  ['/20130524/', '/201305240/', 'AuthorizationHeaderMalformed'],
  ['/s3/', '/sts/', 'AuthorizationHeaderMalformed'],
  ['aws4_request', 'aws5_request', 'AuthorizationHeaderMalformed'],
  ['aws4_request', 'aws4_request/more', 'AuthorizationHeaderMalformed'],
])('the Authorization header with %s as %j: %s', (old, changed, outcome) => {
  const authorization = `${GET.headers.authorization}`.replace(old, changed)
  expect(outcomeOf(withHeaders({ authorization }))).toBe(outcome)
})

test.each([
  ['86400', '604800', 'SignatureDoesNotMatch'],
  ['86400', '0', 'AccessDenied'],
  ['86400', '604801', 'AuthorizationQueryParametersError'],
  ['86400', '-1', 'AuthorizationQueryParametersError'],
  ['86400', '1e3', 'AuthorizationQueryParametersError'],
  ['&X-Amz-Expires=86400', '', 'AuthorizationQueryParametersError'],
  ['&X-Amz-SignedHeaders=host', '', 'AuthorizationQueryParametersError'],
  ['SHA256', 'SHA512', 'AuthorizationQueryParametersError'],
  ['T000000Z', '', 'AuthorizationQueryParametersError'],
  ['Date=20130524', 'Date=20130525', 'AuthorizationQueryParametersError'],
  ['T000000Z', 'T000001Z', 'SignatureDoesNotMatch'],
  [/$/, '&X-Amz-Security-Token=a', 'InvalidToken'],
  [/$/, '&versionId=1', 'SignatureDoesNotMatch'],
])('a presigned URL with %s as %j: %s', (old, changed, outcome) => {
  expect(outcomeOf({ ...PRESIGNED, search: PRESIGNED.search.replace(old, changed) })).toBe(outcome)
})

test("a request's timestamp may be in the Date header", () => {
  const request = withHeaders({ 'x-amz-date': undefined, date: 'Fri, 24 May 2013 00:00:00 GMT' })
  expect(claimOf(request).time).toBe(TIME)
})

test('the signed text does not depend on how a client encodes its request', () => {
  const request = {
    method: 'GET',
    path: "/a%2fb/(%7E'",
    search: 'b=2&&c=x+y=z&b=1&a&b=3',
    headers: { list: ['1', '2'], spaced: ' a   b ', ':authority': 'h' },
  }
  const signedHeaders = ['list', 'missing', 'spaced']
  expect(canonicalRequest(request, { signedHeaders, payload: 'P' }).split('\n')).toEqual([
    'GET',
    '/a%2Fb/%28~%27',
    'a=&b=1&b=2&b=3&c=x%20y%3Dz',
    'list:1,2',
    'missing:',
    'spaced:a b',
    '',
    'list;missing;spaced',
    'P',
  ])
})

test('only AWS signatures count as signed', () => {
  const bearer = withHeaders({ authorization: 'Bearer AWS' }, PRESIGNED)
  const requests = [GET, PRESIGNED, bearer, { search: 'a=1', headers: {} }]
  expect(requests.map(isSigned)).toEqual([true, true, false, false])
})

describe('a body with signed chunks', () => {
  const headers = {
    host: 's3.amazonaws.com',
    'x-amz-date': TIME,
    'x-amz-storage-class': 'REDUCED_REDUNDANCY',
    'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
    'content-encoding': 'aws-chunked',
    'x-amz-decoded-content-length': '66560',
    'content-length': '66824',
  }
  const seed = '4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9'
  const request = signed('PUT', '/examplebucket/chunkObject.txt', headers, seed)
  const chunk = (size: number, signature: string) =>
    `${size.toString(16)};chunk-signature=${signature}\r\n${'a'.repeat(size)}\r\n`
  const body = Buffer.from(
    chunk(65536, 'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648') +
      chunk(1024, '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497') +
      chunk(0, 'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9'),
  )

  async function read(bytes: Buffer, pieceBytes: number): Promise<number> {
    const claim = claimOf(request)
    const source = async function* () {
      for (let at = 0; at < bytes.length; at += pieceBytes)
        yield bytes.subarray(at, at + pieceBytes)
    }
    const signing = { claim, signingKey: signingKeyOf(SECRET, claim.scope) }
    let size = 0
    for await (const piece of new ChunkedBody(source(), signing)) size += piece.byteLength
    return size
  }

  test("AWS's example is valid, however it is split", async () => {
    check(request)
    expect(body.length).toBe(66824)
    for (const pieceBytes of [7, 1000, 100_000]) expect(await read(body, pieceBytes)).toBe(66560)
  })

  test.each<[what: string, change: (text: string) => string, s3Code: string]>([
    ['without signatures', (text) => text.replace(/;chunk-signature=\w+/g, ''), 'IncompleteBody'],
    [
      'without its first chunk',
      (text) => text.slice(text.indexOf('400;')),
      'SignatureDoesNotMatch',
    ],
    [
      'without its second chunk',
      (text) => text.replace(/400;.*\r\n.*\r\n/, ''),
      'SignatureDoesNotMatch',
    ],
    ['without its last chunk', (text) => text.replace(/\n0;.*/s, '\n'), 'IncompleteBody'],
    [
      'with a chunk after a small one',
      (text) => text.replace('\n0;', '\n1;'),
      'InvalidChunkSizeError',
    ],
  ])('the body is rejected %s', async (_, change, s3Code) => {
    await expect(read(Buffer.from(change(`${body}`)), 9999)).rejects.toMatchObject({ s3Code })
  })

  test('a changed or missing byte is detected', async () => {
    const changed = Buffer.from(body)
    changed[70_000 - 4_000] = 98
    await expect(read(changed, 9999)).rejects.toMatchObject({ s3Code: 'SignatureDoesNotMatch' })
    await expect(read(body.subarray(0, 66_000), 9999)).rejects.toMatchObject({
      s3Code: 'IncompleteBody',
    })
  })
})

test("the checksum after signed chunks must have its own signature, as in AWS's example", async () => {
  const scope = `${TIME.slice(0, 8)}/us-east-1/s3/aws4_request`
  const signature = '106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e'
  const signing = {
    claim: { time: TIME, scope, signature },
    signingKey: signingKeyOf(SECRET, scope),
  }
  const chunks = [
    `10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2`,
    'a'.repeat(65536),
    `400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7`,
    'a'.repeat(1024),
    `0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992`,
  ]
  const read = async (...last: string[]) => {
    const source = async function* () {
      yield Buffer.from([...chunks, ...last, '\r\n'].join('\r\n'))
    }
    const body = new ChunkedBody(source(), signing)
    for await (const _ of body);
    return body.trailer?.value
  }
  const sum = 'x-amz-checksum-crc32c:sOO8/Q=='
  const signed =
    'x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435'
  expect(await read(sum, signed)).toBe('sOO8/Q==')
  // As the library of MinIO sends it.
  expect(await read(`${sum}\n`, signed)).toBe('sOO8/Q==')
  await expect(read(sum)).rejects.toMatchObject({ s3Code: 'IncompleteBody' })
  await expect(read(sum.replace('sOO8', 'AAAA'), signed)).rejects.toMatchObject({
    s3Code: 'SignatureDoesNotMatch',
  })
})

test('unsigned chunks may be small, and are coalesced into larger pieces', async () => {
  const lines = Array.from({ length: 1000 }, (_, at) => `line ${at}`.padEnd(10))
  const source = async function* () {
    yield Buffer.from(`${lines.map((line) => `a\r\n${line}\r\n`).join('')}0\r\n\r\n`)
  }
  const pieces: Uint8Array[] = []
  for await (const piece of new ChunkedBody(source(), undefined)) pieces.push(piece)
  expect(Buffer.concat(pieces).toString()).toBe(lines.join(''))
  expect(pieces).toHaveLength(2)
})

async function readUnsigned(...pieces: string[]) {
  const source = async function* () {
    for (const piece of pieces) yield Buffer.from(piece)
  }
  const body = new ChunkedBody(source(), undefined)
  let text = ''
  for await (const piece of body) text += piece
  return { text, trailer: body.trailer }
}

test('a trailer may follow unsigned chunks', async () => {
  expect(await readUnsigned('1\r\n', '', 'a\r\n0\r\nX-Sum : 1 \r\n\r\n')).toEqual({
    text: 'a',
    trailer: { name: 'x-sum', value: '1' },
  })
})

test.each([
  ['a chunk that is longer than it says', ['1\r\nab\r\n0\r\n\r\n'], 'IncompleteBody'],
  ['no size', ['\r\n\r\n0\r\n\r\n'], 'IncompleteBody'],
  ['a size that is no number', ['x0\r\n\r\n'], 'IncompleteBody'],
  ['a signature', [`0;chunk-signature=${EMPTY}\r\n\r\n`], 'IncompleteBody'],
  ['a header without a value', ['0\r\na\r\n\r\n'], 'IncompleteBody'],
  ['text after its header', ['0\r\na:1\r\nb\r\n'], 'IncompleteBody'],
  ['two headers', ['0\r\na:1\r\nb:2\r\n\r\n'], 'MalformedTrailerError'],
  ['a long line', [`0\r\na:${'1'.repeat(4100)}\r\n\r\n`], 'IncompleteBody'],
])('an unsigned body with %s is rejected', async (_, pieces, s3Code) => {
  await expect(readUnsigned(...pieces)).rejects.toMatchObject({ s3Code })
})

test('an unterminated line is not buffered in memory', async () => {
  let pieces = 0
  const source = async function* () {
    while (++pieces < 100) yield Buffer.alloc(1000, '1')
  }
  const reading = new ChunkedBody(source(), undefined)[Symbol.asyncIterator]().next()
  await expect(reading).rejects.toMatchObject({ s3Code: 'IncompleteBody' })
  expect(pieces).toBe(5)
})

test('chunks must add up to the signed length', async () => {
  const signing = { claim: { payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER' } } as BodySigning
  const source = async function* () {
    yield Buffer.from('1\r\na\r\n0\r\n\r\n')
  }
  const headers = { 'x-amz-decoded-content-length': '2' }
  const body = new ObjectBody(source(), headers, { signing, hashes: new HashPool() })
  await expect(buffer(body)).rejects.toMatchObject({ s3Code: 'IncompleteBody' })
})

test('a request without a length has an empty body', async () => {
  const signing = {
    claim: { ...claimOf(GET), payload: 'UNSIGNED-PAYLOAD' },
    signingKey: Buffer.alloc(0),
  }
  const source = async function* (): AsyncGenerator<Uint8Array> {}
  const body = new ObjectBody(source(), {}, { signing, hashes: new HashPool() })
  for await (const _ of body);
  expect([body.sizeBytes, body.md5]).toEqual([0, 'd41d8cd98f00b204e9800998ecf8427e'])
})

test.each([2 ** 20 - 1, 2 ** 20, 7_000_001])('a body of %i bytes is hashed', async (size) => {
  const hashes = new HashPool()
  onTestFinished(() => hashes.close())
  const bytes = randomBytes(size)
  const read = async (payload: string) => {
    const source = async function* () {
      for (let at = 0; at < size; at += 65_536) yield bytes.subarray(at, at + 65_536)
    }
    const signing = { claim: { payload } } as BodySigning
    const body = new ObjectBody(source(), { 'content-length': `${size}` }, { signing, hashes })
    const pieces: Uint8Array[] = []
    for await (const piece of body) pieces.push(piece)
    expect(Buffer.concat(pieces).equals(bytes)).toBe(true)
    return body.md5
  }
  const hexOf = (algorithm: string) => createHash(algorithm).update(bytes).digest('hex')
  expect(await read(hexOf('sha256'))).toBe(hexOf('md5'))
  await expect(read(EMPTY)).rejects.toThrow('x-amz-content-sha256')
})

test.each([
  ['crc32', 'cbf43926'],
  ['crc32c', 'e3069283'],
  ['crc64nvme', 'ae8b14860a799888'],
  ['sha1', 'f7c3bc1d808e04732adf679965ccc34ca7ae3441'],
  ['xxhash64', '8cb841db40e6ae83'],
  ['xxhash3', '72dcb18b67a17dff'],
  ['xxhash128', '33119477ede5dcd5e9716427681d5860'],
] as const)('%s gives the known value for 123456789', async (name, hex) => {
  for (const cut of [0, 1, 8]) {
    const sum = await checksumOf(name)
    sum.update(Buffer.from('123456789').subarray(0, cut))
    sum.update(Buffer.from('123456789').subarray(cut))
    expect(Buffer.from(sum.end(), 'base64').toString('hex')).toBe(hex)
  }
})

test("an object's checksum is derived from the checksums of its parts", async () => {
  const bytes = Buffer.from(Array.from({ length: 3000 }, (_, at) => (at * 7919) % 251))
  const pieces = [bytes.subarray(0, 1000), bytes.subarray(1000, 2000), bytes.subarray(2000)]
  const sumOf = async (algorithm: ChecksumName, piece: Uint8Array) => {
    const sum = await checksumOf(algorithm)
    sum.update(piece)
    return { algorithm, value: sum.end(), isComposite: false }
  }
  for (const algorithm of ['crc32', 'crc32c', 'crc64nvme'] as const) {
    const partOf = async (piece: Buffer) => {
      return { sizeBytes: piece.byteLength, details: { checksum: await sumOf(algorithm, piece) } }
    }
    const parts = await Promise.all([...pieces, Buffer.alloc(0)].map(partOf))
    expect(await checksumOfParts(parts, false)).toEqual(await sumOf(algorithm, bytes))
    expect(await checksumOfParts([...parts, { sizeBytes: 1, details: {} }], false)).toBeUndefined()
  }
})
