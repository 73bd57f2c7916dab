/** The quotas of folders, as one command reads and changes them. Pure. */
import { DpsError, posixWord } from '../../../base/index.js'
import type { RecordDraft } from '../../machine/index.js'
import { QUOTA, QUOTA_FOLDERS } from '../codec.js'
import { FIXED_FOLDERS_KEY, QUOTA_FOLDERS_KEY, quotaKey } from '../keys.js'
import { QUOTAS_MAX } from '../limits.js'
import {
  BUDGETS,
  folderFull,
  folderPath,
  foldersFrom,
  limitOf,
  NO_FOLDERS,
  usedOf,
} from '../quotas.js'
import type { NamespaceTree } from '../records.js'
import type { ScopeOptions } from '../scope.js'
import type { DirectoryId } from '../types.js'
import type { UsageDraft } from './usage-draft.js'

export interface QuotaDraftInit extends ScopeOptions {
  records: RecordDraft
  tree: Pick<NamespaceTree, 'directory'>
  usage: UsageDraft
}

export class QuotaDraft {
  readonly #init: QuotaDraftInit

  constructor(init: QuotaDraftInit) {
    this.#init = init
  }

  /** The folders that have one. Most clusters have none, so this is asked first. */
  get #folders(): ReadonlySet<DirectoryId> {
    return this.#init.records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS).now ?? NO_FOLDERS
  }

  /** Whether the folder, or one below it, has a quota. */
  isFixed(id: DirectoryId): boolean {
    return this.#init.records.slot(FIXED_FOLDERS_KEY, QUOTA_FOLDERS).now?.has(id) === true
  }

  /**
   * The rights of people belong to paths. If a folder with a quota left its path, they could make a new one without it.
   *
   * @throws FAILED_PRECONDITION if the folder can't be moved or removed
   */
  checkMovable(id: DirectoryId): void {
    if (!this.isFixed(id)) return
    const { tree } = this.#init
    const limited = [...this.#folders].find((each) => [...foldersFrom(tree, each)].includes(id))!
    const path = folderPath(tree, limited)
    const why = limited === id ? 'it has a quota' : `${path} has a quota`
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${folderPath(tree, id)} can't be moved or removed, because ${why}`,
      {
        hint: `an admin can remove the quota: dps-node quota rm ${posixWord(path)}`,
      },
    )
  }

  /** @param limitBytes 0 removes the quota */
  set(id: DirectoryId, limitBytes: number): void {
    const { records, tree } = this.#init
    const others = [...this.#folders].filter((each) => each !== id)
    if (limitBytes > 0 && others.length >= QUOTAS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `${QUOTAS_MAX} folders have a quota already`)
    }
    const folders = limitBytes === 0 ? others : [...others, id]
    const fixed = folders.flatMap((each) => [...foldersFrom(tree, each)])
    const sorted = (ids: DirectoryId[]) =>
      ids.length === 0 ? undefined : new Set(ids.sort((a, b) => a - b))
    records.set(records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS), sorted(folders))
    records.set(records.slot(FIXED_FOLDERS_KEY, QUOTA_FOLDERS), sorted(fixed))
    records.set(records.slot(quotaKey(id), QUOTA), limitBytes === 0 ? undefined : { limitBytes })
  }

  /**
   * Checks the changes since the last call. Only a sum that has grown can be too large, so nothing that frees room is refused.
   *
   * @throws RESOURCE_EXHAUSTED
   */
  check(): void {
    const { records, tree, usage, scope } = this.#init
    for (const [id, before] of usage.takeChanged()) {
      if (!this.#folders.has(id)) continue
      const { limitBytes } = records.slot(quotaKey(id), QUOTA).now!
      const now = usage.get(id)
      for (const budget of BUDGETS) {
        const [limit, was, used] = [
          limitOf(budget, limitBytes),
          usedOf(budget, before),
          usedOf(budget, now),
        ]
        for (const unit of ['bytes', 'entries'] as const) {
          if (used[unit] <= Math.max(limit[unit], was[unit])) continue
          throw folderFull({ path: folderPath(tree, id), limitBytes }, budget, { unit, scope })
        }
      }
    }
  }
}
