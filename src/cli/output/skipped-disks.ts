/** Reports the disks that the result of a command does not cover. */
import type { SkippedDisk } from '../../api-protocol/index.js'
import { EXIT_PARTIAL, tilde } from './errors.js'

type Result = { skippedDisks: readonly SkippedDisk[] }

/** Returns the `skippedDisks` field of a JSON result. It is omitted if all disks are covered. */
export function skippedField({ skippedDisks }: Result): Partial<Result> {
  if (skippedDisks.length === 0) return {}
  return { skippedDisks: skippedDisks.map(({ path, reason, hint }) => ({ path, reason, hint })) }
}

/**
 * Prints a warning for each skipped disk.
 * @returns the command's exit code, which is 3 if there is such a disk
 */
export function warnOfSkipped(
  context: { note(text: string): void },
  { skippedDisks }: Result,
): number {
  for (const { path, reason, hint } of skippedDisks)
    context.note(`warning: skipped ${tilde(path)}: ${reason}; ${hint || 'see: dps-node status'}`)
  return skippedDisks.length > 0 ? EXIT_PARTIAL : 0
}
