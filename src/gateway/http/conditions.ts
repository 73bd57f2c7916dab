/** The conditions of reading requests (RFC 9110, 13). */
import { matchesEtag } from './http.js'

type Headers = Readonly<Record<string, string | string[] | undefined>>

/**
 * @param headers with `if-match` and so on
 * @returns the status of the answer if the content must not be sent
 */
export function unmetCondition(
  headers: Headers,
  { etag, modifiedMs }: { etag: string; modifiedMs: number },
): 304 | 412 | undefined {
  const text = (name: string) => headers[name]?.toString()
  // HTTP has no parts of seconds.
  const modified = Math.floor(modifiedMs / 1000) * 1000
  const match = text('if-match')
  const noneMatch = text('if-none-match')
  if (match !== undefined) {
    if (!matchesEtag(match, etag)) return 412
  } else if (modified > timeOf(text('if-unmodified-since'), Number.POSITIVE_INFINITY)) return 412
  if (noneMatch !== undefined) return matchesEtag(noneMatch, etag) ? 304 : undefined
  return modified <= timeOf(text('if-modified-since'), Number.NEGATIVE_INFINITY) ? 304 : undefined
}

/** A header that is no time is ignored. */
function timeOf(text: string | undefined, otherwise: number): number {
  const time = text === undefined ? Number.NaN : Date.parse(text)
  return Number.isNaN(time) ? otherwise : time
}
