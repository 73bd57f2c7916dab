/**
 * Determines whether the unreadable files in a group of extents are all deleted or earlier versions.
 * An extent's policies do not show this, so its content records are read in the background. This is
 * intended only for the few groups that are unreadable.
 */
import {
  contentKey,
  contentOf,
  contentsOfExtents,
  copiesCount,
  type ExtentGroup,
  extentKey,
  isOnlyPast,
  isSlice,
  type KeyText,
  type Metadata,
} from '../../metadata/index.js'
import type { ExtentOverview } from './overview.js'

export interface PastGroupsComponents {
  metadata: Pick<Metadata, 'read' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
}

/**
 * Maximum number of extent and content records tracked per group, which bounds memory use. A larger
 * group is assumed to contain current files.
 */
const WATCHED_MAX = 200_000

/** Which of a group's files are not current: `all` of them, or those that no holder has. */
export type PastFiles = 'all' | 'missing'

interface Finding {
  past?: PastFiles
  /** Number of extents in the group when it was examined. */
  extents: number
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
    for (const [group, { extents }] of this.#findings) {
      if (!asked.has(group) || extents !== group.extents) this.#findings.delete(group)
    }
    for (const group of groups) {
      if (this.#findings.has(group)) continue
      const finding: Finding = { extents: group.extents, keys: new Set() }
      this.#findings.set(group, finding)
      // After a failure, the next call retries.
      this.#read(group, finding).catch(() => this.#findings.delete(group))
    }
    return new Map(groups.map((group) => [group, this.#findings.get(group)?.past]))
  }

  async #read(group: ExtentGroup, finding: Finding): Promise<void> {
    const { metadata, overview } = this.#components
    if (group.extents > WATCHED_MAX) return
    const extents = overview.index?.extentsIn(new Set([group]), WATCHED_MAX) ?? []
    for (const extent of extents) finding.keys.add(extentKey(extent))
    const view = await metadata.read({ stale: true })
    let [hasPast, hasCurrent] = [false, false]
    const ascending = extents.sort((a, b) => a - b)
    for await (const fileIds of contentsOfExtents(view, ascending)) {
      if (this.#findings.get(group) !== finding || finding.keys.size > WATCHED_MAX) return
      for (const fileId of fileIds) {
        finding.keys.add(contentKey(fileId))
        if (isSlice(view, fileId)) continue
        const policies = contentOf(view, fileId)?.policies.map(({ policy }) => policy) ?? []
        if (isOnlyPast(policies)) hasPast = true
        else if (group.needed === 0 && copiesCount(view, fileId) > 0) hasCurrent = true
        else return
      }
    }
    if (hasPast) finding.past = hasCurrent ? 'missing' : 'all'
  }
}
