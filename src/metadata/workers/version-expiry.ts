/**
 * Drops earlier versions that have expired, oldest first. A version is kept longer if a retained
 * history block needs its content. Under a quota, it is still removed from the trash, so that it
 * doesn't count against the quota.
 *
 * Millions of old versions may have to be kept, for example in a bucket with versioning. Each step
 * therefore scans past only a limited number of them, and the next step resumes from there.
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

/** Maximum number of earlier versions that one command drops. */
const DROPPED_AT_ONCE = 256
/**
 * Maximum number of earlier versions that one step skips because they must be kept. At one step per
 * minute, scanning a million takes about three hours.
 */
export const PASSED_AT_ONCE = 5_000
const KEY = 'version-expiry'

export interface VersionExpiryComponents
  extends Pick<LeaderWorkerComponents, 'metadata' | 'clock'> {
  /** Table in which the progress of a scan is saved, so that it survives a restart. */
  table?: Pick<Table, 'get' | 'put'>
}

/** Incrementally scans the earlier versions of files, and drops those that have expired. */
export class VersionExpiry {
  readonly #components: VersionExpiryComponents
  /**
   * Number of the earlier version at which the next step starts. It is 0 between scans, and
   * undefined until it has been loaded.
   */
  #from: number | undefined
  /**
   * The applied index at which the latest scan started, and the earliest expiry time among the
   * versions that the scan didn't drop.
   */
  #round = { index: -1, dueMs: 0 }

  constructor(components: VersionExpiryComponents) {
    this.#components = components
  }

  /**
   * Scans the next batch of earlier versions and drops the expired ones.
   *
   * @returns true if there are more versions to drop right away
   */
  async step(options: { signal: AbortSignal }): Promise<boolean> {
    const { metadata, clock, table } = this.#components
    this.#from ??= Number(/^\d{1,15}$/.exec(`${Buffer.from((await table?.get(KEY)) ?? '')}`) ?? 0)
    const from = this.#from
    const view = await metadata.read({ stale: true })
    const nowMs = clock.now()
    // Skip the scan on an idle node, so that its disks can spin down.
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
      // A command that drops large files may stop before it has dropped them all.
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
