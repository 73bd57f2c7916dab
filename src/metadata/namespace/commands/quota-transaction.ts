/** Buffers one command's changes to folder quotas, and enforces them. Pure. */

import type { RecordTransaction } from '../../state-machine/index.js'
import { stateError } from '../../state-machine/index.js'
import { QUOTA, QUOTA_FOLDERS } from '../codec.js'
import { FIXED_FOLDERS_KEY, QUOTA_FOLDERS_KEY, quotaKey } from '../keys.js'
import { QUOTAS_MAX } from '../limits.js'
import {
  BUDGETS,
  folderPath,
  foldersFrom,
  limitOf,
  NO_FOLDERS,
  quotaExceeded,
  usedOf,
} from '../quotas.js'
import type { NamespaceTree } from '../records.js'
import type { ScopeOptions } from '../scope.js'
import type { DirectoryId } from '../types.js'
import type { UsageTransaction } from './usage-transaction.js'

export interface QuotaTransactionInit extends ScopeOptions {
  records: RecordTransaction
  tree: Pick<NamespaceTree, 'directory'>
  usage: UsageTransaction
}

/** A command's view of folder quotas. It checks the command's usage changes against them. */
export class QuotaTransaction {
  readonly #init: QuotaTransactionInit

  constructor(init: QuotaTransactionInit) {
    this.#init = init
  }

  /**
   * The folders that have a quota. This set is checked first, because it is empty in most clusters.
   */
  get #folders(): ReadonlySet<DirectoryId> {
    return this.#init.records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS).now ?? NO_FOLDERS
  }

  /**
   * Checks whether a folder or any of its descendants has a quota, which prevents the folder from
   * being moved or removed.
   */
  isFixed(id: DirectoryId): boolean {
    return this.#init.records.slot(FIXED_FOLDERS_KEY, QUOTA_FOLDERS).now?.has(id) === true
  }

  /**
   * Checks that a folder may be moved or removed. Permissions are tied to paths, so if a folder
   * with a quota left its path, a user could create a new folder there without the quota.
   *
   * @throws FAILED_PRECONDITION if the folder or one of its descendants has a quota
   */
  checkMovable(id: DirectoryId): void {
    if (!this.isFixed(id)) return
    const { tree } = this.#init
    const limited = [...this.#folders].find((each) => [...foldersFrom(tree, each)].includes(id))!
    const path = folderPath(tree, limited)
    throw stateError('hasQuota', folderPath(tree, id), path)
  }

  /**
   * Sets or removes a folder's quota.
   * @param limitBytes the limit, or 0 to remove the quota
   */
  set(id: DirectoryId, limitBytes: number): void {
    const { records, tree } = this.#init
    const others = [...this.#folders].filter((each) => each !== id)
    if (limitBytes > 0 && others.length >= QUOTAS_MAX) {
      throw stateError('tooManyQuotas', QUOTAS_MAX)
    }
    const folders = limitBytes === 0 ? others : [...others, id]
    const fixed = new Set<DirectoryId>()
    for (const folder of folders) {
      for (const each of foldersFrom(tree, folder)) {
        if (fixed.has(each)) break
        fixed.add(each)
      }
    }
    const sorted = (ids: DirectoryId[]) =>
      ids.length === 0 ? undefined : new Set(ids.sort((a, b) => a - b))
    records.set(records.slot(QUOTA_FOLDERS_KEY, QUOTA_FOLDERS), sorted(folders))
    records.set(records.slot(FIXED_FOLDERS_KEY, QUOTA_FOLDERS), sorted([...fixed]))
    records.set(records.slot(quotaKey(id), QUOTA), limitBytes === 0 ? undefined : { limitBytes })
  }

  /**
   * Checks the usage changes since the last call against the quotas. Only usage that has grown can
   * violate a quota, so a change that frees space is never rejected.
   *
   * @throws RESOURCE_EXHAUSTED if a quota is exceeded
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
          throw quotaExceeded({ path: folderPath(tree, id), limitBytes }, budget, { unit, scope })
        }
      }
    }
  }
}
