/** Decompresses the blocks of LevelDB's tables. (google/snappy, format_description.txt) */
import { VarintReader } from './varint.js'

/**
 * Size, in bytes, of an element's offset field, indexed by element type. Type 0 is a literal, which
 * has no offset.
 */
const OFFSET_BYTES = [0, 1, 2, 4]
/**
 * Maximum literal length that fits in the tag byte. Longer literals store their length in
 * additional bytes.
 */
const SHORT_LITERAL_MAX = 60

/**
 * Decompresses a Snappy block. The input is not validated, so the caller must verify the block's
 * checksum first.
 */
export function decompress(block: Buffer): Buffer {
  const reader = new VarintReader(block)
  const out = Buffer.alloc(reader.number())
  const numberOf = (bytes: number) => reader.bytes(bytes).readUIntLE(0, bytes)
  for (let at = 0; !reader.ended; ) {
    const tag = numberOf(1)
    const [kind, short] = [tag & 3, (tag >> 2) + 1]
    if (kind === 0) {
      const length = short <= SHORT_LITERAL_MAX ? short : numberOf(short - SHORT_LITERAL_MAX) + 1
      at += reader.bytes(length).copy(out, at)
      continue
    }
    const offset = numberOf(OFFSET_BYTES[kind]!) + (kind === 1 ? (tag >> 5) << 8 : 0)
    // Copy byte by byte, because the source and destination may overlap.
    const end = at + (kind === 1 ? ((tag >> 2) & 7) + 4 : short)
    for (; at < end; at++) out[at] = out[at - offset]!
  }
  return out
}
