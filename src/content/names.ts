/**
 * Validates and converts the names and symlink targets that a directory can contain.
 *
 * On most file systems a name is an arbitrary byte sequence, but here it is a string. Bytes that
 * are not valid UTF-8 are represented as lone surrogates, from U+DC80 for 0x80 to U+DCFF for 0xFF,
 * as in Python's "surrogateescape". Each name thus has exactly one string form, which converts back
 * to the same bytes.
 */

import { isUtf8 } from 'node:buffer'
import { hash } from 'node:crypto'
import { DpsError } from '../base/index.js'

/** Maximum length of a file name on common file systems. */
const FILE_NAME_BYTES_MAX = 255

// Maximum length of a name in a manifest, in bytes. It exceeds what any file system allows (255
// bytes or 255 UTF-16 code units), yet a manifest full of the longest names still holds over a
// thousand entries.
const MANIFEST_NAME_BYTES_MAX = 1024
/** Maximum length of a symlink target, in bytes. It matches PATH_MAX on Linux. */
const MANIFEST_TARGET_BYTES_MAX = 4096

/** Returns the reason why `name` is not a valid entry name, or undefined if it is valid. */
function nameProblem(name: string): string | undefined {
  if (name === '') return 'it is empty'
  if (name === '.' || name === '..') return 'it points outside its directory'
  if (name.includes('/')) return 'it contains a "/"'
  if (name.includes('\0')) return 'it contains a NUL character'
  return textProblem(name, MANIFEST_NAME_BYTES_MAX)
}

/**
 * Returns the reason why `target` is not a valid symlink target, or undefined if it is valid. A
 * target may be absolute or point outside the directory, because it is only stored and never
 * followed.
 */
function targetProblem(target: string): string | undefined {
  if (target === '') return 'it is empty'
  if (target.includes('\0')) return 'it contains a NUL character'
  return textProblem(target, MANIFEST_TARGET_BYTES_MAX)
}

const WINDOWS_DEVICES =
  /^(con|conin\$|conout\$|prn|aux|nul|com[0-9\u00b9\u00b2\u00b3]|lpt[0-9\u00b9\u00b2\u00b3]) *(\..*)?$/i

/**
 * Returns the reason why `name` can't be used as a local file name on the given platform, or
 * undefined if it can.
 */
