/**
 * Detects and records that the cluster was rolled back by a restore from a backup, so that clients
 * keep their newer files.
 */

import { randomUUID } from 'node:crypto'
import { type AbortOptions, DpsError, PacedWorker, type Part } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { isLeading, type Metadata } from '../client/index.js'
import { readCluster } from '../members/index.js'
import {
  type EpochPosition,
  generationOf,
  latestRollback,
  type SetBack,
} from '../state-machine/index.js'
import { originOfDirectory, renewStamp } from './directory-stamp.js'

/**
 * Maximum delay between a change and the renewal of the directory stamp. The renewal ensures that a
 * backup taken before the change has a different stamp.
 */
const RENEWAL_MS = 1_000
/** How long a restored follower waits for its leader to record a rollback. */
const LEADER_GRACE_MS = 5_000
/**
 * Maximum number of rollback generations that a client can make the cluster skip. Skipping is
 * needed because a backup may be missing earlier rollbacks, and the limit keeps a client from
 * exhausting the numbers.
 */
const SKIPPED_MAX = 100

const RESTORED =
  'the drive was restored from a backup or copied; clients that have newer files will merge them. Users, devices, tokens, links and public access that were removed since the backup work again, so remove them again'
const MAYBE_RESTORED =
  "this node can't tell whether its data directory is the original or a backup, because its file system may change inode numbers at each mount. As a precaution, clients will compare their files with the drive. If you did restore a backup, any users, devices, tokens, links and public access that were removed since that backup must be removed again"

export interface RollbackDetectorComponents extends WorkerComponents {
  metadata: Metadata
}

export interface RollbackDetectorInit {
  /** Path of the `raft/` directory. */
  path: string
  /**
   * True if the node runs only for a single CLI command, in which case the detector must not open
   * the replica on its own.
   */
  lazy: boolean
}

/**
 * Detects that this node's data directory is a restored copy, and records a rollback of the
 * cluster. A restored member causes a rollback only if it is the leader, because a follower gets
 * the missing changes from its leader.
 */
export class RollbackDetector implements Part {
  readonly serviceId = 'set-back-detector'
  readonly #components: RollbackDetectorComponents
  readonly #init: RollbackDetectorInit
  readonly #worker: PacedWorker
  /**
   * Set while this node's directory is known or suspected to be a copy, until that has been
   * handled. The stamp is not renewed in the meantime, so the condition survives a restart.
   */
  #copy: { isCertain: boolean; generation?: number; followsSinceMs?: number } | undefined
  #hasChanged = false
  #unsubscribe = () => {}

  constructor(components: RollbackDetectorComponents, init: RollbackDetectorInit) {
    this.#components = components
    this.#init = init
    this.#worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'set-back-detection',
    })
  }

  /**
   * Checks whether the data directory is a copy and, unless `lazy` is set, starts renewing its
   * stamp after changes.
   */
  async start(): Promise<void> {
    const origin = await originOfDirectory(this.#init.path)
    // Assume a copy when in doubt. An unnecessary rollback only makes clients merge, whereas a
    // missed one lets older files overwrite theirs.
    if (origin !== 'original') this.#copy = { isCertain: origin === 'copy' }
    this.#unsubscribe = this.#components.metadata.onApplied(() => {
      this.#hasChanged = true
      this.#worker.wakeWithin(RENEWAL_MS)
    })
    if (!this.#init.lazy) this.#worker.start()
  }

  /** Stops the worker, and renews the stamp one last time if the state has changed. */
  async stop(): Promise<void> {
    this.#unsubscribe()
    await this.#worker.stop()
    // A full disk must not make the shutdown fail.
    if (this.#hasChanged && !this.#copy) await renewStamp(this.#init.path).catch(() => {})
  }

  /**
   * Returns the cluster's latest rollback, using a linearizable read.
   *
   * @throws UNAVAILABLE while this node is catching up after a restore from a backup, because the
   *   result may still change
   */
  async latest(options: AbortOptions = {}): Promise<SetBack> {
    await this.#actOnCopy(options)
    if (!this.#copy) return latestRollback(await this.#components.metadata.read(options))
    const why = this.#copy.isCertain
      ? 'was restored from a backup'
      : "can't tell whether its data is current"
    throw new DpsError('UNAVAILABLE', `this node ${why} and is still catching up`, {
      hint: 'try again in a few seconds',
    })
  }

  /** Records a rollback that an admin has reported. */
  async record(options: AbortOptions = {}): Promise<void> {
    const { generation } = latestRollback(await this.#components.metadata.read(options))
    await this.#recordAfter(generation, options)
  }

  /**
   * Handles a client's report of a log position that is not in this cluster's history, which may
   * indicate a rollback.
   *
   * @param options.isTrusted whether the client's report alone is enough to record a rollback
   * @returns the log index up to which entry versions belong to the history that the client knows,
   *   or 0 if that is unknown
   */
  async noteLostPosition(
    seen: EpochPosition & { clusterId: string },
    { isTrusted, ...options }: AbortOptions & { isTrusted: boolean },
  ): Promise<number> {
    const { metadata } = this.#components
    const { generation, index } = await this.latest(options)
    if (seen.clusterId !== metadata.status().clusterId) {
      const cluster = readCluster(await metadata.read(options))
      return cluster?.formerIds.includes(seen.clusterId) ? index : 0
    }
    if (!isTrusted || generationOf(seen) < generation) return index
    await this.#recordAfter(Math.min(generationOf(seen), generation + SKIPPED_MAX), options)
    return (await this.latest(options)).index
  }

  async #step(options: AbortOptions): Promise<number | undefined> {
    await this.#actOnCopy(options)
    if (this.#copy) return RENEWAL_MS
    this.#hasChanged = false
    await renewStamp(this.#init.path)
    return undefined
  }

  async #actOnCopy(options: AbortOptions): Promise<void> {
    const { metadata, clock } = this.#components
    const copy = this.#copy
    if (copy === undefined) return
    // Don't pass on the caller, who may not be allowed to change anything.
    const own = options.signal ? { signal: options.signal } : {}
    const { generation } = latestRollback(await metadata.read(own))
    copy.generation ??= generation
    copy.followsSinceMs ??= clock.monotonicMs()
    if (isLeading(metadata))
      await this.#recordAfter(copy.generation, own, copy.isCertain ? RESTORED : MAYBE_RESTORED)
    else if (clock.monotonicMs() - copy.followsSinceMs < LEADER_GRACE_MS) return
    this.#copy = undefined
  }

  async #recordAfter(generation: number, options: AbortOptions, warning = RESTORED): Promise<void> {
    const { metadata, log } = this.#components
    await metadata.execute(
      { type: 'noteSetBack', generation: generation + 1, id: randomUUID() },
      options,
    )
    log.warn({ component: 'cluster' }, warning)
  }
}
