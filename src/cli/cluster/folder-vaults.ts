/**
 * Warnings about vaults that are stored in a folder on a node or disk that is being drained. No
 * command moves a vault, and users tend to erase a machine or disk once it is reported as empty, so
 * these messages list the vaults that remain on it.
 */
import { shellWord } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { shown } from '../output/format.js'

/**
 * Returns the line to print after a node or disk has been emptied. It lists any vaults that are
 * still there.
 *
 * @param what what is known to be gone, as the subject of "is left"
 */
export function leftOn(place: string, folderVaults: readonly string[], what = 'nothing'): string {
  if (folderVaults.length === 0) return `${what} is left on ${place}`
  return `${place} still has ${folderVaults.map((name) => `the vault '${shown(name)}'`).join(' and ')}`
}

/** Returns the `folderVaults` field for a JSON event, or an empty object if the list is empty. */
export function vaultsField(folderVaults: readonly string[]) {
  return folderVaults.length > 0 ? { folderVaults } : {}
}

/**
 * Warns that the given vaults are folders on `place` and won't be moved, and explains how to
 * relocate each one.
 */
export function warnOfFolderVaults(
  context: CommandContext,
  place: string,
  folderVaults: readonly string[],
): void {
  for (const name of folderVaults) {
    context.note(
      `warning: the vault '${shown(name)}' is a folder on ${place}, and its backups and cold files are not moved automatically`,
    )
    context.note(
      `don't erase that folder; copy it elsewhere, and run on the node that has the copy: dps-node vault set ${shellWord(name)} --location FOLDER`,
    )
  }
}

/**
 * Returns a hint on how to save the files whose only copies are on a node that is about to be
 * removed.
 */
export function howToMoveFiles(node: string, folderVaults: readonly string[]): string {
  const first =
    folderVaults.length > 0
      ? 'move its vaults as described above, and its other files with'
      : 'move its files first'
  return `${first}: dps-node node drain ${shellWord(node)}`
}
