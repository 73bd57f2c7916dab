/** Which web pages may use the objects of a bucket, as its owner has set it (CORS). */
import { DpsError } from '../../base/index.js'
import type { BucketSettings } from '../../drive/index.js'
import { elementsOf, textOf, textsOf, type XmlElement } from '../http/xml.js'
import { bucketOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { headerOf, readXml, type S3Request, sendEmpty, sendXml } from './request.js'

type Rule = NonNullable<BucketSettings['cors']>[number]

const RULES_MAX = 100
const METHODS = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD']
/** A `*` in it is a wildcard. */
const HEADER = /^[\w!#$%&'*+.^`|~-]+$/
const NOT_ALLOWED =
  "CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec."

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

export async function deleteBucketCors(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  await buckets.set(bucket, { cors: undefined }, call.options)
  sendEmpty(request, 204)
}

/** Answers a browser that asks whether a web page may send a request. */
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
    // Anybody may ask, so a missing bucket gets the same answer as one without rules.
    const { cors } = await buckets.settings(bucket, call.options).catch(noSettings)
    throw new S3Error('AccessForbidden', cors && NOT_ALLOWED)
  }
  const { response } = request.http
  if (headers.length > 0) response.setHeader('access-control-allow-headers', headers.join(', '))
  sendEmpty(request, 200)
}

/** The headers that a web page wants to send, in lower case. @throws S3Error */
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
 * Lets the web page that has sent a request read the answer, if the settings of the bucket allow it.
 * @param headers that the page wants to send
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
  // A page can't upload in parts without it.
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

/** A missing bucket is reported by the operation itself. */
function noSettings(error: unknown): BucketSettings {
  if (error instanceof DpsError && error.code === 'NOT_FOUND') return {}
  throw error
}

/** @param pattern may contain one `*` */
function matches(pattern: string, text: string): boolean {
  const [start = '', end] = pattern.split('*')
  if (end === undefined) return pattern === text
  return text.length >= start.length + end.length && text.startsWith(start) && text.endsWith(end)
}
