/**
 * Downloads one version of a file with the mount's own permissions.
 *
 * Reading by CID requires access to the whole drive, so a device that is limited to certain folders
 * reads by path instead. Every such request states the CID that it expects, which keeps an open
 * file from mixing two versions.
 */
import { LRUCache } from 'lru-cache'
import { type AbortOptions, toDpsError } from '../base/index.js'
import type { ApiClient, Download, DownloadOptions } from '../client/index.js'
import { ErrnoError } from './errors.js'

/** Number of moved or replaced files whose new locations are remembered. */
const FOUND_MAX = 1000
/** Codes of the errors that mean that a location doesn't have the content, at least for this caller. */
const ELSEWHERE: ReadonlySet<string> = new Set([
  'NOT_FOUND',
  'FAILED_PRECONDITION',
  'PERMISSION_DENIED',
])

/** Where a file's content can be read. */
export interface ContentLocation {
  path: string
  /** Height of the history block, or 0 for the current state. */
  at?: number
  /** Number of an earlier version. */
  past?: number
}

/** One version of a file. */
export interface ReadContent {
  cid: string
  sizeBytes: number
  /** Returns the file's current or last location, or undefined if that is unknown. */
  locate?(): ContentLocation | undefined
}

/** Finds and downloads file content, wherever the caller is allowed to read it. */
export class ContentSource {
  /** The client that was refused a download by CID. A new client may have other permissions. */
  #limited: ApiClient | undefined
  readonly #found = new LRUCache<string, ContentLocation>({ max: FOUND_MAX })

  /**
   * Starts downloading a byte range.
   * @throws ESTALE if the caller's folders and their earlier versions no longer have the content
   */
  async download(
    client: ApiClient,
    content: ReadContent,
    range: Omit<DownloadOptions, 'path'>,
  ): Promise<Download> {
    const { cid } = content
    if (client !== this.#limited) {
      try {
        return await client.download(cid, range)
      } catch (error) {
        if (toDpsError(error).code !== 'PERMISSION_DENIED') throw error
        this.#limited = client
      }
    }
    const from = ({ path, ...version }: ContentLocation) =>
      client.downloadPath(path, { ...range, ...version, cid }).catch(ignoreElsewhere)
    const last = content.locate?.()
    for (const known of [this.#found.get(cid), last]) {
      const download = known && (await from(known))
      if (download !== undefined) return download
      this.#found.delete(cid)
    }
    for await (const location of search(client, cid, last?.path, { signal: range.signal })) {
      const download = await from(location)
      if (download === undefined) continue
      this.#found.set(cid, location)
      return download
    }
    throw new ErrnoError('ESTALE')
  }
}

/** Yields the locations of a file that was replaced, removed or moved, the cheapest search first. */
async function* search(
  { versions, namespace }: ApiClient,
  cid: string,
  path: string | undefined,
  options: AbortOptions,
): AsyncGenerator<ContentLocation> {
  const among = (all: readonly { cid: string; path: string; number: number }[] = []) =>
    all.filter((each) => each.cid === cid).map(({ path, number }) => ({ path, past: number }))
  if (path !== undefined) {
    const listed = await versions.listVersions({ path }, options).catch(ignoreElsewhere)
    yield* among(listed?.versions)
  }
  for await (const { entries } of namespace.searchPaths({ cid, limit: 1 }, options)) {
    yield* entries.map(({ path }) => ({ path }))
  }
  for await (const page of versions.listTrash({ all: true }, options)) yield* among(page.versions)
}

function ignoreElsewhere(error: unknown): undefined {
  if (!ELSEWHERE.has(toDpsError(error).code)) throw error
  return undefined
}
