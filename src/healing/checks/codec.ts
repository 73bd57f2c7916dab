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

/** Chunk counts from a check of one node's copies. */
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

/** A member's response to a `read-back` request. */
export interface ReadBackReport {
  /** Whether each requested object was read back intact, in request order. */
  areIntact: boolean[]
  location: DriveLocation
}

/** Encodes the result of a node's check as a `CheckReply` message. */
export function encodeCounts(counts: CheckCounts): Uint8Array {
  return CheckReply.encode(counts)
}

/** Decodes a `CheckReply` message received from another node. */
export function decodeCounts(bytes: Uint8Array): CheckCounts {
  return decodeMessage('check', () => CheckReply.decode(bytes))
}

/** Encodes a proof-of-storage challenge as a `ProveRequest` message. */
export function encodeChallenge({ nonce, ranges }: Challenge): Uint8Array {
  return ProveRequest.encode({
    nonce: wireBytes(nonce),
    ranges: ranges.map((range) => ({ ...range, digest: wireBytes(range.digest) })),
  })
}

/**
 * Decodes and validates a proof-of-storage challenge.
 * @throws INVALID_ARGUMENT if the nonce or a digest has the wrong length, or a range extends beyond
 *   the maximum chunk size
 */
export function decodeChallenge(bytes: Uint8Array): Challenge {
  const limits = { ranges: RANGES_MAX }
  const { nonce, ranges } = decodeMessage('check', () => ProveRequest.decode(bytes, { limits }))
  if (nonce.byteLength !== NONCE_BYTES) throw bad('the nonce has the wrong length')
  for (const { digest, offset, length } of ranges) {
    const isDigest = digest.byteLength === DIGEST_BYTES
    if (!isDigest || offset + length > MAX_CHUNK_BYTES) throw bad('invalid chunk range')
  }
  return { nonce, ranges }
}

/** Encodes the proofs for a challenge, one per range, as a `ProveReply` message. */
export function encodeProofs(proofs: readonly Uint8Array[]): Uint8Array {
  return ProveReply.encode({ proofs: proofs.map(wireBytes) })
}

/**
 * Decodes the proofs that a node returned for a challenge.
 * @throws INVALID_ARGUMENT unless there are exactly `count` proofs
 */
export function decodeProofs(bytes: Uint8Array, count: number): Uint8Array[] {
  const limits = { proofs: RANGES_MAX }
  const { proofs } = decodeMessage('check', () => ProveReply.decode(bytes, { limits }))
  if (proofs.length !== count) throw bad('wrong number of proofs')
  return proofs
}

/** Encodes a request that asks a member to read back and verify the given objects. */
export function encodeReadBack(cids: readonly CID[]): Uint8Array {
  return ReadBackRequest.encode({ cids: cids.map(({ bytes }) => wireBytes(bytes)) })
}

/**
 * Decodes the CIDs in a read-back request. A request may list at most {@link READ_BACK_MAX} CIDs.
 */
export function decodeReadBack(bytes: Uint8Array): CID[] {
  const limits = { cids: READ_BACK_MAX }
  return decodeMessage('check', () =>
    ReadBackRequest.decode(bytes, { limits }).cids.map(cidOfBytes),
  )
}

/** Encodes the results of a read-back request, along with the member's physical drives. */
export function encodeReadBackReport({ areIntact, location }: ReadBackReport): Uint8Array {
  return ReadBackReply.encode({ areIntact, ...location })
}

/**
 * Decodes a member's response to a read-back request.
 * @throws INVALID_ARGUMENT unless there are exactly `count` results
 */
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
