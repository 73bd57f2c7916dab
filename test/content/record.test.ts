import { crc32c } from '@node-rs/crc32'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  type ChunkKind,
  decodeRecordHeader,
  encodeRecordHeader,
  MAX_CHUNK_BYTES,
  RECORD_HEADER_BYTES,
  type RecordHeader,
  sha256,
} from '../../src/content/index.js'
import { codeOf } from './support.js'

const headers = fc.record<RecordHeader>({
  kind: fc.constantFrom<ChunkKind>('chunk', 'manifest'),
  digest: fc.uint8Array({ minLength: 32, maxLength: 32 }),
  sizeBytes: fc.integer({ min: 0, max: MAX_CHUNK_BYTES }),
  dataCrc: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
})

test('record: golden bytes', () => {
  const bytes = new TextEncoder().encode('123456789')
  const header = encodeRecordHeader({
    kind: 'chunk',
    digest: sha256(bytes),
    sizeBytes: bytes.length,
    dataCrc: crc32c(bytes),
  })
  // e3069283 is the check value of CRC-32C over these nine digits.
  expect(Buffer.from(header).toString('hex')).toBe(
    '0101000000000009' +
      '15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225' +
      'e3069283' +
      'aed07ddd',
  )
})

test('record: a header round-trips', () => {
  fc.assert(
    fc.property(headers, (header) => {
      const bytes = encodeRecordHeader(header)
      expect(bytes.length).toBe(RECORD_HEADER_BYTES)
      expect(decodeRecordHeader(bytes)).toEqual(header)
    }),
  )
})

test('record: any single bit flip or truncation is DATA_LOSS', () => {
  fc.assert(
    fc.property(headers, fc.nat(RECORD_HEADER_BYTES * 8 - 1), (header, bit) => {
      const bytes = encodeRecordHeader(header)
      const flipped = bytes.slice()
      flipped[bit >> 3]! ^= 1 << (bit & 7)
      codeOf(() => decodeRecordHeader(flipped), 'DATA_LOSS')
      codeOf(() => decodeRecordHeader(bytes.subarray(0, bit >> 3)), 'DATA_LOSS')
    }),
    { numRuns: 500 },
  )
})

test('record: an intact header from a newer version is reported as such', () => {
  const digest = sha256(new Uint8Array(0))
  const bytes = encodeRecordHeader({ kind: 'chunk', digest, sizeBytes: 0, dataCrc: 0 })
  const remake = (at: number, value: number) => {
    const other = bytes.slice()
    other[at] = value
    new DataView(other.buffer).setUint32(44, crc32c(other.subarray(0, 44)))
    return other
  }
  for (const newer of [remake(0, 2), remake(3, 1)]) {
    expect(codeOf(() => decodeRecordHeader(newer), 'FAILED_PRECONDITION').hint).toMatch(/version/)
  }
  codeOf(() => decodeRecordHeader(remake(1, 3)), 'DATA_LOSS')
})

test('record: random bytes are rejected and never crash the decoder', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      try {
        decodeRecordHeader(bytes)
        expect.unreachable()
      } catch (error) {
        expect(error).toBeInstanceOf(DpsError)
      }
    }),
    { numRuns: 1000 },
  )
})

test('record: sizes over 4 MiB and digests of the wrong length are rejected', () => {
  const header = { kind: 'chunk' as const, digest: new Uint8Array(32), sizeBytes: 0, dataCrc: 0 }
  const tooLarge = { ...header, sizeBytes: MAX_CHUNK_BYTES + 1 }
  codeOf(() => encodeRecordHeader(tooLarge), 'INVALID_ARGUMENT')
  codeOf(() => encodeRecordHeader({ ...header, digest: new Uint8Array(31) }), 'INVALID_ARGUMENT')
})
