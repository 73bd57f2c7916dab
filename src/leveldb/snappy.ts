/** Decompresses the blocks of LevelDB's tables. (google/snappy, format_description.txt) */
import { VarintReader } from './varint.js'

/** By the kind of an element: the bytes of its offset. Kind 0 is a literal. */
const OFFSET_BYTES = [0, 1, 2, 4]
/** A longer literal has its length in further bytes. */
const SHORT_LITERAL_MAX = 60

/** For blocks whose checksum is right. */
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
    // Byte by byte, because a copy may overlap its source.
    const end = at + (kind === 1 ? ((tag >> 2) & 7) + 4 : short)
    for (; at < end; at++) out[at] = out[at - offset]!
  }
  return out
}
