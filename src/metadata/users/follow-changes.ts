/**
 * Keeps grants attached to their folders while a command changes the namespace. This module is
 * pure.
 *
 * A grant belongs to the entry that it was given for, and not to that entry's name:
 *
 * - It moves with its folder, and with any folder above it.
 * - When its entry is deleted, the grant becomes *vacant*. It stays in effect for the name, so that
 *   the holder can restore or recreate the entry.
 * - When another entry takes the name, the grant is *suspended* (see `keepsName` for exceptions).
 * - When the deleted folder is restored, the grant returns to it, wherever that is.
 * - When the history restores a read-only folder under an earlier name, that copy is read-only too.
 *
 * A grant for a file doesn't move with the file, because editors save by renaming the original to
 * a backup and giving its name to a new file.
 *
 * This runs after every command that changes the namespace, in any version, but it only affects
 * bound holders. Those exist only from feature level 3 on, so older logs replay unchanged.
 */

import { accessAt, DpsError, type Folders, pathNames } from '../../base/index.js'
import type { BringBack, Grant, GrantVacancy, NamespaceEntry } from '../../wire/state/types.js'
import {
  DETACHED,
  idOf,
  isBucketName,
  isInScope,
  namesInPath,
  pathAt,
  ROOT_DIRECTORY,
  readDirectory,
  readEntry,
  readTotals,
  s3BucketName,
  sourceIdAt,
  withBucket,
} from '../namespace/index.js'
import { type ApplyContext, type Getter, type KeyText, PREFIX } from '../state-machine/index.js'
import {
  bareGrant,
  chainOf,
  entriesAlong,
  foldersOf,
  type GrantHolder,
  GrantTable,
  grantedEntry,
  isMissing,
  movedPath,
  readGrants,
  readHolder,
} from './grants.js'
import { fitsInRecord } from './limits.js'
import { credentialKey } from './records.js'

/**
 * How long, in milliseconds, a file's name may be vacant before its links stop working. It covers
 * the gap that an editor leaves when it saves by renaming.
 */
const VACANCY_MS = 10_000

/** Says where the entries that a command adds come from, if it restores them. */
export interface RestoreOrigin {
  isFromTrash: boolean
  fromHistory: BringBack | undefined
}

/**
 * Updates the grants that are affected by the namespace changes of the current command.
 *
 * @throws FAILED_PRECONDITION if a grant can't follow its folder
 */
export function followChanges(
  context: ApplyContext,
  { isFromTrash, fromHistory }: RestoreOrigin,
): void {
  const { view } = context
  const table = new GrantTable(view)
  // The root never changes, and inside a bucket, grants are key prefixes, which have no identity.
  const holdersIn = (path: string) => (path === '/' || isObject(path) ? [] : table.holdersIn(path))
  const affected = new Set<KeyText>()
  let move: Move | undefined
  for (const change of view.changes) {
    const [path, from] = [withBucket(change.path), change.from && withBucket(change.from)]
    const holders = [path, ...(from ? [from] : [])].flatMap(holdersIn)
    if (holders.length === 0 && !isFromTrash) continue
    const entry = grantedEntry(view, path)
    if (from === undefined && isSame(grantedEntry(view.base, path), entry)) continue
    if (from !== undefined && entry?.kind === 'directory' && !isObject(path)) {
      checkUnambiguous(view, path)
      move = { from, to: path }
    }
    const restored = isFromTrash && entry ? table.holdersOfDeleted(idOf(entry)) : []
    for (const key of [...holders, ...restored]) affected.add(key)
  }
  for (const directoryId of fromHistory ? restoredFolderIds(fromHistory) : []) {
    const path = pathAt(view.base, { directoryId, names: [] })
    const holders = path ? holdersIn(withBucket(path)) : table.holdersOfDeleted(directoryId)
    for (const key of holders) affected.add(key)
  }
  if (affected.size === 0) return
  const follower = new GrantFollower(context, move, fromHistory)
  for (const key of affected) {
    const holder = readHolder(view, key)!
    const before = readGrants(view, key)!
    const after = follower.followAll(holder, before)
    if (after.some((grant, at) => grant !== before[at])) table.set(holder, after)
  }
  table.save()
}

interface Move {
  from: string
  to: string
}

/** Decides what becomes of each grant, by comparing the states before and after a command. */
class GrantFollower {
  readonly #context: ApplyContext
  readonly #before: Getter
  readonly #after: Getter
  readonly #move: Move | undefined
  readonly #fromHistory: BringBack | undefined
  /** The holders on whose behalf the command runs. */
  readonly #callers: readonly KeyText[]
  readonly #moved = new Set<Grant>()

