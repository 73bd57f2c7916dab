/**
 * API calls for the thumbnails, previews and capture times that the node derives from photos and
 * videos.
 */
import { contentUrl, type Entry, type EntryAddress } from './drive'
import { signed } from './page-key'
import { request } from './rpc'

/** Returns the URL of a JPEG thumbnail or preview of the file. */
export function scaledUrl(entry: EntryAddress, size: 'thumbnail' | 'preview'): string {
  if (entry.guestUrl !== undefined) return signed(`${entry.guestUrl}?${size}`)
  const { pathname, searchParams } = new URL(contentUrl(entry), location.href)
  searchParams.set('cid', entry.cid)
  if (size === 'preview') searchParams.set('preview', '')
  return signed(`${pathname.replace('/v1/files', '/v1/thumbnails')}?${searchParams}`)
}

/**
 * Returns the name of the decoder that the node is missing for this file, or null if it has
 * the decoder.
 */
export async function missingDecoder(entry: Entry, signal: AbortSignal): Promise<string | null> {
  const { headers } = await request(scaledUrl(entry, 'preview'), { method: 'HEAD', signal })
  return headers.get('dps-missing-decoder')
}

const PATHS_MAX = 200
/** Maximum length of a query string, chosen because reverse proxies reject URLs of 8 KiB. */
const QUERY_CHARACTERS_MAX = 6_000

/**
 * Capture times, keyed by CID. A value may be empty. It includes a time zone only if the file
 * records nothing but a UTC time.
 */
type Times = Record<string, string>

/**
 * Yields the capture times of photos and videos in batches.
 *
 * @param options.folder the folder that contains all the entries, if there is one
 */
export async function* captureTimes(
  entries: readonly Entry[],
  { folder, signal }: { folder: string | undefined; signal: AbortSignal },
): AsyncGenerator<Times> {
  let left = entries
  if (folder !== undefined && entries.length > PATHS_MAX) {
    // The node doesn't download cold files to read their times, so don't request those again.
    left = left.filter(({ placement }) => placement?.vault === undefined)
    for await (const times of timesInFolder(folder, signal)) {
      yield times
      left = left.filter(({ cid }) => !(cid in times))
    }
  }
  yield* timesAtPaths(left, signal)
}

/** Fetches the capture times of a few files, and the camera that took the first one. */
export async function readCapture(
  entries: readonly Entry[],
  signal: AbortSignal,
): Promise<{ times: Times; camera?: string }> {
  const query = new URLSearchParams(entries.map(({ path }) => ['path', path]))
  return await (await request(`/v1/capture-times?camera&${query}`, { signal })).json()
}

/** Yields the capture times in a folder that the node has cached or can read immediately. */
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
