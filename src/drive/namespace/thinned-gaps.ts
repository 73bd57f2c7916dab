/** Finds the versions to rewind to if those that were current at the time have been thinned. */
import {
  type ChangeNote,
  entryIn,
  type NumberedVersion,
  positionOf,
  type View,
} from '../../metadata/index.js'
import { AMEND_MS } from './thinning-rule.js'

/**
 * A version that stands in for thinned ones has the `origin.index` of the first of them, but its
 * own `origin.timeMs`. If the time of a rewind lies between the two, the right version is its
 * predecessor, which was replaced *before* that time. The scan of events therefore has to continue
 * a little further. Pass the events newest first.
 */
export class ThinnedGaps {
  readonly #view: View
  readonly #timeMs: number
  /** Past files that are too new, by the index of their origin, until the scan has reached it. */
  readonly #tooNew = new Map<number, NumberedVersion[]>()
  /** The lowest index of such an origin. Set once the scan has passed the time. */
  #lowestIndex: number | undefined
  /** The same for files that an earlier undo has restored. */
  #lowestRestored = Number.POSITIVE_INFINITY

  constructor(view: View, timeMs: number) {
    this.#view = view
    this.#timeMs = timeMs
  }

  /** Records an event at or after the time. */
  passLater(index: number, past: NumberedVersion | undefined): void {
    this.#tooNew.delete(index)
    if (past?.entry.kind !== 'file') return
    const restored = past.isUndone && entryIn(this.#view, past.directoryId, past.name)?.origin
    if (restored && restored.timeMs >= this.#timeMs)
      this.#lowestRestored = Math.min(this.#lowestRestored, restored.index)
    const { origin } = past.entry
    if (origin === undefined || origin.timeMs < this.#timeMs) return
    const others = this.#tooNew.get(origin.index)
    if (others === undefined) this.#tooNew.set(origin.index, [past])
    else others.push(past)
  }

  /** Checks whether an event before the time, or an even older one, may be the start of a gap. */
  reaches(index: number, timeMs: number): boolean {
    this.#lowestIndex ??= [...this.#tooNew.keys()].reduce(
      (a, b) => Math.min(a, b),
      this.#lowestRestored,
    )
    // Current files leave no events. Their gaps are short, but a commit may have been delayed.
    return index >= this.#lowestIndex || timeMs >= this.#timeMs - 2 * AMEND_MS
  }

  /** Checks whether the next remaining version of a file was written only after the time. */
  precedesGap(past: NumberedVersion): boolean {
    const { entry, untilIndex, isReplaced } = past
    if (entry.kind !== 'file' || !isReplaced) return false
    const isNext = (next: NumberedVersion) =>
      next.entry.kind === 'file' && next.entry.id === entry.id
    if (this.#tooNew.get(untilIndex)?.some(isNext)) return true
    const at = positionOf(this.#view, entry.id, past)
    const origin = at && entryIn(this.#view, at.directoryId, at.name)?.origin
    return origin?.index === untilIndex && origin.timeMs >= this.#timeMs
  }

  /**
   * Returns the oldest remaining versions of the files that a command created, if they were written
   * only after the time. They are the closest to what those files contained.
   */
  firstVersions({ index, added, movedFrom }: ChangeNote): NumberedVersion[] {
    if (movedFrom !== undefined) return []
    return (this.#tooNew.get(index) ?? []).filter((past) =>
      added.some(({ directoryId, name }) => directoryId === past.directoryId && name === past.name),
    )
  }
}
