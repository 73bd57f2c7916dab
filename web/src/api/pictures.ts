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

/** Capture times by CID. They may be empty, and have a time zone only if the file records nothing but UTC. */
type Times = Record<string, string>

/**
 * Yields the times at which pictures and videos were taken, in several parts.
 *
 * @param options.folder the folder that contains all the entries, if there is one
 */
export async function* captureTimes(
  entries: readonly Entry[],
  { folder, signal }: { folder: string | undefined; signal: AbortSignal },
): AsyncGenerator<Times> {
  let left = entries
  if (folder !== undefined && entries.length > PATHS_MAX) {
    // The node doesn't download cold files for their times, so asking for them again would be in vain.
    left = left.filter(({ placement }) => placement?.vault === undefined)
    for await (const times of timesInFolder(folder, signal)) {
      yield times
      left = left.filter(({ cid }) => !(cid in times))
    }
  }
  yield* timesAtPaths(left, signal)
}

/** Yields the times that the node has in its cache, or can read at once. */
async function* timesInFolder(folder: string, signal: AbortSignal): AsyncGenerator<Times> {
  for (let after: string | undefined = ''; after !== undefined; ) {
    const query: URLSearchParams = new URLSearchParams({ folder, after })
    const response = await request(`/v1/capture-times?${query}`, { signal })
    const page: { times: Times; next?: string } = await response.json()
    yield page.times
    after = page.next
  }
}

async function* timesAtPaths(
  entries: readonly Entry[],
  signal: AbortSignal,
): AsyncGenerator<Times> {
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
