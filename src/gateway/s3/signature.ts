/**
 * Verifies AWS Signature Version 4, from the `Authorization` header or the query string. This
 * module is pure.
 */
import { createHmac, hash, timingSafeEqual } from 'node:crypto'
import { splitOnce } from '../http/split-once.js'
import { errorWith, S3Error } from './errors.js'

export interface SignedRequest {
  method: string
  /** The URL path exactly as it was sent, still percent-encoded. */
  path: string
  /** The query string exactly as it was sent, without the question mark. */
  search: string
  headers: Readonly<Record<string, string | string[] | undefined>>
}

/** The unverified Signature Version 4 fields of a request. */
export interface Claim {
  accessKeyId: string
  /** The credential scope: `<day>/<region>/s3/aws4_request`. */
  scope: string
  signedHeaders: readonly string[]
  signature: string
  /** The request time, such as `20261224T180000Z`. */
  time: string
  /** The SHA-256 of the body in hexadecimal, or a keyword that specifies how the body is signed. */
  payload: string
  /** Lifetime of a presigned URL, in milliseconds from `time`. */
  expiresMs?: number
}

export const ALGORITHM = 'AWS4-HMAC-SHA256'
export const TIME = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/
export const UNSIGNED = 'UNSIGNED-PAYLOAD'
/**
 * Matches a path that consists only of unreserved characters, which clients never percent-encode.
 */
const UNRESERVED = /^[\w/.~-]*$/
/** Maximum allowed clock skew between a client and the cluster. */
const SKEW_MS = 15 * 60_000

/** Checks whether the request carries an AWS signature of either version, without verifying it. */
export function isSigned({ headers, search }: Pick<SignedRequest, 'headers' | 'search'>): boolean {
  const { authorization } = headers
  if (typeof authorization === 'string') return /^AWS/.test(authorization)
  return /(^|&)(X-Amz-(Algorithm|Credential|Signature)|AWSAccessKeyId)=/.test(search)
}

function millisecondsOf(time: string): number {
  const parts = TIME.exec(time)!
  return Date.UTC(+parts[1]!, +parts[2]! - 1, +parts[3]!, +parts[4]!, +parts[5]!, +parts[6]!)
}

/**
 * Derives the signing key for a secret and a credential scope. The key is specific to the scope's
 * day.
 */
export function signingKeyOf(secret: string, scope: string): Buffer {
  let key: Buffer = Buffer.from(`AWS4${secret}`)
  for (const part of scope.split('/')) key = hmac(key, part)
  return key
}

/**
 * Verifies the signature and the time of a request.
 *
 * @param signingKey see {@link signingKeyOf}
 * @throws S3Error if the signature doesn't match, a required header is not signed, or the time is
 *   out of range
 */
export function verify(
  request: SignedRequest,
  claim: Claim,
  signingKey: Uint8Array,
  nowMs: number,
): void {
  const { signature, signedHeaders } = claim
  checkTime(claim, nowMs)
  const unsigned = Object.keys(request.headers).filter(
    (name) => /^(x-amz-|host$|:authority$)/.test(name) && !signedHeaders.includes(plainName(name)),
  )
  if (unsigned.length > 0) {
    throw new S3Error(
      'AccessDenied',
      'There were headers present in the request which were not signed',
      { fields: { HeadersNotSigned: unsigned.join(', ') } },
    )
  }
  const expected = createHmac('sha256', signingKey).update(textToSign(request, claim)).digest('hex')
  if (!constantTimeEqual(expected, signature)) throw new S3Error('SignatureDoesNotMatch')
}

/**
 * Checks a request's time against the allowed clock skew and, for a presigned URL, its expiry.
 * @throws S3Error if the request is too old or too far in the future
 */
export function checkTime(
  { time, expiresMs }: Pick<Claim, 'time' | 'expiresMs'>,
  nowMs: number,
): void {
  const sentMs = millisecondsOf(time)
  if (expiresMs === undefined ? Math.abs(nowMs - sentMs) > SKEW_MS : sentMs - nowMs > SKEW_MS) {
    throw errorWith('RequestTimeTooSkewed', {
      RequestTime: time,
      ServerTime: new Date(nowMs).toISOString(),
      MaxAllowedSkewMilliseconds: SKEW_MS,
    })
  }
  if (expiresMs !== undefined && nowMs > sentMs + expiresMs) {
    const fields = {
      'X-Amz-Expires': expiresMs / 1000,
      Expires: new Date(sentMs + expiresMs).toISOString(),
      ServerTime: new Date(nowMs).toISOString(),
    }
    throw new S3Error('AccessDenied', 'Request has expired.', { fields })
  }
}

function plainName(name: string): string {
  return name === ':authority' ? 'host' : name
}

/** Compares two strings in constant time, provided that they have the same length. */
export function constantTimeEqual(a: string, b: string): boolean {
  const first = Buffer.from(a)
  const second = Buffer.from(b)
  return first.length === second.length && timingSafeEqual(first, second)
}

function textToSign(request: SignedRequest, claim: Claim): string {
  const canonical = canonicalRequest(request, claim)
  // Node.js represents each byte of a header as one character.
  const digest = hash('sha256', Buffer.from(canonical, 'latin1'))
  return `${ALGORITHM}\n${claim.time}\n${claim.scope}\n${digest}`
}

/** Builds the canonical request that Signature Version 4 hashes and signs. */
export function canonicalRequest(
  { method, path, search, headers }: SignedRequest,
  { signedHeaders, payload }: Pick<Claim, 'signedHeaders' | 'payload'>,
): string {
  let fields = ''
  for (const name of signedHeaders) {
    const value = headers[name] ?? (name === 'host' ? headers[':authority'] : undefined) ?? ''
    const text = (Array.isArray(value) ? value.join(',') : value).trim()
    fields += `${name}:${text.includes('  ') ? text.replace(/ +/g, ' ') : text}\n`
  }
  const encodedPath = UNRESERVED.test(path) ? path : path.split('/').map(encodeAgain).join('/')
  const query = search === '' ? '' : canonicalQuery(search)
  return `${method}\n${encodedPath}\n${query}\n${fields}\n${signedHeaders.join(';')}\n${payload}`
}

function canonicalQuery(search: string): string {
  const pairs = search.split('&').filter((pair) => pair !== '')
  return pairs
    .map((pair) => splitOnce(pair.replaceAll('+', '%20'), '='))
    .map(([name, value = '']) => [encodeAgain(name), encodeAgain(value)] as const)
    .filter(([name]) => name !== 'X-Amz-Signature')
    .sort(([a, x], [b, y]) => (a === b ? compare(x, y) : compare(a, b)))
    .map(([name, value]) => `${name}=${value}`)
    .join('&')
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}

/**
 * Re-encodes a URL component in canonical form, because clients escape a different set of
 * characters than the signature requires.
 */
function encodeAgain(text: string): string {
  try {
    return encodeForAws(decodeURIComponent(text))
  } catch (cause) {
    throw new S3Error('InvalidURI', undefined, { cause })
  }
}

/** Percent-encodes every character except `A-Z`, `a-z`, `0-9` and `-_.~`, as AWS requires. */
export function encodeForAws(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  )
}

/** Returns the HMAC-SHA256 of `text`. */
export function hmac(key: Uint8Array, text: string): Buffer {
  return createHmac('sha256', key).update(text).digest()
}
