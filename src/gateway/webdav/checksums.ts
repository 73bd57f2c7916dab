/**
 * Handles the `OC-Checksum` header, which rclone and the ownCloud and Nextcloud clients use to
 * protect the integrity of an upload.
 */
import { createHash } from 'node:crypto'
import { hashing, UPLOAD_HASH_TYPES } from '../../drive/index.js'
import { DavError } from './errors.js'
import { type DavRequest, headerOf } from './request.js'

export interface BodyChecksum {
  type: string
  digest: Buffer
}

/**
 * Parses the request's `OC-Checksum` header, if present.
 * @throws DavError if it is malformed or uses an unsupported algorithm
 */
export function checksumOf(request: DavRequest): BodyChecksum | undefined {
  const header = headerOf(request, 'oc-checksum')
  if (!header) return undefined
  const [, type = '', hex = ''] = /^(\w+):([0-9A-F]+)$/.exec(header.toUpperCase()) ?? []
  if (UPLOAD_HASH_TYPES.includes(type)) return { type, digest: Buffer.from(hex, 'hex') }
  throw new DavError(400, `invalid OC-Checksum: ${header.slice(0, 100)}`, {
    hint: `use one of ${UPLOAD_HASH_TYPES.join(', ')}, followed by a colon and the hash in hexadecimal`,
  })
}

/**
 * Passes the data through while verifying its checksum.
 * @throws DavError after the last piece if the checksum doesn't match
 */
export async function* verified(
  source: AsyncIterable<Uint8Array>,
  checksum: BodyChecksum,
): AsyncGenerator<Uint8Array> {
  const hash = createHash(checksum.type)
  yield* hashing(source, [hash])
  checkDigest(hash.digest(), checksum)
}

/**
 * Compares a computed digest with the checksum that the client sent.
 * @throws DavError if they differ
 */
export function checkDigest(digest: Buffer, checksum: BodyChecksum): void {
  if (digest.equals(checksum.digest)) return
  throw new DavError(400, 'the uploaded data does not match OC-Checksum', {
    hint: 'upload the file again',
  })
}