export function fileNameProblem(
  name: string,
  platform: NodeJS.Platform = process.platform,
): string | undefined {
  if (name === '') return 'it is empty'
  if (name === '.' || name === '..') return 'it refers to another folder'
  if (name.includes('/') || name.includes('\0')) return 'it contains "/" or NUL'
  if (platform !== 'win32') return undefined
  if (/[\\:*?"<>|]/.test(name) || hasControls(name))
    return 'it contains characters that Windows does not allow'
  if (/[ .]$/.test(name)) return 'it ends with a space or a dot, which Windows removes'
  if (WINDOWS_DEVICES.test(name)) return 'it is a reserved device name on Windows'
  return undefined
}

function hasControls(name: string): boolean {
  return [...name].some((char) => char.charCodeAt(0) < 0x20)
}

const LONE_SURROGATE = /\p{Surrogate}/u
const ESCAPED_BYTES = /[\u{dc80}-\u{dcff}]+/gu
const ESCAPE = 0xdc00

function textProblem(text: string, bytesMax: number): string | undefined {
  // Reject non-canonical escapes, because two strings for the same bytes would give one file two
  // names.
  if (!isText(text) && nameOfBytes(bytesOfName(text)) !== text) return 'it is not valid Unicode'
  if (text.length * 3 <= bytesMax) return undefined
  return bytesOfName(text).length > bytesMax ? `it is longer than ${bytesMax} bytes` : undefined
}

/** Checks whether a name is valid UTF-8, that is, contains no escaped bytes. */
export function isText(name: string): boolean {
  return !LONE_SURROGATE.test(name)
}

/**
 * Converts a name to the bytes that represent it on disk. This is the inverse of
 * {@link nameOfBytes}.
 */
export function bytesOfName(name: string): Buffer {
  if (isText(name)) return Buffer.from(name)
  const parts: Buffer[] = []
  let at = 0
  for (const { 0: escaped, index } of name.matchAll(ESCAPED_BYTES)) {
    parts.push(Buffer.from(name.slice(at, index)))
    parts.push(Buffer.from(Array.from(escaped, (char) => char.charCodeAt(0) - ESCAPE)))
    at = index + escaped.length
  }
  return Buffer.concat([...parts, Buffer.from(name.slice(at))])
}

/**
 * Converts the raw bytes of a name to a string losslessly. Each byte that is not valid UTF-8
 * becomes a lone surrogate from U+DC80 to U+DCFF, as with Python's "surrogateescape" (PEP 383).
 */
export function nameOfBytes(bytes: Uint8Array): string {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  if (isUtf8(buffer)) return buffer.toString()
  let name = ''
  let textFrom = 0
  for (let at = 0; at < buffer.length; ) {
    const length = characterBytes(buffer, at)
    if (length === 0) {
      name += buffer.toString('utf8', textFrom, at) + String.fromCharCode(ESCAPE + buffer[at]!)
      textFrom = at + 1
    }
    at += length || 1
  }
  return name + buffer.toString('utf8', textFrom)
}

/** Returns the length of the UTF-8 sequence that starts at `at`, or 0 if it is invalid. */
function characterBytes(buffer: Buffer, at: number): number {
  const first = buffer[at]!
  if (first < 0x80) return 1
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4
  const end = at + length
  return end <= buffer.length && isUtf8(buffer.subarray(at, end)) ? length : 0
}

/**
 * Converts a path into an argument for `fs` functions. Paths that are not valid UTF-8 become a
 * Buffer.
 */
export function localPath(path: string): string | Buffer {
  return isText(path) ? path : bytesOfName(path)
}

/**
 * Formats a name for display, showing bytes that are not valid UTF-8 as escapes, as in `caf\xe9`.
 */
export function readableName(name: string): string {
  if (isText(name)) return name
  const hex = (char: string) => `\\x${(char.charCodeAt(0) - ESCAPE).toString(16)}`
  return name.replace(ESCAPED_BYTES, (escaped) => Array.from(escaped, hex).join(''))
}

/**
 * Validates the name of a directory entry.
 * @throws INVALID_ARGUMENT if the name is not allowed
 */
export function checkName(name: string): void {
  const problem = nameProblem(name)
  if (problem === undefined) return
  throw new DpsError('INVALID_ARGUMENT', `directory entry ${quoted(name)}: ${problem}`, {
    exitCode: 1,
  })
}

/**
 * Validates the target of the symlink called `name`.
 * @throws INVALID_ARGUMENT if the target is not allowed
 */
export function checkTarget(name: string, target: string): void {
  const problem = targetProblem(target)
  if (problem === undefined) return
  throw new DpsError('INVALID_ARGUMENT', `target of symlink ${quoted(name)}: ${problem}`, {
    exitCode: 1,
  })
}

/** Quotes a name for use in a message, truncating it and escaping control characters. */
export function quoted(name: string): string {
  return JSON.stringify(name.length > 80 ? `${name.slice(0, 80)}…` : name)
}

/**
 * Compares two names by their UTF-8 bytes, which is the sort order of directory entries.
 * JavaScript's `<` differs, because it sorts characters outside the Basic Multilingual Plane before
 * U+E000 to U+FFFF.
 */
export function compareNames(a: string, b: string): number {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) {
    const x = a.charCodeAt(i)
    const y = b.charCodeAt(i)
    if (x === y) continue
    if (isEscape(a, i) || isEscape(b, i)) return Buffer.compare(bytesOfName(a), bytesOfName(b))
    return codeOrder(x) - codeOrder(y)
  }
  return a.length - b.length
}

/**
 * Checks whether the code unit at `at` is an escaped non-UTF-8 byte, as opposed to an ordinary
 * character or the second half of a surrogate pair.
 */
function isEscape(name: string, at: number): boolean {
  const unit = name.charCodeAt(at)
  if (unit < ESCAPE + 0x80 || unit > ESCAPE + 0xff) return false
  const before = at === 0 ? 0 : name.charCodeAt(at - 1)
  return before < 0xd800 || before > 0xdbff
}

/**
 * Maps a UTF-16 code unit to a sort key that places surrogates (U+10000 and above) after the rest
 * of the Basic Multilingual Plane.
 */
function codeOrder(unit: number): number {
  if (unit < 0xd800) return unit
  return unit < 0xe000 ? unit + 0x2000 : unit - 0x800
}

/**
 * Appends `ending` to a name. If the result would be too long for a file name, the name is replaced
 * by its first 40 characters and its hash.
 */
export function fittedName(name: string, ending = ''): string {
  if (Buffer.byteLength(name + ending) <= FILE_NAME_BYTES_MAX) return name + ending
  return `${[...name].slice(0, 40).join('')}-${hash('sha256', name, 'hex')}${ending}`
}
