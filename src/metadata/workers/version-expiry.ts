/**
 * Drops expired past versions, the oldest first. Versions whose content a kept block needs stay longer. Under a quota they
 * leave the trash all the same, so that they take none of its room.
 *
 * Millions of old versions may have to stay, for example in a bucket with versioning. So a step passes over only some of
 * them, and the next one continues there.
 */

import { confirmedNow, type Table } from '../../base/index.js'
import {
  isKeptVersion,
  pastVersions,
  quotasAbove,
  spanOf,
  undoWindows,
  versioningOf,
} from '../namespace/index.js'
import { isRetained, retainedBlocks } from '../seals/index.js'
import type { LeaderWorkerComponents } from './leader-worker.js'

/** Number of past versions that one command drops. */
const DROPPED_AT_ONCE = 256
/** A step ends after it has passed over so many versions that stay. At one step a minute, a million take three hours. */
export const PASSED_AT_ONCE = 5_000
const KEY = 'version-expiry'

export interface VersionExpiryComponents
  extends Pick<LeaderWorkerComponents, 'metadata' | 'clock'> {
  /** Keeps the progress of a round over restarts. */
  table?: Pick<Table, 'get' | 'put'>
}

export class VersionExpiry {
  readonly #components: VersionExpiryComponents
  /** The number of the version with which the next step begins. 0 between two rounds. Undefined until it was read. */
  #from: number | undefined
  /** The applied index at which the latest round began, and the earliest time at which a version that it kept expires. */
  #round = { index: -1, dueMs: 0 }

  constructor(components: VersionExpiryComponents) {
    this.#components = components
  }

  /** @returns true if more versions can be dropped at once */
  async step(options: { signal: AbortSignal }): Promise<boolean> {
    const { metadata, clock, table } = this.#components
    this.#from ??= Number(/^\d{1,15}$/.exec(`${Buffer.from((await table?.get(KEY)) ?? '')}`) ?? 0)
    const from = this.#from
    const view = await metadata.read({ stale: true })
    const nowMs = clock.now()
    // An idle node reads nothing, so its disks can sleep.
    if (from === 0 && view.appliedIndex === this.#round.index && nowMs < this.#round.dueMs)
      return false
    const round = from === 0 ? { index: view.appliedIndex, dueMs: Infinity } : this.#round
    const windows = undoWindows(view)
    const [unneeded, onlySealed]: [number[], number[]] = [[], []]
    let isLeft = false
    const drop = async (waiting: number[]) => {
      const versions = waiting.splice(0)
      const keepsHistory = waiting === onlySealed
      const command = { type: 'dropVersions' as const, versions, expiredOnly: true, keepsHistory }
      const { dropped } = await metadata.execute(command, options)
      // A command with large files ends early.
      isLeft ||= dropped > 0 && dropped < versions.length
    }
    const blocks = retainedBlocks(view)
    let [passed, next] = [0, 0]
    for await (const page of pastVersions(view, { ...options, from })) {
      passed += page.length
      for (const version of page) {
        const untilMs = windows.keptUntilMs(version)
        if (untilMs > confirmedNow(clock, version.endedAtMs)) {
          round.dueMs = Math.min(round.dueMs, untilMs)
          continue
        }
        if (isKeptVersion(versioningOf(view, version.directoryId), version)) continue
        const isSealed = isRetained(blocks, spanOf(version))
        if (
          isSealed &&
          (version.isHistoryOnly || quotasAbove(view, version.directoryId).length === 0)
        )
          continue
        passed--
        const waiting = isSealed ? onlySealed : unneeded
        if (waiting.push(version.number) === DROPPED_AT_ONCE) await drop(waiting)
      }
      const last = page.at(-1)!
      if (last.endedAtMs > nowMs - windows.shortestMs) {
        round.dueMs = Math.min(round.dueMs, last.endedAtMs + windows.shortestMs)
        break
      }
      if (passed < PASSED_AT_ONCE) continue
      next = last.number + 1
      break
    }
    for (const waiting of [unneeded, onlySealed]) if (waiting.length > 0) await drop(waiting)
    if (isLeft) return true
    this.#round = round
    this.#from = next
    if (next !== from) await table?.put(KEY, Buffer.from(`${next}`))
    return false
  }
}
