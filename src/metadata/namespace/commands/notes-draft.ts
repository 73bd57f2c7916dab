/** Writes the notes of one command, and drops old ones. Pure. See `change-notes.ts`. */

import type { ChangeNote, NotedEntry } from '../../../wire/state/types.js'
import type { RecordDraft } from '../../machine/index.js'
import { NOTES, NOTES_KEPT, NOTES_KEPT_KEY, noteKey } from '../change-notes.js'

/** So that a note is always smaller than the largest record. */
const NOTE_ENTRIES_MAX = 512
/** Limits the space of the notes. With full ones, this is more than one undo can take. */
const NOTES_MAX = 20_000
/** More than one command adds on average, so that old notes become fewer. */
const DROPPED_MAX = 4

export class NotesDraft {
  readonly #records: RecordDraft

  constructor(records: RecordDraft) {
    this.#records = records
  }

  /** @param keptSinceMs earlier notes are dropped */
  add({ added, ...head }: ChangeNote, keptSinceMs: number): void {
    const kept = this.#records.slot(NOTES_KEPT_KEY, NOTES_KEPT, { first: 1, next: 1 })
    let { first, next } = kept.now!
    for (let at = 0; at < added.length; at += NOTE_ENTRIES_MAX) {
      const part: readonly NotedEntry[] = added.slice(at, at + NOTE_ENTRIES_MAX)
      const slot = this.#records.newSlot(noteKey(next++), NOTES)
      this.#records.set(slot, { ...head, added: part })
    }
    for (let left = DROPPED_MAX; left > 0 && first < next; left--) {
      const oldest = this.#records.slot(noteKey(first), NOTES)
      const isOld = (oldest.now?.timeMs ?? 0) < keptSinceMs
      if (!isOld && next - first <= NOTES_MAX) break
      this.#records.set(oldest, undefined)
      first++
    }
    this.#records.set(kept, { first, next })
  }
}
