/**
 * Computes the effective permissions of a user, token or S3 key in a given state. This module is
 * pure.
 */

import { DpsError, type Folders, UPLOADS_FOLDER, WriteScope } from '../../base/index.js'
import type { AccessToken, S3KeyRecord, User, UserRole } from '../../wire/state/types.js'
import { readNode } from '../members/index.js'
import { commonPaths, isInScope, leadsToScope, pathAt, type Scope } from '../namespace/index.js'
import type { Caller, CallerRights, Credential, Getter } from '../state-machine/index.js'
import { chainOf, grantedEntry, grantsOrPaths, readHolder } from './grants.js'
import { isDisplaced } from './links.js'
import { foldersAt, turningPoints } from './past-reach.js'
import {
  credentialKey,
  type Rights,
  readToken,
  readUser,
  rightsOfUser,
  S3_KEYS,
  s3KeyKey,
} from './records.js'
import { ROLES } from './types.js'

/** The upper bound on the permissions of a token or S3 key that has no user. */
const UNRESTRICTED: Rights = { role: 'admin', paths: ['/'] }

const NEEDED_ROLES: Readonly<Record<Caller['needs'], UserRole>> = {
  read: 'reader',
  write: 'writer',
  manage: 'admin',
}

const NAMES: Readonly<Record<Credential['kind'], string>> = {
  user: 'login',
  token: 'token or link',
  s3Key: 'access key',
}

/**
 * Returns a caller's current permissions, after checking that they are sufficient for the request.
 * @param nowMs the time against which token expiry is checked
 * @throws UNAUTHENTICATED if the credential has expired or was revoked
 * @throws PERMISSION_DENIED if its role is insufficient
 */
export function checkedRights(state: Getter, caller: Caller, nowMs: number): CallerRights {
  const rights = rightsOf(state, caller, nowMs)
  if (rights === undefined) {
    throw new DpsError(
      'UNAUTHENTICATED',
      `not saved: your ${NAMES[caller.kind]} has expired or was revoked`,
    )
  }
  const { role, ...folders } = rights
  if (lower(role, NEEDED_ROLES[caller.needs]) !== NEEDED_ROLES[caller.needs]) {
    throw new DpsError(
      'PERMISSION_DENIED',
      `not saved: you no longer have ${caller.needs} permission`,
    )
  }
  const author = authorOf(state, caller)
  const actor = actorOf(state, caller)
  return {
    ...(caller.skipsPathCheck
      ? { paths: ['/'] }
      : { ...folders, foldersAt: pastFolders(state, caller) }),
    isAdmin: role === 'admin',
    isDevice: caller.kind === 'token' && isOfDevice(state, caller.id),
    author,
    actor,
  }
}

function isOfDevice(state: Getter, tokenId: string): boolean {
  const { device, parent } = readToken(state, tokenId)!
  return Boolean(device) || (parent !== '' && isOfDevice(state, parent))
}

/**
 * Returns the name under which the caller appears in a file's version history. It is stored as text
 * because versions outlive credentials. The name never starts with a token's label, because users
 * can choose labels freely.
 */
function actorOf(state: Getter, { kind, id }: Credential): string {
  if (kind === 'user') return id
  if (kind === 's3Key') return `S3 key ${id}`
  const { user, label, share, device } = readToken(state, id)!
  if (share) return `guest (link ${id})`
  const token = `${device ? 'device' : 'token'} ${label || id}`
  return user === '' ? token : `${user} (${token})`
}

/**
 * Returns the author id under which `undo` finds a caller's changes: `device <id>` or `user <id>`.
 * Names are not used, because they are not unique. Returns undefined for the owner's tokens and for
 * S3 keys, whose changes are attributed to the node.
 */
export function authorOf(state: Getter, caller: Credential | undefined): string | undefined {
  const token = caller?.kind === 'token' ? readToken(state, caller.id) : undefined
  if (token?.device) return `device ${token.id}`
  const userId = caller?.kind === 'user' ? readUser(state, caller.id)?.id : token?.userId
  return userId ? `user ${userId}` : undefined
}

/**
 * Describes an author for use in messages.
 * @param author a result of {@link authorOf}, or a peer id
 */
