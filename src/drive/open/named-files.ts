/** Indexes the open files that have a path by their location in the namespace. */
import { DpsError } from '../../base/index.js'
import {
  type Change,
  type ChangeFeed,
  currentPathOf,
  type DirectoryId,
  type EntryInfo,
  entryIn,
  joinPath,
  type Place,
  pathAt,
  placeOf,
  ROOT_DIRECTORY,
  type StateReader,
  statEntry,
  type View,
} from '../../metadata/index.js'
import type { EntryPlace, NamedFile } from './named-file.js'

export interface FollowComponents {
  metadata: StateReader
  feed: Pick<ChangeFeed, 'read'>
}

/**
 * The registry of open files by location. It keeps their locations and paths up to date when
 * entries are moved, replaced or removed.
 */
export class NamedFiles {
  readonly #files = new Map<string, NamedFile>()
  /**
   * Files opened with an expected version. They are not shared between handles, so {@link at} does
   * not return them.
   */
  readonly #conditional = new Set<NamedFile>()

  /** Returns the shared open file at a location, if there is one. */
  at(place: EntryPlace): NamedFile | undefined {
    return this.#files.get(keyOf(place))
  }

  /** Registers an open file at its current location. */
  add(named: NamedFile & { place: EntryPlace }): void {
    if (named.isConditional) this.#conditional.add(named)
    else this.#files.set(keyOf(named.place), named)
  }

  /** Returns all open files that have a path, including those opened with an expected version. */
  all(): NamedFile[] {
    return [...this.#files.values(), ...this.#conditional]
  }

  /**
   * Returns the number of bytes by which a folder's quota usage will grow when all open files other
   * than `except` are committed.
   */
  growthOf(quotaFolder: DirectoryId, except: NamedFile): number {
    return this.all()
      .filter((named) => named !== except && named.quotaFolder === quotaFolder)
      .filter(({ file }) => file.isChanged)
      .reduce((sum, { file }) => sum + Math.max(0, file.sizeBytes - file.committed.sizeBytes), 0)
  }

  /**
   * Records that an entry was moved to a location. `moved` is its open file, or undefined if it is
   * not open. Any open file that was at that location loses its path.
   */
  place(moved: NamedFile | undefined, place: EntryPlace, path: string): void {
    const replaced = this.#files.get(keyOf(place))
    if (replaced === moved) return
    if (replaced !== undefined) this.forget(replaced)
    if (moved === undefined) return
    this.forget(moved)
    Object.assign(moved, { place, path })
    this.#files.set(keyOf(place), moved)
  }

  /** Unregisters an open file, so that it no longer has a path. */
  forget(named: NamedFile): void {
    if (named.place === undefined) return
    const key = keyOf(named.place)
    if (this.#files.get(key) === named) this.#files.delete(key)
    this.#conditional.delete(named)
    named.place = undefined
    named.formerPath = named.path
    named.path = ''
  }

  /**
   * Watches the change feed until the signal aborts, and updates open files when another node moves
   * them or one of their ancestor folders.
   */
  async follow(
    { feed, metadata }: FollowComponents,
    options: { signal: AbortSignal },
  ): Promise<void> {
    const seenAs = (change: Change) => (change.kind === 'moved' ? change : undefined)
    for await (const { changes } of feed.read({ ...options, seenAs })) {
      for (const { from } of changes) {
        for (const named of this.all()) {
          if (named.path === from || named.path.startsWith(`${from}/`))
            this.locate(named, await metadata.read({ stale: true }))
        }
      }
    }
  }

  /**
   * Updates an open file's location and path to match the view. Permissions are checked by path, so
   * call this before loading content from the view into the file.
   *
   * @returns the entry at the file's location. If the file was replaced or removed, this is a
   *   different entry or undefined
   */
  locate(named: NamedFile, view: View): EntryInfo | undefined {
    if (named.place === undefined) return undefined
    const { directoryId, name } = named.place
    const { id, version } = named.file.committed
    const entry = entryIn(view, directoryId, name)
    const mayHaveMoved =
      id !== undefined && entry?.id !== id && view.appliedIndex >= version && !named.isConditional
    const path = mayHaveMoved && currentPathOf(view, { id, kind: 'file', name }, directoryId)
    if (!path) {
      named.path = pathAt(view, { directoryId, names: [name] }) ?? named.path
      return entry
    }
    const place = entryPlaceOf(view, path)
    this.place(named, place, path)
    return entryIn(view, place.directoryId, place.name)
  }
}

/**
 * Resolves a path to its parent directory's ID and its name.
 *
 * @throws NOT_FOUND or FAILED_PRECONDITION if the parent folder does not exist
 */
export function entryPlaceOf(view: View, path: string): EntryPlace {
  const { names } = placeOf(path)
  const name = names.at(-1)
  if (name === undefined) throw new DpsError('FAILED_PRECONDITION', '/ is a directory')
  const above: Place = { directoryId: ROOT_DIRECTORY, names: names.slice(0, -1) }
  const { directoryId, kind } = statEntry(view, above)
  if (directoryId === undefined && kind !== 'directory') {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${joinPath('', names.slice(0, -1).join('/'))} is not a directory`,
    )
  }
  return { directoryId: directoryId ?? ROOT_DIRECTORY, name }
}

/** Returns a string that identifies a location, for use as a map key. */
export function keyOf({ directoryId, name }: EntryPlace): string {
  return `${directoryId}/${name}`
}
