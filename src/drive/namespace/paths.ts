/**
 * Resolves user-supplied paths in the cluster's namespace, and describes the entries that they
 * refer to.
 */

import type { CID } from 'multiformats/cid'
import { DpsError, shellWord } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  bucketIsNotFolder,
  coldParts,
  type EntryInfo,
  entryIn,
  folderPolicy,
  holdersOf,
  isInScope,
  isPublicPolicy,
  isShown,
  joinPath,
  namesOfPath,
  type Place,
  pendingHoldersOf,
  placeOf,
  plainPath,
  ROOT_DIRECTORY,
  type Scope,
  s3BucketName,
  statEntry,
  storedAs,
  type View,
} from '../../metadata/index.js'
import { hashOf } from './content-hasher.js'
import type { FileHolders, PathInfo, PutAuthor } from './types.js'

/**
 * Placeholder mode and owner for a folder that is only an ancestor of the caller's scope. The real
 * attributes are hidden because they could reveal information about other users.
 */
const LEADING_FOLDER = { mode: 0o755, uid: 0, gid: 0 }

/**
 * Converts a namespace entry to the `PathInfo` that is returned to callers.
 *
 * @param scope the caller's scope. For a folder that is only an ancestor of the scope, the size,
 *   mode and owner are hidden
 */
export function pathInfo(view: View, path: string, info: EntryInfo, scope?: Scope): PathInfo {
  const { name, kind, attributes, ctimeNs, version, sizeBytes, fileId, target, entries } = info
  const { id, expiresAtMs, details, sha1 } = info
  if (!isInScope(scope, path)) {
    const shown = { ...LEADING_FOLDER, mtimeNs: attributes.mtimeNs }
    return { path, name, kind, id, attributes: shown, ctimeNs, version, sizeBytes: 0, entries: 0 }
  }
  const cid = fileId && cidOfBytes(fileId)
  // Don't give scoped callers the shared hash, because it may be known only because another user
  // has an identical file.
  const sha256 = info.sha256 ?? (scope ? undefined : cid && hashOf(view, cid))
  const policy =
    info.directoryId === undefined ? info.policy : folderPolicy(view, info.directoryId).policy
  return {
    path,
    name,
    kind,
    id,
    attributes,
    ctimeNs,
    version,
    sizeBytes,
    ...(cid !== undefined && { cid }),
    ...(sha256 !== undefined && { sha256 }),
    ...(sha1 !== undefined && { sha1 }),
    ...(target !== undefined && { target }),
    ...(entries !== undefined && { entries }),
    ...(expiresAtMs !== undefined && { expiresAtMs }),
    ...(details !== undefined && { details }),
    ...(policy !== undefined && isPublicPolicy(view, policy) && { hasPublicPolicy: true }),
  }
}

/**
 * Returns the entry at a path that is inside the scope or is one of its ancestor folders.
 *
 * @throws NOT_FOUND if the entry does not exist, or if a file is in the place of one of the scope's
 *   ancestor folders
 */
export function statInScope(view: View, path: string, scope: Scope | undefined): EntryInfo {
  return withBucketHint(view, path, scope, () => {
    const info = statEntry(view, placeOf(path))
    if (isShown(scope, { path, kind: info.kind })) return info
    throw new DpsError('NOT_FOUND', `${plainPath(path)} does not exist`)
  })
}

/**
 * Runs a path lookup. If the lookup fails because the path treats a bucket as a folder, throws a
 * NOT_FOUND error that explains this and has the reason IS_BUCKET.
 */
export function withBucketHint<T>(
  view: View,
  path: string,
  scope: Scope | undefined,
  find: () => T,
): T {
  try {
    return find()
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') checkNoBucket(view, path, scope)
    throw error
  }
}

function checkNoBucket(view: View, path: string, scope?: Scope): void {
  const [name = ''] = namesOfPath(path)
  const top = entryIn(view, ROOT_DIRECTORY, name)
  if (top !== undefined && isShown(scope, { path: `/${name}`, kind: top.kind })) return
  if (entryIn(view, ROOT_DIRECTORY, s3BucketName(name))) throw bucketIsNotFolder('NOT_FOUND', name)
}

