/**
 * Encodes and decodes the header of a stored chunk. Every read checks the data's CRC, which is
 * fast. The sha2-256 is checked during verification and by receiving peers.
 */

import { crc32c, DpsError } from '../base/index.js'
import { MAX_CHUNK_BYTES } from './chunking.js'
import { type ChunkKind, DIGEST_BYTES, type Digest } from './cid.js'

export const RECORD_HEADER_BYTES = 48
const RECORD_VERSION = 1

const KIND_BYTE: Record<ChunkKind, number> = { chunk: 1, manifest: 2 }
const AT_KIND = 1
const AT_FLAGS = 2
const AT_LENGTH = 4
const AT_DIGEST = 8
const AT_DATA_CRC = 40
const AT_HEADER_CRC = 44

export interface RecordHeader {
  kind: ChunkKind
  digest: Digest
  /** Length, in bytes, of the data that follows the header. */
  sizeBytes: number
  /** CRC-32 of the data that follows the header. The header's own checksum is a CRC-32C. */
  dataCrc: number
}

/**
 * Encodes the 48-byte header that precedes a stored chunk. See
 * docs/internals/formats.md#chunk-records.
 *
 * @param header the buffer to write the header into
 * @throws INVALID_ARGUMENT if the chunk exceeds 4 MiB or the digest is not 32 bytes long
 */
export function encodeRecordHeader(
  { kind, digest, sizeBytes, dataCrc }: RecordHeader,
  header: Uint8Array = new Uint8Array(RECORD_HEADER_BYTES),
): Uint8Array {
  if (sizeBytes > MAX_CHUNK_BYTES) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a chunk of ${sizeBytes} bytes exceeds the limit of 4 MiB`,
    )
  }
  if (digest.length !== DIGEST_BYTES) {
    throw new DpsError('INVALID_ARGUMENT', `a digest must be 32 bytes long, got ${digest.length}`)
  }
  const view = new DataView(header.buffer, header.byteOffset, RECORD_HEADER_BYTES)
  header[0] = RECORD_VERSION
  header[AT_KIND] = KIND_BYTE[kind]
  view.setUint16(AT_FLAGS, 0)
  view.setUint32(AT_LENGTH, sizeBytes)
  header.set(digest, AT_DIGEST)
  view.setUint32(AT_DATA_CRC, dataCrc)
  view.setUint32(AT_HEADER_CRC, crc32c(header.subarray(0, AT_HEADER_CRC)))
  return header
}

/**
 * Decodes the header of a stored chunk. It verifies the header's CRC, but not the CRC of the data.
 * The returned digest is a view of `header`.
 *
 * @throws DATA_LOSS if the header is corrupt, FAILED_PRECONDITION if it is intact but from a newer
 *   version
 */
export function decodeRecordHeader(header: Uint8Array): RecordHeader {
  if (header.length < RECORD_HEADER_BYTES) {
    throw corrupt(`the header is truncated (${header.length} bytes)`)
  }
  const view = new DataView(header.buffer, header.byteOffset, RECORD_HEADER_BYTES)
  if (view.getUint32(AT_HEADER_CRC) !== crc32c(header.subarray(0, AT_HEADER_CRC))) {
    throw corrupt('the header does not match its CRC')
  }
  if (header[0] !== RECORD_VERSION || view.getUint16(AT_FLAGS) !== 0) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `unsupported chunk record (version ${header[0]}, flags ${view.getUint16(AT_FLAGS)})`,
      { hint: 'use the dps-node version that wrote it, or a newer one' },
    )
  }
  const kind = header[AT_KIND]
  if (kind !== KIND_BYTE.chunk && kind !== KIND_BYTE.manifest) {
    throw corrupt(`kind ${kind} is unknown`)
  }
  return {
    kind: kind === KIND_BYTE.chunk ? 'chunk' : 'manifest',
    digest: header.subarray(AT_DIGEST, AT_DIGEST + DIGEST_BYTES),
    sizeBytes: view.getUint32(AT_LENGTH),
    dataCrc: view.getUint32(AT_DATA_CRC),
  }
}

function corrupt(why: string): DpsError {
  return new DpsError('DATA_LOSS', `chunk record damaged: ${why}`)
}
