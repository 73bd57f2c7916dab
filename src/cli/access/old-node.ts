/** Refuses to create a credential on a node that would silently ignore its limits. */

import { DpsError } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'

/** The command that lets Prometheus in while a node or member is too old for `--metrics`. */
export const METRICS_MEANWHILE =
  'until then, use a token that can also read all files: dps-node token create metrics --read-only --path /'

/**
 * Checks that the node enforces the limits of a new token, device or S3 key. A node of 0.5.0 ignores
 * the fields that it doesn't know, so it would show the whole past, or give all rights.
 *
 * @throws FAILED_PRECONDITION (PROGRAM_TOO_OLD)
 */
export async function checkNodeEnforces(
  context: CommandContext,
  wanted: { paths: readonly string[]; showPast?: boolean; forMetrics?: boolean },
): Promise<void> {
  const { paths, showPast, forMetrics } = wanted
  if (!forMetrics && (showPast || paths.length === 0 || paths.includes('/'))) return
  const { client } = await context.running()
  if ((await client.access.whoAmI({}, { signal: context.signal })).limitsCredentials) return
  const [what, meanwhile] = forMetrics
    ? ['create a token for metrics', METRICS_MEANWHILE]
    : ["hide a folder's past from a token, device or key", 'until then, add --show-past']
  throw new DpsError('FAILED_PRECONDITION', `the node is too old to ${what}`, {
    reason: 'PROGRAM_TOO_OLD',
    hint: `update and restart it; ${meanwhile}`,
  })
}
