/** Conditional read requests (RFC 9110, 13). */
import { matchesEtag } from './http.js'

type Headers = Readonly<Record<string, string | string[] | undefined>>

/**
 * Evaluates the preconditions of a read request.
 *
 * @param headers the request headers, such as `if-match`
 * @returns the status to respond with if the content must not be sent, or undefined if it should be
 *   sent
 */
export function unmetCondition(
  headers: Headers,
  { etag, modifiedMs }: { etag: string; modifiedMs: number },
): 304 | 412 | undefined {
  const text = (name: string) => headers[name]?.toString()
  // HTTP dates have a resolution of one second.
  const modified = Math.floor(modifiedMs / 1000) * 1000
  const match = text('if-match')
  const noneMatch = text('if-none-match')
  if (match !== undefined) {
    if (!matchesEtag(match, etag)) return 412
  } else if (modified > timeOf(text('if-unmodified-since'), Number.POSITIVE_INFINITY)) return 412
  if (noneMatch !== undefined) return matchesEtag(noneMatch, etag) ? 304 : undefined
  return modified <= timeOf(text('if-modified-since'), Number.NEGATIVE_INFINITY) ? 304 : undefined
}

/** Parses a date header. Returns `otherwise` if the header is missing or not a valid date. */
function timeOf(text: string | undefined, otherwise: number): number {
  const time = text === undefined ? Number.NaN : Date.parse(text)
  return Number.isNaN(time) ? otherwise : time
}
