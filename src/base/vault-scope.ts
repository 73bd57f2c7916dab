/**
 * Pure functions that decide which paths a vault backs up. Nodes and commands share them, because
 * both must reach the same result.
 */

/**
 * The folders covered by a vault's settings or by one of its snapshots. All paths are normalized.
 */
export interface VaultScope {
  /** The folders and buckets whose files are backed up. `/` includes all buckets. */
  readonly paths: readonly string[]
  /**
   * The folders and buckets that are excluded from the backup. None of them equals or contains an
   * entry of `paths`.
   */
  readonly excludedPaths?: readonly string[] | undefined
}

/** Checks whether `path` is `folder` itself or is inside it. */
export function isWithin(path: string, folder: string): boolean {
  return folder === '/' || `${path}/`.startsWith(`${folder}/`)
}

/** Checks whether a vault with the given scope backs up the file or folder at `path`. */
export function isInVaultScope({ paths, excludedPaths = [] }: VaultScope, path: string): boolean {
  const contains = (folder: string) => isWithin(path, folder)
  return paths.some(contains) && !excludedPaths.some(contains)
}
