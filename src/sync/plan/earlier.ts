/** Remembers the states that a file had before, so that a step back to one of them can be told from a change. */
import type { EarlierState, SyncEntry, SyncItem } from './entry.js'

/** For each file. A state takes about 30 bytes in the database. */
const STATES_MAX = 16
const HASH_CHARS = 8
/** Archives round times down to seconds, and FAT to two. */
const ROUNDING_MS = 2_000

/** Beyond the limit, the state that lasted for the shortest time goes, because the fewest backups have it. */
export function rememberState(item: SyncItem, { kind, content, mtimeMs }: SyncEntry): void {
  if (kind !== 'file' || content === undefined) return
  const states: EarlierState[] = [...(item.earlier ?? []), [content.slice(0, HASH_CHARS), mtimeMs]]
  if (states.length > STATES_MAX) {
    const lastedMs = states.slice(1).map(([, nextMs], at) => Math.abs(nextMs - states[at]![1]))
    states.splice(lastedMs.indexOf(Math.min(...lastedMs)), 1)
  }
  item.earlier = states
}

/**
 * Whether the file had this content and this modification time before. The time must match too, because a program that
 * writes an earlier text again, as `git checkout` does, makes a real change.
 */
export function isEarlierState({ earlier = [] }: SyncItem, entry: SyncEntry): boolean {
  return earlier.some(
    ([hash, mtimeMs]) => entry.content?.startsWith(hash) && hasTime(entry, mtimeMs),
  )
}

/** Whether {@link isEarlierState} may be true once the file has been read. */
export function mayBeEarlierState({ earlier = [] }: SyncItem, entry: SyncEntry): boolean {
  return earlier.some(([, mtimeMs]) => hasTime(entry, mtimeMs))
}

function hasTime({ mtimeMs }: SyncEntry, earlierMs: number): boolean {
  const isRounded = mtimeMs % 1000 === 0 && mtimeMs < earlierMs && earlierMs - mtimeMs < ROUNDING_MS
  return mtimeMs === earlierMs || isRounded
}
