/**
 * Briefly caches open erasure-coded extents that contain small files. Opening one is expensive,
 * because it takes three round trips and loads the map of up to 1,024 files, and the next file in a
 * folder is usually in the same extent.
 */

import { LRUCache } from 'lru-cache'
import type { ExtentCoding } from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from './sliced-extent.js'

/** Maximum number of cached extents. Each one may hold 16 MiB of chunks in memory. */
const KEPT_MAX = 4
/**
 * Time, in milliseconds, for which an open extent stays cached. It is then reopened, to pick up
 * holders that have come back online.
 */
const KEPT_MS = 10_000

/** A reference to an open extent, which must be closed after use. */
export interface OpenExtent {
  /** Resolves to the extent, or to undefined if no slice is currently readable. */
  readonly opened: Promise<SlicedExtent | undefined>
  close(): void
}

interface SharedExtent {
  opened: Promise<SlicedExtent | undefined>
  /** The reference count. The cache itself holds one reference until the extent is evicted. */
  users: number
  closing: AbortController
}

/** Caches the four most recently used erasure-coded extents, each for ten seconds. */
export class OpenExtents {
  readonly #components: SlicedExtentComponents
  /** The cached extents, keyed by the file id of their first slice. */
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

  /**
   * Opens an extent, or shares one that is already open. The caller must close the result exactly
   * once.
   */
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
