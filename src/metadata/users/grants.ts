/**
 * Stores grants, and indexes them so that a namespace command can find the ones that it affects.
 * This module is pure.
 *
 * A grant gives its *holder* (a user, token, link, device or S3 key) access to one folder or file.
 * The holder's own record lists the paths that are in effect, and every permission check uses only
 * that list. The grant records hold what is needed to keep the list attached to the same folders
 * when the namespace changes (see `follow-changes.ts`).
 *
 * A holder without a grant record is *unbound*: it was created before feature level 3, or restored
 * from the history. Its paths refer to names until the leader binds them (see `unbound-grants.ts`).
 */

import { accessAt, DpsError, type Folders, pathNames, rankOf } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { FormerPath, Grant, NamespaceEntry } from '../../wire/state/types.js'
import {
  type DirectoryId,
  keepDirectory,
  ROOT_DIRECTORY,
  readEntry,
  s3BucketName,
} from '../namespace/index.js'
import {
  type ApplyContext,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
  type StateTransaction,
  StateValue,
} from '../state-machine/index.js'
import { fitsInRecord } from './limits.js'
import { isDisplaced } from './links.js'
import { innermostGrant } from './past-reach.js'
import { rightsOfUser, S3_KEYS, storedRights, TOKENS, tokenKey, USERS, userKey } from './records.js'

const GRANTS = recordCodec('the grants of a holder', wire.Grants)
const HOLDERS = recordCodec('an index of grants', wire.GrantHolders)

/**
 * Number of leading path components that the index distinguishes. It bounds the number of index
 * records per grant. A lookup of a deeper path may return holders that it doesn't affect.
 */
export const INDEXED_DEPTH = 8
/** Maximum number of suspended grants per holder. Beyond it, the oldest ones are dropped. */
const SUSPENDED_MAX = 64
/**
 * Maximum size of a holder's former paths, in bytes, counting `FORMER_PATH_BYTES` extra for each.
 * The same limit applies to the spans of its earlier reach.
 */
const FORMER_PATHS_BYTES_MAX = 16 * 1024
const FORMER_PATH_BYTES = 16

/** A user, token or S3 key, reduced to what matters for its grants. */
export interface GrantHolder {
  /** The state key of the holder's record. */
  readonly key: KeyText
  /** The folders in the holder's record. */
  readonly folders: Folders
  /** The state keys of the user and the parent token that limit this holder. */
  readonly user?: KeyText | undefined
  readonly parent?: KeyText | undefined
  readonly isLink?: boolean
  /** The log index at which a user's grants start when they are bound. */
  readonly sinceIndex?: number | undefined
  /** Returns the holder's record with other folders. */
  withFolders(folders: Folders): StateValue
}

/** Returns the holder whose record has this state key, or undefined if there is none. */
export function readHolder(state: Getter, key: KeyText): GrantHolder | undefined {
  const value = state.get(key)
  if (value === undefined) return undefined
  if (key.startsWith(PREFIX.users)) {
    const user = value.record(USERS)
    const { role, isWriter, isAdmin, paths, readOnlyPaths, ...rest } = user
    const withFolders = (folders: Folders) =>
      StateValue.ofRecord({ ...rest, ...storedRights(rightsOfUser(user).role, folders) }, USERS)
    return { key, folders: { paths, readOnlyPaths }, sinceIndex: user.sinceIndex, withFolders }
  }
  if (key.startsWith(PREFIX.tokens)) {
    const token = value.record(TOKENS)
    return {
      key,
      folders: { paths: token.paths },
      user: token.user ? userKey(token.user) : undefined,
      parent: token.parent ? tokenKey(token.parent) : undefined,
      isLink: token.share !== undefined,
      withFolders: ({ paths }) => StateValue.ofRecord({ ...token, paths }, TOKENS),
    }
  }
  if (!key.startsWith(PREFIX.s3Keys)) return undefined
  const { isSuspended, ...s3Key } = value.record(S3_KEYS)
  return {
    key,
    folders: { paths: isSuspended ? [] : [s3Key.path] },
    user: s3Key.user ? userKey(s3Key.user) : undefined,
    withFolders: ({ paths: [path] }) =>
      StateValue.ofRecord({ ...s3Key, ...(path ? { path } : { isSuspended: true }) }, S3_KEYS),
  }
}

