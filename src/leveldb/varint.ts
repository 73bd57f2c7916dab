/** Reads numbers in LevelDB's format: 7 bits in each byte, the lowest first. */
export class VarintReader {
  readonly #bytes: Buffer
  #at: number

  constructor(bytes: Buffer, at = 0) {
    this.#bytes = bytes
    this.#at = at
  }

  get at(): number {
    return this.#at
  }

  get ended(): boolean {
    return this.#at >= this.#bytes.length
  }

  /**
   * Reads a number. A damaged one may exceed 2^53, and then points beyond the end of any file.
   * @throws RangeError at the end of the bytes
   */
  number(): number {
    let value = 0
    for (let factor = 1; ; factor *= 128) {
      const byte = this.#bytes.readUInt8(this.#at++)
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }

  bytes(length: number): Buffer {
    this.#at += length
    return this.#bytes.subarray(this.#at - length, this.#at)
  }

  /** Reads bytes that follow their length. */
  sized(): Buffer {
    return this.bytes(this.number())
  }
}

/** Encodes numbers, and byte strings after their lengths, in the way that {@link VarintReader} reads them. */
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
