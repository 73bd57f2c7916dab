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

/** Finds the digests of an unsorted table by their discovery keys, without a scan. */
export class DiscoveryIndex {
  /** The results of `digestKey` by their prefix. Nearly all are alone, and need no array. */
  readonly #byPrefix = new Map<number, string | string[]>()

  /** Adds a result of `digestKey`, unless it is already there. */
  add(entry: string): void {
    const others = this.#alike(entry).filter((each) => each !== entry)
    this.#byPrefix.set(prefixOf(entry), others.length === 0 ? entry : [...others, entry])
  }

  /** Removes a result of `digestKey`. */
  delete(entry: string): void {
    const others = this.#alike(entry).filter((each) => each !== entry)
    if (others.length === 0) this.#byPrefix.delete(prefixOf(entry))
    else this.#byPrefix.set(prefixOf(entry), others)
  }

  /** Returns the digest that has this discovery key, if there is one. */
  find(key: Uint8Array): Digest | undefined {
    const digests = this.#alike(digestKey(key)).map(digestOfKey)
    return digests.find((digest) => hasDiscoveryKey(digest, key))
  }

  #alike(entry: string): string[] {
    const found = this.#byPrefix.get(prefixOf(entry)) ?? []
    return typeof found === 'string' ? [found] : found
  }
}

function prefixOf(entry: string): number {
  let prefix = 0
  for (let i = 0; i < PREFIX_BYTES; i++) prefix = (prefix << 8) | entry.charCodeAt(i)
  return prefix
}
