/**
 * Verifies AWS Signature Version 2 (HMAC-SHA1), from the `Authorization` header or the query
 * string. This signature covers neither the body nor the parameters of a listing. This module is
 * pure. Source: "Signing and authenticating REST requests" in the Amazon S3 User Guide.
 */
import { createHmac } from 'node:crypto'
import { timeOf } from './claim.js'
import { errorWith, invalidArgument, S3Error } from './errors.js'
import { checkTime, constantTimeEqual, type SignedRequest } from './signature.js'
import { SUBRESOURCES } from './unsupported.js'

/** The unverified Signature Version 2 fields of a request. */
export interface ClaimV2 {
  accessKeyId: string
  /** The signature in base64. */
  signature: string
  /**
   * Expiry time of a presigned URL in seconds since the epoch, exactly as it was sent. Undefined
   * for other requests.
   */
  expires?: string
}

/** Matches the query parameters that are signed in addition to the sub-resources. */
const SIGNED_PARAMETERS =
  /^(partNumber|versionId|response-(content-(type|language|disposition|encoding)|expires|cache-control))$/

const isSigned = (name: string) => SUBRESOURCES.has(name) || SIGNED_PARAMETERS.test(name)

/**
 * Extracts the Signature Version 2 fields from a request. Returns undefined if it doesn't use this
 * version.
 * @throws S3Error if the fields are malformed
 */
export function claimOfV2({
  headers: { authorization },
  search,
}: SignedRequest): ClaimV2 | undefined {
  if (typeof authorization === 'string') {
    if (!authorization.startsWith('AWS ')) return undefined
    const [, accessKeyId, signature = ''] = /^AWS ([^\s:]+):(\S+)$/.exec(authorization) ?? []
    if (accessKeyId !== undefined) return { accessKeyId, signature }
    const why = 'AWS authorization header is invalid. Expected AwsAccessKeyId:signature'
    throw invalidArgument('Authorization', authorization, why)
  }
  const query = new URLSearchParams(search)
  if (!query.has('AWSAccessKeyId')) return undefined
  const [accessKeyId, signature, expires] = ['AWSAccessKeyId', 'Signature', 'Expires'].map((name) =>
    query.get(name),
  )
  if (accessKeyId && signature && expires && /^-?\d{1,12}$/.test(expires)) {
    // Some clients don't percent-encode `+` in the base64 signature.
    return { accessKeyId, signature: signature.replaceAll(' ', '+'), expires }
  }
  throw new S3Error(
    'AccessDenied',
    'Query-string authentication requires the parameters Signature, AWSAccessKeyId and Expires, in seconds since the epoch.',
  )
}

/**
 * Verifies the signature and the time of a request.
 *
 * @param request the request with a path-style path, including the headers that a presigned URL
 *   carries as query parameters
 * @throws S3Error if the signature doesn't match, or the request has expired or has a skewed time
 */
export function verifyV2(
  request: SignedRequest,
  { accessKeyId, signature, expires }: ClaimV2,
  secret: string,
  nowMs: number,
): void {
  const { date, 'x-amz-date': amzDate } = request.headers
  if (expires === undefined) checkTime({ time: timeOf(`${amzDate ?? date ?? ''}`) }, nowMs)
  else if (nowMs > Number(expires) * 1000) {
    const Expires = new Date(Number(expires) * 1000).toISOString()
    const fields = { Expires, ServerTime: new Date(nowMs).toISOString() }
    throw new S3Error('AccessDenied', 'Request has expired.', { fields })
  }
  refuseAmbiguous(request.search)
  const time = expires ?? (amzDate === undefined ? `${date}` : '')
  // Clients sign a bucket path with or without a trailing slash, regardless of which form they
  // send.
  const [bucket] = /^\/[^/]+(?=\/?$)/.exec(request.path) ?? []
  const paths = bucket === undefined ? [request.path] : [`${bucket}/`, bucket]
  const texts = paths.map((path) => textToSign({ ...request, path }, time))
  if (texts.some((text) => constantTimeEqual(signatureV2(secret, text), signature))) return
  // Clients often add a `Content-Type` that the signer didn't know about. Returning the string to
  // sign makes that visible.
  throw errorWith('SignatureDoesNotMatch', {
    AWSAccessKeyId: accessKeyId,
    StringToSign: texts[0]!.toString(),
  })
}

/**
 * Rejects a signed parameter whose value looks like another signed parameter. Values are signed
 * unescaped, so the same signature would be valid for two different requests.
 */
function refuseAmbiguous(search: string): void {
  for (const [name, value] of new URLSearchParams(search)) {
    const [, ...further] = value.split('&')
    if (isSigned(name) && further.some((part) => isSigned(part.split('=')[0]!))) {
      throw invalidArgument(name, value, 'This value requires Signature Version 4.')
    }
  }
}

/** Returns the base64 HMAC-SHA1 of `text`, which is its Version 2 signature. */
export function signatureV2(secret: string, text: string | Uint8Array): string {
  return createHmac('sha1', secret).update(text).digest('base64')
}

function textToSign({ method, path, search, headers }: SignedRequest, time: string): Buffer {
  const own = Object.keys(headers)
    .filter((name) => name.startsWith('x-amz-'))
    .sort()
    .map((name) => `${name}:${`${headers[name]}`.trim()}`)
  const lines = [
    method,
    headers['content-md5'] ?? '',
    headers['content-type'] ?? '',
    time,
    ...own,
    path,
  ]
  // Every sub-resource is signed, even those that are newer than this signature version. Otherwise
  // anyone with a presigned URL could add one and select a different operation.
  const parameters = [...new URLSearchParams(search)]
    .filter(([name]) => isSigned(name))
    .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
    .map(([name, value]) => (value === '' ? name : `${name}=${value}`))
  const query = parameters.length === 0 ? '' : `?${parameters.join('&')}`
  // Node.js represents each byte of a header as one character.
  return Buffer.concat([Buffer.from(lines.join('\n'), 'latin1'), Buffer.from(query)])
}
