/**
 * Determines whether the unreadable files in a group of extents are all deleted or earlier versions.
 * An extent's policies do not show this, so its content records are read in the background. This is
 * intended only for the few groups that are unreadable.
 */
import { dutyCyclePauseMs, MINUTE_MS, systemClock } from '../../base/index.js'
import {
  contentKey,
  contentOf,
  contentsOfExtents,
  type ExtentGroup,
  extentKey,
  isOnlyPast,
  isSlice,
  type KeyText,
  type Metadata,
  type View,
} from '../../metadata/index.js'
import type { CopyMember } from './members.js'
import type { ExtentOverview } from './overview.js'
import type { ReadableFiles } from './readable-files.js'

export interface PastGroupsComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  readableFiles(view: View): Pick<ReadableFiles, 'has'>
}

/**
 * Maximum number of extent and content records tracked per group, which bounds memory use. A larger
 * group is assumed to contain current files.
 */
const WATCHED_MAX = 200_000
/**
 * A finding is renewed at growing intervals, because it depends on chunks, whose loss or return may
 * not change the state.
 */
const RENEWAL = { minMs: 5_000, maxMs: 10 * MINUTE_MS, share: 0.02 }

/**
 * Describes a group in which no current file is unreadable:
 *
 * - `all`: it has no current files, and others are unreadable.
 * - `missing`: its current files are readable, but others are not.
 * - `none`: all of its files are readable.
 */
export type PastFiles = 'all' | 'missing' | 'none'

interface Finding {
  past?: PastFiles | undefined
  /** The group's number of extents and its responding holders when it was examined. */
  situation: string
  /** Monotonic time at which to examine the group again, and the pause before that. */
  dueMs: number
  pauseMs: number
  /**
   * Keys of the records that `past` depends on. A change to any of these records invalidates
   * the finding.
   */
  keys: Set<KeyText>
}

/**
 * Caches which groups of extents contain no current files, and invalidates the results when the
 * state changes.
 */
export class HistoryOnlyGroups {
  readonly #components: PastGroupsComponents
  readonly #findings = new Map<ExtentGroup, Finding>()

  constructor(components: PastGroupsComponents) {
    this.#components = components
    components.metadata.onApplied((keys) => {
      for (const [group, finding] of this.#findings) {
        if (keys === 'all' || keys.some((key) => finding.keys.has(key)))
          this.#findings.delete(group)
      }
    })
  }

  /**
   * Returns what is known about the given extent groups. Those that have not been examined yet are
   * examined in the background.
   */
  among(groups: readonly ExtentGroup[]): Map<ExtentGroup, PastFiles | undefined> {
    const asked = new Set(groups)
    for (const group of this.#findings.keys()) if (!asked.has(group)) this.#findings.delete(group)
    for (const group of groups) {
      const members = this.#components.members()
      const answers = group.holders.map(({ peerId }) => members.get(peerId)?.answers)
      const situation = [group.extents, ...answers].join()
      const known = this.#findings.get(group)
      const finding =
        known?.situation === situation
          ? known
          : { situation, dueMs: 0, pauseMs: 0, keys: new Set<KeyText>() }
      this.#findings.set(group, finding)
      if (finding.dueMs > systemClock.monotonicMs()) continue
      // After a failure, the next call retries.
      this.#renew(group, finding).catch(() => this.#findings.delete(group))
    }
    return new Map(groups.map((group) => [group, this.#findings.get(group)?.past]))
  }

  async #renew(group: ExtentGroup, finding: Finding): Promise<void> {
    const startMs = systemClock.monotonicMs()
    finding.dueMs = Number.POSITIVE_INFINITY
    finding.past = await this.#read(group, finding)
    const endMs = systemClock.monotonicMs()
    finding.pauseMs = Math.min(RENEWAL.maxMs, Math.max(RENEWAL.minMs, 2 * finding.pauseMs))
    finding.dueMs =
      endMs + Math.max(finding.pauseMs, dutyCyclePauseMs(endMs - startMs, RENEWAL.share))
  }

  async #read(group: ExtentGroup, finding: Finding): Promise<PastFiles | undefined> {
    const { metadata, overview } = this.#components
    if (group.extents > WATCHED_MAX) return undefined
    const extents = overview.index?.extentsIn(new Set([group]), WATCHED_MAX) ?? []
    for (const extent of extents) finding.keys.add(extentKey(extent))
    const view = await metadata.read({ stale: true })
    const readable = this.#components.readableFiles(view)
    let [hasPast, hasCurrent] = [false, false]
    const ascending = extents.sort((a, b) => a - b)
    for await (const fileIds of contentsOfExtents(view, ascending)) {
      if (this.#findings.get(group) !== finding || finding.keys.size > WATCHED_MAX) return undefined
      for (const fileId of fileIds) {
        finding.keys.add(contentKey(fileId))
        if (isSlice(view, fileId)) continue
        const policies = contentOf(view, fileId)?.policies.map(({ policy }) => policy) ?? []
        if (isOnlyPast(policies)) hasPast ||= !(await readable.has(fileId))
        else if (await readable.has(fileId)) hasCurrent = true
        else return undefined
      }
    }
    return !hasPast ? 'none' : hasCurrent ? 'missing' : 'all'
  }
}
