/**
 * Finds the policy of a folder. A file with the policy `default` is stored as its folder says: with the policy of the
 * nearest folder above it that has one. Pure.
 */

import type { Getter } from '../machine/index.js'
import { FOLDER_POLICIES } from './codec.js'
import { FOLDER_POLICIES_KEY } from './keys.js'
import { DETACHED, type NamespaceTree, readDirectory } from './records.js'
import { type DirectoryId, type FileEntry, ROOT_DIRECTORY } from './types.js'

/** The policy that stands for the policy of the folder, and for three copies if no folder has one. */
export const DEFAULT_POLICY = 'default'

/**
 * In a put, stands for the policy that the replaced file has at the commit. A writer can't safely name that policy,
 * because a change of the policy gives the file no new version.
 */
export const SAME_POLICY = ''

export const NO_POLICIES: ReadonlyMap<DirectoryId, string> = new Map()

export interface FolderPolicy {
  policy: string
  /** The folder that has it. Undefined if no folder above has a policy. */
  from: DirectoryId | undefined
}

export function nearestPolicy(
  policies: ReadonlyMap<DirectoryId, string>,
  tree: Pick<NamespaceTree, 'directory'>,
  id: DirectoryId,
): FolderPolicy {
  let at: DirectoryId | undefined = policies.size === 0 ? undefined : id
  while (at !== undefined) {
    const policy = policies.get(at)
    if (policy !== undefined) return { policy, from: at }
    at = at === ROOT_DIRECTORY || at === DETACHED ? undefined : tree.directory(at)?.parentId
  }
  return { policy: DEFAULT_POLICY, from: undefined }
}

/** The folders that have a policy of their own. */
export function folderPolicies(state: Getter): ReadonlyMap<DirectoryId, string> {
  return state.get(FOLDER_POLICIES_KEY)?.record(FOLDER_POLICIES) ?? NO_POLICIES
}

/** The policy that new files in this folder get. */
export function folderPolicy(state: Getter, id: DirectoryId): FolderPolicy {
  return nearestPolicy(
    folderPolicies(state),
    { directory: (each) => readDirectory(state, each) },
    id,
  )
}

/** Whether a file follows the policy of its folder. */
export function inheritsPolicy({
  policy,
  isInherited = false,
}: Partial<Pick<FileEntry, 'policy' | 'isInherited'>>): boolean {
  return isInherited || policy === DEFAULT_POLICY
}

/** The policy that was set for this file. `default` if it follows its folder, or is no file. */
export function ownPolicy(entry: Parameters<typeof inheritsPolicy>[0] | undefined): string {
  return entry?.policy === undefined || inheritsPolicy(entry) ? DEFAULT_POLICY : entry.policy
}
