/** Loads the nodes of a tree before a depth-first walk needs them, to avoid a round trip for each. */
import { LRUCache } from 'lru-cache'

const LOADS_AT_ONCE = 32
/** No load is started while nodes of this total size are waiting for the walk. */
const HELD_BYTES_MAX = 4 * 1024 * 1024
/** What a node costs besides its own bytes, so that a tree of tiny nodes is limited too. */
const NODE_BYTES = 1024
/** Number of nodes that are remembered, so that a repeated one is not loaded ahead again. */
const SEEN_MAX = 100_000

/** Describes a tree to {@link TreeReadAhead}. */
export interface RemoteTree<Ref, Loaded> {
  load(ref: Ref): Promise<Loaded>
  /** Identifies a node. A node that occurs several times is loaded ahead only once. */
  keyOf(ref: Ref): string
  /** Returns the children that the walk will load, in its order. */
  childrenOf(loaded: Loaded): Ref[]
  /** Returns the memory that a loaded node uses. */
  bytesOf(loaded: Loaded): number
}

/**
 * Loads the nodes that one walk will need soonest. If a load fails, it stops reading ahead, and the
 * walk gets the error when it takes that node.
 */
export class TreeReadAhead<Ref, Loaded> {
  readonly #tree: RemoteTree<Ref, Loaded>
  /**
   * The keys of the nodes that are waiting or loading, in walk order with the next one last. A
   * loaded node is replaced by its children.
   */
  readonly #stack: string[] = []
  readonly #waiting = new Map<string, Ref>()
  readonly #running = new Map<string, Promise<void>>()
  readonly #ahead = new Map<string, Promise<Loaded>>()
  readonly #seen = new LRUCache<string, true>({ maxSize: SEEN_MAX, sizeCalculation: () => 1 })
  #heldBytes = 0
  #isStopped = false

  constructor(tree: RemoteTree<Ref, Loaded>) {
    this.#tree = tree
  }

  /** Announces the children of a node that the walk has loaded itself. */
  expect(children: readonly Ref[]): void {
    this.#push(children)
    this.#startLoads()
  }

  /** Returns a node that was loaded ahead, or undefined if the walk has to load it itself. */
  async take(ref: Ref): Promise<Loaded | undefined> {
    const key = this.#tree.keyOf(ref)
    const ahead = this.#ahead.get(key)
    this.#ahead.delete(key)
    this.#waiting.delete(key)
    if (ahead === undefined) return undefined
    const loaded = await ahead
    this.#heldBytes -= NODE_BYTES + this.#tree.bytesOf(loaded)
    this.#startLoads()
    return loaded
  }

  /** Starts no more loads, and resolves when the running ones have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#running.values())
  }

  #push(children: readonly Ref[]): void {
    const keys: string[] = []
    for (const child of children.slice(0, Math.max(0, SEEN_MAX - this.#stack.length))) {
      const key = this.#tree.keyOf(child)
      if (this.#seen.has(key) || this.#waiting.has(key) || this.#ahead.has(key)) continue
      this.#seen.set(key, true)
      this.#waiting.set(key, child)
      keys.push(key)
    }
    for (const key of keys.reverse()) this.#stack.push(key)
  }

  #startLoads(): void {
    if (this.#isStopped || this.#heldBytes >= HELD_BYTES_MAX) return
    for (let at = this.#stack.length - 1; at >= 0 && this.#running.size < LOADS_AT_ONCE; at--) {
      const key = this.#stack[at]!
      if (this.#running.has(key)) continue
      const ref = this.#waiting.get(key)
      if (ref === undefined) this.#stack.splice(at, 1)
      else this.#start(key, ref)
    }
  }

  #start(key: string, ref: Ref): void {
    this.#waiting.delete(key)
    const loading = this.#load(key, ref)
    this.#ahead.set(key, loading)
    const task = loading
      .catch(() => {
        this.#isStopped = true
      })
      .then(() => {
        this.#running.delete(key)
        this.#startLoads()
      })
    this.#running.set(key, task)
  }

  async #load(key: string, ref: Ref): Promise<Loaded> {
    const loaded = await this.#tree.load(ref)
    const children = this.#tree.childrenOf(loaded)
    this.#heldBytes += NODE_BYTES + this.#tree.bytesOf(loaded)
    const [, ...sooner] = this.#stack.splice(this.#stack.lastIndexOf(key))
    this.#push(children)
    for (const each of sooner) this.#stack.push(each)
    return loaded
  }
}
