/** Writes the change notes of one command and prunes old ones. See `change-notes.ts`. Pure. */

import type { ChangeNote, EntryName, NotedEntry } from '../../../wire/state/types.js'
import type { RecordTransaction } from '../../state-machine/index.js'
import { NOTES, NOTES_KEPT, NOTES_KEPT_KEY, noteKey } from '../change-notes.js'

/**
 * Maximum number of entries in one change note. This keeps a note below the maximum record size.
 */
const NOTE_ENTRIES_MAX = 512
/**
 * Maximum number of change notes to keep, which bounds their storage. If the notes are full, they
 * cover more entries than a single undo can process.
 */
const NOTES_MAX = 20_000
/**
 * Maximum number of old change notes that one command prunes. It is higher than the average number
 * added per command, so a backlog shrinks over time.
 */
const DROPPED_MAX = 4
/** Maximum number of recent change notes to search for an entry that is retracted. */
const SEARCHED_MAX = 8

/** Appends change notes to the state on behalf of one command. */
export class NotesTransaction {
  readonly #records: RecordTransaction

  constructor(records: RecordTransaction) {
    this.#records = records
  }

  /**
   * Appends a change note, split into several records if necessary, and prunes a few old notes.
   * @param keptSinceMs notes from before this time may be pruned
   */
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

  /**
   * Removes an entry from the note of the command at `index`, if that is one of the newest notes.
   * An empty note gives up its number, because a database's journals would otherwise push the
   * user's changes out of the notes within hours. `undo` ignores a note that is left behind.
   */
  retract({ directoryId, name }: EntryName, index: number): void {
    const kept = this.#records.slot(NOTES_KEPT_KEY, NOTES_KEPT, { first: 1, next: 1 })
    const { first, next } = kept.now!
    const slotAt = (number: number) => this.#records.slot(noteKey(number), NOTES)
    for (let number = next - 1; number >= Math.max(first, next - SEARCHED_MAX); number--) {
      const note = slotAt(number).now
      if (note === undefined || note.index < index) return
      if (note.index > index) continue
      const added = note.added.filter(
        (each) => each.directoryId !== directoryId || each.name !== name,
      )
      if (added.length === note.added.length) continue
      if (added.length > 0) this.#records.set(slotAt(number), { ...note, added })
      else {
        for (let at = number; at < next; at++) this.#records.set(slotAt(at), slotAt(at + 1).now)
        this.#records.set(kept, { first, next: next - 1 })
      }
      return
    }
  }
}
