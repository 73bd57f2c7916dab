/** Asks an admin before something becomes reachable from the internet. */
import { DpsError } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { count } from '../output/format.js'
import { isConfirmed } from '../questions.js'

/** Prints the lines, and resolves if the user agrees. */
export type Confirm = (lines: readonly string[]) => Promise<void>

/** Maximum number of publications, or of links, that are listed before the question. */
const LISTED_MAX = 20

/**
 * Returns the function that asks, unless `--yes` was given.
 *
 * @param declined the message of the FAILED_PRECONDITION error if the user doesn't agree
 */
export function confirming(
  context: CommandContext,
  { yes }: { yes?: unknown },
  declined: string,
): Confirm {
  return async (lines) => {
    for (const line of lines) context.noteAsIs(line)
    if (yes === true || (await isConfirmed(context, 'continue?'))) return
    throw new DpsError('FAILED_PRECONDITION', declined, {
      hint: 'nothing was changed; continue with: --yes',
    })
  }
}

/**
 * Describes the first items, and counts the rest.
 *
 * @param command the command group that lists them all, which also names the items
 */
export async function listed<T>(
  items: Iterable<T> | AsyncIterable<T>,
  describe: (item: T) => string,
  command: 'pin' | 'share',
): Promise<string[]> {
  const lines = []
  let total = 0
  for await (const item of items) if (++total <= LISTED_MAX) lines.push(describe(item))
  if (total <= LISTED_MAX) return lines
  return [...lines, `${count(total - LISTED_MAX, `more ${command}`)}; see: ${command} ls`]
}
