/** Finds the relays of a data directory without its node. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { toDpsError } from '../../base/index.js'
import type { RelayGrant } from '../../network/index.js'
import type { CommandContext } from '../api/context.js'

/** Returns the folder with this machine's relays, and with the households that it relays for. */
export function relayFolderOf({ settings }: CommandContext): string {
  return join(settings.dataDir, 'relay')
}

/**
 * Returns the relays that were added without a drive (`own`), or those of the drive as its node last
 * saw them.
 *
 * @throws DATA_LOSS if their file is corrupt
 */
export async function savedRelays(
  context: CommandContext,
  owner: 'own' | 'drive',
): Promise<RelayGrant[]> {
  const folder = relayFolderOf(context)
  if (!existsSync(folder)) return []
  const { GrantFile } = await import('../../network/index.js')
  return await new GrantFile(folder, owner).read()
}

/** Returns the relays for a temporary publisher. A list that can't be read only causes a warning. */
export async function publishingRelays(context: CommandContext): Promise<RelayGrant[]> {
  const orNone = (error: unknown) => {
    context.noteAsIs(`warning: some relays are not used: ${toDpsError(error).message}`)
    return []
  }
  const own = await savedRelays(context, 'own').catch(orNone)
  return [...own, ...(await savedRelays(context, 'drive').catch(orNone))]
}
