/**
 * Resolves the storage policy for a put, and decides whether peers outside the cluster may read a
 * file.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { Place, PutItem } from '../../wire/state/types.js'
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
import { keyAfter, type View } from '../state-machine/index.js'
import { DEFAULT_POLICY, folderPolicies, folderPolicy, SAME_POLICY } from './folder-policies.js'
import { entryDirectoryOf, entryNameOf, PUBLIC_FILES, publicFilesIn } from './keys.js'
import { type EntryInfo, pathAt, statEntry } from './reads.js'
import { isShown, leadsToScope, type ScopeOptions } from './scope.js'
import type { DirectoryId } from './types.js'

/** Maximum number of public paths to report, which keeps the `status` response small. */
const PUBLIC_PATHS_MAX = 100
const PAGE_ROWS = 128

export interface PublicPaths {
  /** The public folders, followed by the public files outside those folders. */
  paths: string[]
  hasMore: boolean
  /**
   * True if a removed folder may contain files whose public access has not ended yet. That lasts for
   * as long as a member is below feature level 5.
   */
  hasRemoved: boolean
}

/**
 * Returns the storage policy with this name.
 * @throws NOT_FOUND if there is no such policy
 */
export function policyOf(view: View, name: string): Policy {
  const policy = policyNamed(view, name)
  if (policy !== undefined) return policy
  throw unknownPolicy(name)
}

/**
 * Returns the name of the storage policy that a new file at this path would get.
 * @param policy the policy requested by the caller. `default` resolves to the folder's policy
 */
export function policyOfNew(view: View, place: Place, policy = DEFAULT_POLICY): string {
  if (policy !== DEFAULT_POLICY) return policy
  const folder = nearestFolder(view, { ...place, names: place.names.slice(0, -1) })
  return folderPolicy(view, folder.directoryId ?? place.directoryId).policy
}

/**
 * Makes the files that would inherit a public policy keep the own policy of any file that they
 * replace, so that an upload doesn't publish a private file.
 */
export function keepingPrivate(view: View, items: readonly PutItem[]): readonly PutItem[] {
  if (![...folderPolicies(view).values()].some((name) => isPublicPolicy(view, name))) return items
  return items.map((item) => {
    const { content, place } = item
    if (content.kind !== 'file' || content.policy !== DEFAULT_POLICY) return item
    try {
      if (!isPublicPolicy(view, policyOfNew(view, place))) return item
    } catch {
      // The command reports what is wrong with the place, unless the view is out of date.
    }
    return { ...item, content: { ...content, policy: SAME_POLICY } }
  })
}

/** Returns the folder at a path or, if there is none, its nearest existing ancestor. */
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

/** Checks whether a current file has this CID. Pins and past versions do not count. */
export function hasPath(view: View, cid: CID): boolean {
  return currentPolicies(view, cid).some((policy) => !isPinPolicy(policy))
}

/** Returns the storage policies of the current files and pins that refer to this CID. */
function currentPolicies(view: View, cid: CID): string[] {
  const policies = contentOf(view, cid.bytes)?.policies ?? []
  return policies
    .map(({ policy }) => policy)
    .filter((policy) => !isPastPolicy(policy) && !isSegmentPolicy(policy))
}

/** Checks whether the cluster stores this CID and must hide it from peers outside the cluster. */
export function isPrivate(view: View, cid: CID): boolean {
  return contentOf(view, cid.bytes) !== undefined && !isPublic(view, cid)
}

/**
 * Checks whether the cluster stores this CID and anyone may read it.
 *
 * Each path with this content has its own policy, and the strictest one wins, so a public path
 * never exposes content that another path keeps private. A cluster pin counts as public, because
 * the content was published. Content that exists only in past versions is private.
 */
export function isPublic(view: View, cid: CID): boolean {
  const policies = currentPolicies(view, cid)
  const isOpen = (policy: string) => isPinPolicy(policy) || isPublicPolicy(view, policy)
  return policies.length > 0 && policies.every(isOpen)
}

/**
 * Returns the folders and files that have been assigned a public policy. With a scope, only paths
 * inside the scope and their ancestors are included.
 */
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

/**
 * Yields the folders that have a public policy, and pages of the files that are public by
 * themselves, in the folders for which `isRemoved` is true. By default, those are the detached ones.
 */
export async function* removedPublicEntries(
  view: View,
  options: AbortOptions,
  isRemoved = (directoryId: DirectoryId) => pathAt(view, { directoryId, names: [] }) === undefined,
): AsyncGenerator<{ directoryId: DirectoryId; names: string[] }> {
  for (const [directoryId, policy] of folderPolicies(view)) {
    if (isPublicPolicy(view, policy) && isRemoved(directoryId)) yield { directoryId, names: [] }
  }
  for (let gte: Uint8Array | undefined = PUBLIC_FILES.gte; gte !== undefined; ) {
    const keys: Uint8Array[] = []
    for await (const rows of view.range({ gte, lt: PUBLIC_FILES.lt, limit: PAGE_ROWS }, options)) {
      keys.push(...rows.map(([key]) => key))
    }
    gte = undefined
    for (const directoryId of new Set(keys.map(entryDirectoryOf))) {
      const own = keys.filter((key) => entryDirectoryOf(key) === directoryId)
      gte = isRemoved(directoryId) ? keyAfter(own.at(-1)!) : publicFilesIn(directoryId).lt
      if (isRemoved(directoryId)) yield { directoryId, names: own.map(entryNameOf) }
    }
  }
}

/**
 * Yields the locations of public folders and files. Files are skipped if their folder is itself
 * public or outside the scope. A removed folder is yielded once instead of its files.
 */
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
