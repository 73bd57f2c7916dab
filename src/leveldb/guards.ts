/**
 * Lets the owner of a folder forbid opening and repairing the databases in it. Both delete files that seem to be unused,
 * which destroys a database if some of its files are only out of reach for a while.
 */
import { isWithin } from '../base/index.js'

const guards = new Set<{ folder: string; check(): Promise<void> }>()

/**
 * Runs a check before any database below a folder is opened, reopened or repaired by this process.
 *
 * @param check refuses by throwing. Its code must not be DATA_LOSS, which would start a repair
 * @returns a function that removes the guard
 */
export function guardDatabases(folder: string, check: () => Promise<void>): () => void {
  const guard = { folder, check }
  guards.add(guard)
  return () => void guards.delete(guard)
}

/** @throws the error of a guard that refuses the database */
export async function passGuards(path: string): Promise<void> {
  for (const { folder, check } of guards) if (isWithin(path, folder)) await check()
}
