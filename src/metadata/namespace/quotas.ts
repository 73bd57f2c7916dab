/** The largest sizes that folders may have, with everything below them. */
import { DpsError } from '../../base/index.js'
import type { Getter } from '../machine/index.js'
import { pathOfNames } from './bucket-names.js'
import { QUOTA, QUOTA_FOLDERS } from './codec.js'
import { QUOTA_FOLDERS_KEY, quotaKey } from './keys.js'
import { DETACHED, type NamespaceTree, readDirectory } from './records.js'
import { type DirectoryId, type FolderQuota, ROOT_DIRECTORY } from './types.js'

export const NO_FOLDERS: ReadonlySet<DirectoryId> = new Set()

/** The folder itself and those above it. Ends early at a removed folder. */
export function* foldersFrom(
  tree: Pick<NamespaceTree, 'directory'>,
  id: DirectoryId,
): Generator<DirectoryId> {
  for (let at: DirectoryId | undefined = id; at !== undefined && at !== DETACHED; ) {
    yield at
    at = at === ROOT_DIRECTORY ? undefined : tree.directory(at)?.parentId
  }
}

export function folderPath(tree: Pick<NamespaceTree, 'directory'>, id: DirectoryId): string {
  const below = [...foldersFrom(tree, id)].filter((each) => each !== ROOT_DIRECTORY)
  return pathOfNames(below.map((each) => tree.directory(each)?.name ?? '').reverse())
}

export interface QuotaInfo extends FolderQuota {
  directoryId: DirectoryId
  path: string
}

const treeOf = (state: Getter) => ({
  directory: (id: DirectoryId) => readDirectory(state, id),
})

function quotaOf(state: Getter, directoryId: DirectoryId): QuotaInfo | undefined {
  const quota = state.get(quotaKey(directoryId))?.record(QUOTA)
  const path = folderPath(treeOf(state), directoryId)
  return quota && { ...quota, directoryId, path }
}

/** All quotas of folders that were not removed. */
export function quotas(state: Getter): QuotaInfo[] {
  const folders = state.get(QUOTA_FOLDERS_KEY)?.record(QUOTA_FOLDERS) ?? NO_FOLDERS
  const there = [...folders].filter((id) =>
    [...foldersFrom(treeOf(state), id)].includes(ROOT_DIRECTORY),
  )
  return there.flatMap((id) => quotaOf(state, id) ?? [])
}

/** The quota with the least room, among those of a folder and the folders above it. */
export function leastRoom(state: Getter, folder: DirectoryId): QuotaInfo | undefined {
  if (state.get(QUOTA_FOLDERS_KEY) === undefined) return undefined
  const found = [...foldersFrom(treeOf(state), folder)].flatMap((id) => quotaOf(state, id) ?? [])
  const room = ({ limitBytes, usedBytes }: FolderQuota) => limitBytes - usedBytes
  return found.sort((a, b) => room(a) - room(b))[0]
}

export function folderFull({ path, limitBytes }: Pick<QuotaInfo, 'path' | 'limitBytes'>): DpsError {
  const message = `no room in ${path}: its files may have ${sizeText(limitBytes)} together`
  return new DpsError('RESOURCE_EXHAUSTED', message, {
    hint: 'remove files there; see all limits with: dps-node quota ls',
  })
}

/** 1610612736 → 1.5 GiB */
function sizeText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  const unit = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${Number((bytes / 1024 ** unit).toFixed(1))} ${units[unit]}`
}
