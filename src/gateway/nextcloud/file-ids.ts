/** The ids by which apps know files, and the way back from an id to a path. */

import { posix } from 'node:path'
import { LRUCache } from 'lru-cache'
import { mayUse } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import { LISTING_BYTES } from '../limits/budget.js'
import type { NamespaceFiles, PathInfo } from '../services.js'
import { statOf } from '../webdav/request.js'

/** Enough for the paths of about 40,000 photos. */
const CACHE_BYTES_MAX = 8 * 1024 * 1024
const ENTRY_BYTES = 100
/** So many neighbours of a file are remembered after a search. */
const NEIGHBOURS_MAX = 10_000

/** Apps take 0, the id of our root, for "none". */
export function fileIdOf({ id }: PathInfo): number {
  return id + 1
}

/**
 * Apps expect at least eight digits, and then the name of the server. That name changes with a set-back, after which the
 * ids of lost entries are used again. An app would otherwise take a new folder for one of its own that was renamed.
 */
export function longIdOf(info: PathInfo, setBackId: string): string {
  return `${`${fileIdOf(info)}`.padStart(8, '0')}dps${setBackId.slice(0, 8)}`
}

/** The namespace has no index by id. So the paths of listed files are cached, and others are searched. */
export class FilePaths {
  readonly #namespace: NamespaceFiles
  readonly #paths = new LRUCache<number, string>({
    maxSize: CACHE_BYTES_MAX,
    sizeCalculation: (path) => ENTRY_BYTES + 2 * path.length,
  })

  constructor(namespace: NamespaceFiles) {
    this.#namespace = namespace
  }

  remember(info: PathInfo): void {
    if (info.kind === 'file') this.#paths.set(fileIdOf(info), info.path)
  }

  /** Undefined also for a file outside of the caller's folders. */
  async find(fileId: number, call: ApiCall): Promise<string | undefined> {
    const known = await this.cached(fileId, call)
    if (known !== undefined) return known
    // So a person has few searches at once. One of those may have found this file too.
    await call.memory.reserveAnswer(LISTING_BYTES, call.options)
    try {
      return (await this.cached(fileId, call)) ?? (await this.#search(fileId, call))
    } finally {
      // The picture waits for memory next, and must not hold any meanwhile.
      call.memory.setReserved(0)
    }
  }

  /** Like `find`, without the search. */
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
    // The app shows a folder, so it will ask for the other files next.
    const pages = namespace.list(posix.dirname(path), { ...options, limit: NEIGHBOURS_MAX })
    for await (const page of pages) for (const info of page) this.remember(info)
    return path
  }
}
