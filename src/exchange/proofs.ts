/**
 * Proofs that a peer knows a secret, such as a digest. A proof is valid for one side of a call between
 * two peers, so whoever receives it can neither send it back nor show it to a third peer.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'

/** The peer ids of both ends of a call, which the connection has authenticated. */
export interface ProofPeers {
  caller: string
  provider: string
}

type Side = 'request' | 'reply'

/** Returns the proof that one side of a call knows `secret`. */
export function proofOf(secret: Uint8Array, side: Side, peers: ProofPeers): Uint8Array {
  const text = `dps-proof:${side}:${peers.caller}:${peers.provider}`
  return createHmac('sha256', secret).update(text).digest()
}

/** Verifies a proof in constant time. */
export function isProof(
  proof: Uint8Array,
  secret: Uint8Array,
  side: Side,
  peers: ProofPeers,
): boolean {
  const expected = proofOf(secret, side, peers)
  return proof.length === expected.length && timingSafeEqual(proof, expected)
}
