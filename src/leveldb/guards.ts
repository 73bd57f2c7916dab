/**
 * Lets the owner of a folder prevent the databases in it from being opened or repaired. Both
 * operations delete files that appear to be unused, which destroys a database if some of its files
 * are only temporarily unavailable.
 */
import { isWithin } from '../base/index.js'

const guards = new Set<{ folder: string; check(): Promise<void> }>()

/**
 * Registers a check that runs before this process opens, reopens or repairs any database under
 * `folder`.
 *
 * @param check throws to block the operation. The error code must not be DATA_LOSS, which would
 *   trigger a repair
 * @returns a function that removes the guard
 */
export function guardDatabases(folder: string, check: () => Promise<void>): () => void {
  const guard = { folder, check }
  guards.add(guard)
  return () => void guards.delete(guard)
}

/**
 * Runs every guard that is registered for a folder containing `path`.
 *
 * @throws the error of the first guard that rejects the database
 */
export async function runGuards(path: string): Promise<void> {
  for (const { folder, check } of guards) if (isWithin(path, folder)) await check()
}
