/** Notes about entries that were added or moved, with which `undo` finds them. */
import type { AbortOptions } from '../../base/index.js'
import {
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  type RecordCodec,
  rangeOf,
  readRecord,
  textBytesMax,
  type View,
} from '../machine/index.js'
import type { DirectoryId, NamespaceEntry } from './types.js'

/** An entry as it was when the note was written. */
export interface NotedEntry {
  directoryId: DirectoryId
  name: string
  isDirectory: boolean
  /** See {@link identityOf}. */
  identity: number
}

export interface ChangeNote {
  /** The log index of the command. */
  index: number
  timeMs: number
  /** Peer id of the node that made the change. Empty if it is not known. */
  by: string
  /** The number of the change, as in past versions. */
  change: number
  added: readonly NotedEntry[]
  /** The former place of the only entry in `added`, if it was moved. */
  movedFrom?: { directoryId: DirectoryId; name: string }
}

/** The numbers of the notes that are kept. */
export interface NotesKept {
  first: number
  next: number
}

/** Stays the same when an entry is moved, and when a file gets other attributes. */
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

export const LOG_INDEX: RecordCodec<number> = {
  encode: (index, into) => into.u64(index),
  decode: (bytes) => readRecord('log index', bytes, (from) => from.u64()),
  bytesMax: () => 8,
}

/** The log index of the last change by this node that can't be undone. 0 if none is known. */
export function lastIrreversible(view: View, by: string): number {
  return view.get(irreversibleKey(by))?.record(LOG_INDEX) ?? 0
}

const LAYOUT = 1

export const NOTES_KEPT: RecordCodec<NotesKept> = {
  encode: ({ first, next }, into) => {
    into.u64(first)
    into.u64(next)
  },
  decode: (bytes) =>
    readRecord('numbers of notes', bytes, (from) => ({ first: from.u64(), next: from.u64() })),
  bytesMax: () => 16,
}

export const NOTES: RecordCodec<ChangeNote> = {
  encode: ({ index, timeMs, by, change, added, movedFrom }, into) => {
    into.u8(LAYOUT)
    into.u64(index)
    into.u64(timeMs)
    into.u64(change)
    into.text(by)
    into.u8(movedFrom === undefined ? 0 : 1)
    if (movedFrom !== undefined) {
      into.u64(movedFrom.directoryId)
      into.text(movedFrom.name)
    }
    into.length(added.length)
    for (const entry of added) writeEntry(into, entry)
  },
  decode: (bytes) => readRecord('note of a change', bytes, readNote),
  bytesMax: ({ by, added, movedFrom }) => {
    let bytes = 64 + textBytesMax(by) + textBytesMax(movedFrom?.name ?? '')
    for (const { name } of added) bytes += 17 + textBytesMax(name)
    return bytes
  },
}

function writeEntry(into: PackedWriter, entry: NotedEntry): void {
  into.u8(entry.isDirectory ? 1 : 0)
  into.u64(entry.directoryId)
  into.u64(entry.identity)
  into.text(entry.name)
}

function readNote(from: PackedReader): ChangeNote {
  from.u8()
  const head = { index: from.u64(), timeMs: from.u64(), change: from.u64(), by: from.text() }
  const isMove = from.u8() === 1
  const movedFrom = isMove ? { movedFrom: { directoryId: from.u64(), name: from.text() } } : {}
  const added: NotedEntry[] = []
  for (let left = from.length(); left > 0; left--) {
    const isDirectory = from.u8() === 1
    added.push({
      isDirectory,
      directoryId: from.u64(),
      identity: from.u64(),
      name: from.text(),
    })
  }
  return { ...head, added, ...movedFrom }
}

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
