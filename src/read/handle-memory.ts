/**
 * Limits the memory that all open handles take together. Each handle has a share, in which it keeps
 * what it used last. When the limit is reached, the share that was not used for the longest time
 * gives way first.
 */

import { memoryFor } from '../base/index.js'

const IDLE_MS = 10_000
/** Enough to keep the disk and several peers busy while one reader sends. */
const AHEAD_BYTES_MAX = 8 * 1024 * 1024

export interface HandleMemoryInit {
  /** Limit for all handles. @default their share of `node.memory` */
  totalBytes?: number
  /** Limit for each handle. @default half of that share */
  shareBytes?: number
  /** A share that was not used for this long is emptied. @default 10_000 */
  idleMs?: number
}

/** Limits the cache of all open handles together. It evicts from the least recently used handle first. */
export class HandleMemory {
  readonly #init: Required<HandleMemoryInit>
  /** The shares that hold something, the least recently used first. */
  readonly #shares = new Set<MemoryShare>()
  #newest: MemoryShare | undefined
  #usedBytes = 0
  #timer: NodeJS.Timeout | undefined

  constructor(init: HandleMemoryInit = {}) {
    const totalBytes = memoryFor('handles')
    this.#init = { totalBytes, shareBytes: totalBytes / 2, idleMs: IDLE_MS, ...init }
  }

  get usedBytes(): number {
    return this.#usedBytes
  }

  get shareBytes(): number {
    return this.#init.shareBytes
  }

  /** Number of bytes that one reader may load ahead. It is smaller when many handles are in use. */
  get aheadBytes(): number {
    const { totalBytes, shareBytes } = this.#init
    const each = totalBytes / 2 / Math.max(1, this.#shares.size)
    return Math.min(AHEAD_BYTES_MAX, shareBytes / 2, each)
  }

  /** Called by a share that was used. */
  touch(share: MemoryShare): void {
    if (share === this.#newest && this.#shares.has(share)) return
    this.#newest = share
    this.#shares.delete(share)
    this.#shares.add(share)
  }

  /** Called by a share after each change of its size. Makes room if the total is exceeded. */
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

/** The chunks that one handle keeps in memory. */
export class MemoryShare {
  readonly #memory: HandleMemory
  /** The least recently used first. Creating an `LRUCache` would cost more than reading a small file. */
  readonly #items = new Map<string | number, { value: unknown; sizeBytes: number }>()
  #usedBytes = 0
  usedAtMs = 0

  constructor(memory: HandleMemory) {
    this.#memory = memory
  }

  get isEmpty(): boolean {
    return this.#items.size === 0
  }

  get(key: string | number): unknown {
    const item = this.#items.get(key)
    if (item === undefined) return undefined
    this.#items.delete(key)
    this.#items.set(key, item)
    this.#touch()
    return item.value
  }

  /** A value that is larger than a share is not kept. */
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

  /** Replaces `before` by a value of the same size, or drops it, if it is still there. */
  replace(key: string | number, before: unknown, value: unknown): void {
    const item = this.#items.get(key)
    if (item?.value !== before) return
    if (value === undefined) this.delete(key)
    else item!.value = value
  }

  delete(key: string | number): void {
    const item = this.#items.get(key)
    if (item === undefined) return
    this.#items.delete(key)
    this.#count(-item.sizeBytes)
  }

  dropOldest(): void {
    const [oldest] = this.#items.keys()
    if (oldest !== undefined) this.delete(oldest)
  }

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
