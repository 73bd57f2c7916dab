/**
 * Decides which folder a restore writes into. Restores from the history, from the trash, of earlier
 * versions and by `undo` all follow this rule, which
 * docs/internals/namespace.md#where-a-restore-goes explains.
 *
 * A restore goes by name unless that leads into a *shared namesake*: a different folder than the
 * original one, which other people can read. It then takes a *detour* to the original folder or,
 * if that is gone, to a new folder. A folder that the caller can't see counts as gone, so that the
 * result reveals nothing about it. A different file that was shared by itself is avoided likewise.
 *
 * The node decides this before it proposes ordinary commands, so it works at every feature level.
 */
import { posix } from 'node:path'
import { type AbortOptions, DpsError } from '../../base/index.js'
import { isPublicPolicy } from '../contents/index.js'
import {
  type DirectoryId,
  endOf,
  folderPolicies,
  isBucketName,
  leadsToScope,
  NAME_BYTES_MAX,
  type NumberedVersion,
  namesInPath,
  type Place,
  pastVersions,
  pathAt,
  pathOfNames,
  ROOT_DIRECTORY,
  readDirectory,
  readEntry,
} from '../namespace/index.js'
import type { CallerOptions, View } from '../state-machine/index.js'
import { mayWrite, scopeOfCaller } from '../users/index.js'
import {
  FolderReaders,
  folderIdAt,
  folderIdsAlong,
  PUBLIC_READER,
  type RestoredMoment,
} from './readers.js'

/**
 * What a restore does about shared namesakes: `avoid` takes detours, `use` writes into them, and
 * `ask` changes nothing if a detour is needed.
 */
export type NamesakeChoice = 'avoid' | 'use' | 'ask'

export interface NamesakeOptions {
  /** @default 'avoid' */
  namesakes?: NamesakeChoice | undefined
}

/** Says that what would have been restored into the folder `path` goes to the folder `to`. */
export interface Detour {
  path: string
  /** Empty if the caller can't write to any suitable folder, so that nothing is restored. */
  to: string
  /** True if both paths are those of a single file. */
  isFile?: boolean
}

/** A folder as it was at the moment that is restored. The root has no parent. */
export interface FormerFolder {
  /** Undefined if the folder's record no longer exists. */
  id: DirectoryId | undefined
  /** Its path at that moment. */
  names: readonly string[]
  parent?: FormerFolder | undefined
}

type Names = readonly string[]

const ROOT: FormerFolder = { id: ROOT_DIRECTORY, names: [] }
/** Maximum number of names that are tried for a new folder. */
const NEW_NAMES_MAX = 100
const BUCKET_NAME_CHARS_MAX = 's3://'.length + 63

/** Chooses the destinations of one restore. */
export class RestorePlaces {
  readonly #now: View
  readonly #options: AbortOptions & CallerOptions & NamesakeOptions
  #readers: Promise<FolderReaders> | undefined
  /** The removed folders among the past versions from `from` on. */
  #removed = { from: Number.POSITIVE_INFINITY, folders: new Map<DirectoryId, NumberedVersion>() }

  constructor(now: View, options: AbortOptions & CallerOptions & NamesakeOptions) {
    this.#now = now
    this.#options = options
  }

  /** Makes the next decision read the permissions again, which have moved along with their folders. */
  forgetReaders(): void {
    this.#readers = undefined
  }

