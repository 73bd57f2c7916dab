/**
 * Reports to the cluster which files were read on this node, so that they are not moved to cold
 * storage.
 */

import type { CID } from 'multiformats/cid'
import {
  DAY_MS,
  PacedWorker,
  type Part,
  systemTime,
  type WallClock,
  WorkerPart,
} from '../../base/index.js'
import {
  coldRuleOf,
  contentOf,
  type FileId,
  type Getter,
  type Metadata,
  overflowVaultOf,
  storedAs,
  tierGroups,
  VAULTS_KEY,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { keyOf } from '../tasks/overflow.js'
import { NOTED_SHARE } from '../tasks/tiering.js'
import { CONTENTS_AT_ONCE } from '../tasks/turn.js'

export interface ReadTimesComponents {
  metadata: Pick<Metadata, 'execute' | 'read'>
  /** Returns this node's replica of the state, or undefined if it is not open. */
  state(): Getter | undefined
  /** The cluster-wide clock. */
  clock: WallClock
  log: Log
}

/** How long reads are collected before they are recorded in a single command. */
const GATHER_MS = 250
/**
 * Maximum number of reads that can be queued for recording, for example while there is no quorum.
 * Additional reads are dropped. Their files may then move to cold storage too early, which only
 * makes them slower to read.
 */
const WAITING_MAX = 20_000
/** Minimum interval between two recorded reads of the same file. */
const NOTED_MS_MIN = 1_000
/** How often the oldest last-use time is refreshed while files are being read. */
const OLDEST_EVERY_MS = 10_000

/**
 * Collects the file reads on this node, and records them in batches as last-use times in the
 * replicated state.
 */
export class ReadTimes extends WorkerPart implements Part {
  readonly serviceId = 'read-times'
  readonly #components: ReadTimesComponents
  readonly #waiting = new Map<string, FileId>()
  /**
   * The last-use time of the file that would move to the overflow vault next, and the time at which
   * it was looked up.
   */
  #oldest = { usedAtMs: 0, atMs: 0 }
  #mustLookUp = false
  protected readonly worker: PacedWorker

  constructor(components: ReadTimesComponents) {
    super()
    this.#components = components
    this.worker = new PacedWorker(
      { ...systemTime, log: components.log },
      (signal) => this.#step(signal),
      {
        name: this.serviceId,
        retryMaxMs: 60_000,
      },
    )
  }

  /**
   * Queues a read of a file for recording, and returns immediately. The read is ignored if the
   * cluster has already recorded a recent one.
   */
  note(cid: CID): void {
    const state = this.#components.state()
    const content = state?.get(VAULTS_KEY) && contentOf(state, cid.bytes)
    if (!state || content?.usedAtMs === undefined || this.#waiting.size >= WAITING_MAX) return
    const nowMs = this.#components.clock.now()
    const rule = coldRuleOf(state, content)
    let everyMs = rule ? NOTED_SHARE * rule.afterMs : DAY_MS
    if (rule && overflowVaultOf(state)) {
      const { usedAtMs, atMs } = this.#oldest
      this.#mustLookUp ||= Math.abs(nowMs - atMs) > OLDEST_EVERY_MS
      if (this.#mustLookUp) this.worker.wakeWithin(GATHER_MS)
      // The age of the least recently used file is an estimate of how long files stay local.
      const staysMs = atMs === 0 ? 0 : nowMs - usedAtMs
      everyMs = Math.min(everyMs, DAY_MS, Math.max(NOTED_MS_MIN, NOTED_SHARE * staysMs))
    }
    if (nowMs - content.usedAtMs < everyMs || this.#waiting.has(keyOf(cid.bytes))) return
    // The segments of a file move to cold storage individually, so each has its own last-use time.
    for (const fileId of [...storedAs(state, cid.bytes), cid.bytes])
      if (contentOf(state, fileId)?.usedAtMs !== undefined) this.#waiting.set(keyOf(fileId), fileId)
    this.worker.wakeWithin(GATHER_MS)
  }

  async #lookUpOldest(signal: AbortSignal): Promise<void> {
    const { metadata, clock } = this.#components
    const view = await metadata.read({ stale: true, signal })
    const oldest = { usedAtMs: clock.now(), atMs: clock.now() }
    // A group's sample is its least recently used record.
    for await (const { sample } of tierGroups(view, { signal }))
      if (coldRuleOf(view, sample))
        oldest.usedAtMs = Math.min(oldest.usedAtMs, sample.usedAtMs ?? oldest.atMs)
    this.#oldest = oldest
    this.#mustLookUp = false
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    if (this.#mustLookUp) await this.#lookUpOldest(signal)
    const next = [...this.#waiting].slice(0, CONTENTS_AT_ONCE)
    if (next.length === 0) return undefined
    await this.#components.metadata.execute(
      { type: 'noteUse', fileIds: next.map(([, fileId]) => fileId) },
      { signal },
    )
    for (const [key] of next) this.#waiting.delete(key)
    return this.#waiting.size > 0 ? 0 : undefined
  }
}
