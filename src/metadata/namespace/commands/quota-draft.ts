/** The quotas of folders, as one command reads and changes them. Pure. */
import { DpsError } from '../../../base/index.js'
import type { RecordDraft } from '../../machine/index.js'
import { QUOTA, QUOTA_FOLDERS } from '../codec.js'
import { QUOTA_FOLDERS_KEY, quotaKey } from '../keys.js'
import { QUOTAS_MAX } from '../limits.js'
import { folderFull, folderPath, foldersFrom, NO_FOLDERS } from '../quotas.js'
import type { NamespaceTree } from '../records.js'
import type { DirectoryId, FolderQuota, NamespaceEntry } from '../types.js'

export interface QuotaDraftInit {
  records: RecordDraft
  tree: Pick<NamespaceTree, 'directory'>
  /** The log index of the command. */
  version: number
}

export class QuotaDraft {
  readonly #init: QuotaDraftInit
  /** What the folders used before the command. */
  readonly #before = new Map<DirectoryId, number>()

  constructor(init: QuotaDraftInit) {
    this.#init = init
  }

  /** The folders that have one. Most clusters have none, so this is asked first. */
  get #folders(): ReadonlySet<DirectoryId> {
    return this.#init.records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS).now ?? NO_FOLDERS
  }

  /** Whether any folder has a quota. */
  get isUsed(): boolean {
    return this.#folders.size > 0
  }

  #slot(id: DirectoryId) {
    return this.#init.records.slot(quotaKey(id), QUOTA)
  }

  get(id: DirectoryId): FolderQuota | undefined {
    return this.#folders.has(id) ? this.#slot(id).now : undefined
  }

  /** @param quota undefined removes it */
  set(id: DirectoryId, quota: FolderQuota | undefined): void {
    const { records } = this.#init
    const others = [...this.#folders].filter((each) => each !== id)
    if (quota !== undefined && others.length >= QUOTAS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `${QUOTAS_MAX} folders have a quota already`)
    }
    const next = quota === undefined ? others : [...others, id].sort((a, b) => a - b)
    const folders = records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS)
    if (next.length !== this.#folders.size) {
      records.set(folders, next.length === 0 ? undefined : new Set(next))
    }
    records.set(this.#slot(id), quota)
  }

  /** Sets a limit. The leader then counts what is in the folder. */
  limit(id: DirectoryId, limitBytes: number): void {
    const { usedBytes = 0, marked = this.#init.version } = this.get(id) ?? {}
    this.set(id, { limitBytes, usedBytes, marked })
  }

  /**
   * Called for each entry that changes.
   *
   * @throws RESOURCE_EXHAUSTED if the command makes a folder larger that has no room for it. A file that moves within the
   * folder first leaves it, and then comes back
   */
  changed(
    folder: DirectoryId,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    if (this.#folders.size === 0) return
    const bytes = sizeOf(now) - sizeOf(before)
    const isMoved = this.#hasEntries(before) || this.#hasEntries(now)
    if (bytes === 0 && !isMoved) return
    const { records, tree, version } = this.#init
    for (const id of foldersFrom(tree, folder)) {
      const quota = this.get(id)
      if (quota === undefined) continue
      const before = this.#before.get(id) ?? quota.usedBytes
      this.#before.set(id, before)
      const usedBytes = Math.max(0, quota.usedBytes + bytes)
      if (bytes > 0 && usedBytes > Math.max(quota.limitBytes, before)) {
        throw folderFull({ ...quota, path: folderPath(tree, id) })
      }
      // A moved folder can contain millions of files. The leader counts them afterwards.
      const marked = isMoved ? version : quota.marked
      records.set(this.#slot(id), { ...quota, usedBytes, marked })
    }
  }

  #hasEntries(entry: NamespaceEntry | undefined): boolean {
    if (entry?.kind !== 'directory') return false
    return (this.#init.tree.directory(entry.directoryId)?.entries ?? 0) > 0
  }
}

function sizeOf(entry: NamespaceEntry | undefined): number {
  return entry?.kind === 'file' ? entry.sizeBytes : 0
}
