/**
 * Resolves the storage policy of a folder. A file with the policy `default` inherits the policy of
 * the nearest ancestor folder that has one. Pure.
 */

import type { Getter } from '../state-machine/index.js'
import { FOLDER_POLICIES } from './codec.js'
import { FOLDER_POLICIES_KEY } from './keys.js'
import { DETACHED, type NamespaceTree, readDirectory } from './records.js'
import { type DirectoryId, type FileEntry, ROOT_DIRECTORY } from './types.js'

/**
 * The policy name that means "inherit from the folder". If no ancestor folder has a policy, the
 * default is three copies.
 */
export const DEFAULT_POLICY = 'default'

/**
 * Placeholder policy for a put, meaning "keep whatever policy the replaced file has at commit
 * time". A writer cannot safely name that policy itself, because changing a file's policy does not
 * change its version.
 */
export const SAME_POLICY = ''

export const NO_POLICIES: ReadonlyMap<DirectoryId, string> = new Map()

export interface FolderPolicy {
  policy: string
  /**
   * The folder on which the policy is set, or undefined if neither the folder nor any ancestor has
   * one.
   */
  from: DirectoryId | undefined
}

/**
 * Returns the policy of the nearest folder that has one, starting at `id` and walking up to the
 * root. Falls back to `default`.
 */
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

/**
 * Returns the folders that have their own storage policy, as a map from directory id to policy
 * name.
 */
export function folderPolicies(state: Getter): ReadonlyMap<DirectoryId, string> {
  return state.get(FOLDER_POLICIES_KEY)?.record(FOLDER_POLICIES) ?? NO_POLICIES
}

/** Returns the storage policy that new files in this folder inherit. */
export function folderPolicy(state: Getter, id: DirectoryId): FolderPolicy {
  return nearestPolicy(
    folderPolicies(state),
    { directory: (each) => readDirectory(state, each) },
    id,
  )
}

/** Checks whether a file inherits its storage policy from its folder. */
export function inheritsPolicy({
  policy,
  isInherited = false,
}: Partial<Pick<FileEntry, 'policy' | 'isInherited'>>): boolean {
  return isInherited || policy === DEFAULT_POLICY
}

/**
 * Returns the storage policy set directly on a file, or `default` if the file inherits its policy
 * or the entry is not a file.
 */
export function ownPolicy(entry: Parameters<typeof inheritsPolicy>[0] | undefined): string {
  return entry?.policy === undefined || inheritsPolicy(entry) ? DEFAULT_POLICY : entry.policy
}
