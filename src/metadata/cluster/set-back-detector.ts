/** Notices and records that the cluster was restored from a backup, so that clients keep their newer files. */

import { randomUUID } from 'node:crypto'
import { type AbortOptions, DpsError, PacedWorker, type Part } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { isLeading, type Metadata } from '../client/index.js'
import { type EpochPosition, generationOf, latestSetBack, type SetBack } from '../machine/index.js'
import { readCluster } from '../members/index.js'
import { originOfDirectory, renewStamp } from './directory-stamp.js'

/** The stamp is renewed this soon after a change, so that a backup from before the change has another one. */
const RENEWAL_MS = 1_000
/** A restored follower gives its leader this long to record a set-back. */
const LEADER_GRACE_MS = 5_000
/** A backup may lack earlier set-backs. A client can make the cluster skip only so many, so the numbers never run out. */
const SKIPPED_MAX = 100

const RESTORED =
  'the drive was restored or copied: clients that have newer files will merge them. Devices, tokens and people that were removed since then work again: remove them once more'
const MAYBE_RESTORED =
  "this node can't tell whether its data directory is the original or a backup, because its file system may change inode numbers at each mount. As a precaution, clients will compare their files with the drive. If you did put a backup there, remove the devices, tokens and people that were removed since then once more"

export interface SetBackDetectorComponents extends WorkerComponents {
  metadata: Metadata
}

export interface SetBackDetectorInit {
  /** Of the directory `raft/`. */
  path: string
  /** True for a node that runs for one command. It must not open its replica unasked. */
  lazy: boolean
}

/** A restored member sets the cluster back only if it leads. A follower gets the missing changes from its leader. */
export class SetBackDetector implements Part {
  readonly serviceId = 'set-back-detector'
  readonly #components: SetBackDetectorComponents
  readonly #init: SetBackDetectorInit
  readonly #worker: PacedWorker
  /** Set while this node is or may be a copy, and has not acted on that. It keeps its stamp meanwhile, also across restarts. */
  #copy: { isCertain: boolean; generation?: number; followsSinceMs?: number } | undefined
  #hasChanged = false
  #unsubscribe = () => {}

  constructor(components: SetBackDetectorComponents, init: SetBackDetectorInit) {
    this.#components = components
    this.#init = init
    this.#worker = new PacedWorker(components, (signal) => this.#step({ signal }), {
      name: 'set-back-detection',
    })
  }

  async start(): Promise<void> {
    const origin = await originOfDirectory(this.#init.path)
    // A needless set-back only makes clients merge, but a missed one lets older files overwrite theirs.
    if (origin !== 'original') this.#copy = { isCertain: origin === 'copy' }
    this.#unsubscribe = this.#components.metadata.onApplied(() => {
      this.#hasChanged = true
      this.#worker.wakeWithin(RENEWAL_MS)
    })
    if (!this.#init.lazy) this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unsubscribe()
    await this.#worker.stop()
    // A full disk must not fail the stop.
    if (this.#hasChanged && !this.#copy) await renewStamp(this.#init.path).catch(() => {})
  }

  /**
   * The cluster's latest set-back, from a linearizable read.
   *
   * @throws UNAVAILABLE while this node is catching up after a restore from a backup, because the answer may change
   */
  async latest(options: AbortOptions = {}): Promise<SetBack> {
    await this.#actOnCopy(options)
    if (!this.#copy) return latestSetBack(await this.#components.metadata.read(options))
    const why = this.#copy.isCertain
      ? 'was restored from a backup'
      : "can't tell whether its data is current"
    throw new DpsError('UNAVAILABLE', `this node ${why}, and is catching up`, {
      hint: 'try again in a few seconds',
    })
  }

  /** Records a set-back that an admin has reported. */
  async record(options: AbortOptions = {}): Promise<void> {
    const { generation } = latestSetBack(await this.#components.metadata.read(options))
    await this.#recordAfter(generation, options)
  }

  /**
   * Handles a client that has seen a position which this cluster has not passed. That may reveal a set-back.
   *
   * @param options.isTrusted whether the client's report is enough to record a set-back
   * @returns the log index up to which the versions of entries are from the past that the client knows. 0 if unknown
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
    // Without the caller, who may have no right to change anything.
    const own = options.signal ? { signal: options.signal } : {}
    const { generation } = latestSetBack(await metadata.read(own))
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
