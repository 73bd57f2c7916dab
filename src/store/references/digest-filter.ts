/**
 * A Bloom filter (Bloom, 1970) that stores a set of digests in 4 MiB. It can return false
 * positives, but never false negatives.
 */

const BITS = 2 ** 25

/**
 * A fixed-size Bloom filter for digests. The false positive rate is 1 in 300 with a million
 * digests, and 4 in 10 with 16 million.
 */
export class DigestFilter {
  readonly #bytes = new Uint8Array(BITS / 8)

  /**
   * Adds a digest to the filter.
   *
   * @param key the digest's `digestKey`
   */
  add(key: string): void {
    for (const bit of bitsOf(key)) this.#bytes[bit >>> 3]! |= 1 << (bit & 7)
  }

  /**
   * Checks whether the digest with this `digestKey` may have been added. False means that it
   * definitely was not.
   */
  mayHave(key: string): boolean {
    return bitsOf(key).every((bit) => (this.#bytes[bit >>> 3]! & (1 << (bit & 7))) !== 0)
  }
}

/**
 * Returns the two Bloom filter bit positions for a digest. They are taken directly from its bytes,
 * because a digest is already a hash.
 */
function bitsOf(key: string): number[] {
  const bytes = Buffer.from(key, 'latin1')
  return [bytes.readUInt32BE(0) % BITS, bytes.readUInt32BE(4) % BITS]
}
