/** Helpers for namespace paths and node URLs. */
import { DpsError } from '../base/index.js'

/**
 * Checks whether `given` is a path in the namespace rather than a CID. `/ipfs/<cid>` is a CID,
 * whereas `//ipfs/<cid>` is a path.
 */
export function isClusterPath(given: string): boolean {
  return /^(\/(?!ipfs\/[0-9A-Za-z]{40})|s3:\/\/)/.test(given)
}

/** Converts an object to URL query parameters, omitting undefined values. */
export function queryOf(parameters: object): URLSearchParams {
  const query = new URLSearchParams()
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined) query.set(name, String(value))
  }
  return query
}

/**
 * Returns the percent-encoded URL path for a namespace path, preserving a trailing slash. Throws
 * INVALID_ARGUMENT for an `s3://` path.
 */
export function pathUrl(path: string, prefix = '/v1/files'): string {
  if (path.startsWith('s3://')) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is in a bucket, not in a folder`, {
      hint: 'use an S3 client to read or write it: dps-node connect rclone --path /BUCKET',
    })
  }
  const names = path.split('/').filter((name) => name !== '')
  const end = path.endsWith('/') && names.length > 0 ? '/' : ''
  return `${prefix}/${names.map(encodeURIComponent).join('/')}${end}`
}

/**
 * Checks whether a string is an HTTP or HTTPS URL without a path, such as
 * `https://192.168.1.5:4180`.
 */
export function isNodeUrl(text: string): boolean {
  return URL.canParse(text) && /^https?:\/\/[^/]+\/?$/.test(text)
}
