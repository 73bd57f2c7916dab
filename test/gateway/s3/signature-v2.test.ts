/** Signature version 2. Each test writes out the text that a client signs. */
import { createHmac } from 'node:crypto'
import { expect, test } from 'vitest'
import type { SignedRequest } from '../../../src/gateway/s3/signature.js'
import { claimOfV2, verifyV2 } from '../../../src/gateway/s3/signature-v2.js'

const NOW = Date.UTC(2026, 0, 2)
const DATE = new Date(NOW).toUTCString()
const EXPIRES = NOW / 1000 + 60
const sign = (text: string) => createHmac('sha1', 'secret').update(text).digest('base64')

function requestOf(url: string, headers: SignedRequest['headers'] = {}): SignedRequest {
  const [path = '', search = ''] = url.split('?')
  return { method: 'GET', path, search, headers }
}

const signed = (url: string, text: string, headers: SignedRequest['headers'] = {}) =>
  requestOf(url, { date: DATE, authorization: `AWS key:${sign(text)}`, ...headers })

/** The code of the error, or `valid`. */
function outcomeOf(request: SignedRequest, nowMs = NOW): string {
  try {
    const claim = claimOfV2(request)
    if (claim === undefined) return 'another version'
    verifyV2(request, claim, 'secret', nowMs)
    return 'valid'
  } catch (error) {
    return (error as { s3Code: string }).s3Code
  }
}

const PLAIN = `GET\n\n\n${DATE}\n`
const GET = signed('/b/k', `${PLAIN}/b/k`)
const PRESIGNED = `/b/k?AWSAccessKeyId=key&Expires=${EXPIRES}&Signature=${encodeURIComponent(sign(`GET\n\n\n${EXPIRES}\n/b/k`))}`

test.each<[what: string, request: SignedRequest]>([
  ['an object', GET],
  ['a bucket with a slash', signed('/b', `${PLAIN}/b/`)],
  ['a bucket without a slash', signed('/b/', `${PLAIN}/b`)],
  [
    'headers',
    signed('/b/k', `GET\nsum\ntext/plain\n${DATE}\nx-amz-a:1\nx-amz-b:2\n/b/k`, {
      'x-amz-b': ' 2 ',
      'x-amz-a': '1',
      'not-x-amz-c': '3',
      'content-md5': 'sum',
      'content-type': 'text/plain',
    }),
  ],
  [
    'a time in x-amz-date',
    signed('/b/k', `GET\n\n\n\nx-amz-date:${DATE}\n/b/k`, { date: 'old', 'x-amz-date': DATE }),
  ],
  [
    'parameters',
    signed(
      '/b/k?uploadId=u&acl&versionId=v&prefix=a%26acl&xversionId&versionIdx&partNumber=1',
      `${PLAIN}/b/k?acl&partNumber=1&uploadId=u&versionId=v`,
    ),
  ],
  ['a value with an ampersand', signed('/b/k?versionId=a%26b', `${PLAIN}/b/k?versionId=a&b`)],
])('the signature of %s is valid', (_, request) => {
  expect(outcomeOf(request)).toBe('valid')
})

test.each<Partial<SignedRequest>>([
  { method: 'DELETE' },
  { path: '/b/other' },
  { path: '/b/k/' },
  { search: 'acl' },
  { search: 'versionId=1' },
  { search: 'response-content-type=text/html' },
  { headers: { ...GET.headers, 'x-amz-copy-source': '/b/secret' } },
  { headers: { ...GET.headers, 'content-type': 'text/html' } },
])('a signature does not cover %j', (change) => {
  expect(outcomeOf({ ...GET, ...change })).toBe('SignatureDoesNotMatch')
})

test("a bucket's signature differs from that of a key with the same name", () => {
  expect(outcomeOf(signed('/other/b', `${PLAIN}/b`))).toBe('SignatureDoesNotMatch')
})

test('a value must not inject a second signed parameter', () => {
  const request = signed(
    '/b/k?uploadId=u%26x%26versionId=v',
    `${PLAIN}/b/k?uploadId=u&x&versionId=v`,
  )
  expect(outcomeOf(request)).toBe('InvalidArgument')
})

test('a signed request is valid for 15 minutes', () => {
  expect(outcomeOf(GET, NOW + 15 * 60_000)).toBe('valid')
  expect(outcomeOf(GET, NOW + 15 * 60_000 + 1)).toBe('RequestTimeTooSkewed')
  expect(outcomeOf(signed('/b/k', 'GET\n\n\n\n/b/k', { date: undefined }))).toBe('AccessDenied')
})

test('a presigned URL expires at its signed time', () => {
  expect(outcomeOf(requestOf(PRESIGNED), NOW + 60_000)).toBe('valid')
  expect(outcomeOf(requestOf(PRESIGNED), NOW + 60_001)).toBe('AccessDenied')
  const later = PRESIGNED.replace(`${EXPIRES}`, `${EXPIRES + 1}`)
  expect(outcomeOf(requestOf(later))).toBe('SignatureDoesNotMatch')
})

test('a plus sign in a signature need not be encoded', () => {
  const request = requestOf('/b?AWSAccessKeyId=key&Expires=1&Signature=a+b')
  expect(claimOfV2(request)).toEqual({ accessKeyId: 'key', expires: '1', signature: 'a+b' })
})

test.each([
  'AWSAccessKeyId=&Expires=9999999999&Signature=s',
  'AWSAccessKeyId=key&Expires=9999999999',
  'AWSAccessKeyId=key&Signature=s',
  'AWSAccessKeyId=key&Expires=9never&Signature=s',
  'AWSAccessKeyId=key&Expires=never9&Signature=s',
])('the query %s is rejected', (search) => {
  expect(outcomeOf(requestOf(`/b/k?${search}`))).toBe('AccessDenied')
})

test.each([
  [undefined, 'another version'],
  ['AWS4-HMAC-SHA256 AWS key:s', 'another version'],
  ['AWS key', 'InvalidArgument'],
  ['AWS key:s more', 'InvalidArgument'],
  ['AWS AWS key:s', 'InvalidArgument'],
])('the header %j means: %s', (authorization, outcome) => {
  expect(outcomeOf(requestOf('/b/k', { authorization, date: DATE }))).toBe(outcome)
})
