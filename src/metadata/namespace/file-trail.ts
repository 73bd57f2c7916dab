/** Tracks files across renames to determine which file a past version now belongs to. */

import type { EntryName, PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../state-machine/index.js'
import { positionOf } from './records.js'
import type { NamespaceId } from './types.js'

/**
 * The file that a past version belongs to. The location is the file's current one or, if it was
 * removed, its last one.
 */
export interface VersionOwner extends EntryName {
  readonly id: NamespaceId
  /**
   * The last path recorded in a past version. It serves as a fallback if the file's directory no
   * longer exists.
   */
  readonly path: string
  /** Whether the file still exists, even if only inside a removed folder. */
  readonly exists: boolean
}

/**
 * Resolves past versions to the files that they belong to. A version belongs to the file with the
 * same id. A file that is moved over another file inherits that file's versions, because many
 * editors save by renaming a temporary file.
 */
export class FileTrail {
  readonly #state: Getter
  readonly #owners = new Map<NamespaceId, VersionOwner>()

  constructor(state: Getter) {
    this.#state = state
  }

  /**
   * Returns the file that a version belongs to. Pass versions from newest to oldest, because only
   * later versions show where a file was removed.
   */
  ownerOf(version: PastVersion): VersionOwner {
    const { entry, heirId, directoryId, name, path } = version
    if (entry.kind === 'directory') {
      return { id: entry.directoryId, directoryId, name, path, exists: false }
    }
    const owner = this.#known(entry.id, version) ??
      (heirId === undefined ? undefined : this.#known(heirId, version)) ?? {
        id: entry.id,
        directoryId,
        name,
        path,
        exists: false,
      }
    this.#owners.set(entry.id, owner)
    return owner
  }

  #known(id: NamespaceId, version: PastVersion): VersionOwner | undefined {
    const known = this.#owners.get(id)
    if (known !== undefined) return known
    const now = positionOf(this.#state, id, version)
    return now && { ...now, id, path: version.path, exists: true }
  }
}
