/**
 * CORS for buckets: rules that let a bucket's owner control which web pages may access its objects.
 */
import { DpsError } from '../../base/index.js'
import type { BucketSettings } from '../../drive/index.js'
import { elementsOf, textOf, textsOf, type XmlElement } from '../http/xml.js'
import { bucketOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { headerOf, readXml, type S3Request, sendEmpty, sendXml } from './request.js'

type Rule = NonNullable<BucketSettings['cors']>[number]

const RULES_MAX = 100
const METHODS = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD']
/** Matches a valid header name in a CORS rule, where `*` is a wildcard. */
const HEADER = /^[\w!#$%&'*+.^`|~-]+$/
const NOT_ALLOWED =
  "CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec."

/**
 * Implements PutBucketCors, which validates the rules and replaces the bucket's CORS configuration.
 */
export async function putBucketCors(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const body = await readXml(request, 'CORSConfiguration')
  await bucketOf(request)
  const rules = elementsOf(body ?? {}, 'CORSRule').map(ruleIn)
  if (rules.length === 0 || rules.length > RULES_MAX) throw new S3Error('MalformedXML')
  await buckets.set(bucket, { cors: rules }, call.options)
  sendEmpty(request, 200)
}

function ruleIn(element: XmlElement): Rule {
  const [origins, methods, headers, exposed, [maxAge = '']] = [
    'AllowedOrigin',
    'AllowedMethod',
    'AllowedHeader',
    'ExposeHeader',
    'MaxAgeSeconds',
  ].map((name) => textsOf(element, name)) as [string[], string[], string[], string[], string[]]
  const wrong = methods.find((method) => !METHODS.includes(method))
  if (wrong !== undefined) {
    throw new S3Error(
      'InvalidRequest',
      `Found unsupported HTTP method in CORS config. Unsupported method is ${wrong}`,
    )
  }
  const badHeader = [...headers, ...exposed].find((header) => !HEADER.test(header))
  if (badHeader !== undefined) {
    throw new S3Error('InvalidRequest', `AllowedHeader "${badHeader}" contains invalid character.`)
  }
  const isValid = origins.length > 0 && methods.length > 0 && /^(-?\d{1,9})?$/.test(maxAge)
  if (!isValid) throw new S3Error('MalformedXML')
  const several = [...origins, ...headers].find((text) => text.split('*').length > 2)
  if (several !== undefined) {
    const kind = origins.includes(several) ? 'AllowedOrigin' : 'AllowedHeader'
    throw new S3Error('InvalidRequest', `${kind} "${several}" can not have more than one wildcard.`)
  }
  const maxAgeSeconds = maxAge === '' ? {} : { maxAgeSeconds: Number(maxAge) }
  const id = textOf(element, 'ID')
  return { ...(id && { id }), origins, methods, headers, exposed, ...maxAgeSeconds }
}

/** Implements GetBucketCors. It fails with NoSuchCORSConfiguration if the bucket has no rules. */
export async function getBucketCors(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  const { cors } = await buckets.settings(bucket, call.options)
  if (cors === undefined) throw new S3Error('NoSuchCORSConfiguration')
  const CORSRule = cors.map(({ id, origins, methods, headers, exposed, maxAgeSeconds }) => ({
    ID: id,
    AllowedOrigin: origins,
    AllowedMethod: methods,
    AllowedHeader: headers,
    ExposeHeader: exposed,
    MaxAgeSeconds: maxAgeSeconds,
  }))
  sendXml(request, 'CORSConfiguration', { CORSRule })
}

/** Implements DeleteBucketCors, which removes all CORS rules from the bucket. */
export async function deleteBucketCors(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  await buckets.set(bucket, { cors: undefined }, call.options)
  sendEmpty(request, 204)
}

/** Handles a CORS preflight request by checking it against the bucket's rules. */
export async function preflight(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  if (!headerOf(request, 'origin')) {
    throw new S3Error('BadRequest', 'Insufficient information. Origin request header needed.')
  }
  const method = headerOf(request, 'access-control-request-method') ?? ''
  if (!METHODS.includes(method)) {
    throw new S3Error('BadRequest', `Invalid Access-Control-Request-Method: ${method}`)
  }
  const headers = wantedHeaders(request)
  if (!(await allowOrigin(request, method, headers))) {
    // Preflight requests are unauthenticated, so a missing bucket gets the same response as a
    // bucket without rules.
    const { cors } = await buckets.settings(bucket, call.options).catch(noSettings)
    throw new S3Error('AccessForbidden', cors && NOT_ALLOWED)
  }
  const { response } = request.http
  if (headers.length > 0) response.setHeader('access-control-allow-headers', headers.join(', '))
  sendEmpty(request, 200)
}

/**
 * Returns the lower-case header names from `Access-Control-Request-Headers`.
 * @throws S3Error if a name contains an invalid character
 */
function wantedHeaders(request: S3Request): string[] {
  const bytes = Buffer.from(headerOf(request, 'access-control-request-headers') ?? '', 'latin1')
  const names = bytes
    .toString()
    .split(',')
    .filter((name) => name.trim() !== '')
  const wrong = names.find((name) => !HEADER.test(name.trim()))
  if (wrong === undefined) return names.map((name) => name.trim().toLowerCase())
  throw new S3Error(
    'BadRequest',
    `Access-Control-Request-Headers "${wrong}" contains invalid character.`,
  )
}

/**
 * Sets the CORS response headers if one of the bucket's rules matches the request. Returns whether
 * a rule matched.
 * @param headers the names of the headers that the page wants to send
 */
export async function allowOrigin(
  request: Pick<S3Request, 'buckets' | 'bucket' | 'call' | 'http'>,
  method: string,
  headers: readonly string[] = [],
): Promise<boolean> {
  const { buckets, bucket, call, http } = request
  const origin = headerOf(request, 'origin')
  if (origin === undefined || bucket === '') return false
  const { cors = [] } = await buckets.settings(bucket, call.options).catch(noSettings)
  const rule = cors.find(
    (each) =>
      each.methods.includes(method) &&
      each.origins.some((pattern) => matches(pattern, origin)) &&
      headers.every((name) => each.headers.some((pattern) => matches(pattern.toLowerCase(), name))),
  )
  if (rule === undefined) return false
  const { response } = http
  const isForAll = rule.origins.includes('*')
  response.setHeader('access-control-allow-origin', isForAll ? '*' : origin)
  response.setHeader('access-control-allow-credentials', `${!isForAll}`)
  response.setHeader('access-control-allow-methods', rule.methods.join(', '))
  response.setHeader(
    'vary',
    'Origin, Access-Control-Request-Headers, Access-Control-Request-Method',
  )
  // Always expose the ETag, because a page can't complete a multipart upload without it.
  const hasEtag = rule.exposed.some((name) => name.toLowerCase() === 'etag')
  response.setHeader(
    'access-control-expose-headers',
    [...rule.exposed, ...(hasEtag ? [] : ['ETag'])].join(', '),
  )
  if (rule.maxAgeSeconds !== undefined) {
    response.setHeader('access-control-max-age', rule.maxAgeSeconds)
  }
  return true
}

/**
 * Treats a missing bucket as one without settings. The operation itself reports that the bucket is
 * missing.
 */
function noSettings(error: unknown): BucketSettings {
  if (error instanceof DpsError && error.code === 'NOT_FOUND') return {}
  throw error
}

/** Checks whether `text` matches `pattern`, which may contain one `*` wildcard. */
function matches(pattern: string, text: string): boolean {
  const [start = '', end] = pattern.split('*')
  if (end === undefined) return pattern === text
  return text.length >= start.length + end.length && text.startsWith(start) && text.endsWith(end)
}
