/** The header `OC-Checksum`, with which rclone and the clients of ownCloud and Nextcloud protect an upload. */
import { createHash } from 'node:crypto'
import { DavError } from './errors.js'
import { type DavRequest, headerOf } from './request.js'

export const CHECKSUM_TYPES = ['SHA256', 'SHA1', 'MD5']

export interface BodyChecksum {
  type: string
  digest: Buffer
}

/** @throws DavError if the request has one that can't be verified */
export function checksumOf(request: DavRequest): BodyChecksum | undefined {
  const header = headerOf(request, 'oc-checksum')
  if (!header) return undefined
  const [, type = '', hex = ''] = /^(\w+):([0-9A-F]+)$/.exec(header.toUpperCase()) ?? []
  if (CHECKSUM_TYPES.includes(type)) return { type, digest: Buffer.from(hex, 'hex') }
  throw new DavError(400, `OC-Checksum can't be ${header.slice(0, 100)}`, {
    hint: `give one of ${CHECKSUM_TYPES.join(', ')}, a colon, and the hash in hexadecimal digits`,
  })
}

/** Passes the bytes on. @throws DavError after the last one, if they have another checksum */
export async function* verified(
  source: AsyncIterable<Uint8Array>,
  { type, digest }: BodyChecksum,
): AsyncGenerator<Uint8Array> {
  const hash = createHash(type)
  for await (const piece of source) {
    hash.update(piece)
    yield piece
  }
  if (hash.digest().equals(digest)) return
  throw new DavError(400, 'the bytes have another checksum than OC-Checksum', {
    hint: 'send the file again',
  })
}
