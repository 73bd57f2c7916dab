/** No command moves a vault, and people erase a machine or a disk that they have emptied. So these texts name its vaults. */
import { shellWord } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { shown } from '../output/format.js'

/** The line that says that a node or disk is emptied. */
export function leftOn(place: string, folderVaults: readonly string[]): string {
  if (folderVaults.length === 0) return `nothing is left on ${place}`
  return `${place} still has ${folderVaults.map((name) => `the vault '${shown(name)}'`).join(' and ')}`
}

/** The field for a JSON event. It is absent without such vaults. */
export function vaultsField(folderVaults: readonly string[]) {
  return folderVaults.length > 0 ? { folderVaults } : {}
}

export function warnOfFolderVaults(
  context: CommandContext,
  place: string,
  folderVaults: readonly string[],
): void {
  for (const name of folderVaults) {
    context.note(
      `warning: the vault '${shown(name)}' is a folder on ${place}, and its backups and cold files don't move by themselves`,
    )
    context.note(
      `don't erase that folder; copy it elsewhere, and run on the node that has the copy: dps-node vault set ${shellWord(name)} --location FOLDER`,
    )
  }
}

/** What to do about the only copies on a node that should go. */
export function howToMoveFiles(node: string, folderVaults: readonly string[]): string {
  const first =
    folderVaults.length > 0
      ? 'move its vaults as said above, and its other files with'
      : 'move its files first'
  return `${first}: dps-node node drain ${shellWord(node)}`
}
