/** Encodes and decodes the messages of `protos/dps/durability/v1/checks.proto`. */
import { DpsError, decodeMessage, wireBytes } from '../../base/index.js'
import { DIGEST_BYTES, type Digest, MAX_CHUNK_BYTES } from '../../content/index.js'
import { CheckReply, ProveReply, ProveRequest } from '../../wire/durability/checks.js'

export const NONCE_BYTES = 32
export const RANGES_MAX = 64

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

function bad(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `check: ${what}`)
}
