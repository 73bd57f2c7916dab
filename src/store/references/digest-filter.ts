/** A Bloom filter (Bloom, 1970): a set of digests in 4 MiB. It may also claim to have digests that were never added. */

const BITS = 2 ** 25

/** With a million digests, 1 of 300 others seems to be in it. With 16 million, 4 of 10 do. */
export class DigestFilter {
  readonly #bytes = new Uint8Array(BITS / 8)

  /** @param key the `digestKey` of a digest */
  add(key: string): void {
    for (const bit of bitsOf(key)) this.#bytes[bit >>> 3]! |= 1 << (bit & 7)
  }

  mayHave(key: string): boolean {
    return bitsOf(key).every((bit) => (this.#bytes[bit >>> 3]! & (1 << (bit & 7))) !== 0)
  }
}

/** A digest is a hash already, so two parts of it choose the bits. */
function bitsOf(key: string): number[] {
  const bytes = Buffer.from(key, 'latin1')
  return [bytes.readUInt32BE(0) % BITS, bytes.readUInt32BE(4) % BITS]
}
