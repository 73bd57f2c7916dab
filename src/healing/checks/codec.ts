/** Encodes and decodes the messages of `protos/dps/durability/v1/checks.proto`. */

import type { CID } from 'multiformats/cid'
import { DpsError, decodeMessage, wireBytes } from '../../base/index.js'
import { cidOfBytes, DIGEST_BYTES, type Digest, MAX_CHUNK_BYTES } from '../../content/index.js'
import type { DriveLocation } from '../../store/index.js'
import {
  CheckReply,
  ProveReply,
  ProveRequest,
  ReadBackReply,
  ReadBackRequest,
} from '../../wire/durability/checks.js'

export const NONCE_BYTES = 32
export const RANGES_MAX = 64
export const READ_BACK_MAX = 256
const DRIVES_MAX = 256

/** The outcome of a check. */
export interface CheckCounts {
  checked: number
  missing: number
  repaired: number
}

export interface ChunkRange {
  digest: Digest
  offset: number
  length: number
}

export interface Challenge {
  nonce: Uint8Array
  ranges: readonly ChunkRange[]
}

/** A member's answer to `read-back`. */
export interface ReadBackReport {
  /** One for each requested content. */
  areIntact: boolean[]
  location: DriveLocation
}

export function encodeCounts(counts: CheckCounts): Uint8Array {
  return CheckReply.encode(counts)
}

export function decodeCounts(bytes: Uint8Array): CheckCounts {
  return decodeMessage('check', () => CheckReply.decode(bytes))
}

export function encodeChallenge({ nonce, ranges }: Challenge): Uint8Array {
  return ProveRequest.encode({
    nonce: wireBytes(nonce),
    ranges: ranges.map((range) => ({ ...range, digest: wireBytes(range.digest) })),
  })
}

export function decodeChallenge(bytes: Uint8Array): Challenge {
  const limits = { ranges: RANGES_MAX }
  const { nonce, ranges } = decodeMessage('check', () => ProveRequest.decode(bytes, { limits }))
  if (nonce.byteLength !== NONCE_BYTES) throw bad('the nonce has a wrong length')
  for (const { digest, offset, length } of ranges) {
    const isDigest = digest.byteLength === DIGEST_BYTES
    if (!isDigest || offset + length > MAX_CHUNK_BYTES) throw bad('invalid range of a chunk')
  }
  return { nonce, ranges }
}

export function encodeProofs(proofs: readonly Uint8Array[]): Uint8Array {
  return ProveReply.encode({ proofs: proofs.map(wireBytes) })
}

export function decodeProofs(bytes: Uint8Array, count: number): Uint8Array[] {
  const limits = { proofs: RANGES_MAX }
  const { proofs } = decodeMessage('check', () => ProveReply.decode(bytes, { limits }))
  if (proofs.length !== count) throw bad('wrong number of proofs')
  return proofs
}

export function encodeReadBack(cids: readonly CID[]): Uint8Array {
  return ReadBackRequest.encode({ cids: cids.map(({ bytes }) => wireBytes(bytes)) })
}

export function decodeReadBack(bytes: Uint8Array): CID[] {
  const limits = { cids: READ_BACK_MAX }
  return decodeMessage('check', () =>
    ReadBackRequest.decode(bytes, { limits }).cids.map(cidOfBytes),
  )
}

export function encodeReadBackReport({ areIntact, location }: ReadBackReport): Uint8Array {
  return ReadBackReply.encode({ areIntact, ...location })
}

export function decodeReadBackReport(bytes: Uint8Array, count: number): ReadBackReport {
  const limits = { areIntact: READ_BACK_MAX, drives: DRIVES_MAX }
  const { areIntact, ...location } = decodeMessage('check', () =>
    ReadBackReply.decode(bytes, { limits }),
  )
  if (areIntact.length !== count) throw bad('wrong number of results')
  return { areIntact, location }
}

function bad(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `check: ${what}`)
}
