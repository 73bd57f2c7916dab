/**
 * Erases the data of purged files from this node. Otherwise the collector would keep that data
 * cached for some time. A purge is complete once a garbage collection has run on all disks and no
 * disk has any bytes left to erase.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  PacedWorker,
  type Part,
  type Table,
  type Timers,
  toDpsError,
  WorkerPart,
} from '../../base/index.js'
import { cidOfBytes, digestOf, formatCid } from '../../content/index.js'
import type { Fact } from '../../health/index.js'
import {
  contentOf,
  contentOfKey,
  type Getter,
  isPurgeKey,
  type KeyText,
  type Metadata,
  purgeOf,
  purges,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { ChunkStore, Disks } from '../../store/index.js'
import type { Collector } from './collector.js'

export interface PurgedContentsComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  store: Pick<ChunkStore, 'has'>
  disks: Pick<Disks, 'unerased'>
  collector: Pick<Collector, 'collect'>
  /** Removes a file's thumbnail and everything else that was derived from it. */
  forgetPicture(cid: string): Promise<void>
  /** Persists which purges have been completed on this node. */
  table: Pick<Table, 'get' | 'put'>
  clock: Clock
  timers: Timers
  log: Log
}

/** Delay before the next erase attempt if the purged data is still in use on this node. */
const RETRY_MS = 60 * 60_000
/**
 * Maximum delay between retries after a failed erase. Retries are spaced out because each attempt
 * drops the cache.
 */
const FAILED_RETRY_MS_MAX = 15 * 60_000
const KEY = 'purge'
const NO_PURGE = Buffer.alloc(0)

/**
 * Service that watches the replicated state for purges and erases the purged data from this node's
 * disks.
 */
export class PurgedContents extends WorkerPart implements Part {
  readonly serviceId = 'purged-contents'
  readonly #components: PurgedContentsComponents
  protected readonly worker: PacedWorker
  /**
   * Number of erase requests made and completed. Each purge counts as a request, as does each later
   * release of a purged object.
   */
  readonly #requests = { made: 0, done: 0 }
  /** Whether the worker has found an unfinished purge. Undefined until it has checked. */
  #isBehind: boolean | undefined
  /** The error that prevented the last attempt from finishing a purge. */
  #failure: DpsError | undefined

  constructor(components: PurgedContentsComponents) {
    super()
    this.#components = components
    this.worker = new PacedWorker(components, (signal) => this.#delete({ signal }), {
      name: 'purge',
      follow: () => [
        components.metadata.onApplied((keys, state) => {
          // A segment or slice that contains purged data is released later, after it has been
          // rewritten.
          if (keys === 'all') this.#isBehind = undefined
          else if (keys.some((key) => isPurgeKey(key) || isPurgedAndGone(state, key)))
            this.#requests.made++
          else return
          this.worker.wake()
        }),
      ],
      retryMinMs: 10_000,
      retryMaxMs: FAILED_RETRY_MS_MAX,
      onError: (err) => {
        if (this.#isBehind) this.#failure = toDpsError(err)
        components.log.warn({ err }, 'could not erase purged files yet')
      },
    })
  }

  /** Reports whether a purge has stalled on this node. */
  facts(): Fact[] {
    if (this.#failure === undefined) return []
    return [{ code: 'purge-stuck', subject: this.worker.serviceId, cause: this.#failure }]
  }

  /**
   * Checks whether a purge is, or may be, unfinished on this node. Works even while the worker is
   * not running.
   */
  async isPending(options: AbortOptions): Promise<boolean> {
    if (this.#requests.made > this.#requests.done) return true
    const compare = async () => !(await this.#isNoted((await this.#purges(options)).latest))
    return this.#isBehind ?? compare().catch(() => true)
  }

  /**
   * Checks that an object has not been purged.
   * @throws NOT_FOUND if it was purged and is not stored on this node for another reason
   */
  async check(cid: CID, options: AbortOptions): Promise<void> {
    const { metadata, store } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const purge = purgeOf(view, cid.bytes)
    if (purge === undefined || contentOf(view, cid.bytes) !== undefined) return
    const [isStored] = await store.has([digestOf(cid)], options)
    if (isStored) return
    const day = new Date(purge.timeMs).toISOString().slice(0, 10)
    throw new DpsError('NOT_FOUND', `${formatCid(cid)} was purged on ${day}`)
  }

  /** Checks whether an object was purged and has not been stored again since. */
  async isGone({ bytes }: CID): Promise<boolean> {
    const view = await this.#components.metadata.read({ stale: true })
    return purgeOf(view, bytes) !== undefined && contentOf(view, bytes) === undefined
  }

  async #delete(options: AbortOptions): Promise<number | undefined> {
    const { log, forgetPicture, table } = this.#components
    const { made, done } = this.#requests
    const { latest, gone } = await this.#purges(options)
    // Every purge needs a collection, because the holders of an erasure-coded file do not have its
    // root block and so cannot tell whether they are affected.
    this.#isBehind ||= made > done || !(await this.#isNoted(latest))
    for (const cid of gone) await forgetPicture(formatCid(cid))
    if (!this.#isBehind) this.#failure = undefined
    if (!this.#isBehind && (await this.#stored(gone, options)) === 0) return undefined
    this.#isBehind = true
    await this.#erase(options)
    // Repairing the index or a volume can resurrect freed records. The first run has copied them,
    // so this second run finds them.
    await this.#erase(options)
    await table.put(KEY, latest)
    this.#requests.done = made
    this.#isBehind = false
    this.#failure = undefined
    const left = await this.#stored((await this.#purges(options)).gone, options)
    if (left === 0) return undefined
    log.warn({ left }, 'purged files are still pinned, published or in use on this node')
    return RETRY_MS
  }

  /**
   * Runs a garbage collection that erases the freed data. It also drops the cache, because chunks
   * do not record which files they belong to.
   * @throws the reason why some data could not be erased
   */
  async #erase(options: AbortOptions): Promise<void> {
    const { collector, disks } = this.#components
    for await (const _ of collector.collect({ ...options, erases: true }));
    const [reason] = disks.unerased()
    if (reason !== undefined) throw reason
  }

  async #isNoted(latest: Buffer): Promise<boolean> {
    return latest.equals((await this.#components.table.get(KEY)) ?? NO_PURGE)
  }

  /**
   * Reads the purges from the local replica.
   * @returns `gone`, the purged objects that have not been stored again, and `latest`, a
   *   fingerprint that changes with every purge and whenever a purged object is released. The time
   *   of the latest purge would not work as a fingerprint after a clock had run ahead.
   */
  async #purges(options: AbortOptions): Promise<{ latest: Buffer; gone: CID[] }> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const all = await purges(view)
    const sum = all.reduce((sum, { timeMs }) => sum + BigInt(timeMs), 0n)
    const gone = all.filter(({ fileId }) => contentOf(view, fileId) === undefined)
    return {
      latest: all.length === 0 ? NO_PURGE : Buffer.from(`${sum} ${gone.length}`),
      gone: gone.map(({ fileId }) => cidOfBytes(fileId)),
    }
  }

  /** Counts how many of the given objects are still stored on this node. */
  async #stored(cids: readonly CID[], options: AbortOptions): Promise<number> {
    return (await this.#components.store.has(cids.map(digestOf), options)).filter(Boolean).length
  }
}

function isPurgedAndGone(state: Getter, key: KeyText): boolean {
  const fileId = contentOfKey(key)
  return (
    fileId !== undefined && state.get(key) === undefined && purgeOf(state, fileId) !== undefined
  )
}
