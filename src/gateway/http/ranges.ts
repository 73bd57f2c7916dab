/** Parses byte ranges (RFC 9110, 14) and builds multi-range responses. */
import { randomUUID } from 'node:crypto'

export interface ByteRange {
  offset: number
  length: number
}

/** Maximum number of ranges in a request. Beyond this, sending the whole file is cheaper. */
const RANGES_MAX = 64

/**
 * Parses a `Range` header for a file of `sizeBytes`. Returns `undefined` if the whole file should
 * be sent instead: if the header is missing, malformed or uses another unit, or if the ranges add
 * up to more than the file size.
 */
export function parseRanges(
  header: string | undefined,
  sizeBytes: number,
): ByteRange[] | 'unsatisfiable' | undefined {
  const specs = /^bytes=(.*)$/i.exec(header ?? '')?.[1]?.split(',')
  if (specs === undefined || specs.length > RANGES_MAX) return undefined
  const ranges: ByteRange[] = []
  let bytes = 0
  for (const spec of specs) {
    const range = parseRange(spec, sizeBytes)
    if (range === undefined) return undefined
    if (range.length === 0) continue
    ranges.push(range)
    bytes += range.length
  }
  if (ranges.length === 0) return 'unsatisfiable'
  return ranges.length > 1 && bytes > sizeBytes ? undefined : ranges
}

/**
 * Parses one range specifier. Returns an empty range if it lies outside the file, and undefined if
 * it is malformed.
 */
function parseRange(spec: string, sizeBytes: number): ByteRange | undefined {
  const match = /^\s*(\d*)-(\d*)\s*$/.exec(spec)
  if (match === null) return undefined
  const first = match[1]!
  const last = match[2]!
  if (first === '') {
    if (last === '') return undefined
    const length = Math.min(Number(last), sizeBytes)
    return { offset: sizeBytes - length, length }
  }
  const offset = Number(first)
  if (last !== '' && Number(last) < offset) return undefined
  const end = last === '' ? sizeBytes : Math.min(Number(last) + 1, sizeBytes)
  return { offset, length: Math.max(0, end - offset) }
}

/** One part of a response body: either a range of the file or literal bytes. */
export type BodyPart = ByteRange | Buffer

/**
 * Returns the content type and body parts of a multi-range response (`multipart/byteranges`, RFC
 * 9110, 14.6).
 */
export function multipartOf(ranges: readonly ByteRange[], type: string, sizeBytes: number) {
  const boundary = randomUUID()
  const parts: BodyPart[] = ranges.flatMap((range) => {
    const headers = `content-type: ${type}\r\ncontent-range: ${contentRange(range, sizeBytes)}`
    return [Buffer.from(`\r\n--${boundary}\r\n${headers}\r\n\r\n`), range]
  })
  parts.push(Buffer.from(`\r\n--${boundary}--\r\n`))
  return { type: `multipart/byteranges; boundary=${boundary}`, parts }
}

/** Formats the `Content-Range` value for a range, for example `bytes 0-99/1000`. */
export function contentRange({ offset, length }: ByteRange, sizeBytes: number): string {
  return `bytes ${offset}-${offset + length - 1}/${sizeBytes}`
}
