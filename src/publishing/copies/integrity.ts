/**
 * Knows which pinned copies on this node have missing or quarantined blocks, and fetches those again.
 * A storage proof samples only a few chunks, so it would pass for a copy that is known to be damaged.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  DAY_MS,
  HOUR_MS,
  RunningOperations,
  SerialQueue,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import {
  type Digest,
  digestOf,
  eachOnce,
  formatCid,
  kindOf,
  treeBlocks,
} from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'
import { storedBlocks } from '../stored-blocks.js'

const LOOKUP_BLOCKS = 1024
const COPIES_MAX = 100_000
/** How long a caller waits for the scan of a large copy before it gets the previous result. */
const SCAN_WAIT_MS = 5_000
/** Age at which a result is checked again although the disks have reported nothing. */
const INTACT_MS = 7 * DAY_MS

export interface CopyIntegrityComponents {
  store: Pick<ChunkStore, 'get' | 'has' | 'barrier'>
  references: Pick<References, 'openLease'>
  /** Returns a value that changes when a chunk is quarantined, or a disk is lost. */
  damageVersion(): string
  /** Fetches the blocks below a CID that are not stored. */
  complete(cid: CID, options: { lease: Lease; signal: AbortSignal }): Promise<void>
  /** Called when a copy has turned out to be damaged, and when it is intact again. */
  onChange(cid: CID): void
  log: Log
}

interface CopyVerdict {
  isIntact: boolean
  /** The state of the store that the verdict applies to, and the monotonic time of the scan. */
  version: string
  atMs: number
  scanning?: Promise<void> | undefined
}

/** Checks and heals copies. A check reads only manifests and the index, and its result is cached. */
export class CopyIntegrity {
  readonly #components: CopyIntegrityComponents
  readonly #verdicts = new LRUCache<string, CopyVerdict>({ max: COPIES_MAX })
  readonly #running = new RunningOperations()
  readonly #queue = new SerialQueue()
  readonly #healing = new Set<string>()

  constructor(components: CopyIntegrityComponents) {
    this.#components = components
  }

  /** Cancels the running scans and repairs. */
  stop(): Promise<void> {
    return this.#running.stop()
  }

  /** Checks whether every block of a pinned CID is stored, as far as this node knows. */
  async isIntact(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    const key = formatCid(cid)
    const verdict = this.#verdicts.get(key) ?? { isIntact: true, version: '', atMs: -Infinity }
    this.#verdicts.set(key, verdict)
    const version = this.#components.damageVersion()
    // The scrubber or a reader may have replaced the missing blocks.
    const isCurrent = verdict.isIntact && performance.now() - verdict.atMs < INTACT_MS
    if (isCurrent && verdict.version === version) return true
    verdict.scanning ??= this.#running
      .run(undefined, async (signal) => {
        const [wasIntact, isIntact] = [verdict.isIntact, await this.#scan(cid, signal)]
        Object.assign(verdict, { isIntact, version, atMs: performance.now() })
        if (isIntact !== wasIntact) this.#components.onChange(cid)
      })
      .finally(() => {
        verdict.scanning = undefined
      })
    const { scanning } = verdict
    await withDeadline(SCAN_WAIT_MS, 'the disk', () => scanning, options).catch((error) => {
      if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') throw error
    })
    return verdict.isIntact
  }

  /** Checks whether the last scan has found a CID damaged. */
  isDamaged(cid: CID): boolean {
    return this.#verdicts.peek(formatCid(cid))?.isIntact === false
  }

  /** Discards the cached result for a CID if one of these blocks is not stored. */
  async doubt(cid: CID, digests: readonly Digest[]): Promise<void> {
    const verdict = this.#verdicts.peek(formatCid(cid))
    if (verdict !== undefined && (await this.#components.store.has(digests)).includes(false))
      verdict.atMs = -Infinity
  }

  /** Fetches the missing blocks of a CID in the background, one copy at a time. */
  heal(cid: CID): void {
    const { references, store, complete, log } = this.#components
    const key = formatCid(cid)
    if (this.#healing.has(key)) return
    this.#healing.add(key)
    const heal = async (signal: AbortSignal) => {
      const lease = await references.openLease({ ttlMs: HOUR_MS, purpose: 'repair' }, { signal })
      try {
        await complete(cid, { lease, signal })
        await store.barrier({ signal })
      } finally {
        await lease.release()
      }
      if (await this.isIntact(cid, { signal })) log.info({ cid: key }, 'repaired a damaged copy')
    }
    this.#running
      .run(undefined, (signal) => this.#queue.run(() => heal(signal)))
      .catch((err) => {
        if (!this.#running.signal.aborted)
          log.warn({ err, cid: key }, 'could not repair a damaged copy')
      })
      .finally(() => this.#healing.delete(key))
  }

  async #scan(cid: CID, signal: AbortSignal): Promise<boolean> {
    const { store } = this.#components
    if (kindOf(cid) === 'chunk') return (await store.has([digestOf(cid)], { signal }))[0]!
    try {
      const blocks = treeBlocks(cid, storedBlocks(store), { signal, skip: eachOnce() })
      for await (const batch of batches(blocks, LOOKUP_BLOCKS)) {
        const digests = batch.map(({ digest }) => digest)
        if ((await store.has(digests, { signal })).includes(false)) return false
      }
      return true
    } catch (error) {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
      return false
    }
  }
}
