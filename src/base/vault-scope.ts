/** Which paths a vault backs up. Nodes and commands must agree on it. Pure. */

/** The folders of a vault's settings, or of one of its snapshots. All paths are normalized. */
export interface VaultScope {
  /** The folders and buckets whose files are backed up. `/` includes all buckets. */
  readonly paths: readonly string[]
  /** The folders and buckets that are left out. None of them is or contains one of `paths`. */
  readonly excludedPaths?: readonly string[] | undefined
}

/** Whether `path` is `folder` or lies below it. */
export function isWithin(path: string, folder: string): boolean {
  return folder === '/' || `${path}/`.startsWith(`${folder}/`)
}

/** Whether a vault with this scope backs up the file or folder at `path`. */
export function isInVaultScope({ paths, excludedPaths = [] }: VaultScope, path: string): boolean {
  const contains = (folder: string) => isWithin(path, folder)
  return paths.some(contains) && !excludedPaths.some(contains)
}
