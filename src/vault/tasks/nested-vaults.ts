/**
 * Detects other vaults among the files of a backup. Two drives that host each other's vault would
 * otherwise back up each other's backups endlessly. A finding only raises an alert. If the folder
 * were excluded automatically, anyone with write access could hide files from the backup.
 */
import { toDpsError, type VaultScope } from '../../base/index.js'
import {
  type CoveredFile,
  canExclude,
  type EntryInfo,
  type Getter,
  nameOfS3Bucket,
  namesOfPath,
  pathAt,
  placeOf,
  statEntry,
} from '../../metadata/index.js'

/**
 * Matches the paths of a vault's two pointer files. Every backup to a vault rewrites
 * `latest/catalogs`, so even an incremental walk finds a vault that is in use.
 */
const POINTER = /^(.+)\/latest\/(?:keys|catalogs)$/s
const POINTER_BYTES = 64
/**
 * Maximum number of nested vaults that are recorded. Together with `PATH_CHARS_MAX`, it bounds the
 * size of the vault's record, because anyone with write access can create folders that look like
 * vaults.
 */
const NESTED_VAULTS_MAX = 8
const PATH_CHARS_MAX = 1024

/**
 * Collects the locations of nested vaults during one backup, reusing the backup's traversal of the
 * files.
 */
export class NestedVaults {
  readonly #state: Getter
  readonly #scope: VaultScope
  readonly #locations = new Set<string>()

  /**
   * Creates an empty collection for one backup.
   *
   * @param state the sealed state that is being backed up
   */
  constructor(state: Getter, scope: VaultScope) {
    this.#state = state
    this.#scope = scope
  }

  /** The sorted paths that contain a vault. Each is a folder, or a bucket with a key prefix. */
  get locations(): string[] {
    return [...this.#locations].sort()
  }

  /**
   * Adds the nested vaults that the last backup found, if they still exist and are still backed up.
   *
   * @param before the state of the last snapshot. If it is given, folders that have been moved are
   *   tracked to their new paths.
   */
  carryOver(locations: readonly string[], before: Getter | undefined): void {
    for (const location of locations) {
      const directoryId = before && entryAt(before, location)?.directoryId
      const moved = directoryId && pathAt(this.#state, { directoryId, names: [] })
      this.#add(location)
      if (moved) this.#add(moved)
    }
  }

  /**
   * Records a nested vault if this file is one of its pointers. Call it for each file that the
   * backup compares.
   */
  inspect({ sizeBytes, name, path }: CoveredFile): void {
    if (sizeBytes !== POINTER_BYTES || !/(keys|catalogs)$/.test(name)) return
    const [, location] = POINTER.exec(path()) ?? []
    if (location !== undefined) this.#add(location)
  }

  #add(location: string): void {
    if (this.#locations.size === NESTED_VAULTS_MAX || location.length > PATH_CHARS_MAX) return
    if (!canExclude(this.#scope, folderOfNestedVault(location))) return
    const pointer = entryAt(this.#state, `${location}/latest/keys`)
    if (pointer?.kind === 'file' && pointer.sizeBytes === POINTER_BYTES)
      this.#locations.add(location)
  }
}

/**
 * Returns the path to exclude in order to leave a nested vault out of the backup. For a vault in a
 * bucket, that is the whole bucket, because its keys are not real folders.
 */
export function folderOfNestedVault(location: string): string {
  const [top = ''] = namesOfPath(location)
  return nameOfS3Bucket(top) === undefined ? location : top
}

function entryAt(state: Getter, path: string): EntryInfo | undefined {
  try {
    return statEntry(state, placeOf(path))
  } catch (error) {
    if (['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) return undefined
    throw error
  }
}
