/**
 * Keeps erasure coded extents of small files open for a moment. Opening one loads the map of up to 1,024 files, and
 * asks the members for all their chunks. The next file of a folder is usually in the same extent.
 */

import { LRUCache } from 'lru-cache'
import type { ExtentCoding } from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from './sliced-extent.js'

/** Each one may keep 16 MiB of chunks in memory. */
const KEPT_MAX = 4
/** After this time an extent is opened again, so that holders that have returned are used. */
const KEPT_MS = 10_000

/** One use of an extent. */
export interface OpenExtent {
  /** Undefined if no slice can be read now. */
  readonly opened: Promise<SlicedExtent | undefined>
  close(): void
}

interface SharedExtent {
  opened: Promise<SlicedExtent | undefined>
  /** Counts this class too, while it keeps the extent. */
  users: number
  closing: AbortController
}

/** A cache of open erasure coded extents: the last four, each for ten seconds. */
export class OpenExtents {
  readonly #components: SlicedExtentComponents
  /** By the file_id of the first slice. */
  readonly #kept = new LRUCache<string, SharedExtent>({
    max: KEPT_MAX,
    ttl: KEPT_MS,
    ttlAutopurge: true,
    ttlResolution: 0,
    dispose: release,
  })

  constructor(components: SlicedExtentComponents) {
    this.#components = components
  }

  /** Opens an extent, or shares one that is open already. Close the result exactly once. */
  open(coding: Pick<ExtentCoding, 'slices'>, ids: RequestIds = {}): OpenExtent {
    const key = Buffer.from(coding.slices[0]!).toString('latin1')
    const shared = this.#kept.get(key) ?? this.#keep(key, coding, ids)
    shared.users++
    return { opened: shared.opened, close: () => release(shared) }
  }

  #keep(key: string, coding: Pick<ExtentCoding, 'slices'>, ids: RequestIds): SharedExtent {
    const closing = new AbortController()
    const opened = SlicedExtent.open(this.#components, coding, sharedChunks(), {
      ...ids,
      signal: closing.signal,
    })
    const shared = { opened, users: 1, closing }
    const forget = () => this.#kept.peek(key) === shared && this.#kept.delete(key)
    opened.then((extent) => extent ?? forget(), forget)
    this.#kept.set(key, shared)
    return shared
  }
}

function release(shared: SharedExtent): void {
  if (--shared.users > 0) return
  shared.closing.abort()
  shared.opened.then(
    (extent) => extent?.close(),
    () => {},
  )
}