/** Returns the state keys of a holder, its parent tokens and its user, who all limit its access. */
export function chainOf(state: Getter, key: KeyText): KeyText[] {
  const own = readHolder(state, key)
  const keys: KeyText[] = []
  for (let at = own; at !== undefined; at = at.parent ? readHolder(state, at.parent) : undefined) {
    keys.push(at.key)
  }
  return own?.user ? [...keys, own.user] : keys
}

/** Returns a holder's grants, or undefined if it is unbound. */
export function readGrants(state: Getter, holder: KeyText): readonly Grant[] | undefined {
  return state.get(grantsKey(holder))?.record(GRANTS)
}

/**
 * Returns a holder's grants. For a user who was restored from the history and is not bound yet, it
 * derives them from their paths, so that their past stays hidden in the meantime.
 */
export function grantsOrPaths(state: Getter, key: KeyText): readonly Grant[] | undefined {
  const grants = readGrants(state, key)
  const holder = grants ? undefined : readHolder(state, key)
  return holder?.sinceIndex ? holder.folders.paths.map((path) => plainGrant(holder, path)) : grants
}

function plainGrant({ folders, sinceIndex }: GrantHolder, path: string): Grant {
  return {
    path,
    formerPaths: [],
    ...(folders.readOnlyPaths?.includes(path) && { isReadOnly: true }),
    ...(sinceIndex && { sinceIndex }),
  }
}

/** Returns a holder's suspended grants, except those that its other grants make up for. */
export function suspendedGrants(state: Getter, holder: KeyText): Grant[] {
  const grants = readGrants(state, holder) ?? []
  const active = foldersOf(grants)
  const lost = grants.filter(({ path, isReadOnly, isSuspended }) => {
    return isSuspended && rankOf(accessAt(active, path)) < rankOf(isReadOnly ? 'read' : 'write')
  })
  return [...new Map(lost.map((grant) => [grant.path, grant])).values()]
}

/** Returns the folders that grants give access to now. */
export function foldersOf(grants: readonly Grant[]): Folders {
  const active = grants.filter(({ isSuspended }) => !isSuspended)
  return {
    paths: active.map(({ path }) => path),
    readOnlyPaths: active.filter(({ isReadOnly }) => isReadOnly).map(({ path }) => path),
  }
}

/**
 * Returns the entries along a granted path, starting at the top level. The list is shorter than the
 * path if part of it doesn't exist. A bucket stands for all paths inside it.
 */
export function entriesAlong(state: Getter, path: string): NamespaceEntry[] {
  const names = pathNames(path)
  const entries: NamespaceEntry[] = []
  let id = ROOT_DIRECTORY
  for (const name of names) {
    const entry = readEntry(state, id, name)
    if (entry === undefined) {
      const bucket = id === ROOT_DIRECTORY && readEntry(state, id, s3BucketName(name))
      return bucket ? names.map(() => bucket) : entries
    }
    entries.push(entry)
    if (entry.kind !== 'directory') break
    id = entry.directoryId
  }
  return entries
}

/** Returns the entry at a granted path other than the root, or undefined if there is none. */
export function grantedEntry(state: Getter, path: string): NamespaceEntry | undefined {
  return entriesAlong(state, path)[pathNames(path).length - 1]
}

/** Returns the path that results from moving `from`, which contains `path`, to `to`. */
export function movedPath(path: string, from: string, to: string): string {
  return `/${[...pathNames(to), ...pathNames(path).slice(pathNames(from).length)].join('/')}`
}

/** Reads and changes grants within one command. Call {@link save} to write the index. */
export class GrantTable {
  readonly #view: StateTransaction
  readonly #index = new Map<KeyText, Set<KeyText>>()
  readonly #changed = new Set<KeyText>()

  constructor(view: StateTransaction) {
    this.#view = view
  }

