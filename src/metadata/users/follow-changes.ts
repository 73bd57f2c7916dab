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
 *
 * A grant for a file doesn't move with the file, because editors save by renaming the original to
 * a backup and giving its name to a new file.
 *
 * This runs after every command that changes the namespace, in any version, but it only affects
 * bound holders. Those exist only from feature level 3 on, so older logs replay unchanged.
 */

import { DpsError, pathNames, WriteScope } from '../../base/index.js'
import type { Grant, GrantVacancy, NamespaceEntry } from '../../wire/state/types.js'
import { type ApplyContext, type Getter, type KeyText, PREFIX } from '../machine/index.js'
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
  TARGET_BYTES_MAX,
} from '../namespace/index.js'
import {
  bounded,
  chainOf,
  entriesAlong,
  type GrantHolder,
  GrantTable,
  grantedEntry,
  isMissing,
  movedPath,
  readGrants,
  readHolder,
} from './grants.js'
import { credentialKey } from './records.js'

/**
 * How long, in milliseconds, a file's name may be vacant before its links stop working. It covers
 * the gap that an editor leaves when it saves by renaming.
 */
const VACANCY_MS = 10_000

/**
 * Updates the grants that are affected by the namespace changes of the current command.
 *
 * @param isRestore whether the command restores entries from the trash or the history
 * @throws FAILED_PRECONDITION if a grant can't follow its folder
 */
