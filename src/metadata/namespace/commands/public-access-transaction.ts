/** Buffers one command's changes to the public access settings of buckets. Pure. */

import type { NamespaceEntry, PublicAccess } from '../../../wire/state/types.js'
import type { RecordTransaction } from '../../state-machine/index.js'
import { PUBLIC_ACCESS, publicAccessKey } from '../public-access.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'

/** A command's view of the public access settings of buckets, including its own changes. */
export class PublicAccessTransaction {
  readonly #records: RecordTransaction

  constructor(records: RecordTransaction) {
    this.#records = records
  }

  /**
   * Returns a bucket's public access settings, or undefined if it has none.
   * @param name the name of the bucket's entry in the root directory
   */
  get(name: string): PublicAccess | undefined {
    return this.#records.slot(publicAccessKey(name), PUBLIC_ACCESS).now
  }

  /** Stores a bucket's public access settings, or removes them if `access` is undefined. */
  set(name: string, access: PublicAccess | undefined): void {
    this.#records.set(this.#records.slot(publicAccessKey(name), PUBLIC_ACCESS), access)
  }

  /**
   * Revokes a bucket's public access when its directory is removed, renamed or replaced. Must be
   * called whenever an entry is set or removed.
   */
  entryChanged(
    folder: DirectoryId,
    name: string,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    if (folder !== ROOT_DIRECTORY || before?.kind !== 'directory') return
    if (now?.kind !== 'directory' || now.directoryId !== before.directoryId) {
      this.set(name, undefined)
    }
  }
}
