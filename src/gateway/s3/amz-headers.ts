/** The headers of S3 as programs mean them. */
import { createHash } from 'node:crypto'
import type { HttpCall, HttpRequest } from '../http/http.js'
import { invalidArgument } from './errors.js'

const AMZ = /^x-amz-/i
/** The headers that an address with signature version 2 can have as parameters. */
const HOISTED_IN_V2 = /^(x-amz-|content-(type|md5)$)/i
/** These parameters of a presigned address belong to its signature. */
const SIGNING = /^x-amz-(algorithm|credential|date|expires|signedheaders|signature)$/i

/** Joins repeated headers with `,`, as the signature has them. Node.js does it with `, `. */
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
 * Adds the headers that a presigned address contains as parameters. Call it before anything else looks at the headers.
 * @throws S3Error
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
 * Converts a parameter or a field of a form to a header as Node.js has it: one character for each byte of UTF-8.
 * @throws S3Error if no header can have this name and value
 */
export function headerValueOf(name: string, text: string): string {
  const value = Buffer.from(text).toString('latin1')
  if (/^[\w!#$%&'*+.^`|~-]+$/.test(name) && /^[\t -~\x80-\xff]*$/.test(value)) return value
  throw invalidArgument(name, text, `${name} has a character that a header can't have.`)
}

/** The checksums of no bytes, by their parameters. */
const OF_NOTHING = Object.entries({
  crc32: Buffer.alloc(4),
  crc32c: Buffer.alloc(4),
  crc64nvme: Buffer.alloc(8),
  sha1: createHash('sha1').digest(),
  sha256: createHash('sha256').digest(),
}).map(([name, sum]) => [`x-amz-checksum-${name}`, sum.toString('base64')] as const)

/**
 * The AWS SDK for JavaScript presigns an upload with the checksum of an empty body, because it doesn't have the real
 * one. Removes such a checksum from the headers.
 */
export function dropPlaceholderChecksum({ request: { headers }, query }: HttpCall): void {
  if (query.size === 0) return
  for (const [name, value] of OF_NOTHING) {
    if (query.get(name) !== value || headers[name] !== value) continue
    delete headers[name]
    delete headers['x-amz-sdk-checksum-algorithm']
  }
}
