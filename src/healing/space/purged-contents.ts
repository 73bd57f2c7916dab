/**
 * Deletes the bytes of purged contents from this node. Without it, the collector would keep them as a cache for some
 * time. A purge is done when a collection has run on all disks, and no disk has bytes left to erase.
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
  /** Removes the thumbnail of a content, and all else that was derived from it. */
  forgetPicture(cid: string): Promise<void>
  /** Stores which purges are done. */
  table: Pick<Table, 'get' | 'put'>
  clock: Clock
  timers: Timers
  log: Log
}

/** Time until the next attempt, if something on this node still needs the bytes. */
const RETRY_MS = 60 * 60_000
/** Longest time between two attempts after a failure. Each one drops the cache. */
const FAILED_RETRY_MS_MAX = 15 * 60_000
const KEY = 'purge'
const NO_PURGE = Buffer.alloc(0)

export class PurgedContents extends WorkerPart implements Part {
  readonly serviceId = 'purged-contents'
  readonly #components: PurgedContentsComponents
  protected readonly worker: PacedWorker
  /** Counts the purges, and the purged contents that were released. */
  readonly #requests = { made: 0, done: 0 }
  /** Whether the worker has found a purge that is not done. Undefined until it has looked. */
  #isBehind: boolean | undefined
  /** Why the last attempt has not finished a purge. */
  #failure: DpsError | undefined

  constructor(components: PurgedContentsComponents) {
    super()
    this.#components = components
    this.worker = new PacedWorker(components, (signal) => this.#delete({ signal }), {
      name: 'purge',
      follow: () => [
        components.metadata.onApplied((keys, state) => {
          // A segment or a slice with purged bytes is released later, when it has been rewritten.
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
        components.log.warn({ err }, 'could not delete purged contents yet')
      },
    })
  }

  /** Why a purge is waiting on this node. */
  problems(): { message: string; hint: string }[] {
    if (this.#failure === undefined) return []
    const { message, hint = '' } = this.#failure
    return [{ message: `purged bytes may still be on this node: ${message}`, hint }]
  }

  /** Whether a purge is not done on this node, or may not be. Also answers while the worker doesn't run. */
  async isPending(options: AbortOptions): Promise<boolean> {
    if (this.#requests.made > this.#requests.done) return true
    const compare = async () => !(await this.#isNoted((await this.#purges(options)).latest))
    return this.#isBehind ?? compare().catch(() => true)
  }

  /** @throws NOT_FOUND if the content was purged, and isn't stored here for another reason */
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

  /** Whether the content was purged, and nobody has put it again. */
  async isGone({ bytes }: CID): Promise<boolean> {
    const view = await this.#components.metadata.read({ stale: true })
    return purgeOf(view, bytes) !== undefined && contentOf(view, bytes) === undefined
  }

  async #delete(options: AbortOptions): Promise<number | undefined> {
    const { log, forgetPicture, table } = this.#components
    const { made, done } = this.#requests
    const { latest, gone } = await this.#purges(options)
    // The holders of an erasure coded file don't have its first block, so each purge needs a collection.
    this.#isBehind ||= made > done || !(await this.#isNoted(latest))
    for (const cid of gone) await forgetPicture(formatCid(cid))
    if (!this.#isBehind) this.#failure = undefined
    if (!this.#isBehind && (await this.#stored(gone, options)) === 0) return undefined
    this.#isBehind = true
    await this.#erase(options)
    // A repair of the index or of a volume brings freed records back. The first run has copied them, so this one finds them.
    await this.#erase(options)
    await table.put(KEY, latest)
    this.#requests.done = made
    this.#isBehind = false
    this.#failure = undefined
    const left = await this.#stored((await this.#purges(options)).gone, options)
    if (left === 0) return undefined
    log.warn({ left }, 'purged contents are still pinned, published or in use on this node')
    return RETRY_MS
  }

  /** Also frees the cache, because chunks don't know to which contents they belong. @throws why bytes are left */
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
   * @returns `gone`: the purged contents that nobody has put again. `latest` changes with each purge, and when one of
   * its contents is released. The latest time would not, after a clock that was ahead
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

  /** Counts those of the contents that are still on this disk. */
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
