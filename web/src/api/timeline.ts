/** API calls for the timeline: the photos and videos in a folder and all its subfolders. */
import { type Entry, joinPath } from './drive'
import { request } from './rpc'
import { sharedUrl } from './share'

/** Identifies a timeline. With `link`, the folder is relative to what that link shares. */
export interface TimelineSource {
  folder: string
  link?: string
}

export interface TimelinePage {
  entries: readonly Entry[]
  /** The cursor of the next page, if there is one. */
  next?: string | undefined
  /** The number of items in the whole timeline. */
  count: number
  years: readonly number[]
  /** True while the node is still listing folders or reading capture times. */
  isPartial: boolean
  /** The folder's version, which changes whenever anything below it does. */
  version: number
}

interface WireFile {
  path: string
  sizeBytes: number
  mtimeMs: number
  cid?: string
  version?: number
  time?: string
  companions?: WireFile[]
  copies?: WireFile[]
  moreCopies?: number
}

function entryOf(source: TimelineSource, file: WireFile): Entry {
  const { folder, link } = source
  const { sizeBytes, mtimeMs, cid = '', version = 0, time, companions, copies, moreCopies } = file
  const path = folder === '' ? file.path : joinPath(folder, file.path)
  return {
    ...{ path, name: path.split('/').at(-1)!, kind: 'file', sizeBytes, sizeIsPartial: false },
    ...{ changedAt: mtimeMs, version, cid, entries: 0 },
    // A time without a zone is parsed as local time, so the day matches the camera's.
    ...(time && { takenAt: Date.parse(time) }),
    ...(companions && { companions: companions.map((each) => entryOf(source, each)) }),
    ...(copies && { copies: copies.map((each) => entryOf(source, each)) }),
    ...(moreCopies && { moreCopies }),
    ...(link !== undefined && { guestUrl: sharedUrl(link, path, '') }),
  }
}

/** Fetches one page of a timeline. `page` holds the parameters `after`, `year` and `limit`. */
export async function readTimeline(
  source: TimelineSource,
  page: Record<string, string>,
  signal: AbortSignal,
): Promise<TimelinePage> {
  const { folder, link } = source
  const url =
    link === undefined
      ? `/v1/timeline?${new URLSearchParams({ folder, ...page })}`
      : sharedUrl(link, folder, `?${new URLSearchParams({ timeline: '', ...page })}`)
  const { items, ...about } = await (await request(url, { signal })).json()
  return { ...about, entries: items.map((item: WireFile) => entryOf(source, item)) }
}
