/**
 * Limits the total memory that all open handles use. Each handle has a share in which it caches its
 * most recently used data. When the limit is reached, data is evicted from the least recently used
 * share first.
 */

import { memoryFor } from '../base/index.js'

const IDLE_MS = 10_000
/**
 * Maximum readahead, in bytes. It is enough to keep the disk and several peers busy for one reader.
 */
const AHEAD_BYTES_MAX = 8 * 1024 * 1024

export interface HandleMemoryInit {
  /**
   * Memory limit, in bytes, for all handles together.
   *
   * @default the handles' portion of `node.memory`
   */
  totalBytes?: number
  /**
   * Memory limit, in bytes, for a single handle.
   *
   * @default half of the handles' portion of `node.memory`
   */
  shareBytes?: number
  /**
   * Idle time, in milliseconds, after which a handle's cache is emptied.
   *
   * @default 10_000
   */
  idleMs?: number
}

/**
 * Limits the combined cache size of all open handles, evicting from the least recently used handle
 * first.
 */
export class HandleMemory {
  readonly #init: Required<HandleMemoryInit>
  /** The non-empty per-handle caches, in least recently used order. */
  readonly #shares = new Set<MemoryShare>()
  #newest: MemoryShare | undefined
  #usedBytes = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: HandleMemoryInit = {}) {
    const totalBytes = memoryFor('handles')
    this.#init = { totalBytes, shareBytes: totalBytes / 2, idleMs: IDLE_MS, ...init }
  }

  /** Total number of bytes that all handles currently cache. */
  get usedBytes(): number {
    return this.#usedBytes
  }

  /** Maximum number of bytes that a single handle may cache. */
  get shareBytes(): number {
    return this.#init.shareBytes
  }

  /** Number of bytes that one reader may read ahead. It shrinks when many handles are in use. */
  get aheadBytes(): number {
    const { totalBytes, shareBytes } = this.#init
    const each = totalBytes / 2 / Math.max(1, this.#shares.size)
    return Math.min(AHEAD_BYTES_MAX, shareBytes / 2, each)
  }

  /** Marks a handle's cache as most recently used. Called on every access to that cache. */
  touch(share: MemoryShare): void {
    if (share === this.#newest && this.#shares.has(share)) return
    this.#newest = share
    this.#shares.delete(share)
    this.#shares.add(share)
  }

  /**
   * Records a change in the size of a handle's cache, and evicts data if the total limit is
   * exceeded. Must be called after every size change.
   */
  count(share: MemoryShare, changeBytes: number): void {
    this.#usedBytes += changeBytes
    if (share.isEmpty) this.#shares.delete(share)
    if (changeBytes <= 0) return
    for (const oldest of this.#shares) {
      if (this.#usedBytes <= this.#init.totalBytes) break
      while (!oldest.isEmpty && this.#usedBytes > this.#init.totalBytes) oldest.dropOldest()
    }
    this.#timer ??= setTimeout(() => this.#dropIdle(), this.#init.idleMs).unref()
  }

  #dropIdle(): void {
    this.#timer = undefined
    const now = performance.now()
    for (const share of this.#shares) {
      const leftMs = share.usedAtMs + this.#init.idleMs - now
      if (leftMs > 0) {
        this.#timer = setTimeout(() => this.#dropIdle(), leftMs).unref()
        return
      }
      share.clear()
    }
  }
}

/** One handle's in-memory cache of chunks and manifests. */
export class MemoryShare {
  readonly #memory: HandleMemory
  /**
   * The cached items, in least recently used order. This is a plain `Map`, because creating an
   * `LRUCache` would cost more than reading a small file.
   */
  readonly #items = new Map<string | number, { value: unknown; sizeBytes: number }>()
  #usedBytes = 0
  usedAtMs = 0

  constructor(memory: HandleMemory) {
    this.#memory = memory
  }

  /** True if this cache is empty. */
  get isEmpty(): boolean {
    return this.#items.size === 0
  }

  /**
   * Returns a cached value and marks it as recently used, or returns undefined if it is not cached.
   */
  get(key: string | number): unknown {
    const item = this.#items.get(key)
    if (item === undefined) return undefined
    this.#items.delete(key)
    this.#items.set(key, item)
    this.#touch()
    return item.value
  }

  /**
   * Caches a value, evicting older values as needed. A value that exceeds the per-handle limit is
   * not cached.
   */
  set(key: string | number, value: unknown, sizeBytes: number): void {
    const { shareBytes } = this.#memory
    this.delete(key)
    if (sizeBytes > shareBytes) return
    while (this.#usedBytes + sizeBytes > shareBytes) this.dropOldest()
    const item = { value, sizeBytes: Math.max(1, sizeBytes) }
    this.#items.set(key, item)
    this.#touch()
    this.#count(item.sizeBytes)
  }

  /**
   * Replaces the cached value with another of the same size, or deletes it if `value` is undefined.
   * Does nothing unless the cached value is still `before`.
   */
  replace(key: string | number, before: unknown, value: unknown): void {
    const item = this.#items.get(key)
    if (item?.value !== before) return
    if (value === undefined) this.delete(key)
    else item!.value = value
  }

  /** Removes a value from the cache, if it is present. */
  delete(key: string | number): void {
    const item = this.#items.get(key)
    if (item === undefined) return
    this.#items.delete(key)
    this.#count(-item.sizeBytes)
  }

  /** Evicts the least recently used value, if there is one. */
  dropOldest(): void {
    const [oldest] = this.#items.keys()
    if (oldest !== undefined) this.delete(oldest)
  }

  /** Removes all values from the cache. */
  clear(): void {
    this.#items.clear()
    this.#count(-this.#usedBytes)
  }

  #touch(): void {
    this.usedAtMs = performance.now()
    this.#memory.touch(this)
  }

  #count(changeBytes: number): void {
    this.#usedBytes += changeBytes
    this.#memory.count(this, changeBytes)
  }
}