  constructor(context: ApplyContext, move: Move | undefined, fromHistory: BringBack | undefined) {
    const { view, caller } = context
    this.#context = context
    this.#before = view.base
    this.#after = view
    this.#move = move
    this.#fromHistory = fromHistory
    this.#callers = caller ? chainOf(view, credentialKey(caller)) : []
  }

  /** Returns a holder's grants after the command. Those that it doesn't affect stay identical. */
  followAll(holder: GrantHolder, before: readonly Grant[]): Grant[] {
    const results = new Map<Grant, Grant[]>()
    // What becomes of a grant can depend on what has become of those above it.
    for (const grant of [...before].sort((a, b) => a.path.length - b.path.length)) {
      results.set(
        grant,
        this.#follow(holder, grant, () => foldersOf([...results.values()].flat())),
      )
    }
    const after = [
      ...before.flatMap((grant) => results.get(grant)!),
      ...before.flatMap((grant) => this.#restoredCopies(holder, grant)),
    ]
    // A grant that has moved takes precedence over one that was waiting at its new path.
    const taken = new Set(after.filter((grant) => this.#moved.has(grant)).map(({ path }) => path))
    const kept = after.filter(
      (grant) => grant.isSuspended || this.#moved.has(grant) || !taken.has(grant.path),
    )
    const isUser = holder.key.startsWith(PREFIX.users)
    if (isUser || fitsInRecord({ paths: kept.map(({ path }) => path) })) return kept
    // A token loses its grants instead of failing the command, because anyone can create tokens.
    return before.map((grant) => ({ ...bareGrant(grant), isSuspended: true }))
  }

  #follow(holder: GrantHolder, grant: Grant, outer: () => Folders): Grant[] {
    const move = this.#move
    if (move && isInScope([move.from], grant.path)) {
      return [this.#moveTo(grant, movedPath(grant.path, move.from, move.to))]
    }
    const restoredPath = this.#restoredPath(grant)
    if (restoredPath !== undefined) return [this.#restore(grant, restoredPath)]
    if (grant.isSuspended) return [grant]
    const old = grantedEntry(this.#before, grant.path)
    const now = grantedEntry(this.#after, grant.path)
    if (isSame(old, now)) return [grant]
    const vacant = old === undefined ? grant : this.#vacate(grant, old)
    if (now === undefined) return [vacant]
    const { vacancy, ...active } = vacant
    if (!holder.isLink && this.#isBroughtBack(vacant)) return [active]
    if (grant.isReadOnly && accessAt(outer(), grant.path) === 'write') {
      // Suspending this grant would make the name writable. The deleted folder stays read-only too.
      const forDeleted = vacancy?.folderId === undefined ? [] : [this.#suspend(vacant)]
      return [{ ...active, onlyRestricts: true }, ...forDeleted]
    }
    return this.#keepsName(holder, vacant, now) ? [active] : [this.#suspend(vacant)]
  }

  #moveTo(grant: Grant, path: string): Grant {
    if (grant.isSuspended) return { ...grant, path }
    const moved = path === grant.path ? { ...grant } : { ...this.#leave(grant, grant.path), path }
    this.#moved.add(moved)
    return moved
  }

  #restoredPath({ path, vacancy }: Grant): string | undefined {
    if (vacancy?.folderId === undefined) return undefined
    const folder = pathAt(this.#after, { directoryId: vacancy.folderId, names: [] })
    const names = pathNames(path)
    const deleted = names.slice(0, names.length - (vacancy.depth ?? 0)).join('/')
    return folder && movedPath(path, deleted, folder)
  }

  #restore({ isSuspended, vacancy, ...grant }: Grant, path: string): Grant {
    // The history from the time of the suspension belongs to another folder.
    const resumed = isSuspended ? { ...this.#leave(grant, ''), path } : grant
    const isVacant = isMissing(this.#after, path)
    const { sinceMs } = vacancy!
    return this.#moveTo({ ...resumed, ...(isVacant && { vacancy: { sinceMs } }) }, path)
  }

  /** Records which folder has to be restored to bring back a grant's deleted entry. */
  #vacate(grant: Grant, old: NamespaceEntry): Grant {
    const isDropped = (id: number) => readDirectory(this.#after, id) === undefined
    // An implicit folder comes and goes with its S3 keys, so only its name identifies it.
    const isImplicit =
      old.kind === 'directory' && readDirectory(this.#before, idOf(old))!.isImplicit
    if (isImplicit && isDropped(idOf(old)) && this.#move === undefined) return grant
    const ids = entriesAlong(this.#before, grant.path).map(idOf)
    const folders = old.kind === 'directory' ? ids : ids.slice(0, -1)
    const folderId = folders.findLast(
      (id) => isDropped(id) || readDirectory(this.#after, id)!.parentId === DETACHED,
    )
    const vacancy: GrantVacancy = { sinceMs: this.#context.timeMs, entryId: idOf(old) }
    if (folderId === undefined) return { ...grant, vacancy }
    const depth = ids.length - 1 - ids.indexOf(folderId)
    return { ...grant, vacancy: { ...vacancy, folderId, depth } }
  }

  /** Checks whether the command restores a grant's own folder from the history, with a new id. */
  #isBroughtBack({ path, vacancy }: Grant): boolean {
    const command = this.#fromHistory
    if (command === undefined || vacancy?.folderId === undefined) return false
    return sourceIdAt(command, pathNames(path)) === vacancy.entryId
  }

  /**
   * Returns restrictions for the copies of a read-only folder that the command restores from the
   * history to its earlier paths. A copy that the holder restores is their own.
   */
  #restoredCopies(holder: GrantHolder, { path, isReadOnly, formerPaths, vacancy }: Grant): Grant[] {
    const command = this.#fromHistory
    if (command === undefined || !isReadOnly || this.#callers.includes(holder.key)) return []
    const entry = grantedEntry(this.#before, path)
    const id = vacancy?.entryId ?? (entry && idOf(entry))
    const isCopy = (former: string) =>
      former !== '' &&
      former !== path &&
      grantedEntry(this.#before, former) === undefined &&
      grantedEntry(this.#after, former) !== undefined &&
      sourceIdAt(command, pathNames(former)) === id
    return [...new Set(formerPaths.map((former) => former.path))]
      .filter(isCopy)
      .map((copy) => ({ path: copy, isReadOnly, onlyRestricts: true, formerPaths: [] }))
  }

  /** Checks whether a grant also applies to the entry that has taken its name. */
  #keepsName(holder: GrantHolder, { path, vacancy }: Grant, entry: NamespaceEntry): boolean {
    const isSaved =
      vacancy !== undefined &&
      vacancy.folderId === undefined &&
      entry.kind !== 'directory' &&
      // The time goes backwards when a wrong clock is corrected.
      Math.abs(this.#context.timeMs - vacancy.sinceMs) <= VACANCY_MS
    if (isSaved || holder.isLink) return isSaved
    if (this.#callers.includes(holder.key)) return true
    // An entry that was moved here has content that the holder was never given.
    if (idOf(entry) < readTotals(this.#before).nextId) return false
    // A grant may precede its folder.
    if (vacancy === undefined) return true
    // A user who recreates their folder keeps it on their devices.
    const { user } = holder
    const isByUser = user !== undefined && this.#callers.includes(user)
    return isByUser && readHolder(this.#before, user)!.folders.paths.includes(path)
  }

  #suspend(grant: Grant): Grant {
    return grant.isSuspended ? grant : { ...this.#leave(grant, grant.path), isSuspended: true }
  }

  /** Records the path that a grant has had until this command. */
  #leave(grant: Grant, path: string): Grant {
    const formerPaths = [...grant.formerPaths, { path, untilIndex: this.#context.index }]
    return { ...grant, formerPaths }
  }
}

/** Returns the ids that the folders which a command restores had in the history. */
export function restoredFolderIds({ items, sourceIds = [], parentIds = [] }: BringBack): number[] {
  return [...parentIds, ...sourceIds.filter((_, at) => items[at]?.content.kind === 'directory')]
}

/**
 * Rejects moving a bucket to the name of a top-level folder, because a grant would cover both.
 * @throws FAILED_PRECONDITION
 */
function checkUnambiguous(state: Getter, path: string): void {
  const [name = '', ...below] = pathNames(path)
  const both = [name, s3BucketName(name)].every((each) => readEntry(state, ROOT_DIRECTORY, each))
  if (!both || below.length > 0) return
  const message = `nothing was changed: the bucket would share its permissions with /${name}`
  throw new DpsError('FAILED_PRECONDITION', message, { hint: 'choose another name' })
}

function isObject(path: string): boolean {
  return isBucketName(path) && namesInPath(path).length > 1
}

function isSame(a: NamespaceEntry | undefined, b: NamespaceEntry | undefined): boolean {
  return (a && idOf(a)) === (b && idOf(b))
}
