/**
 * Limits the memory that all open handles take together. Each handle has a share, in which it keeps
 * what it used last. When the limit is reached, the share that was not used for the longest time
 * gives way first.
 */

import { LRUCache } from 'lru-cache'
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
  readonly #items: LRUCache<string | number, { value: unknown }>
  /** The size that {@link HandleMemory} knows. */
  #countedBytes = 0
  usedAtMs = 0

  constructor(memory: HandleMemory) {
    this.#memory = memory
    this.#items = new LRUCache({ maxSize: memory.shareBytes })
  }

  get isEmpty(): boolean {
    return this.#items.size === 0
  }

  get(key: string | number): unknown {
    const item = this.#items.get(key)
    if (item === undefined) return undefined
    this.#touch()
    return item.value
  }

  set(key: string | number, value: unknown, sizeBytes: number): void {
    this.#items.set(key, { value }, { size: Math.max(1, sizeBytes) })
    this.#touch()
    this.#count()
  }

  /** Replaces `before` by a value of the same size, or drops it, if it is still there. */
  replace(key: string | number, before: unknown, value: unknown): void {
    const item = this.#items.peek(key)
    if (item?.value !== before) return
    if (value === undefined) this.delete(key)
    else item!.value = value
  }

  delete(key: string | number): void {
    this.#items.delete(key)
    this.#count()
  }

  dropOldest(): void {
    this.#items.pop()
    this.#count()
  }

  clear(): void {
    this.#items.clear()
    this.#count()
  }

  #touch(): void {
    this.usedAtMs = performance.now()
    this.#memory.touch(this)
  }

  #count(): void {
    const changeBytes = this.#items.calculatedSize - this.#countedBytes
    this.#countedBytes += changeBytes
    this.#memory.count(this, changeBytes)
  }
}
