/** The API calls that limit the sizes of folders. */
import type { Answer } from './messages'
import { call } from './rpc'

export type Quota = Answer<'NamespaceService/ListQuotas'>['quotas'][number]

export async function listQuotas(options: { signal?: AbortSignal }): Promise<Quota[]> {
  return (await call('NamespaceService/ListQuotas', {}, options)).quotas
}

/** @param limitBytes 0: no limit */
export async function setQuota(path: string, limitBytes: number): Promise<void> {
  await call('NamespaceService/SetQuota', { path, limitBytes })
}

/** Drops the trash and the earlier versions below a folder. Sealed states keep their files. */
export async function emptyTrashBelow(path: string): Promise<void> {
  await call('VersionsService/EmptyTrash', { path, all: true, keepHistory: true })
}

export async function cancelUploads(path: string): Promise<void> {
  await call('NamespaceService/CancelUploads', { path })
}
