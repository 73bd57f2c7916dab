/** The checksums that S3 clients can send with an object. */
import { createHash } from 'node:crypto'
import { createCRC64, createXXHash3, createXXHash64, createXXHash128 } from 'hash-wasm'
import { crc32, crc32c } from '../../base/index.js'
import type { ObjectDetails } from '../../drive/index.js'
import type { XmlFields } from '../http/xml.js'
import { S3Error } from './errors.js'

const CHECKSUM_BYTES = {
  crc32: 4,
  crc32c: 4,
  crc64nvme: 8,
  sha1: 20,
  sha256: 32,
  sha512: 64,
  md5: 16,
  xxhash64: 8,
  xxhash3: 8,
  xxhash128: 16,
}
export type ChecksumName = keyof typeof CHECKSUM_BYTES
const CHECKSUMS = Object.keys(CHECKSUM_BYTES) as readonly ChecksumName[]
export const CHECKSUM_HEADER = /^x-amz-checksum-(?!algorithm$|type$|mode$)(.+)$/

export interface Checksum {
  update(bytes: Uint8Array): void
  /** Returns the checksum in base64. It must be called only once. */
  end(): string
}

/** Checks whether `name` is the lower-case name of a supported checksum algorithm. */
export function isChecksum(name: string): name is ChecksumName {
  return CHECKSUMS.includes(name as ChecksumName)
}

/** The CRC-64/NVME polynomial in bit-reversed form. */
const NVME = '9a6c9329ac4bc9b5'
const IN_WASM = {
  crc64nvme: () => createCRC64(NVME),
  xxhash64: createXXHash64,
  xxhash3: createXXHash3,
  xxhash128: createXXHash128,
}

/** Creates an incremental checksum for the given algorithm. */
export async function checksumOf(name: ChecksumName): Promise<Checksum> {
  if (name in IN_WASM) {
    const hash = await IN_WASM[name as keyof typeof IN_WASM]()
    return {
      update: (bytes) => void hash.update(bytes),
      end: () => Buffer.from(hash.digest('binary')).toString('base64'),
    }
  }
  if (name !== 'crc32' && name !== 'crc32c') {
    const hash = createHash(name)
    return { update: (bytes) => hash.update(bytes), end: () => hash.digest('base64') }
  }
  const add = name === 'crc32' ? crc32 : crc32c
  let sum = 0
  return {
    update: (bytes) => {
      sum = add(bytes, sum)
    },
    end: () => {
      const bytes = Buffer.alloc(4)
      bytes.writeUInt32BE(sum)
      return bytes.toString('base64')
    },
  }
}

/** Returns the XML elements that represent a checksum in a response. */
export function checksumFields(checksum: ObjectDetails['checksum']): XmlFields {
  if (checksum === undefined) return {}
  return {
    [`Checksum${checksum.algorithm.toUpperCase()}`]: checksum.value,
    ChecksumType: checksum.isComposite ? 'COMPOSITE' : 'FULL_OBJECT',
  }
}

/**
 * Returns the XML elements for a checksum in a listing, which includes the algorithm and type but
 * not the value.
 */
export function listedChecksum(checksum: ObjectDetails['checksum']): XmlFields {
  if (checksum === undefined) return {}
  const { ChecksumType } = checksumFields(checksum)
  return { ChecksumAlgorithm: checksum.algorithm.toUpperCase(), ChecksumType }
}

/**
 * Parses the name of a checksum algorithm, ignoring case.
 * @throws S3Error if the algorithm is not supported
 */
export function checksumNamed(name: string | undefined): ChecksumName | undefined {
  const algorithm = name?.toLowerCase()
  if (algorithm === undefined || isChecksum(algorithm)) return algorithm
  const known = CHECKSUMS.map((each) => each.toUpperCase()).sort()
  throw new S3Error(
    'InvalidRequest',
    `Checksum algorithm provided is unsupported. Please try again with any of the valid types: [${known.join(', ')}]`,
  )
}

/** Checks whether the text is valid base64 for a checksum of the given algorithm. */
export function isWellFormed(algorithm: ChecksumName, text: string): boolean {
  const bytes = Buffer.from(text, 'base64')
  return bytes.length === CHECKSUM_BYTES[algorithm] && bytes.toString('base64') === text
}

/** Returns the names of the request headers that contain a checksum. */
export function checksumHeadersIn(headers: object): string[] {
  return Object.keys(headers).filter((name) => CHECKSUM_HEADER.test(name))
}

/**
 * Returns the algorithm of the only checksum header in the list, or undefined if the list is empty.
 * @throws S3Error if there is more than one header, or its algorithm is unknown
 */
export function algorithmOfHeaders([header, second]: readonly string[]): ChecksumName | undefined {
  if (second !== undefined) {
    throw new S3Error(
      'InvalidRequest',
      'Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.',
    )
  }
  if (header === undefined) return undefined
  const algorithm = CHECKSUM_HEADER.exec(header)?.[1] ?? ''
  if (isChecksum(algorithm)) return algorithm
  throw new S3Error(
    'InvalidRequest',
    'The algorithm type you specified in x-amz-checksum- header is invalid.',
  )
}

/** Creates the BadDigest error for a checksum mismatch. */
export function wrongChecksum(algorithm: string): S3Error {
  const name = algorithm.toUpperCase()
  return new S3Error(
    'BadDigest',
    `The ${name} you specified did not match the calculated checksum.`,
  )
}
