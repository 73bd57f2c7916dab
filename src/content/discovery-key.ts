/**
 * Discovery keys, which stand for a CID wherever a peer might not know it. Anyone who has a digest can
 * fetch its block, but the digest can't be computed from its key. See docs/internals/formats.md.
 */
import { compareDigests, DIGEST_BYTES, type Digest, digestKey, digestOfKey, sha256 } from './cid.js'

/**
 * Number of bytes that a key shares with its digest. They let a provider find any of its public blocks
 * in a table that is sorted by digest, without a second index. The other 224 bits remain secret.
 */
const PREFIX_BYTES = 4
const LABEL = 'dps-discovery-key:'

/** Returns the 32-byte discovery key of a block. */
export function discoveryKey(digest: Digest): Uint8Array {
  const key = new Uint8Array(sha256(Buffer.concat([Buffer.from(LABEL), digest])))
  key.set(digest.subarray(0, PREFIX_BYTES))
  return key
}

/** Checks whether `key` is the discovery key of `digest`. */
export function hasDiscoveryKey(digest: Digest, key: Uint8Array): boolean {
  return compareDigests(discoveryKey(digest), key) === 0
}

/** Returns the range of the digests that may have this discovery key. */
export function digestRangeOf(key: Uint8Array): { gte: Digest; lte: Digest } {
  const filled = (byte: number) => new Uint8Array(key).fill(byte, PREFIX_BYTES, DIGEST_BYTES)
  return { gte: filled(0), lte: filled(0xff) }
}

/** Searches the results of `digestKey`, in any order, for the digest that has this discovery key. */
export function findByDiscoveryKey(
  digestKeys: Iterable<string>,
  key: Uint8Array,
): Digest | undefined {
  const prefix = digestKey(key).slice(0, PREFIX_BYTES)
  for (const each of digestKeys)
    if (each.startsWith(prefix) && hasDiscoveryKey(digestOfKey(each), key)) return digestOfKey(each)
  return undefined
}
