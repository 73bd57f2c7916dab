/** Byte ranges (RFC 9110, 14): parses them, and builds answers with several ranges. */
import { randomUUID } from 'node:crypto'

export interface ByteRange {
  offset: number
  length: number
}

/** Largest number of ranges in a request. For more ranges, the whole file is less work. */
const RANGES_MAX = 64

/**
 * Parses a `Range` header over `sizeBytes`. Returns `undefined` if the whole file should be sent:
 * without a range, for other units and malformed headers, and for ranges that together are longer
 * than the file.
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

/** Returns a range of length 0 if the file has none of its bytes. */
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

/** The body of an answer: text and ranges of the file, one after the other. */
export type BodyPart = ByteRange | Buffer

/** Returns the body for several ranges (`multipart/byteranges`, RFC 9110, 14.6). */
export function multipartOf(ranges: readonly ByteRange[], type: string, sizeBytes: number) {
  const boundary = randomUUID()
  const parts: BodyPart[] = ranges.flatMap((range) => {
    const headers = `content-type: ${type}\r\ncontent-range: ${contentRange(range, sizeBytes)}`
    return [Buffer.from(`\r\n--${boundary}\r\n${headers}\r\n\r\n`), range]
  })
  parts.push(Buffer.from(`\r\n--${boundary}--\r\n`))
  return { type: `multipart/byteranges; boundary=${boundary}`, parts }
}

export function contentRange({ offset, length }: ByteRange, sizeBytes: number): string {
  return `bytes ${offset}-${offset + length - 1}/${sizeBytes}`
}
