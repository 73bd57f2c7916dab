/** Detects the encoding of a text file, and decodes it. */
import { getBOMEncoding, TextDecoder } from '@exodus/bytes/encoding-browser.js'

/** How a text is stored as bytes. */
export interface TextFormat {
  /** A name from the WHATWG Encoding Standard, in lower case. */
  readonly encoding: string
  readonly hasBom: boolean
}

export interface DecodedText {
  /** The text with its own line endings, and without a byte order mark. */
  readonly text: string
  readonly format: TextFormat
}

/** Maximum number of bytes that the detection of a legacy encoding examines. */
const SAMPLE_BYTES = 64_000
/**
 * A detection needs this confidence, in percent, and this many non-ASCII bytes. Otherwise
 * Windows-1252 is assumed, which is the most common legacy encoding and can represent any bytes.
 */
const CONFIDENCE_MIN = 20
const EVIDENCE_BYTES_MIN = 5

/**
 * Decodes a file. Invalid sequences become U+FFFD.
 *
 * @param options.isPartial true if `bytes` is only the beginning, and may end inside a character
 * @returns undefined for a binary file
 */
export async function decodeText(
  bytes: Uint8Array,
  { isPartial = false } = {},
): Promise<DecodedText | undefined> {
  const marked = getBOMEncoding(bytes)
  const encoding = marked ?? (await guessEncoding(bytes, isPartial))
  const text = new TextDecoder(encoding).decode(bytes, { stream: isPartial })
  return text.includes('\0') ? undefined : { text, format: { encoding, hasBom: marked !== null } }
}

async function guessEncoding(bytes: Uint8Array, isPartial: boolean): Promise<string> {
  if (bytes.includes(0)) return guessUtf16(bytes) ?? 'utf-8'
  if (isMostlyUtf8(bytes, isPartial)) return 'utf-8'
  const { analyse } = await import('chardet')
  // A long ASCII beginning says nothing about the encoding.
  const start = Math.max(0, bytes.findIndex((byte) => byte > 0x7f) - 1_000)
  const sample = bytes.subarray(start, start + SAMPLE_BYTES)
  const hasEvidence = sample.filter((byte) => byte > 0x7f).length >= EVIDENCE_BYTES_MIN
  for (const { name, confidence } of hasEvidence ? analyse(sample) : []) {
    if (confidence < CONFIDENCE_MIN) break
    if (isValid(bytes, name, isPartial)) return new TextDecoder(name).encoding
  }
  return 'windows-1252'
}

/** Tolerates a few invalid bytes, such as those in a log that was cut inside a character. */
function isMostlyUtf8(bytes: Uint8Array, isPartial: boolean): boolean {
  if (isValid(bytes, 'utf-8', isPartial)) return true
  const nonAscii = decodeAs(bytes, 'utf-8').replace(/\p{ASCII}+/gu, '')
  return nonAscii.replaceAll('\ufffd', '').length >= 0.8 * nonAscii.length
}

/**
 * Recognises UTF-16 without a byte order mark by its zero bytes, which are all on one side of the
 * code units. The detector library requires the mark.
 */
function guessUtf16(bytes: Uint8Array): string | undefined {
  const sample = bytes.subarray(0, SAMPLE_BYTES)
  const [even = 0, odd = 0] = [0, 1].map(
    (side) => sample.filter((byte, at) => byte === 0 && at % 2 === side).length,
  )
  if (bytes.length % 2 !== 0 || Math.max(even, odd) < sample.length / 20) return undefined
  const encoding = odd > 10 * even ? 'utf-16le' : even > 10 * odd ? 'utf-16be' : undefined
  // An array of small 16-bit numbers has the same zeros, but decodes to control characters.
  return encoding && !/[^\P{Cc}\s]/u.test(decodeAs(sample, encoding)) ? encoding : undefined
}

/** Returns false for invalid bytes, and for an encoding that browsers don't support. */
function isValid(bytes: Uint8Array, encoding: string, isPartial: boolean): boolean {
  try {
    new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: isPartial })
    return true
  } catch {
    return false
  }
}

/** Decodes bytes in a given encoding. A byte order mark is kept, as U+FEFF. */
export function decodeAs(bytes: Uint8Array, encoding: string): string {
  return new TextDecoder(encoding, { ignoreBOM: true }).decode(bytes)
}
