/** Which folders a vault backs up. Pure. */

/** The folders of a vault's settings, or of one of its snapshots. All paths are normalized. */
export interface VaultScope {
  /** The folders and buckets whose files are backed up. `/` includes all buckets. */
  readonly paths: readonly string[]
  /** The folders and buckets that are left out. None of them is or contains one of `paths`. */
  readonly excludedPaths?: readonly string[] | undefined
}

/** The feature level from which the state and the snapshots may record excluded folders and nested vaults. */
export const EXCLUSIONS_LEVEL = 2

/** Whether `path` is `folder` or lies below it. */
export function isWithin(path: string, folder: string): boolean {
  return folder === '/' || `${path}/`.startsWith(`${folder}/`)
}

/** Whether a vault with this scope backs up the file or folder at `path`. */
export function isInScope({ paths, excludedPaths = [] }: VaultScope, path: string): boolean {
  const contains = (folder: string) => isWithin(path, folder)
  return paths.some(contains) && !excludedPaths.some(contains)
}

/** Whether excluding `folder` would make a difference, and leave each of the scope's `paths` in the backup. */
export function canExclude(scope: VaultScope, folder: string): boolean {
  return isInScope(scope, folder) && !scope.paths.includes(folder)
}

/** Whether the scope includes every file of the drive. */
export function coversAllFiles({ paths, excludedPaths = [] }: VaultScope): boolean {
  return paths.includes('/') && excludedPaths.length === 0
}
