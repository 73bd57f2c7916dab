/** Notes about entries that were added or moved, with which `undo` finds them. */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ChangeNote, NamespaceEntry } from '../../wire/state/types.js'
import { keyOf, PREFIX, rangeOf, recordCodec, type View } from '../machine/index.js'

/** A number by which `undo` recognizes an entry. It stays when the entry is moved, or a file gets other attributes. */
export function identityOf(entry: NamespaceEntry): number {
  if (entry.kind === 'directory') return entry.directoryId
  return entry.kind === 'file' ? (entry.origin?.index ?? entry.version) : entry.version
}

export const NOTES_KEPT_KEY = keyOf(PREFIX.meta, 'notes')

export function noteKey(number: number) {
  return keyOf(PREFIX.notes, number)
}

export function irreversibleKey(by: string) {
  return keyOf(PREFIX.irreversible, by)
}

export const LOG_INDEX = recordCodec('a log index', wire.Counter)

/** The log index of the last change by the author `by` that can't be undone. 0 if none is known. */
export function lastIrreversible(view: View, by: string): number {
  return view.get(irreversibleKey(by))?.record(LOG_INDEX) ?? 0
}

export const NOTES_KEPT = recordCodec('the numbers of notes', wire.NotesKept)

export const NOTES = recordCodec('a change', wire.ChangeNote)

/** All notes in pages, the newest first. */
export async function* changeNotes(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<ChangeNote[]> {
  const range = { ...rangeOf(PREFIX.notes), reverse: true }
  for await (const rows of view.range(range, options)) {
    yield rows.map(([, value]) => NOTES.decode(value))
  }
}
