/** Parses the argument of a command that reads a CID or a ticket through the node. */
import type { CommandContext } from './context.js'
import { type NamedTarget, parseAnyTarget, type Target } from './target.js'

/**
 * Parses a CID or ticket with an optional path. A named ticket is resolved to its newest version.
 *
 * @throws INVALID_ARGUMENT if `given` is neither, and NOT_FOUND if the name has ended or is unknown
 */
export async function newestTarget(context: CommandContext, given: string): Promise<Target> {
  return await newestOf(context, await parseAnyTarget(given))
}

/** Like {@link newestTarget}, for an argument that is already parsed. */
export async function newestOf(
  context: CommandContext,
  target: Target | NamedTarget,
): Promise<Target> {
  if (!('label' in target)) return target
  // Don't search if the command will fail for lack of a node.
  await context.node()
  return (await (await import('./named-target.js')).resolveNamed(context, target)).version.target
}
