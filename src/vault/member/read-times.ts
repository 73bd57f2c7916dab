/** Tells the cluster which contents were read on this node, so that they don't become cold. */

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
  VAULTS_KEY,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { CONTENTS_AT_ONCE, NOTED_SHARE } from '../tasks/tiering.js'

export interface ReadTimesComponents {
  metadata: Pick<Metadata, 'execute'>
  /** This node's replica, if it is open. */
  state(): Getter | undefined
  /** The cluster's time. */
  clock: WallClock
  log: Log
}

/** The reads of this time share a command. */
const GATHER_MS = 250
/** Without a quorum, further reads are forgotten. Their files then become cold too early, which only costs time. */
const WAITING_MAX = 10_000

export class ReadTimes extends WorkerPart implements Part {
  readonly serviceId = 'read-times'
  readonly #components: ReadTimesComponents
  readonly #waiting = new Map<string, FileId>()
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

  /** Notes that a content was read. Doesn't wait. A read is ignored if the cluster has recorded a recent one. */
  note(cid: CID): void {
    const state = this.#components.state()
    const content = state?.get(VAULTS_KEY) && contentOf(state, cid.bytes)
    if (!state || content?.usedAtMs === undefined || this.#waiting.size >= WAITING_MAX) return
    const rule = coldRuleOf(state, content)
    if (
      this.#components.clock.now() - content.usedAtMs <
      (rule ? NOTED_SHARE * rule.afterMs : DAY_MS)
    )
      return
    this.#waiting.set(cid.toString(), cid.bytes)
    this.worker.wakeWithin(GATHER_MS)
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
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
