/** The open files that have a path, by their place in the namespace. */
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

export class NamedFiles {
  readonly #files = new Map<string, NamedFile>()
  /** These are not shared, so {@link at} doesn't find them. */
  readonly #conditional = new Set<NamedFile>()

  at(place: EntryPlace): NamedFile | undefined {
    return this.#files.get(keyOf(place))
  }

  add(named: NamedFile & { place: EntryPlace }): void {
    if (named.isConditional) this.#conditional.add(named)
    else this.#files.set(keyOf(named.place), named)
  }

  all(): NamedFile[] {
    return [...this.#files.values(), ...this.#conditional]
  }

  /** The number of bytes that others will add to a folder with a quota when they are committed. */
  growthOf(quotaFolder: DirectoryId, except: NamedFile): number {
    return this.all()
      .filter((named) => named !== except && named.quotaFolder === quotaFolder)
      .filter(({ file }) => file.isChanged)
      .reduce((sum, { file }) => sum + Math.max(0, file.sizeBytes - file.committed.sizeBytes), 0)
  }

  /** An open file has moved to this place, or another entry has. An open file that was there has no path any more. */
  place(moved: NamedFile | undefined, place: EntryPlace, path: string): void {
    const replaced = this.#files.get(keyOf(place))
    if (replaced === moved) return
    if (replaced !== undefined) this.forget(replaced)
    if (moved === undefined) return
    this.forget(moved)
    Object.assign(moved, { place, path })
    this.#files.set(keyOf(place), moved)
  }

  /** From now on, the file has no path. */
  forget(named: NamedFile): void {
    if (named.place === undefined) return
    const key = keyOf(named.place)
    if (this.#files.get(key) === named) this.#files.delete(key)
    this.#conditional.delete(named)
    named.place = undefined
    named.formerPath = named.path
    named.path = ''
  }

  /** Open files also follow when another node moves them, or a folder above them. */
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
   * Gives an open file the place and path that it has in the view. Rights are checked by the path, so call this before the file
   * gets a content from there.
   *
   * @returns the entry at its place. That is another one, or none, if the file was replaced or removed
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
    const place = spotOf(view, path)
    this.place(named, place, path)
    return entryIn(view, place.directoryId, place.name)
  }
}

/** @throws NOT_FOUND or FAILED_PRECONDITION if the folder doesn't exist */
export function spotOf(view: View, path: string): EntryPlace {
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

function keyOf({ directoryId, name }: EntryPlace): string {
  return `${directoryId}/${name}`
}