export function followChanges(context: ApplyContext, isRestore: boolean): void {
  const { view } = context
  const table = new GrantTable(view)
  const affected = new Set<KeyText>()
  let move: Move | undefined
  for (const change of view.changes) {
    const [path, from] = [withBucket(change.path), change.from && withBucket(change.from)]
    // Inside a bucket, grants are key prefixes, which have no identity.
    const paths = [path, ...(from ? [from] : [])].filter((each) => each !== '/' && !isObject(each))
    const holders = paths.flatMap((each) => table.holdersIn(each))
    if (holders.length === 0 && !isRestore) continue
    const entry = grantedEntry(view, path)
    if (from === undefined && isSame(grantedEntry(view.base, path), entry)) continue
    if (from !== undefined && entry?.kind === 'directory' && !isObject(path)) {
      checkUnambiguous(view, path)
      move = { from, to: path }
    }
    const restored = isRestore && entry ? table.holdersOfDeleted(idOf(entry)) : []
    for (const key of [...holders, ...restored]) affected.add(key)
  }
  if (affected.size === 0) return
  const follower = new GrantFollower(context, move, isRestore)
  for (const key of affected) {
    const holder = readHolder(view, key)!
    const before = readGrants(view, key)!
    const after = before.flatMap((grant) => follower.follow(holder, grant))
    if (after.every((grant, at) => grant === before[at])) continue
    // A grant that has moved takes precedence over one that was waiting at its new path.
    const taken = new Set(after.filter((grant) => follower.hasMoved(grant)).map(({ path }) => path))
    const isKept = (grant: Grant) =>
      grant.isSuspended || follower.hasMoved(grant) || !taken.has(grant.path)
    table.set(holder, after.filter(isKept))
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
  readonly #isRestore: boolean
  /** The holders on whose behalf the command runs. */
  readonly #callers: readonly KeyText[]
  readonly #moved = new Set<Grant>()

  constructor(context: ApplyContext, move: Move | undefined, isRestore: boolean) {
    const { view, caller } = context
    this.#context = context
    this.#before = view.base
    this.#after = view
    this.#move = move
    this.#isRestore = isRestore
    this.#callers = caller ? chainOf(view, credentialKey(caller)) : []
  }

  /** Returns the grants that replace this one, or the same object if it is not affected. */
  follow(holder: GrantHolder, grant: Grant): Grant[] {
    const move = this.#move
    if (move && isInScope([move.from], grant.path)) {
      return [this.#moveTo(holder, grant, movedPath(grant.path, move.from, move.to))]
    }
    const restoredPath = this.#restoredPath(grant)
    if (restoredPath !== undefined) return [this.#restore(holder, grant, restoredPath)]
    if (grant.isSuspended) return [grant]
    const old = grantedEntry(this.#before, grant.path)
    const now = grantedEntry(this.#after, grant.path)
    if (isSame(old, now)) return [grant]
    const vacant = old === undefined ? grant : this.#vacate(grant, old)
    return now === undefined ? [vacant] : this.#yieldName(holder, vacant, now)
  }

  /** Checks whether a result of {@link follow} is an active grant that has arrived at its path. */
  hasMoved(grant: Grant): boolean {
    return this.#moved.has(grant)
  }

  #moveTo(holder: GrantHolder, grant: Grant, path: string): Grant {
    // A token is suspended instead of failing the command, because anyone can create tokens.
    const mustFollow = holder.key.startsWith(PREFIX.users) && !grant.isSuspended
    if (Buffer.byteLength(path) > TARGET_BYTES_MAX && !mustFollow) return this.#suspend(grant)
    if (grant.isSuspended) return { ...grant, path }
    const moved = path === grant.path ? { ...grant } : { ...this.#leave(grant, grant.path), path }
    this.#moved.add(moved)
    return moved
  }

  #restoredPath({ vacancy }: Grant): string | undefined {
    if (vacancy?.folderId === undefined) return undefined
    const folder = pathAt(this.#after, { directoryId: vacancy.folderId, names: [] })
    return folder && movedPath(vacancy.below ?? '', '', folder)
  }

  #restore(holder: GrantHolder, { isSuspended, vacancy, ...grant }: Grant, path: string): Grant {
    // The history from the time of the suspension belongs to another folder.
    const resumed = isSuspended ? { ...this.#leave(grant, ''), path } : grant
    const isVacant = isMissing(this.#after, path)
    const { sinceMs } = vacancy!
    return this.#moveTo(holder, { ...resumed, ...(isVacant && { vacancy: { sinceMs } }) }, path)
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
    const vacancy: GrantVacancy = { sinceMs: this.#context.timeMs }
    if (folderId === undefined) return { ...grant, vacancy }
    const below = pathNames(grant.path).slice(ids.indexOf(folderId) + 1)
    return { ...grant, vacancy: { ...vacancy, folderId, below: below.join('/') } }
  }

  /** Handles another entry taking a grant's name. */
  #yieldName(holder: GrantHolder, grant: Grant, entry: NamespaceEntry): Grant[] {
    const { vacancy, ...active } = grant
    if (isRestriction(holder, grant)) {
      // Suspending this grant would make the name writable. The deleted folder stays read-only too.
      return vacancy?.folderId === undefined ? [active] : [active, this.#suspend(grant)]
    }
    return this.#keepsName(holder, grant, entry) ? [active] : [this.#suspend(grant)]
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
    // A grant may precede its folder, and a restore recreates the folders that it needs.
    if (vacancy === undefined || this.#isRestore) return true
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
    const formerPaths = bounded([...grant.formerPaths, { path, untilIndex: this.#context.index }])
    return { ...grant, formerPaths }
  }
}

/** Checks whether a grant makes part of one of its holder's writable folders read-only. */
function isRestriction({ folders }: GrantHolder, { path, isReadOnly }: Grant): boolean {
  if (!isReadOnly) return false
  const others = { ...folders, paths: folders.paths.filter((each) => each !== path) }
  return new WriteScope(others).has(path)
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

/** Converts `/s3://name`, which is how the change feed reports a bucket itself, to `s3://name`. */
function withBucket(path: string): string {
  return isBucketName(path.slice(1)) ? path.slice(1) : path
}

function isObject(path: string): boolean {
  return isBucketName(path) && namesInPath(path).length > 1
}

function isSame(a: NamespaceEntry | undefined, b: NamespaceEntry | undefined): boolean {
  return (a && idOf(a)) === (b && idOf(b))
}
