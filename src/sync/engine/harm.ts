/** Tells the work of a person from that of ransomware, by the bytes of a file. Pure. */
import { isUtf8 } from 'node:buffer'

/**
 * - `edited`: a text that has kept most of its lines
 * - `rewritten`: another text
 * - `opaque`: a large or binary file of the same format as before
 * - `encrypted`: it looks random now, and didn't before
 * - `lost`: removed, emptied, in another format, or unreadable
 */
export type Harm = 'edited' | 'rewritten' | 'opaque' | 'encrypted' | 'lost'

const KEPT_SHARE = 2 / 3
const SIGNATURE_BYTES = 3
const NOISE_BYTES = 256

/** @param isWhole false if either one is only the beginning of its file */
export function harmOf(before: Buffer, after: Buffer, isWhole: boolean): Harm {
  if (isNoise(after) && !isNoise(before)) return 'encrypted'
  if (after.length === 0 || (before.length > 0 && formatOf(before) !== formatOf(after)))
    return 'lost'
  // Some ransomware leaves the header alone.
  const endOf = (bytes: Buffer) => bytes.subarray(-NOISE_BYTES)
  if (isWhole && isNoise(endOf(after)) && !isNoise(endOf(before))) return 'lost'
  if (!isWhole || formatOf(after) !== 'text') return 'opaque'
  return keepsLines(before, after) ? 'edited' : 'rewritten'
}

export function isDestructive(harm: Harm): boolean {
  return harm === 'encrypted' || harm === 'lost'
}

/** Whether the bytes begin like ciphertext, also in base64 or hexadecimal digits. */
export function isNoise(bytes: Buffer): boolean {
  const start = bytes.subarray(0, NOISE_BYTES)
  const format = formatOf(start)
  const expectedValues = 256 * (1 - Math.exp(-start.length / 256))
  return format === 'digits' || (format !== 'text' && new Set(start).size > 0.85 * expectedValues)
}

/** `text`, `digits`, or the signature of a binary format. */
function formatOf(bytes: Buffer): string {
  // The first and the last character may have been cut.
  const text = bytes
    .toString('latin1')
    .replace(/^[\x80-\xbf]{1,3}|[\xc0-\xff][\x80-\xbf]{0,2}$/g, '')
  if (/[^\t-\r -\xff]/.test(text) || !isUtf8(Buffer.from(text, 'latin1')))
    return bytes.toString('hex', 0, SIGNATURE_BYTES)
  return text.replace(/[A-Za-z0-9+/=]{20,}/g, '').length < text.length / 5 ? 'digits' : 'text'
}

function keepsLines(before: Buffer, after: Buffer): boolean {
  if (after.subarray(0, before.length).equals(before)) return true
  const linesOf = (bytes: Buffer) => bytes.toString('latin1').split(/\r?\n/)
  const kept = new Set(linesOf(after))
  const lost = linesOf(before).reduce((sum, line) => sum + (kept.has(line) ? 0 : line.length), 0)
  return lost <= before.length * (1 - KEPT_SHARE)
}
