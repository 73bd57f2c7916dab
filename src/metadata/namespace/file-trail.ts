/** Tells to which file a past version belongs today, after renames. */

import type { EntryName, PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../machine/index.js'
import { positionOf } from './records.js'
import type { NamespaceId } from './types.js'

/** The file that has a past version: where it is now, or where it has ended. */
export interface VersionOwner extends EntryName {
  readonly id: NamespaceId
  /** The last path that a past version knows. For positions whose directory is gone. */
  readonly path: string
  /** Whether the file still exists, also in a removed folder. */
  readonly exists: boolean
}

/**
 * A version belongs to the file with its id. A file that is moved over another one inherits that file's versions, because
 * editors save in this way.
 */
export class FileTrail {
  readonly #state: Getter
  readonly #owners = new Map<NamespaceId, VersionOwner>()

  constructor(state: Getter) {
    this.#state = state
  }

  /** Pass the newest version first: only later versions tell where a file has ended. */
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
