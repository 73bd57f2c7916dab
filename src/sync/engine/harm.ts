/**
 * Distinguishes a user's edits from ransomware by inspecting the content of a file. Does no I/O.
 */
import { isUtf8 } from 'node:buffer'

/**
 * Classifies what a change has done to a file.
 *
 * - `edited`: a text file that has kept most of its lines
 * - `rewritten`: a text file with mostly different text
 * - `opaque`: a large or binary file that has kept its format
 * - `encrypted`: the content now looks random, and did not before
 * - `lost`: the file was removed, emptied or converted to another format, or is unreadable
 */
export type Harm = 'edited' | 'rewritten' | 'opaque' | 'encrypted' | 'lost'

const KEPT_SHARE = 2 / 3
const SIGNATURE_BYTES = 3
const NOISE_BYTES = 256

/**
 * Classifies a change by comparing a file's content before and after it.
 * @param isWhole false if either buffer holds only the beginning of its file
 */
export function harmOf(before: Buffer, after: Buffer, isWhole: boolean): Harm {
  if (looksEncrypted(after) && !looksEncrypted(before)) return 'encrypted'
  if (after.length === 0 || (before.length > 0 && formatOf(before) !== formatOf(after)))
    return 'lost'
  // Some ransomware leaves the header alone.
  const endOf = (bytes: Buffer) => bytes.subarray(-NOISE_BYTES)
  if (isWhole && looksEncrypted(endOf(after)) && !looksEncrypted(endOf(before))) return 'lost'
  if (!isWhole || formatOf(after) !== 'text') return 'opaque'
  return keepsLines(before, after) ? 'edited' : 'rewritten'
}

/** Checks whether a change appears to have destroyed the file's content, rather than edited it. */
export function isDestructive(harm: Harm): boolean {
  return harm === 'encrypted' || harm === 'lost'
}

/**
 * Checks whether the data starts with what looks like ciphertext, either raw or encoded as base64
 * or hexadecimal.
 */
export function looksEncrypted(bytes: Buffer): boolean {
  const start = bytes.subarray(0, NOISE_BYTES)
  const format = formatOf(start)
  const expectedValues = 256 * (1 - Math.exp(-start.length / 256))
  return format === 'digits' || (format !== 'text' && new Set(start).size > 0.85 * expectedValues)
}

/**
 * Returns the format of the data: `text`, `digits` for base64 or hexadecimal, or the signature of a
 * binary format.
 */
function formatOf(bytes: Buffer): string {
  // The first and last UTF-8 characters may be truncated.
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
