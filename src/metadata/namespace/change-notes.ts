/**
 * Change notes record which entries a command added or moved, so that `undo` can find them later.
 */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ChangeNote, NamespaceEntry } from '../../wire/state/types.js'
import { keyOf, PREFIX, rangeOf, recordCodec, type View } from '../state-machine/index.js'

/**
 * Returns the identity that `undo` uses to recognize an entry. It does not change when the entry is
 * moved or when a file's attributes change.
 */
export function identityOf(entry: NamespaceEntry): number {
  if (entry.kind === 'directory') return entry.directoryId
  return entry.kind === 'file' ? (entry.origin?.index ?? entry.version) : entry.version
}

export const NOTES_KEPT_KEY = keyOf(PREFIX.meta, 'notes')

/** Returns the state key of the change note with this sequence number. */
export function noteKey(number: number) {
  return keyOf(PREFIX.notes, number)
}

/** Returns the state key that stores the log index of an author's last irreversible change. */
export function irreversibleKey(by: string) {
  return keyOf(PREFIX.irreversible, by)
}

export const LOG_INDEX = recordCodec('a log index', wire.Counter)

/**
 * Returns the log index of the author's most recent change that cannot be undone, or 0 if none is
 * recorded.
 */
export function lastIrreversible(view: View, by: string): number {
  return view.get(irreversibleKey(by))?.record(LOG_INDEX) ?? 0
}

export const NOTES_KEPT = recordCodec('the numbers of notes', wire.NotesKept)

export const NOTES = recordCodec('a change', wire.ChangeNote)

/** Yields all change notes in pages, newest first. */
export async function* changeNotes(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<ChangeNote[]> {
  const range = { ...rangeOf(PREFIX.notes), reverse: true }
  for await (const rows of view.range(range, options)) {
    yield rows.map(([, value]) => NOTES.decode(value))
  }
}
