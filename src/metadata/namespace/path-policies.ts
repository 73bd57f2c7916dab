/** Finds the policy of a put, and decides whether peers outside of the cluster may read a content. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { Place } from '../../wire/state/types.js'
import {
  contentOf,
  isPastPolicy,
  isPinPolicy,
  isPublicPolicy,
  isSegmentPolicy,
  type Policy,
  policyNamed,
  unknownPolicy,
} from '../contents/index.js'
import { keyAfter, type View } from '../machine/index.js'
import { DEFAULT_POLICY, folderPolicies, folderPolicy } from './folder-policies.js'
import { entryDirectoryOf, entryNameOf, PUBLIC_FILES, publicFilesIn } from './keys.js'
import { type EntryInfo, listEntries, pathAt, statEntry } from './reads.js'
import { isShown, leadsToScope, type ScopeOptions } from './scope.js'
import type { DirectoryId } from './types.js'

/** Keeps the answer to `status` small. */
const PUBLIC_PATHS_MAX = 100
const PAGE_ROWS = 128

export interface PublicPaths {
  /** Folders first, then the files outside of these. */
  paths: string[]
  hasMore: boolean
  /** Whether public files may be in a removed folder, where they stay public. */
  hasRemoved: boolean
}

/** @throws NOT_FOUND if there is no such policy */
export function policyOf(view: View, name: string): Policy {
  const policy = policyNamed(view, name)
  if (policy !== undefined) return policy
  throw unknownPolicy(name)
}

/** The name of the policy that a new file at this place gets. @param policy as the caller has named it */
export function policyOfNew(view: View, place: Place, policy = DEFAULT_POLICY): string {
  if (policy !== DEFAULT_POLICY) return policy
  const folder = nearestFolder(view, { ...place, names: place.names.slice(0, -1) })
  return folderPolicy(view, folder.directoryId ?? place.directoryId).policy
}

/** The folder at a place, or the nearest one above it that exists. */
export function nearestFolder(view: View, { directoryId, names }: Place): EntryInfo {
  for (let depth = names.length; depth > 0; depth--) {
    try {
      const found = statEntry(view, { directoryId, names: names.slice(0, depth) })
      if (found.kind === 'directory') return found
    } catch (error) {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
    }
  }
  return statEntry(view, { directoryId, names: [] })
}

/** Whether the content is at a path now, not only among the past versions. */
export function hasPath(view: View, cid: CID): boolean {
  return currentPolicies(view, cid).some((policy) => !isPinPolicy(policy))
}

/** The policies of the paths and pins that the content has now. */
function currentPolicies(view: View, cid: CID): string[] {
  const policies = contentOf(view, cid.bytes)?.policies ?? []
  return policies
    .map(({ policy }) => policy)
    .filter((policy) => !isPastPolicy(policy) && !isSegmentPolicy(policy))
}

/** Whether the cluster has this content and peers outside of it must not learn about it. */
export function isPrivate(view: View, cid: CID): boolean {
  return contentOf(view, cid.bytes) !== undefined && !isPublic(view, cid)
}

/**
 * Whether the cluster has this content and everybody may read it. Each path of a content has its own policy, and the
 * strictest one applies. So a public path never reveals what another one keeps private. A pin of the cluster counts as
 * public, because the content was published. A content that only past versions have is private.
 */
export function isPublic(view: View, cid: CID): boolean {
  const policies = currentPolicies(view, cid)
  const isOpen = (policy: string) => isPinPolicy(policy) || isPublicPolicy(view, policy)
  return policies.length > 0 && policies.every(isOpen)
}

/** Whether a file below this folder has a policy that makes it public. Reads all entries. */
export async function hasPublicFiles(
  view: View,
  folder: DirectoryId | undefined,
  options: AbortOptions,
): Promise<boolean> {
  const folders = [folder]
  for (let id = folders.pop(); id !== undefined; id = folders.pop()) {
    for await (const page of listEntries(view, id, options)) {
      for (const entry of page) {
        if (entry.directoryId !== undefined) folders.push(entry.directoryId)
        else if (isPublicPolicy(view, entry.policy ?? '')) return true
      }
    }
  }
  return false
}

/** The folders and files that were given a public policy. With a scope, only those in it or above it. */
export async function publicPaths(
  view: View,
  { scope, ...options }: AbortOptions & ScopeOptions = {},
): Promise<PublicPaths> {
  const found: PublicPaths = { paths: [], hasMore: false, hasRemoved: false }
  for await (const place of publicPlaces(view, { ...options, scope })) {
    const path = pathAt(view, place)
    const kind = place.names.length === 0 ? 'directory' : 'file'
    if (path === undefined) found.hasRemoved = scope === undefined
    else if (isShown(scope, { path, kind })) {
      if (found.paths.length === PUBLIC_PATHS_MAX) return { ...found, hasMore: true }
      found.paths.push(path)
    }
  }
  return found
}

/** Passes over the files of a folder that is public itself or outside of the scope. A removed folder stands for its files. */
async function* publicPlaces(
  view: View,
  { scope, ...options }: AbortOptions & ScopeOptions,
): AsyncGenerator<Place> {
  for (const [directoryId, policy] of folderPolicies(view)) {
    if (isPublicPolicy(view, policy)) yield { directoryId, names: [] }
  }
  let skipped: DirectoryId | undefined
  for (let gte: Uint8Array | undefined = PUBLIC_FILES.gte; gte !== undefined; ) {
    const range = { gte, lt: PUBLIC_FILES.lt, limit: PAGE_ROWS }
    gte = undefined
    for await (const rows of view.range(range, options)) {
      for (const [key] of rows) {
        const directoryId = entryDirectoryOf(key)
        if (directoryId === skipped) continue
        const folder = { directoryId, names: [] }
        const path = pathAt(view, folder)
        const isInherited = isPublicPolicy(view, folderPolicy(view, directoryId).policy)
        if (!isInherited && path !== undefined && leadsToScope(scope, path)) {
          yield { directoryId, names: [entryNameOf(key)] }
          gte = keyAfter(key)
          continue
        }
        if (!isInherited && path === undefined) yield folder
        skipped = directoryId
        gte = publicFilesIn(directoryId).lt
      }
    }
  }
}
