/** The file IDs that Nextcloud apps use, and the reverse lookup from an ID to a path. */

import { posix } from 'node:path'
import { LRUCache } from 'lru-cache'
import { mayUse } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { NamespaceFiles, PathInfo } from '../services.js'
import { statOf } from '../webdav/request.js'

/**
 * Maximum size, in bytes, of the path cache. This is enough for the paths of about 40,000 photos.
 */
const CACHE_BYTES_MAX = 8 * 1024 * 1024
const ENTRY_BYTES = 100
/** Maximum number of sibling entries whose paths are also cached after a search finds a file. */
const NEIGHBOURS_MAX = 10_000

/**
 * Returns the Nextcloud file ID of an entry. It is the entry's ID plus one, because our root has ID
 * 0, which apps interpret as "no ID".
 */
export function fileIdOf({ id }: PathInfo): number {
  return id + 1
}

/**
 * Returns the `oc:id` of an entry. Apps expect at least eight digits, followed by the server's
 * instance name. The instance name changes after a rollback, because the IDs of lost entries are
 * then reused. Otherwise an app would mistake a new folder for one of its own folders that was
 * renamed.
 */
export function longIdOf(info: PathInfo, rollbackId: string): string {
  return `${`${fileIdOf(info)}`.padStart(8, '0')}dps${rollbackId.slice(0, 8)}`
}

/**
 * Resolves file IDs to paths. The namespace has no index by ID, so this class caches the paths of
 * listed files and searches for any others.
 */
export class FilePaths {
  readonly #namespace: NamespaceFiles
  readonly #paths = new LRUCache<number, string>({
    maxSize: CACHE_BYTES_MAX,
    sizeCalculation: (path) => ENTRY_BYTES + 2 * path.length,
  })

  constructor(namespace: NamespaceFiles) {
    this.#namespace = namespace
  }

  /** Caches the path of a file under its file ID. Entries other than files are ignored. */
  remember(info: PathInfo): void {
    if (info.kind === 'file') this.#paths.set(fileIdOf(info), info.path)
  }

  /**
   * Returns the path of the file with the given ID, or undefined if it doesn't exist or is outside
   * the caller's folders.
   */
  async find(fileId: number, call: ApiCall): Promise<string | undefined> {
    const known = await this.cached(fileId, call)
    if (known !== undefined) return known
    // The reservation limits the number of concurrent searches per user. Another search may have
    // found this file while we waited.
    await call.memory.reserveResponse(LISTING_BYTES, call.options)
    try {
      return (await this.cached(fileId, call)) ?? (await this.#search(fileId, call))
    } finally {
      // The preview waits for its own memory reservation next, and must not hold any memory while
      // it waits.
      call.memory.setReserved(0)
    }
  }

  /**
   * Returns the cached path of a file if it is still valid and the caller may access it. Unlike
   * `find`, this never searches.
   */
  async cached(fileId: number, call: ApiCall): Promise<string | undefined> {
    const namespace = this.#namespace
    const cached = this.#paths.get(fileId)
    if (cached !== undefined && mayUse(call.principal, cached)) {
      const info = await statOf({ namespace, call }, cached)
      if (info !== undefined && fileIdOf(info) === fileId) return cached
    }
    return undefined
  }

  async #search(fileId: number, call: ApiCall): Promise<string | undefined> {
    const namespace = this.#namespace
    const options = { ...call.options, scope: call.scope }
    const path = await namespace.pathOfFile(fileId - 1, options)
    if (path === undefined) return undefined
    // The app is displaying a folder, so it will request the other files in it next.
    const pages = namespace.list(posix.dirname(path), { ...options, limit: NEIGHBOURS_MAX })
    for await (const page of pages) for (const info of page) this.remember(info)
    return path
  }
}
