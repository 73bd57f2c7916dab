/** Normalises the headers of S3 requests to what the client intended. */
import { createHash } from 'node:crypto'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { invalidArgument } from './errors.js'

const AMZ = /^x-amz-/i
/**
 * Matches the headers that a presigned URL with Signature Version 2 can carry as query parameters.
 */
const HOISTED_IN_V2 = /^(x-amz-|content-(type|md5)$)/i
/** Matches the query parameters of a presigned URL that are part of its signature. */
const SIGNING = /^x-amz-(algorithm|credential|date|expires|signedheaders|signature)$/i

/**
 * Joins repeated `x-amz-` headers with `,`, which is the form that was signed. Node.js joins them
 * with `, ` instead.
 */
export function joinRepeated({ headers, rawHeaders }: HttpRequest): void {
  if (2 * Object.keys(headers).length === rawHeaders.length) return
  const values = new Map<string, string[]>()
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at]!.toLowerCase()
    if (AMZ.test(name)) values.set(name, [...(values.get(name) ?? []), rawHeaders[at + 1]!.trim()])
  }
  for (const [name, all] of values) if (all.length > 1) headers[name] = all.join(',')
}

/**
 * Adds the headers that a presigned URL carries as query parameters. It must be called before
 * anything else reads the headers.
 * @throws S3Error if a parameter is not valid as a header
 */
export function addPresigned({ request, query }: HttpCall): void {
  if (query.size === 0) return
  const hoisted = query.has('AWSAccessKeyId') ? HOISTED_IN_V2 : AMZ
  for (const [name, value] of query) {
    if (!hoisted.test(name) || SIGNING.test(name)) continue
    request.headers[name.toLowerCase()] ??= headerValueOf(name, value)
  }
}

/**
 * Converts a query parameter or form field to a header value as Node.js represents it, with one
 * character per UTF-8 byte.
 * @throws S3Error if the name or value is not valid in a header
 */
export function headerValueOf(name: string, text: string): string {
  const value = Buffer.from(text).toString('latin1')
  if (/^[\w!#$%&'*+.^`|~-]+$/.test(name) && /^[\t -~\x80-\xff]*$/.test(value)) return value
  throw invalidArgument(name, text, `${name} contains a character that is not allowed in a header.`)
}

/** The checksums of an empty body, as pairs of parameter name and base64 value. */
const OF_NOTHING = Object.entries({
  crc32: Buffer.alloc(4),
  crc32c: Buffer.alloc(4),
  crc64nvme: Buffer.alloc(8),
  sha1: createHash('sha1').digest(),
  sha256: createHash('sha256').digest(),
}).map(([name, sum]) => [`x-amz-checksum-${name}`, sum.toString('base64')] as const)

/**
 * Removes a placeholder checksum from the headers of a presigned upload. The AWS SDK for JavaScript
 * presigns uploads with the checksum of an empty body, because it doesn't know the real body.
 */
export function dropPlaceholderChecksum({ request: { headers }, query }: HttpCall): void {
  if (query.size === 0) return
  for (const [name, value] of OF_NOTHING) {
    if (query.get(name) !== value || headers[name] !== value) continue
    delete headers[name]
    delete headers['x-amz-sdk-checksum-algorithm']
  }
}
