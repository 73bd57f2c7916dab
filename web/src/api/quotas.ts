/** API calls for folder quotas. */
import type { ResponseOf } from './messages'
import { call } from './rpc'

export type Quota = ResponseOf<'NamespaceService/ListQuotas'>['quotas'][number]

/** Lists the folder quotas with their current usage. */
export async function listQuotas(options: { signal?: AbortSignal }): Promise<Quota[]> {
  return (await call('NamespaceService/ListQuotas', {}, options)).quotas
}

/** Sets a folder's quota. A `limitBytes` of 0 removes the limit. */
export async function setQuota(path: string, limitBytes: number): Promise<void> {
  await call('NamespaceService/SetQuota', { path, limitBytes })
}

/**
 * Permanently deletes the trash and earlier versions below a folder. Files that history blocks
 * refer to are kept.
 */
export async function emptyTrashBelow(path: string): Promise<void> {
  await call('VersionsService/EmptyTrash', { path, all: true, keepHistory: true })
}

/** Cancels the unfinished uploads that count towards a quota in or below a folder. */
export async function cancelUploads(path: string): Promise<void> {
  await call('NamespaceService/CancelUploads', { path })
}
