/**
 * Caches fetched data as long as there is free space. A read must not fail just because its data
 * can't be cached.
 */
import { DiskFullError } from '../base/index.js'
import type { Notice } from '../ingest/index.js'
import type { ChunkStore } from '../store/index.js'
import type { ContentSession } from './network.js'

type Store = Pick<ChunkStore, 'put' | 'barrier' | 'has' | 'get' | 'stats'>

export const NOT_CACHED: Notice = {
  type: 'notice',
  code: 'RESOURCE_EXHAUSTED',
  message: "this node's disk is almost full, so no local copy is kept",
  path: '',
}

/** Ignores a disk-full error, and rethrows any other error. */
export function ignoreDiskFull(error: unknown): void {
  if (!(error instanceof DiskFullError)) throw error
}

/** Wraps a session so that it calls `note` before each block that it fetches. */
export function notingFetches(session: ContentSession, note: () => void): ContentSession {
  return {
    fetch: (ref, into, options) => {
      note()
      return session.fetch(ref, into, options)
    },
    peers: () => session.peers(),
    close: () => session.close(),
  }
}

/** A chunk store wrapper that skips all writes after the first disk-full error. */
export class CacheWrites implements Store {
  isFull = false
  readonly #store: Store

  constructor(store: Store) {
    this.#store = store
  }

  readonly put: Store['put'] = async (chunks, options) =>
    (await this.#attempt(() => this.#store.put(chunks, { ...options, isCache: true }))) ??
    chunks.map(() => ({ stored: false }))

  readonly barrier: Store['barrier'] = (options) =>
    this.#attempt(() => this.#store.barrier(options))
  readonly has: Store['has'] = (digests, options) => this.#store.has(digests, options)
  readonly get: Store['get'] = (digest, options) => this.#store.get(digest, options)
  readonly stats: Store['stats'] = (options) => this.#store.stats(options)

  async #attempt<T>(write: () => Promise<T>): Promise<T | undefined> {
    try {
      return this.isFull ? undefined : await write()
    } catch (error) {
      ignoreDiskFull(error)
      this.isFull = true
      return undefined
    }
  }
}
