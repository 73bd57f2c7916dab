/** Paths in the cluster's namespace, as users write them. */

import type { CID } from 'multiformats/cid'
import { DpsError, shellWord } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  bucketIsNoFolder,
  coldParts,
  type EntryInfo,
  entryIn,
  holdersOf,
  isInScope,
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

/** What a folder that only leads to a scope is shown with. Its own mode and owner concern other people. */
const LEADING_FOLDER = { mode: 0o755, uid: 0, gid: 0 }

/** @param scope of a folder that only leads to it, the name and the times are shown */
export function pathInfo(view: View, path: string, info: EntryInfo, scope?: Scope): PathInfo {
  const { name, kind, attributes, ctimeNs, version, sizeBytes, fileId, target, entries } = info
  const { id, expiresAtMs, details, sha1 } = info
  if (!isInScope(scope, path)) {
    const shown = { ...LEADING_FOLDER, mtimeNs: attributes.mtimeNs }
    return { path, name, kind, id, attributes: shown, ctimeNs, version, sizeBytes: 0, entries: 0 }
  }
  const cid = fileId && cidOfBytes(fileId)
  // The hash of a content may be known only because somebody else has the same one.
  const sha256 = info.sha256 ?? (scope ? undefined : cid && hashOf(view, cid))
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
  }
}

/**
 * Finds the entry at a path that is in the scope or leads to it.
 *
 * @throws NOT_FOUND also for a file in the place of a folder that would lead to the scope.
 */
export function statInScope(view: View, path: string, scope: Scope | undefined): EntryInfo {
  return namingBucket(view, path, scope, () => {
    const info = statEntry(view, placeOf(path))
    if (isShown(scope, { path, kind: info.kind })) return info
    throw new DpsError('NOT_FOUND', `${plainPath(path)} does not exist`)
  })
}

/** Runs a lookup of a path. If that takes a bucket for a folder, its NOT_FOUND says so, with the reason IS_BUCKET. */
export function namingBucket<T>(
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
  if (entryIn(view, ROOT_DIRECTORY, s3BucketName(name))) throw bucketIsNoFolder('NOT_FOUND', name)
}

/** Where a new entry is created: its directory and its name there. */
export interface Destination {
  place: Place
  path: string
}

/**
 * Finds the destination of a put with the rules of `cp`. If the path is a directory or ends with
 * a slash, the source keeps its own name inside it. Otherwise the path is the new name.
 *
 * @throws NOT_FOUND or FAILED_PRECONDITION when the directory doesn't exist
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
 * Finds the destination of a folder that is put. The path names the folder itself, whether it exists or not, so the same put
 * can be repeated. Only if the path ends with a slash, the folder keeps its own name inside it.
 *
 * @throws NOT_FOUND or FAILED_PRECONDITION when the directory above doesn't exist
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

/** Returns the entry, or undefined when it doesn't exist. Other errors are thrown. */
function lookUp(view: View, names: readonly string[]): EntryInfo | undefined {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return undefined
    throw error
  }
}

/** Returns the nodes that have a content, which is undefined for folders. */
export function copiesOf(view: View, cid: CID | undefined): FileHolders {
  if (cid === undefined) return { holders: [], pendingHolders: [] }
  const cold = coldParts(view, cid.bytes)
  const vault = cold[0]?.vault
  // Nodes that have only the index of a file have none of its bytes.
  if (vault !== undefined && cold.length >= storedAs(view, cid.bytes).length - 1)
    return { holders: [], pendingHolders: [], vault }
  const pendingHolders = pendingHoldersOf(view, cid.bytes)
  // Of a large file, a node may have only some of the extents.
  const holders = holdersOf(view, cid.bytes).filter((peerId) => !pendingHolders.includes(peerId))
  return { holders, pendingHolders, ...(vault !== undefined && { vault }) }
}

export function putAuthorOf({ origin }: Pick<EntryInfo, 'origin'>): PutAuthor {
  return origin ? { putBy: origin.by, ...(origin.actor && { putActor: origin.actor }) } : {}
}
