/** Determines which folders a vault backs up. This module is pure. */
import { isInVaultScope, type VaultScope } from '../../base/index.js'

/**
 * Checks whether `folder` can be excluded from a backup: it is currently included, and it is not
 * itself one of the scope's `paths`.
 */
export function canExclude(scope: VaultScope, folder: string): boolean {
  return isInVaultScope(scope, folder) && !scope.paths.includes(folder)
}

/** Checks whether a vault's scope includes every file on the drive. */
export function coversAllFiles({ paths, excludedPaths = [] }: VaultScope): boolean {
  return paths.includes('/') && excludedPaths.length === 0
}
