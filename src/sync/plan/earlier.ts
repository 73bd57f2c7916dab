/**
 * Remembers a file's earlier states, so that a rollback to one of them can be distinguished from an
 * edit.
 */
import type { EarlierState, SyncEntry, SyncItem } from './entry.js'

/**
 * Maximum number of earlier states that are remembered per file. Each takes about 30 bytes in the
 * database.
 */
const STATES_MAX = 16
const HASH_CHARS = 8
/**
 * Tolerance for rounded modification times. Archives round down to whole seconds, and FAT to two
 * seconds.
 */
const ROUNDING_MS = 2_000

/**
 * Adds a state to a file's history. If the history is full, the shortest-lived state is dropped,
 * because it is the least likely to be in a backup.
 */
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
 * Checks whether the file previously had both this content and this modification time. The time
 * must match too, because a program that rewrites earlier content, as `git checkout` does, is
 * making a real change.
 */
export function isEarlierState({ earlier = [] }: SyncItem, entry: SyncEntry): boolean {
  return earlier.some(
    ([hash, mtimeMs]) => entry.content?.startsWith(hash) && hasTime(entry, mtimeMs),
  )
}

/**
 * Checks whether {@link isEarlierState} could be true once the file has been hashed, based on its
 * modification time alone.
 */
export function mayBeEarlierState({ earlier = [] }: SyncItem, entry: SyncEntry): boolean {
  return earlier.some(([, mtimeMs]) => hasTime(entry, mtimeMs))
}

function hasTime({ mtimeMs }: SyncEntry, earlierMs: number): boolean {
  const isRounded = mtimeMs % 1000 === 0 && mtimeMs < earlierMs && earlierMs - mtimeMs < ROUNDING_MS
  return mtimeMs === earlierMs || isRounded
}
