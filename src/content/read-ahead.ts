/** Loads directory manifests before a walk needs them, to avoid one round trip per directory. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { childController } from '../base/index.js'
import { cidOf, digestKey, digestOf, kindOf } from './cid.js'
import { decodeManifest } from './codec.js'
import type { LoadManifest, Manifest } from './manifest.js'

const LOADS_AT_ONCE = 32
/** No load is started while manifests of this total size are waiting for the walk. */
const HELD_BYTES_MAX = 4 * 1024 * 1024
/** Number of manifests that are remembered, so that a repeated one is not loaded ahead again. */
const SEEN_MAX = 100_000

/**
 * Wraps the loader of one walk, and loads the subdirectories of each manifest that passes through
 * it. If such a load fails, it stops reading ahead, and the walk gets the error when it reaches that
 * manifest. The caller must call {@link close}.
 */
export class DirectoryReadAhead {
  readonly #load: LoadManifest
  readonly #controller: ReturnType<typeof childController>
  /** The manifests to load, with the next one last. Those that are not `waiting` are skipped. */
  readonly #stack: CID[] = []
  readonly #states = new LRUCache<string, 'waiting' | 'requested'>({
    maxSize: SEEN_MAX,
    sizeCalculation: () => 1,
  })
  readonly #ahead = new Map<string, Promise<Uint8Array>>()
  readonly #running = new Set<Promise<unknown>>()
  #heldBytes = 0
  #hasFailed = false

  constructor(load: LoadManifest, signal: AbortSignal | undefined) {
    this.#load = load
    this.#controller = childController(signal)
  }

  /** The loader for the walk. */
  readonly load: LoadManifest = async (cid, options) => {
    const key = keyOf(cid)
    const ahead = this.#ahead.get(key)
    this.#ahead.delete(key)
    const isNew = ahead === undefined && this.#states.get(key) !== 'requested'
    this.#states.set(key, 'requested')
    const bytes = await (ahead ?? this.#load(cid, options))
    if (ahead !== undefined) this.#heldBytes -= bytes.length
    if (isNew && kindOf(cid) === 'manifest') this.#queueChildren(bytes)
    this.#startLoads()
    return bytes
  }

  /** Cancels the running loads, and waits for them to end. */
  async close(): Promise<void> {
    this.#controller.abort()
    await Promise.all(this.#running)
    this.#controller.dispose()
  }

  #queueChildren(bytes: Uint8Array): void {
    const room = Math.max(0, SEEN_MAX - this.#stack.length)
    for (const cid of childrenOf(decodeManifest(bytes)).slice(0, room).reverse()) {
      if (this.#states.has(keyOf(cid))) continue
      this.#states.set(keyOf(cid), 'waiting')
      this.#stack.push(cid)
    }
  }

  #startLoads(): void {
    if (this.#hasFailed || this.#controller.signal.aborted) return
    while (this.#running.size < LOADS_AT_ONCE && this.#heldBytes < HELD_BYTES_MAX) {
      const cid = this.#stack.pop()
      if (cid === undefined) return
      const key = keyOf(cid)
      if (this.#states.get(key) !== 'waiting' || this.#ahead.has(key)) continue
      this.#states.set(key, 'requested')
      const loading = this.#loadAhead(cid)
      this.#ahead.set(key, loading)
      const task = loading
        .catch(() => {
          this.#hasFailed = true
        })
        .then(() => {
          this.#running.delete(task)
          this.#startLoads()
        })
      this.#running.add(task)
    }
  }

  async #loadAhead(cid: CID): Promise<Uint8Array> {
    const bytes = await this.#load(cid, { signal: this.#controller.signal })
    this.#heldBytes += bytes.length
    this.#queueChildren(bytes)
    return bytes
  }
}

function childrenOf(node: Manifest): CID[] {
  if (node.type === 'directory-index')
    return node.children.map(({ digest }) => cidOf('manifest', digest))
  if (node.type !== 'directory-leaf') return []
  return node.entries.flatMap((entry) =>
    entry.kind === 'directory' && kindOf(entry.cid) === 'manifest' ? [entry.cid] : [],
  )
}

function keyOf(cid: CID): string {
  return `${kindOf(cid)} ${digestKey(digestOf(cid))}`
}
