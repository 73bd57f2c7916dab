/** Quotas limit how much the cluster stores for a folder, including its subfolders. Pure. */

import type { DpsError } from '../../base/index.js'
import type { Amount, FolderQuota } from '../../wire/state/types.js'
import { type Getter, stateError } from '../state-machine/index.js'
import { pathOfNames } from './bucket-names.js'
import { QUOTA, QUOTA_FOLDERS } from './codec.js'
import { QUOTA_FOLDERS_KEY, quotaKey } from './keys.js'
import { QUOTA_BYTES_PER_ENTRY, QUOTA_ENTRIES_MIN } from './limits.js'
import { DETACHED, type NamespaceTree, readDirectory } from './records.js'
import { isInScope, type ScopeOptions } from './scope.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'
import { chargedFolders, type Usage, type UsageKind, usageOf } from './usage.js'

/** A group of usage categories whose total is limited by a quota. */
export interface Budget {
  readonly kinds: readonly UsageKind[]
  /** The limit for this budget, as a multiple of the quota. */
  readonly factor: number
  /** Selects the budget's texts in `state-errors.ts`. */
  readonly name: string
}

export const FILES_BUDGET: Budget = {
  kinds: ['files'],
  factor: 1,
  name: 'files',
}

/**
 * The quota budget for unfinished uploads. It is separate from the files budget, because an upload
 * counts until its file has been created, and may replace an existing file.
 */
export const UPLOADS_BUDGET: Budget = {
  kinds: ['uploads'],
  factor: 1,
  name: 'uploads',
}

/**
 * The budget for files, earlier versions and the trash together. It is twice the quota, so that
 * every file in a full folder can still be replaced.
 */
export const PAST_BUDGET: Budget = {
  kinds: ['files', 'past'],
  factor: 2,
  name: 'past',
}

/**
 * The quota budget for all usage, including data kept only for the history. Only admins can shorten
 * the history, so the limit is far above what normal use requires.
 */
const HISTORY_BUDGET: Budget = {
  kinds: ['files', 'uploads', 'past', 'history'],
  factor: 10,
  name: 'history',
}

/**
 * All budgets that a quota enforces. A change is rejected if it grows any of them beyond its limit.
 */
export const BUDGETS = [FILES_BUDGET, UPLOADS_BUDGET, PAST_BUDGET, HISTORY_BUDGET] as const

/** Returns the number of bytes and entries that a budget allows under a quota of `limitBytes`. */
export function limitOf({ factor }: Budget, limitBytes: number): Amount {
  const entries = Math.max(QUOTA_ENTRIES_MIN, Math.floor(limitBytes / QUOTA_BYTES_PER_ENTRY))
  return { bytes: factor * limitBytes, entries: factor * entries }
}

/** Returns the number of bytes and entries that count against a budget. */
export function usedOf({ kinds }: Budget, usage: Usage): Amount {
  const sum = (unit: keyof Amount) => kinds.reduce((sum, kind) => sum + usage[kind][unit], 0)
  return { bytes: sum('bytes'), entries: sum('entries') }
}

export const NO_FOLDERS: ReadonlySet<DirectoryId> = new Set()

/**
 * Yields a folder and then its ancestors up to the root. If it reaches a removed folder, it yields
 * that folder and stops.
 */
export function* foldersFrom(
  tree: Pick<NamespaceTree, 'directory'>,
  id: DirectoryId,
): Generator<DirectoryId> {
  for (let at: DirectoryId | undefined = id; at !== undefined && at !== DETACHED; ) {
    yield at
    at = at === ROOT_DIRECTORY ? undefined : tree.directory(at)?.parentId
  }
}

/** Returns the user-facing path of a folder. */
export function folderPath(tree: Pick<NamespaceTree, 'directory'>, id: DirectoryId): string {
  const below = [...foldersFrom(tree, id)].filter((each) => each !== ROOT_DIRECTORY)
  return pathOfNames(below.map((each) => tree.directory(each)?.name ?? '').reverse())
}

export interface QuotaInfo extends FolderQuota {
  directoryId: DirectoryId
  path: string
  usage: Usage
}

const treeOf = (state: Getter) => ({
  directory: (id: DirectoryId) => readDirectory(state, id),
})

function quotaOf(state: Getter, directoryId: DirectoryId): QuotaInfo[] {
  const quota = state.get(quotaKey(directoryId))?.record(QUOTA)
  if (quota === undefined) return []
  const path = folderPath(treeOf(state), directoryId)
  return [{ ...quota, directoryId, path, usage: usageOf(state, directoryId) }]
}

/** Returns all quotas, each with its folder's path and current usage. */
export function quotas(state: Getter): QuotaInfo[] {
  const folders = state.get(QUOTA_FOLDERS_KEY)?.record(QUOTA_FOLDERS) ?? NO_FOLDERS
  return [...folders].flatMap((id) => quotaOf(state, id))
}

/**
 * Returns the quotas that a folder counts towards, nearest first. This works for removed folders
 * too.
 */
export function quotasAbove(state: Getter, folder: DirectoryId): QuotaInfo[] {
  if (state.get(QUOTA_FOLDERS_KEY) === undefined) return []
  return [...chargedFolders(state, folder)].flatMap((id) => quotaOf(state, id))
}

/**
 * Returns the error for an exceeded quota: RESOURCE_EXHAUSTED with the reason QUOTA_EXCEEDED.
 *
 * @param options.scope the caller's folders. If the quota is on a folder outside this scope, the
 *   error does not reveal its limit
 */
export function quotaExceeded(
  { path, limitBytes }: Pick<QuotaInfo, 'path' | 'limitBytes'>,
  budget: Budget,
  { unit = 'bytes', scope }: { unit?: keyof Amount } & ScopeOptions = {},
): DpsError {
  if (isInScope(scope, path)) {
    const { bytes, entries } = limitOf(budget, limitBytes)
    const limit = unit === 'bytes' ? sizeText(bytes) : `${entries} entries`
    return stateError('folderFull', path, budget.name, limit)
  }
  const own = scope?.find((each) => isInScope([path], each))
  if (own === undefined) return stateError('hiddenQuotaFull')
  return stateError('sharedQuotaFull', path, budget.name, own)
}

/** Formats a byte count with binary units, for example 1610612736 as `1.5 GiB`. */
function sizeText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  const unit = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${Number((bytes / 1024 ** unit).toFixed(1))} ${units[unit]}`
}
