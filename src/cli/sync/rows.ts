/** Prints the status of the synced folders at the end of the `status` output. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { CommandContext } from '../api/context.js'

/**
 * Prints one `status` row per sync pair. The sync code is loaded only if this computer has a pair.
 */
export async function showPairs(context: CommandContext): Promise<void> {
  const folder = join(context.settings.dataDir, 'sync')
  if (!existsSync(folder) || !readdirSync(folder).some((name) => name.endsWith('.json'))) return
  await (await import('./status.js')).showPairRows(context)
}
