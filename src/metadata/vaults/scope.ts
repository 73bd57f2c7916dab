/** Which folders a vault backs up. Pure. */
import { isInVaultScope, type VaultScope } from '../../base/index.js'

/** The feature level from which the state and the snapshots may record excluded folders and nested vaults. */
export const EXCLUSIONS_LEVEL = 2

/** Whether excluding `folder` would make a difference, and leave each of the scope's `paths` in the backup. */
export function canExclude(scope: VaultScope, folder: string): boolean {
  return isInVaultScope(scope, folder) && !scope.paths.includes(folder)
}

/** Whether the scope includes every file of the drive. */
export function coversAllFiles({ paths, excludedPaths = [] }: VaultScope): boolean {
  return paths.includes('/') && excludedPaths.length === 0
}