export function authorName(state: Getter, author: string): string {
  const [kind, id = ''] = author.split(' ')
  if (kind === 'user') return 'a user account'
  if (kind === 'device') return `device ${readToken(state, id)?.label ?? id}`
  return readNode(state, author)?.name || author
}

/** Checks whether a caller is still an admin in this state. Always true if there is no caller. */
export function mayManage(state: Getter, caller: Caller | undefined, nowMs: number): boolean {
  return caller === undefined || rightsOf(state, caller, nowMs)?.role === 'admin'
}

/**
 * Checks whether a caller may change a path and everything below it in this state. Always true if
 * there is no caller, which means that the node or its owner is acting.
 */
export function mayWrite(
  state: Getter,
  caller: Caller | undefined,
  path: string,
  nowMs: number,
): boolean {
  if (caller === undefined) return true
  const rights = rightsOf(state, caller, nowMs)
  return rights !== undefined && rights.role !== 'reader' && new WriteScope(rights).hasTree(path)
}

/**
 * Returns the version that a user's logins must match to stay valid. It is a log index that changes
 * with the password and differs from that of any removed user with the same name.
 */
export function loginVersion({ id, passwordIndex }: Pick<User, 'id' | 'passwordIndex'>): number {
  return Math.max(id, passwordIndex)
}

/**
 * Returns the folders that a caller may access in this state, or undefined if the caller is
 * unrestricted.
 */
export function scopeOfCaller(state: Getter, caller: Caller | undefined): Scope | undefined {
  if (caller === undefined || caller.skipsPathCheck) return undefined
  return rightsOf(state, caller, 0)?.paths ?? []
}

/**
 * Returns a function that gives the part of a caller's current folders that was within their reach
 * at a log index, under the paths that it had then (see `past-reach.ts`). Everything from the past
 * must be checked against this, both when it is read and when a command uses it.
 */
function pastFolders(state: Getter, credential: Credential): (index: number) => Folders {
  let ends: number[] | undefined
  const periods = new Map<number | undefined, Folders>()
  return (index) => {
    ends ??= chainOf(state, credentialKey(credential))
      .flatMap((key) => grantsOrPaths(state, key) ?? [])
      .flatMap(turningPoints)
      .sort((a, b) => a - b)
    const end = ends.find((untilIndex) => index <= untilIndex)
    const get: Getter['get'] = (key) => {
      const grants = end !== undefined && grantsOrPaths(state, key)
      return grants ? readHolder(state, key)?.withFolders(foldersAt(grants, end)) : state.get(key)
    }
    const folders = periods.get(end) ?? rightsOf({ get }, credential, 0) ?? { paths: [] }
    periods.set(end, folders)
    return folders
  }
}

/**
 * Returns a function that checks whether a caller's permissions cover what was at a path at a log
 * index. If the caller needs to write, everything below the path must have been writable.
 */
export function pastAccess(
  state: Getter,
  caller: Caller | undefined,
): (path: string, index: number) => boolean {
  if (caller === undefined || caller.skipsPathCheck) return () => true
  const at = pastFolders(state, caller)
  return (path, index) =>
    caller.needs === 'read'
      ? isInScope(at(index).paths, path)
      : new WriteScope(at(index)).hasTree(path)
}

/**
 * Returns the part of a caller's scope that it may read in the state that was sealed at a log
 * index, or undefined if it may read all of that state.
 *
 * @param sealed that state, if it is open. A folder that has left the caller's scope since then is
 *   excluded, even if one of the caller's folders has taken its name
 */
export function pastScope(
  state: Getter,
  caller: Caller | undefined,
  index: number,
  sealed?: Getter,
): Scope | undefined {
  const scope = scopeOfCaller(state, caller)
  if (scope === undefined) return undefined
  const paths = commonPaths(scope, pastFolders(state, caller!)(index).paths)
  if (paths.includes('/')) return undefined
  return paths.filter((path) => {
    const entry = sealed && grantedEntry(sealed, path)
    if (entry?.kind !== 'directory') return true
    return leadsToScope(scope, pathAt(state, { directoryId: entry.directoryId, names: [] }) ?? path)
  })
}

/** Checks whether a caller may read the whole drive, and all of its past. */
export function seesWholePast(state: Getter, caller: Caller | undefined): boolean {
  return pastScope(state, caller, 1) === undefined
}