  /** Returns the holders that may have a grant at or below a path other than the root. */
  holdersIn(path: string): KeyText[] {
    const keys = pathKeys(path)
    // The keys of the ancestors are usually cached, and one of them usually has no holders.
    return keys.every((key) => this.#holders(key).size > 0) ? [...this.#holders(keys.at(-1)!)] : []
  }

  /** Returns the holders that have a grant for a deleted folder or for something inside it. */
  holdersOfDeleted(folderId: DirectoryId): KeyText[] {
    return [...this.#holders(folderKey(folderId))]
  }

  /**
   * Replaces a holder's grants, and updates the folders in its record.
   *
   * @throws FAILED_PRECONDITION if a user's paths would no longer fit into their record
   */
  set(holder: GrantHolder, wanted: readonly Grant[]): void {
    const grants = withinLimits(wanted)
    const folders = foldersOf(grants)
    if (holder.key.startsWith(PREFIX.users) && !fitsInRecord(folders)) throw pathsTooLong()
    this.#reindex(holder.key, grants)
    this.#view.putRecord(grantsKey(holder.key), grants, GRANTS)
    if (textOf(folders) !== textOf(holder.folders))
      this.#view.put(holder.key, holder.withFolders(folders).bytes)
  }

  /** Deletes the grants of a holder that is being removed. Does nothing if it is unbound. */
  delete(holder: KeyText): void {
    if (readGrants(this.#view, holder) === undefined) return
    this.#reindex(holder, [])
    this.#view.delete(grantsKey(holder))
  }

  /** Writes the changed parts of the index. */
  save(): void {
    for (const key of this.#changed) {
      const holders = [...this.#holders(key)]
      if (holders.length === 0) this.#view.delete(key)
      else this.#view.putRecord(key, holders, HOLDERS)
    }
  }

  #reindex(holder: KeyText, grants: readonly Grant[]): void {
    const before = indexKeys(readGrants(this.#view, holder) ?? [])
    const after = indexKeys(grants)
    for (const key of new Set([...before, ...after])) {
      if (before.has(key) && after.has(key)) continue
      if (after.has(key)) this.#holders(key).add(holder)
      else this.#holders(key).delete(holder)
      this.#changed.add(key)
    }
  }

  #holders(key: KeyText): Set<KeyText> {
    const holders = this.#index.get(key) ?? new Set(this.#view.get(key)?.record(HOLDERS))
    this.#index.set(key, holders)
    return holders
  }
}

/**
 * Binds the paths of unbound holders to the entries that they refer to now. Skips other keys.
 *
 * @param isNew whether the current command has created the holders. If so, a path that doesn't
 *   exist is for a folder that is about to be created, and not for one that is gone
 */
export function bindHolders(context: ApplyContext, keys: readonly KeyText[], isNew: boolean): void {
  const { view, timeMs } = context
  const table = new GrantTable(view)
  for (const key of keys) {
    const holder = readHolder(view, key)
    if (holder === undefined || readGrants(view, key) !== undefined) continue
    const { paths } = holder.folders
    // An older link may have lost its file long ago, so a new file of that name doesn't count as a save.
    const isBroken =
      holder.isLink &&
      ((!isNew && paths.some((path) => isMissing(view, path))) ||
        isDisplaced(view, view.get(key)!.record(TOKENS)))
    // The bucket or prefix of an S3 key may be created at any time.
    const isS3Key = key.startsWith(PREFIX.s3Keys)
    const mayPrecede = isS3Key || (isNew && !holder.isLink)
    const sources = [holder.user, holder.parent].flatMap(
      (each) => (each && readGrants(view, each)) || [],
    )
    const grantOf = (path: string): Grant => ({
      ...plainGrant(holder, path),
      formerPaths: inheritedPaths(sources, path),
      earlierReach: sources.flatMap((each) => (each.path === path && each.earlierReach) || []),
      ...(isBroken && { isSuspended: true }),
      ...(!mayPrecede && isMissing(view, path) && { vacancy: { sinceMs: timeMs } }),
    })
    table.set(holder, paths.map(grantOf))
    if (!isS3Key) keepFolders(context, paths)
  }
  table.save()
}

/** Starts the grants of a token or S3 key at the current command, which has just bound them. */
export function hidePast({ view, index }: ApplyContext, key: KeyText): void {
  const grants = readGrants(view, key)!.map(({ earlierReach: _, ...grant }) => grant)
  const table = new GrantTable(view)
  table.set(
    readHolder(view, key)!,
    grants.map((grant) => ({ ...grant, sinceIndex: index })),
  )
  table.save()
}

/** Returns a token's or S3 key's grant without what it knows of its entry. It keeps its start. */
export function bareGrant({ path, sinceIndex }: Grant): Grant {
  return { path, formerPaths: [], ...(sinceIndex && { sinceIndex }) }
}

/** Makes granted folders explicit, so that they are not removed along with their last S3 key. */
export function keepFolders(context: ApplyContext, paths: readonly string[]): void {
  for (const path of paths) {
    const entry = grantedEntry(context.view, path)
    if (entry?.kind === 'directory') keepDirectory(context, entry.directoryId)
  }
}

/** Deletes the grants of holders that are being removed. */
export function unbindHolders(view: StateTransaction, keys: readonly KeyText[]): void {
  const table = new GrantTable(view)
  for (const key of keys) table.delete(key)
  table.save()
}

/** Checks whether nothing exists at a granted path. */
export function isMissing(state: Getter, path: string): boolean {
  return pathNames(path).length > 0 && grantedEntry(state, path) === undefined
}

/**
 * Returns the former paths of a new grant, which it inherits from the innermost of `sources` that
 * contains it. A grant that is derived from another one therefore covers the same past.
 */
export function inheritedPaths(sources: readonly Grant[], path: string): FormerPath[] {
  const source = innermostGrant(sources, path)
  return (source?.formerPaths ?? []).map((each) => ({
    ...each,
    path: each.path && movedPath(path, source!.path, each.path),
  }))
}

/**
 * Removes the grants that are no longer needed, and limits the size of the rest. Dropping one never
 * widens the holder's current access.
 */
function withinLimits(wanted: readonly Grant[]): Grant[] {
  const seen = new Set<string>()
  const distinct = wanted.filter(({ path, isSuspended }) => {
    return !isSuspended && !seen.has(path) && seen.add(path)
  })
  const others = foldersOf(distinct.filter(({ onlyRestricts }) => !onlyRestricts))
  const active = distinct.filter(({ path, onlyRestricts, vacancy }) => {
    return !onlyRestricts || vacancy !== undefined || accessAt(others, path) === 'write'
  })
  const suspended = wanted.filter(({ isSuspended }) => isSuspended).slice(-SUSPENDED_MAX)
  while (!fitsInRecord({ paths: suspended.map(({ path }) => path) })) suspended.shift()
  const grants = [...active, ...suspended]
  const bytesMax = FORMER_PATHS_BYTES_MAX / grants.length
  return grants.map(({ earlierReach = [], ...grant }) => {
    const spans = earlierReach.slice(excessOf(earlierReach, bytesMax))
    const formerPaths = newest(grant.formerPaths, bytesMax)
    return { ...grant, formerPaths, ...(spans.length > 0 && { earlierReach: spans }) }
  })
}

/** Replaces the oldest former paths with an empty one, so that the rest fit into `bytesMax`. */
function newest(formerPaths: readonly FormerPath[], bytesMax: number): readonly FormerPath[] {
  const excess = excessOf(formerPaths, bytesMax)
  if (excess === 0) return formerPaths
  const { untilIndex } = formerPaths[excess - 1]!
  return [{ path: '', untilIndex }, ...formerPaths.slice(excess)]
}

/** Returns how many items must be dropped from the front so that the rest fit into `bytesMax`. */
function excessOf(items: readonly { path: string }[], bytesMax: number): number {
  let bytes = 0
  for (let at = items.length - 1; at >= 0; at--) {
    bytes += Buffer.byteLength(items[at]!.path) + FORMER_PATH_BYTES
    if (bytes > bytesMax) return at + 1
  }
  return 0
}

/** Returns the state key of a holder's grants. */
export function grantsKey(holder: KeyText): KeyText {
  return keyOf(PREFIX.grants, 'h') + holder
}

function folderKey(folderId: DirectoryId): KeyText {
  return keyOf(PREFIX.grants, 'f', folderId)
}

/** Returns the index keys of a path and its ancestors, starting at the top level. */
function pathKeys(path: string): KeyText[] {
  const names = pathNames(path).slice(0, INDEXED_DEPTH)
  return names.map((_, at) => keyOf(PREFIX.grants, 'p', names.slice(0, at + 1).join('/')))
}

function indexKeys(grants: readonly Grant[]): Set<KeyText> {
  return new Set(
    grants.flatMap(({ path, vacancy }) => [
      ...pathKeys(path),
      ...(vacancy?.folderId === undefined
        ? []
        : [vacancy.folderId, vacancy.entryId ?? vacancy.folderId].map(folderKey)),
    ]),
  )
}

function textOf({ paths, readOnlyPaths = [] }: Folders): string {
  return JSON.stringify([paths, readOnlyPaths])
}

function pathsTooLong(): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    "nothing was changed: somebody's permissions can't follow this folder to such a long path",
    { hint: 'choose a shorter name or a less deeply nested location' },
  )
}
