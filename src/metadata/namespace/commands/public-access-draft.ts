/** The public rights of buckets, as one command reads and changes them. Pure. */

import type { RecordDraft } from '../../machine/index.js'
import { namesInPath } from '../bucket-names.js'
import {
  isGranted,
  PUBLIC_ACCESS,
  type PublicAccess,
  patternsOf,
  publicAccessKey,
  UPLOAD_USE,
  uploadUseKey,
} from '../public-access.js'
import { foldersFrom } from '../quotas.js'
import type { NamespaceTree } from '../records.js'
import {
  type DirectoryId,
  type NamespaceEntry,
  type NamespaceTotals,
  type PastVersion,
  ROOT_DIRECTORY,
} from '../types.js'
import type { QuotaDraft } from './quota-draft.js'

export interface PublicAccessDraftInit {
  records: RecordDraft
  tree: Pick<NamespaceTree, 'directory'> & { totals(): NamespaceTotals }
  quotas: Pick<QuotaDraft, 'isUsed'>
}

export class PublicAccessDraft {
  readonly #init: PublicAccessDraftInit

  constructor(init: PublicAccessDraftInit) {
    this.#init = init
  }

  /** @param name of the bucket's entry in the root */
  get(name: string): PublicAccess | undefined {
    return this.#init.records.slot(publicAccessKey(name), PUBLIC_ACCESS).now
  }

  /** Counting begins anew if the keys change that anybody may write. Apps set the same policy at each start. */
  set(name: string, access: PublicAccess | undefined): void {
    const { records, tree } = this.#init
    const [before, now] = [this.get(name), access].map((each) =>
      JSON.stringify(patternsOf(each?.policy.grants ?? [], 'PutObject')),
    )
    records.set(records.slot(publicAccessKey(name), PUBLIC_ACCESS), access)
    if (before === now) return
    const use = { firstNumber: tree.totals().nextNumber, pastBytes: 0, entries: 0 }
    records.set(records.slot(uploadUseKey(name), UPLOAD_USE), now === '[]' ? undefined : use)
  }

  /** Called for each entry that is set or removed. */
  entryChanged(
    folder: DirectoryId,
    name: string,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    if (folder === ROOT_DIRECTORY) {
      if (before?.kind !== 'directory') return
      if (now?.kind !== 'directory' || now.directoryId !== before.directoryId) {
        this.set(name, undefined)
      }
      return
    }
    const entries = Number(now !== undefined) - Number(before !== undefined)
    // Nobody can upload without a quota.
    if (entries === 0 || !this.#init.quotas.isUsed) return
    const { tree } = this.#init
    const folders = [...foldersFrom(tree, folder)].reverse()
    if (folders.shift() !== ROOT_DIRECTORY) return
    const names = [...folders.map((id) => tree.directory(id)!.name), name]
    this.#count(names, { entries, bytes: 0, number: Number.POSITIVE_INFINITY })
  }

  /** Called for each past version that is added (1) or taken away (-1). */
  pastChanged(number: number, { path, entry }: PastVersion, by: 1 | -1): void {
    const bytes = entry.kind === 'file' ? by * entry.sizeBytes : 0
    this.#count(namesInPath(path), { entries: by, bytes, number })
  }

  #count(
    [bucket = '', ...below]: readonly string[],
    { entries, bytes, number }: { entries: number; bytes: number; number: number },
  ): void {
    const { records } = this.#init
    const slot = records.slot(uploadUseKey(bucket), UPLOAD_USE)
    const use = slot.now
    if (use === undefined || number < use.firstNumber) return
    if (!isGranted(this.get(bucket)?.policy.grants ?? [], 'PutObject', below.join('/'))) return
    records.set(slot, {
      ...use,
      pastBytes: Math.min(Math.max(0, use.pastBytes + bytes), Number.MAX_SAFE_INTEGER),
      entries: Math.max(0, use.entries + entries),
    })
  }
}
