/**
 * Finds other vaults among the files of a backup. Two drives that host each other's vault would otherwise back up each
 * other's backups without end. A finding only raises an alert: if it excluded the folder, anybody who may write there
 * could hide files from the backup.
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

/** The pointers of a vault. Each of its backups rewrites the second one, so an incremental walk meets a vault that is in use. */
const POINTER = /^(.+)\/latest\/(?:keys|catalogs)$/s
const POINTER_BYTES = 64
/** These two limit the vault's record in the state, because any writer can create such folders. */
const NESTED_VAULTS_MAX = 8
const PATH_CHARS_MAX = 1024

/** Collects the locations of nested vaults during one backup. It adds no walk of its own. */
export class NestedVaults {
  readonly #state: Getter
  readonly #scope: VaultScope
  readonly #locations = new Set<string>()

  /** @param state the sealed state that is being backed up */
  constructor(state: Getter, scope: VaultScope) {
    this.#state = state
    this.#scope = scope
  }

  /** The folders, and the buckets with their key prefixes, that contain a vault. Sorted. */
  get locations(): string[] {
    return [...this.#locations].sort()
  }

  /**
   * Keeps those of the last backup's findings that still apply.
   *
   * @param before the state of the last snapshot. With it, a folder is followed when it has been moved
   */
  carryOver(locations: readonly string[], before: Getter | undefined): void {
    for (const location of locations) {
      const directoryId = before && entryAt(before, location)?.directoryId
      const moved = directoryId && pathAt(this.#state, { directoryId, names: [] })
      this.#add(location)
      if (moved) this.#add(moved)
    }
  }

  /** Call it for each file that the backup compares. */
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

/** Returns what must be excluded to leave a nested vault out. The keys of a bucket form no folders, so that is the whole bucket. */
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
