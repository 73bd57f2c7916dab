/** Formats numbers, times and tables as human-readable text. */
import { plural as count, grouped, humanBytes } from '../../base/index.js'

export { count, grouped, humanBytes }

/** Formats a duration in milliseconds, for example as `4s`, `3m 05s`, `2h 10m` or `3d 4h`. */
export function humanTime(ms: number): string {
  const seconds = Math.round(ms / 1000)
  if (seconds < 60) return `${seconds}s`
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return `${minutes}m ${two(seconds % 60)}s`
  const hours = Math.floor(minutes / 60)
  if (hours < 48) return `${hours}h ${two(minutes % 60)}m`
  return `${Math.floor(hours / 24)}d ${hours % 24}h`
}

function two(value: number): string {
  return String(value).padStart(2, '0')
}

/**
 * Formats a time in the local time zone with its offset, for example `2026-12-22 13:04:25+01:00`,
 * or `2026-12-22 12:04:25Z` in UTC. Commands also accept this format as input.
 *
 * @param time milliseconds since the Unix epoch, or an ISO 8601 time
 */
export function localTime(time: number | string): string {
  return `${localText(time).slice(0, 19)}${offsetAt(time)}`
}

/**
 * Formats a local time with its offset but without seconds, for example `2026-12-22 13:04+01:00`.
 */
export function localMinute(time: number | string): string {
  return `${localText(time).slice(0, 16)}${offsetAt(time)}`
}

/** Formats a date in the local time zone, for example `2026-12-22`. */
export function localDay(time: number | string): string {
  return localText(time).slice(0, 10)
}

/**
 * Formats a local time by shifting it by the zone offset and printing it as UTC. This avoids
 * `toLocaleString`, whose first call is slow.
 */
function localText(time: number | string): string {
  const date = new Date(time)
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000)
  return local.toISOString().replace('T', ' ')
}

function offsetAt(time: number | string): string {
  const minutes = -new Date(time).getTimezoneOffset()
  if (minutes === 0) return 'Z'
  const two = (value: number) => String(Math.floor(value)).padStart(2, '0')
  const size = Math.abs(minutes)
  return `${minutes < 0 ? '-' : '+'}${two(size / 60)}:${two(size % 60)}`
}

/** Formats a number of entries, for example `1 entry` or `2 entries`. */
export function entries(value: number): string {
  return count(value, 'entry', 'entries')
}

export interface Transferred {
  files: number
  sizeBytes: number
  newBytes: number
  elapsedMs: number
}

/** Summarizes a transfer, for example `31 files, 1.5 GiB (12.0 MiB new) in 2m 05s`. */
export function transferred({ files, sizeBytes, newBytes, elapsedMs }: Transferred): string {
  const news = newBytes === 0 ? 'nothing new' : `${humanBytes(newBytes)} new`
  return `${count(files, 'file')}, ${humanBytes(sizeBytes)} (${news}) in ${humanTime(elapsedMs)}`
}

/**
 * Escapes control characters in untrusted text, such as file names and messages from peers. They
 * could otherwise move the cursor, fake other lines of output or change colors.
 */
export function shown(text: string): string {
  let result = ''
  for (const char of text) result += isUnsafe(char.codePointAt(0)!) ? escaped(char) : char
  return result
}

/**
 * Checks whether a code point is a C0 or C1 control, a line separator or a bidirectional text
 * control.
 */
function isUnsafe(code: number): boolean {
  if (code < 0x20 || (code >= 0x7f && code <= 0x9f)) return true
  return (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069)
}

function escaped(char: string): string {
  if (char === '\n') return '\\n'
  if (char === '\t') return '\\t'
  return `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`
}

/**
 * Formats rows as lines with columns that are aligned by display width. `right` lists the indexes of the right-aligned
 * columns.
 */
export function columns(
  rows: readonly (readonly string[])[],
  right: readonly number[] = [],
): string[] {
  const widths: number[] = []
  for (const row of rows) {
    row.forEach((cell, index) => {
      widths[index] = Math.max(widths[index] ?? 0, widthOf(cell))
    })
  }
  return rows.map((row) =>
    row
      .map((cell, index) => {
        const padding = ' '.repeat(widths[index]! - widthOf(cell))
        return right.includes(index) ? padding + cell : cell + padding
      })
      .join('  ')
      .trimEnd(),
  )
}

/**
 * Minimum width, in characters, to which {@link fittedColumns} truncates a column. Anything shorter
 * would be unreadable.
 */
const ELASTIC_CHARS_MIN = 8

/**
 * Formats rows with {@link columns}, limiting each line to `width` characters. The column at index
 * `elastic` is truncated first, and then the end of the line.
 */
export function fittedColumns(
  rows: readonly (readonly string[])[],
  { width, elastic }: { width: number; elastic: number },
): string[] {
  const excess = Math.max(0, longest(columns(rows)) - width)
  const room = Math.max(ELASTIC_CHARS_MIN, longest(rows.map((row) => row[elastic] ?? '')) - excess)
  const cells = rows.map((row) => row.map((cell, i) => (i === elastic ? cut(cell, room) : cell)))
  return columns(cells).map((line) => cut(line, width))
}

/** Returns the number of terminal columns that a text takes. */
function widthOf(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length
  // The library takes 20 ms to load, which most commands shouldn't have to wait for.
  const library: typeof import('string-width') = require('string-width')
  return library.default(text)
}

function longest(texts: readonly string[]): number {
  return texts.reduce((most, text) => Math.max(most, widthOf(text)), 0)
}

function cut(text: string, width: number): string {
  if (widthOf(text) <= width) return text
  let kept = ''
  for (const { segment } of new Intl.Segmenter().segment(text)) {
    if (widthOf(kept + segment) >= width) break
    kept += segment
  }
  return `${kept}…`
}

/**
 * Minimum length of a shortened peer id. The first 8 characters are the same in all peer ids, and 4
 * more distinguish millions of peers.
 */
const PREFIX_CHARS = 12

/**
 * Returns a function that shortens peer ids to prefixes of equal length that are unique among
 * `peerIds`.
 */
export function peerPrefixes(peerIds: readonly string[]): (peerId: string) => string {
  const different = new Set(peerIds)
  let length = PREFIX_CHARS
  while (new Set([...different].map((id) => id.slice(0, length))).size < different.size) length++
  return (peerId) => peerId.slice(0, length)
}

/** Formats a few examples and the number of remaining items, for example `/a, /b and 20 more`. */
export function someOf(examples: readonly string[], total: number): string {
  const more = total - examples.length
  return examples.map(shown).join(', ') + (more > 0 ? ` and ${grouped(more)} more` : '')
}
