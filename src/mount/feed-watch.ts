/**
 * Tracks whether the change feed is live, which is the condition for using cached metadata.
 *
 * A quiet feed looks the same as a dead one, so an open stream is no proof. The mount instead asks
 * for the version of the mounted folder, which increases with every change below it, and checks
 * that the feed has reached that version. This one call confirms the whole cache. It is made only
 * when a program needs the cache, so an idle mount causes no traffic.
 */
import { LRUCache } from 'lru-cache'
import { toDpsError } from '../base/index.js'
import { FRESH_MS } from './inodes.js'
import type { NodeLink } from './node-link.js'

/** Time, in milliseconds, that the feed gets to deliver a change that the node has confirmed. */
const CATCH_UP_MS = 1_000
/**
 * How long a thread's own confirmation lasts, as a multiple of the time that it took. Confirmations
 * thus cost a program at most 4% of its time, and are frequent if the drive is close.
 */
const ROUND_TRIPS = 25
const THREADS_MAX = 1000

/** A time limit that also passes while the machine sleeps, when the monotonic clock stands still. */
class Validity {
  readonly #monotonicMs: number
  readonly #wallMs: number

  constructor(durationMs: number) {
    this.#monotonicMs = performance.now() + durationMs
    this.#wallMs = Date.now() + durationMs
  }

  get isOver(): boolean {
    return performance.now() >= this.#monotonicMs || Date.now() >= this.#wallMs
  }
}

/** The state of the change feed, as far as cached metadata depends on it. */
export class FeedWatch {
  /** The `performance.now()` time before which nothing that was requested can be trusted. */
  trustedSinceMs = 0
  readonly #link: NodeLink
  readonly #onGap: () => void
  /** The folders whose versions cover the mount, or undefined while the feed is disconnected. */
  #paths: readonly string[] | undefined
  /** The version up to which all changes have been applied to the cache. */
  #version = 0
  #confirmed = new Validity(0)
  readonly #threads = new LRUCache<number, Validity>({ max: THREADS_MAX })
  readonly #waiting = new Set<() => void>()

  /** @param onGap called if the feed is connected, but has not delivered a change */
  constructor(link: NodeLink, onGap: () => void) {
    this.#link = link
    this.#onGap = onGap
  }

  /** Whether the feed is connected. If it isn't, every access queries the node. */
  get isConnected(): boolean {
    return this.#paths !== undefined
  }

  /**
   * Records that the feed is starting. Nothing from before is trusted, because the caller's
   * permissions may have changed, which the feed doesn't report.
   *
   * @param paths the top folders of the mount whose changes the caller sees
   */
  connect(paths: readonly string[]): void {
    this.#paths = paths
    this.#confirmed = new Validity(FRESH_MS)
    this.distrust()
  }

  /** Records that the feed has ended. */
  disconnect(): void {
    this.#paths = undefined
  }

  /** Invalidates all cached metadata, and the responses that are still in flight. */
  distrust(): void {
    this.trustedSinceMs = performance.now()
  }

  /** Records that all changes up to `version` have been applied. A reset may go backwards. */
  reached(version: number, isReset = false): void {
    this.#version = isReset ? version : Math.max(this.#version, version)
    for (const check of this.#waiting) check()
  }

  /**
   * Checks whether cached metadata may be used without calling {@link confirm} first.
   * @param thread requires a recent confirmation by this thread, so that a program sees everything
   *   that happened before it was started
   */
  isLive(thread?: number): boolean {
    const confirmed = thread === undefined ? this.#confirmed : this.#threads.get(thread)
    return this.isConnected && confirmed?.isOver === false
  }

  /**
   * Brings the cache up to date with the drive, at the cost of one round trip. This may invalidate
   * any entry, so check the cache afterwards.
   *
   * @throws the errors of a call, such as UNAVAILABLE if the drive is unreachable
   */
  async confirm(thread: number): Promise<void> {
    const startMs = performance.now()
    const versions = await Promise.all((this.#paths ?? []).map((path) => this.#versionOf(path)))
    const tookMs = performance.now() - startMs
    const version = Math.max(0, ...versions)
    if (this.#version < version && !(await this.#catchesUp(version))) {
      this.distrust()
      this.#onGap()
      this.reached(version)
    }
    this.#confirmed = new Validity(FRESH_MS)
    this.#threads.set(thread, new Validity(Math.min(FRESH_MS, ROUND_TRIPS * tookMs)))
  }

  async #versionOf(path: string): Promise<number> {
    try {
      const { entry } = await this.#link.call(({ namespace }, options) =>
        namespace.statPath({ path }, options),
      )
      return entry?.version ?? 0
    } catch (error) {
      // A device can be granted a folder that doesn't exist, and still use its other folders.
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
      return 0
    }
  }

  #catchesUp(version: number): Promise<boolean> {
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer)
        this.#waiting.delete(check)
        resolve(this.#version >= version)
      }
      const check = () => {
        if (this.#version >= version) end()
      }
      const timer = setTimeout(end, CATCH_UP_MS)
      this.#waiting.add(check)
    })
  }
}
