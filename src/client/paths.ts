/** Paths of the namespace, and the URLs of a node. */
import { DpsError } from '../base/index.js'

/** Whether `given` is a path of the namespace. `/ipfs/<cid>` is a CID; `//ipfs/<cid>` is a path. */
export function isClusterPath(given: string): boolean {
  return /^(\/(?!ipfs\/[0-9A-Za-z]{40})|s3:\/\/)/.test(given)
}

export function queryOf(parameters: object): URLSearchParams {
  const query = new URLSearchParams()
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined) query.set(name, String(value))
  }
  return query
}

/** Keeps a slash at the end. */
export function pathUrl(path: string, prefix = '/v1/files'): string {
  if (path.startsWith('s3://')) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is in a bucket, not in a folder`, {
      hint: 'use an S3 client for its bytes: dps-node connect rclone',
    })
  }
  const names = path.split('/').filter((name) => name !== '')
  const end = path.endsWith('/') && names.length > 0 ? '/' : ''
  return `${prefix}/${names.map(encodeURIComponent).join('/')}${end}`
}

/** Whether the text is an address like `https://192.168.1.5:4180`, without a path. */
export function isNodeUrl(text: string): boolean {
  return URL.canParse(text) && /^https?:\/\/[^/]+\/?$/.test(text)
}
