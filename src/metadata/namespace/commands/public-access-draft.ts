/** The public rights of buckets, as one command reads and changes them. Pure. */

import type { NamespaceEntry, PublicAccess } from '../../../wire/state/types.js'
import type { RecordDraft } from '../../machine/index.js'
import { PUBLIC_ACCESS, publicAccessKey } from '../public-access.js'
import { type DirectoryId, ROOT_DIRECTORY } from '../types.js'

export class PublicAccessDraft {
  readonly #records: RecordDraft

  constructor(records: RecordDraft) {
    this.#records = records
  }

  /** @param name of the bucket's entry in the root */
  get(name: string): PublicAccess | undefined {
    return this.#records.slot(publicAccessKey(name), PUBLIC_ACCESS).now
  }

  set(name: string, access: PublicAccess | undefined): void {
    this.#records.set(this.#records.slot(publicAccessKey(name), PUBLIC_ACCESS), access)
  }

  /** Called for each entry that is set or removed. */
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
