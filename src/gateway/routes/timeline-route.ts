/**
 * `GET /v1/timeline?folder=` lists the photos and videos in a folder and all its subfolders, newest
 * first. It is paginated: if the response has `next`, pass its value as `?after=`. `?year=` starts
 * at the end of that year, and `?limit=` sets the size of the page.
 */
import { DpsError } from '../../base/index.js'
import type { ApiCall } from '../api/api-call.js'
import { type HttpCall, sendJson } from '../http/http.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { PhotoCopy, TimelineFile } from '../thumbnails/identical-photos.js'
import type { TimelinePlace, Timelines } from '../thumbnails/timeline.js'
import { allowOnly } from './byte-transfer.js'
import type { Route } from './routes.js'

/** The default size of a page, which fills a large screen. */
const ITEMS = 100
const ITEMS_MAX = 1000
const FILES_AT_ONCE = 4
/** Maximum number of identical copies that an item lists. `moreCopies` counts the others. */
const COPIES_MAX = 50

/** The query parameters that select a page. */
export const PAGE_PARAMETERS = ['after', 'year', 'limit']

/** Returns the route for `GET /v1/timeline`. */
export function timelineRoute(timelines: Timelines | undefined): Route {
  return {
    method: 'GET',
    path: '/v1/timeline',
    name: 'Http/timeline',
    verb: 'read',
    // The handler authorises the path, because it may be an ancestor of the caller's folders.
    paths: () => [],
    hasDeadline: true,
    handler: async (http, call) => {
      allowOnly(http.query, ['folder', ...PAGE_PARAMETERS])
      const folder = http.query.get('folder') ?? '/'
      call.usePaths([folder], { isScoped: true })
      await sendTimeline(timelines, folder, http, call)
    },
  }
}

/**
 * Sends the page of a folder's timeline that the query selects. Paths are relative to the folder.
 * The guests of a link get no CIDs, as in their listings.
 */
export async function sendTimeline(
  timelines: Timelines | undefined,
  folder: string,
  { query, response }: HttpCall,
  { memory, options, principal, scope }: ApiCall,
): Promise<void> {
  if (timelines === undefined) throw new DpsError('UNAVAILABLE', 'this node has no timelines')
  const limit = Number(query.get('limit') ?? ITEMS)
  if (!Number.isInteger(limit) || limit < 1 || limit > ITEMS_MAX)
    throw new DpsError('INVALID_ARGUMENT', `api: limit must be between 1 and ${ITEMS_MAX}`)
  const after = startOf(query)
  await memory.reserveResponse(LISTING_BYTES, options)
  const reading = { call: options, filesAtOnce: FILES_AT_ONCE, party: memory.party.name }
  const { items, hasMore, ...about } = await timelines.page(folder, {
    ...reading,
    scope,
    after,
    limit,
  })
  const isGuest = !principal.verbs.has('read')
  const fileOf = (parent: string, { name, sizeBytes, mtimeMs, cid, version }: TimelineFile) => ({
    path: parent + name,
    sizeBytes,
    mtimeMs,
    ...(!isGuest && { cid, version }),
  })
  const itemOf = ({ prefix, item }: PhotoCopy) => ({
    ...fileOf(prefix, item),
    companions: item.companions?.map((file) => fileOf(prefix, file)),
  })
  const last = hasMore ? items.at(-1) : undefined
  sendJson(response, 200, {
    ...about,
    items: items.map(({ path, item, copies }) => ({
      ...itemOf({ prefix: path.slice(0, -item.name.length), item }),
      time: item.time,
      ...(copies.length > 0 && { copies: copies.slice(0, COPIES_MAX).map(itemOf) }),
      ...(copies.length > COPIES_MAX && { moreCopies: copies.length - COPIES_MAX }),
    })),
    next: last && `${last.sortMs}/${last.path}`,
  })
}

function startOf(query: URLSearchParams): TimelinePlace | undefined {
  const [after, year] = [query.get('after'), query.get('year')]
  if (after !== null) {
    const [, sortMs, path] = /^(-?\d{1,16})\/(.*)$/s.exec(after) ?? []
    if (path !== undefined) return { sortMs: Number(sortMs), path }
    throw new DpsError('INVALID_ARGUMENT', 'api: after must be the `next` of an earlier response')
  }
  if (year === null) return undefined
  if (/^\d{4}$/.test(year)) return { sortMs: Date.UTC(Number(year) + 1) - 1, path: '' }
  throw new DpsError('INVALID_ARGUMENT', 'api: year must have four digits')
}