  /**
   * Returns the folder that receives the entries of a former folder, or undefined if the caller can
   * write to no suitable one.
   *
   * @param wanted where the restore would go by name
   * @param options.copyOf set below a destination that the person has chosen. The copy may then be
   *   read by all readers of that destination, and never goes to the original folder
   * @param options.isParentPlaced whether the parent of `wanted` is itself a result of this method
   * @param options.hasFollowed whether `wanted` is not a namesake, but the folder that a file was
   *   moved to. Only readers whom the original folder doesn't have count then
   */
  async choose(
    folder: FormerFolder,
    wanted: Names,
    moment: RestoredMoment,
    options: { copyOf?: Names | undefined; isParentPlaced?: boolean; hasFollowed?: boolean } = {},
  ): Promise<Names | undefined> {
    const { copyOf, isParentPlaced, hasFollowed } = options
    const now = this.#now
    const there = folderIdAt(now, wanted)
    if (this.#options.namesakes === 'use' || (there !== undefined && there === folder.id))
      return wanted
    // The command refuses this, in words that don't reveal the path.
    if (!this.#canSee(wanted)) return wanted
    const readers = await this.#readReaders()
    const original = copyOf ? undefined : this.#locationOf(folder)
    const known = new Set(readers.ofAll(copyOf ?? this.#nearestLocation(folder)))
    if (!copyOf && this.#hasLostPrivatePolicy(folder, moment)) known.delete(PUBLIC_READER)
    const pathThen = moment.path ?? pathOfNames(folder.names)
    const isKnown = (reader: string) =>
      known.has(reader) ||
      // A deleted folder that the history has brought back has a new id, but its old readers.
      (!original && !copyOf && readers.hadAccess(reader, pathThen, moment))
    const isSafe = (names: Names) => readers.ofAny(names).every(isKnown)
    if (original !== undefined && this.#mayWrite(original)) {
      if (there === undefined || hasFollowed) return isSafe(wanted) ? wanted : original
      // If a private and a shared folder were swapped, both restores would end up in the former.
      const isSwapped =
        moment.state && readDirectory(moment.state, there) && readers.ofAny(original).length > 0
      return isSwapped || readers.ofAny(wanted).length > 0 ? original : wanted
    }
    if (isSafe(wanted)) return wanted
    const parent = isParentPlaced
      ? wanted.slice(0, -1)
      : folder.parent && (await this.#placeOfParent(folder.parent, moment))
    if (parent === undefined) return undefined
    for (let attempt = 0; attempt < NEW_NAMES_MAX; attempt++) {
      const names = [...parent, newName(folder.names.at(-1)!, attempt)]
      if (this.#isFree(names) && this.#mayWrite(names) && isSafe(names)) return names
    }
    return undefined
  }

  /**
   * Returns the path for a file whose folder has been chosen, or undefined if there is none. A link
   * to a file shows whatever has its name, so a name that was shared for another file is avoided.
   */
  async chooseName(
    file: { id: number; fileId?: Uint8Array | undefined },
    wanted: Names,
    moment: RestoredMoment,
  ): Promise<Names | undefined> {
    if (this.#options.namesakes === 'use' || !this.#canSee(wanted)) return wanted
    const readers = await this.#readReaders()
    const path = pathOfNames(wanted)
    const isKnown = (reader: string) =>
      (moment.path ?? path) === path &&
      (readers.wasLink(reader, moment) || readers.hadAccess(reader, path, moment))
    if (readers.ofPath(wanted).every(isKnown)) return wanted
    const there = this.#entryAt(wanted)
    if (there?.kind === 'directory' || there?.id === file.id) return wanted
    return await this.unusedName(wanted, file)
  }

  /**
   * Returns a path beside `taken` that has no entry and was not shared, or undefined if the caller
   * can write to none.
   *
   * @param file set for a file, whose copy from an earlier restore is then reused
   */
  async unusedName(
    taken: Names,
    file?: { fileId?: Uint8Array | undefined },
  ): Promise<Names | undefined> {
    const readers = await this.#readReaders()
    const extension = file ? posix.extname(taken.at(-1)!) : ''
    for (let attempt = 1; attempt < NEW_NAMES_MAX; attempt++) {
      const names = [...taken.slice(0, -1), newName(taken.at(-1)!, attempt, extension)]
      const entry = this.#entryAt(names)
      const isCopy =
        entry?.kind === 'file' && file?.fileId && Buffer.compare(entry.fileId, file.fileId) === 0
      if (entry !== undefined && !isCopy) continue
      if (this.#mayWrite(names) && readers.ofPath(names).length === 0) return names
    }
    return undefined
  }

  #readReaders(): Promise<FolderReaders> {
    this.#readers ??= FolderReaders.read(this.#now, this.#options)
    return this.#readers
  }

  /**
   * Like {@link choose} and {@link chooseName}, for a past version.
   *
   * @param wanted defaults to the version's folder or, if that was removed, to its place in the
   *   nearest folder above it that still exists
   * @returns the path to restore to, which is undefined if there is none, and the detour if any
   */
  async chooseForVersion(
    version: NumberedVersion,
    wanted?: Names,
  ): Promise<{ names: Names | undefined; detour?: Detour }> {
    const folder = await this.#folderOf(version)
    const byName = wanted?.slice(0, -1) ?? this.#home(folder)
    const moment = {
      index: endOf(version),
      timeMs: version.endedAtMs,
      path: version.path || '/',
    }
    const hasFollowed = wanted !== undefined
    const chosen = await this.choose(folder, byName, moment, { hasFollowed })
    const detour = detourOf(byName, chosen)
    const name = detour ? version.name : (wanted?.at(-1) ?? version.name)
    const placed = chosen && [...chosen, name]
    if (placed === undefined || version.entry.kind !== 'file')
      return { names: placed, ...(detour && { detour }) }
    const names = await this.chooseName(version.entry, placed, moment)
    const either = detour ?? fileDetourOf(placed, names)
    return { names, ...(either && { detour: either }) }
  }

  /** Like {@link chooseName}, for an entry whose move at `timeMs` is being undone. */
  async chooseForMove(move: {
    from: Place
    to: Place
    timeMs: number
  }): Promise<{ to: Place; detour?: Detour | undefined }> {
    const [from, to] = [move.from, move.to].map((place) => pathAt(this.#now, place))
    const entry = from === undefined ? from : this.#entryAt(namesInPath(from))
    if (entry?.kind !== 'file' || to === undefined) return move
    const wanted = namesInPath(to)
    const names = await this.chooseName(entry, wanted, { index: 0, timeMs: move.timeMs })
    const detour = fileDetourOf(wanted, names)
    return { to: detour && names ? pinnedPlace(this.#now, names) : move.to, detour }
  }

  #placeOfParent(parent: FormerFolder, moment: RestoredMoment) {
    const location = this.#locationOf(parent)
    return location ?? this.choose(parent, this.#home(parent), moment)
  }

  /** Returns a folder's current path, or the one that it would have if it were still there. */
  #home(folder: FormerFolder): Names {
    return this.#pathOf(folder) ?? [...this.#home(folder.parent!), folder.names.at(-1)!]
  }

  #pathOf({ id }: FormerFolder): Names | undefined {
    if (id === ROOT_DIRECTORY) return []
    const path = id === undefined ? id : pathAt(this.#now, { directoryId: id, names: [] })
    return path === undefined ? path : namesInPath(path)
  }

  /** Returns a folder's current path, or undefined if it is gone or the caller can't see it. */
  #locationOf(folder: FormerFolder): Names | undefined {
    const names = this.#pathOf(folder)
    return names && (names.length === 0 || this.#canSee(names)) ? names : undefined
  }

  #nearestLocation(folder: FormerFolder): Names {
    return this.#locationOf(folder) ?? this.#nearestLocation(folder.parent ?? ROOT)
  }

  /** Checks whether a folder was private because of a policy that a recreated one would not have. */
  #hasLostPrivatePolicy(folder: FormerFolder, moment: RestoredMoment): boolean {
    if (this.#locationOf(folder) !== undefined) return false
    for (const state of [this.#now, moment.state ?? this.#now]) {
      const policy = folder.id === undefined ? undefined : folderPolicies(state).get(folder.id)
      if (policy !== undefined) return !isPublicPolicy(state, policy)
    }
    return this.#hasLostPrivatePolicy(folder.parent ?? ROOT, moment)
  }

  #canSee(names: Names): boolean {
    return leadsToScope(scopeOfCaller(this.#now, this.#options.caller), pathOfNames(names))
  }

  #mayWrite(names: Names): boolean {
    return mayWrite(this.#now, this.#options.caller, pathOfNames(names), 0)
  }

  /** Checks that no file or symlink has a path. */
  #isFree(names: Names): boolean {
    const entry = this.#entryAt(names)
    return entry === undefined || entry.kind === 'directory'
  }

  #entryAt(names: Names) {
    const parent = folderIdAt(this.#now, names.slice(0, -1))
    return parent === undefined ? parent : readEntry(this.#now, parent, names.at(-1)!)
  }

  /** Returns the folder that a version was in, with the folders above it as far as they are known. */
  async #folderOf(version: NumberedVersion): Promise<FormerFolder> {
    const now = this.#now
    const removed: { id: DirectoryId; name: string }[] = []
    let { directoryId: id, path, untilIndex } = version
    let above = this.#pathOf({ id, names: [] })
    for (let record = readDirectory(now, id); record && !above; record = readDirectory(now, id)) {
      const ended = (await this.#removedFolders(version.number)).get(id)
      removed.unshift({ id, name: record.name })
      id = ended?.directoryId ?? record.parentId
      above = this.#pathOf({ id, names: [] })
    }
    if (above !== undefined) {
      const ids = [...folderIdsAlong(now, above), ...removed.map(({ id }) => id)]
      return formerFolder([...above, ...removed.map(({ name }) => name)], ids)
    }
    if (path === '') throw new DpsError('NOT_FOUND', `the folder of ${version.name} was removed`)
    // An implicit folder, or an empty one that a rename replaced, leaves no record. The folders on
    // its path are still the same for as far as they haven't been moved or changed since.
    const names = namesInPath(path).slice(0, -1)
    const ids = folderIdsAlong(now, names)
    const changed = ids.findIndex((each) => readDirectory(now, each)!.version > untilIndex)
    return formerFolder(names, changed === -1 ? ids : ids.slice(0, changed))
  }

  async #removedFolders(from: number): Promise<ReadonlyMap<DirectoryId, NumberedVersion>> {
    const { folders, from: until } = this.#removed
    if (from >= until) return folders
    this.#removed.from = from
    for await (const page of pastVersions(this.#now, { signal: this.#options.signal, from })) {
      for (const each of page)
        if (each.entry.kind === 'directory') folders.set(each.entry.directoryId, each)
      if (page.at(-1)!.number >= until) break
    }
    return folders
  }
}

/** Describes the former folder at a path, given the ids along it as far as they are known. */
export function formerFolder(names: Names, ids: readonly DirectoryId[]): FormerFolder {
  return names.reduce<FormerFolder>(
    (parent, _, at) => ({ id: ids[at], names: names.slice(0, at + 1), parent }),
    ROOT,
  )
}

/** Describes a result of {@link RestorePlaces.choose}, or returns undefined if it is no detour. */
export function detourOf(wanted: Names, chosen: Names | undefined): Detour | undefined {
  const [path, to] = [pathOfNames(wanted), chosen ? pathOfNames(chosen) : '']
  return path === to ? undefined : { path, to }
}

/** Like {@link detourOf}, for a result of {@link RestorePlaces.chooseName}. */
export function fileDetourOf(wanted: Names, chosen: Names | undefined): Detour | undefined {
  const detour = detourOf(wanted, chosen)
  return detour && { ...detour, isFile: true }
}

/** Returns the FAILED_PRECONDITION error for a detour that leads nowhere. */
export function noSafePlace({ path, isFile }: Pick<Detour, 'path' | 'isFile'>): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `nothing was restored into ${path}: it is not the original ${isFile ? 'file' : 'folder'}, and other people can read it`,
    { hint: 'choose another destination with --to, or confirm with --into-shared' },
  )
}

/**
 * Addresses a path by the id of its folder if that exists, so that a concurrent rename can't
 * redirect the write.
 */
export function pinnedPlace(now: View, names: Names): Place {
  const directoryId = folderIdAt(now, names.slice(0, -1))
  return directoryId === undefined
    ? { directoryId: ROOT_DIRECTORY, names }
    : { directoryId, names: names.slice(-1) }
}

/** Returns `photos`, `photos (restored)`, `photos (restored 2)` and so on, with `extension` last. */
function newName(name: string, attempt: number, extension = ''): string {
  if (attempt === 0) return name
  const number = attempt === 1 ? [] : [attempt]
  if (isBucketName(name)) {
    const suffix = ['', 'restored', ...number].join('-')
    return name.slice(0, BUCKET_NAME_CHARS_MAX - suffix.length) + suffix
  }
  const suffix = ` (${['restored', ...number].join(' ')})${extension}`
  if (Buffer.byteLength(suffix) > NAME_BYTES_MAX) return newName(name, attempt)
  const characters = [...name.slice(0, name.length - extension.length)]
  while (Buffer.byteLength(characters.join('') + suffix) > NAME_BYTES_MAX) characters.pop()
  return characters.join('') + suffix
}