/** The location of a new entry, both as a place (parent directory and name) and as a full path. */
export interface Destination {
  place: Place
  path: string
}

/**
 * Resolves the destination of a put, following the rules of `cp`. If the path is a directory or
 * ends with a slash, the source is placed inside it under its own name. Otherwise the path is the
 * new entry's full path.
 *
 * @throws NOT_FOUND or FAILED_PRECONDITION if the destination directory does not exist
 */
export function destinationOf(view: View, path: string, name: string): Destination {
  checkNoBucket(view, path)
  const names = namesOfPath(path)
  const inside = path.endsWith('/')
  const there = inside ? existing(view, names) : lookUp(view, names)
  if (there?.kind === 'directory') {
    if (name === '') {
      throw new DpsError('FAILED_PRECONDITION', `${plainPath(path)} is a directory`, {
        hint: 'add a file name to the path',
      })
    }
    return destination(there, joinPath(plainPath(path), name), name)
  }
  if (inside) throw new DpsError('FAILED_PRECONDITION', `${plainPath(path)} is not a directory`)
  return namedDestination(view, path)
}

/**
 * Resolves the destination of a folder put. The path refers to the folder itself, whether or not it
 * already exists, so that repeating the put has the same effect. Only if the path ends with a slash
 * is the folder placed inside it under its own name.
 *
 * @throws NOT_FOUND or FAILED_PRECONDITION if the parent directory does not exist
 */
export function folderDestinationOf(view: View, path: string, name: string): Destination {
  checkNoBucket(view, path === '/' ? `/${name}` : path)
  return path.endsWith('/') ? destinationOf(view, path, name) : namedDestination(view, path)
}

function namedDestination(view: View, path: string): Destination {
  const names = namesOfPath(path)
  const parent = existing(view, names.slice(0, -1))
  if (parent.kind !== 'directory') {
    const above = `/${names.slice(0, -1).join('/')}`
    throw new DpsError('FAILED_PRECONDITION', `${above} is not a directory`)
  }
  return destination(parent, plainPath(path), names.at(-1) ?? '')
}

function destination({ directoryId }: EntryInfo, path: string, name: string): Destination {
  return { place: { directoryId: directoryId ?? ROOT_DIRECTORY, names: [name] }, path }
}

function existing(view: View, names: readonly string[]): EntryInfo {
  const found = lookUp(view, names)
  if (found !== undefined) return found
  const path = `/${names.join('/')}`
  throw new DpsError('NOT_FOUND', `${path} does not exist`, {
    hint: `create it with: dps-node mkdir -p ${shellWord(path)}`,
  })
}

/**
 * Returns the entry at the given path components, or undefined if it does not exist. Other errors
 * are rethrown.
 */
function lookUp(view: View, names: readonly string[]): EntryInfo | undefined {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return undefined
    throw error
  }
}

/**
 * Returns the nodes that store a file, and its vault if any of it is in cold storage. For a folder,
 * `cid` is undefined and the lists are empty.
 */
export function copiesOf(view: View, cid: CID | undefined): FileHolders {
  if (cid === undefined) return { holders: [], pendingHolders: [] }
  const cold = coldParts(view, cid.bytes)
  const vault = cold[0]?.vault
  // Nodes that store only a file's index have none of its data, so they are not reported.
  if (vault !== undefined && cold.length >= storedAs(view, cid.bytes).length - 1)
    return { holders: [], pendingHolders: [], vault }
  const pendingHolders = pendingHoldersOf(view, cid.bytes)
  // A node may have only some of the extents of a large file, in which case it still counts as
  // pending.
  const holders = holdersOf(view, cid.bytes).filter((peerId) => !pendingHolders.includes(peerId))
  return { holders, pendingHolders, ...(vault !== undefined && { vault }) }
}

/**
 * Returns the node and the actor that wrote an entry, or an empty object if they were not recorded.
 */
export function putAuthorOf({ origin }: Pick<EntryInfo, 'origin'>): PutAuthor {
  return origin ? { putBy: origin.by, ...(origin.actor && { putActor: origin.actor }) } : {}
}
