/** What the node derives from pictures and videos. */
import { type Entry, viewUrl } from './drive'
import { request } from './rpc'

/** The address of a JPEG that shows the file. */
export function scaledUrl(entry: Entry, size: 'thumbnail' | 'preview'): string {
  if (entry.guestUrl !== undefined) return `${entry.guestUrl}?${size}`
  const { pathname, searchParams } = new URL(viewUrl(entry), location.href)
  searchParams.set('cid', entry.cid)
  if (size === 'preview') searchParams.set('preview', '')
  return `${pathname.replace('/v1/files', '/v1/thumbnails')}?${searchParams}`
}

/** The name of the decoder that the node lacks for this file. */
export async function missingDecoder(entry: Entry, signal: AbortSignal): Promise<string | null> {
  const { headers } = await request(scaledUrl(entry, 'preview'), { method: 'HEAD', signal })
  return headers.get('dps-missing-decoder')
}

const PATHS_MAX = 200
/** Reverse proxies refuse addresses of 8 KiB. */
const QUERY_CHARACTERS_MAX = 6_000

/** Yields the times at which pictures were taken, by CID, in several parts. They have no time zone, and may be empty. */
export async function* captureTimes(
  entries: readonly Entry[],
  signal: AbortSignal,
): AsyncGenerator<Record<string, string>> {
  for (let next = 0; next < entries.length; ) {
    let query = ''
    for (const { path } of entries.slice(next, next + PATHS_MAX)) {
      if (query.length > QUERY_CHARACTERS_MAX) break
      query += `&path=${encodeURIComponent(path)}`
      next++
    }
    const response = await request(`/v1/capture-times?${query.slice(1)}`, { signal })
    yield (await response.json()).times
  }
}
