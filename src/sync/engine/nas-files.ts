/** Decides what happens to ignored system files when their folder is removed. */
import { isUnfinishedMove, NAS_SIDECARS } from '../../base/index.js'

/**
 * Checks whether an ignored entry with this name is moved to the trash along with its folder,
 * instead of blocking the folder's removal. This also applies to the partial copy left by an
 * unfinished move, because its original was never deleted.
 */
export function isSidecar(name: string, isFolder = false): boolean {
  return (
    NAS_SIDECARS.includes(name) || (name.startsWith('._') && !isFolder) || isUnfinishedMove(name)
  )
}
