/**
 * Keeps a vault's exclusions attached to their folders when those move. Pure.
 *
 * The paths that it backs up stay as they are. Otherwise `mv data data.old; mkdir data` would silently
 * end the backup of `data`, whereas a path that no longer exists is reported.
 */

import { DpsError, isWithin } from '../../base/index.js'
import { listVaults } from '../contents/index.js'
import { placeOf, statEntry, withBucket } from '../namespace/index.js'
import type { ApplyContext } from '../state-machine/index.js'
import { SETTINGS_CHARS_MAX, saveVault } from './records.js'

/**
 * Rewrites the vaults' excluded paths if the current command has moved a folder. Like any
 * change of the settings, this aborts the writer's task, which would apply them to an older state.
 *
 * @throws FAILED_PRECONDITION if a vault's settings can't follow the folder
 */
export function followMoves({ view, index: turn, commandVersion }: ApplyContext): void {
  // Only `rename` and `settleConflict` move entries, and their first version leaves vaults alone.
  const move = commandVersion >= 2 && view.changes.find(({ from }) => from !== undefined)
  if (!move) return
  const [from, to] = [withBucket(move.from!), withBucket(move.path)]
  const isMoved = (path: string) => isWithin(path, from)
  const moved = (path: string) => (isMoved(path) ? to + path.slice(from.length) : path)
  for (const vault of listVaults(view)) {
    const { paths, excludedPaths = [] } = vault.settings
    if (!excludedPaths.some(isMoved)) continue
    if (statEntry(view, placeOf(to)).kind !== 'directory') return
    // The folder that takes over a backed-up path gets that path's exclusions too.
    const kept = excludedPaths.filter((path) =>
      paths.some((it) => isMoved(it) && isWithin(path, it)),
    )
    const scope = {
      paths,
      excludedPaths: [...new Set([...kept, ...excludedPaths.map(moved)])].sort(),
    }
    if (paths.some((path) => scope.excludedPaths.some((other) => isWithin(path, other))))
      throw refusal('a vault would both back up and exclude the same folder')
    if (JSON.stringify(scope).length > SETTINGS_CHARS_MAX)
      throw refusal("the new path is too long for a vault's settings")
    saveVault(view, vault.name, { ...vault, settings: { ...vault.settings, ...scope }, turn })
  }
}

/** The message names no vault or path, because the caller may not be allowed to see them. */
function refusal(reason: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `nothing was moved, because ${reason}`, {
    hint: 'choose another destination, or change the folders that the vault backs up',
  })
}
