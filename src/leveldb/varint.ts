/**
 * Reads varints and byte strings in LevelDB's encoding. A varint has 7 bits per byte, least
 * significant bits first.
 */
export class VarintReader {
  readonly #bytes: Buffer
  #at: number

  constructor(bytes: Buffer, at = 0) {
    this.#bytes = bytes
    this.#at = at
  }

  /** Offset of the next byte to read. */
  get at(): number {
    return this.#at
  }

  /** Whether the reader has reached the end of its input. */
  get ended(): boolean {
    return this.#at >= this.#bytes.length
  }

  /**
   * Reads a varint. A corrupt varint may exceed 2^53, which is beyond the end of any file if it is
   * used as an offset.
   *
   * @throws RangeError if the input ends in the middle of the varint
   */
  number(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const byte = this.#bytes.readUInt8(this.#at++)
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }

  /** Reads `length` bytes and returns them as a view, which is shorter if the input ends first. */
  bytes(length: number): Buffer {
    this.#at += length
    return this.#bytes.subarray(this.#at - length, this.#at)
  }

  /** Reads a length-prefixed byte string. */
  sized(): Buffer {
    return this.bytes(this.number())
  }
}

/**
 * Encodes numbers as varints and byte strings with a length prefix, in the format that
 * {@link VarintReader} reads.
 */
export function encodeFields(...fields: (number | Uint8Array)[]): Buffer {
  return Buffer.concat(
    fields.flatMap((field) =>
      typeof field === 'number' ? [encodeVarint(field)] : [encodeVarint(field.length), field],
    ),
  )
}

function encodeVarint(value: number): Uint8Array {
  const bytes: number[] = []
  for (; value >= 128; value = Math.floor(value / 128)) bytes.push(128 + (value % 128))
  return Uint8Array.of(...bytes, value)
}