/** Returns a string that changes whenever the past that a credential covers may have changed. */
export function pastKeyOf(state: Getter, credential: Credential): string {
  const holders = chainOf(state, credentialKey(credential))
  return JSON.stringify(holders.map((key) => grantsOrPaths(state, key)))
}

/** Returns the NOT_FOUND error for a path that is not in a caller's {@link pastScope}. */
export function outsidePastScope(path: string): DpsError {
  return new DpsError('NOT_FOUND', `at that time, you had no access to ${path.slice(0, 200)}`, {
    hint: 'it was shared with you or moved there later; an admin can open the earlier history',
  })
}

/** Checks whether a credential has become invalid for any reason other than expiry. */
export function isRevoked(state: Getter, credential: Credential): boolean {
  return rightsOf(state, credential, 0) === undefined
}

function rightsOf(
  state: Getter,
  { kind, id, version }: Credential,
  nowMs: number,
): Rights | undefined {
  if (kind === 'token') return rightsOfToken(state, id, nowMs)
  if (kind === 'user') {
    const user = readUser(state, id)
    return user !== undefined && loginVersion(user) === version ? rightsOfUser(user) : undefined
  }
  const key = state.get(s3KeyKey(id))?.record(S3_KEYS)
  const rights = key && rightsOfS3Key(key, (name) => readUser(state, name))
  // All upload parts are stored in one folder, which no object key can refer to.
  return rights && { ...rights, paths: [...rights.paths, `/${UPLOADS_FOLDER}`] }
}

/** Returns the current permissions of an S3 key, or undefined if its user was removed. */
export function rightsOfS3Key(
  { path, readOnly, isSuspended, user: name, userId }: Omit<S3KeyRecord, 'sealed'>,
  findUser: (name: string) => User | undefined,
): Rights | undefined {
  const own: Rights = { role: readOnly ? 'reader' : 'writer', paths: isSuspended ? [] : [path] }
  if (name === undefined) return own
  const user = findUser(name)
  return user !== undefined && user.id === userId ? limitedBy(own, user) : undefined
}

/**
 * Returns the effective permissions of a token or S3 key: its own, capped by those of its user.
 *
 * @param user undefined if the token or key belongs to the node's owner
 */
export function limitedBy(own: Pick<Rights, 'role' | 'paths'>, user: User | undefined): Rights {
  const limit = user === undefined ? UNRESTRICTED : rightsOfUser(user)
  const paths = commonPaths(own.paths, limit.paths)
  const writable = new WriteScope(limit)
  // Only a token with access to the whole drive can manage the cluster.
  const most = lower(limit.role, paths.includes('/') ? 'admin' : 'writer')
  const readOnlyPaths = paths.filter((path) => !writable.has(path))
  const readOnlyAbove = (limit.readOnlyPaths ?? []).filter(
    (folder) => !paths.includes(folder) && leadsToScope(paths, folder),
  )
  return { role: lower(own.role, most), paths, readOnlyPaths, readOnlyAbove }
}

function rightsOfToken(state: Getter, id: string, nowMs: number): Rights | undefined {
  const token = readToken(state, id)
  if (token === undefined || (token.expiresAtMs !== 0 && token.expiresAtMs <= nowMs))
    return undefined
  if (isDisplaced(state, token)) return undefined
  for (let above = token; above.parent !== ''; ) {
    const parent = readToken(state, above.parent)
    if (parent === undefined) return undefined
    above = parent
  }
  const user = token.user === '' ? undefined : readUser(state, token.user)
  if (token.user !== '' && user?.id !== token.userId) return undefined
  return limitedBy(
    withinParents(token, (id) => readToken(state, id)),
    user,
  )
}

/**
 * Removes the paths from a token that have been moved out of the folders of a token that created
 * it. Otherwise the creator could keep its access through the token.
 */
export function withinParents<T extends Pick<AccessToken, 'parent' | 'paths'>>(
  token: T,
  findToken: (id: string) => AccessToken | undefined,
): T {
  let { paths } = token
  for (let at = token.parent; at !== ''; ) {
    const parent = findToken(at)
    paths = paths.filter((path) => isInScope(parent?.paths ?? [], path))
    at = parent?.parent ?? ''
  }
  return { ...token, paths }
}

function lower(a: UserRole, b: UserRole): UserRole {
  return ROLES.indexOf(a) < ROLES.indexOf(b) ? a : b
}
