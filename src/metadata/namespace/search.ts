/** Finds entries by their names. */
import {
  type AbortOptions,
  DpsError,
  SEARCH_CHARACTERS_MAX,
  searchMatcher,
  yieldAfter,
} from '../../base/index.js'
import { contentOf, type FileId, isSameFile } from '../contents/index.js'
import type { View } from '../machine/index.js'
import { ENTRIES } from './codec.js'
import { ALL_ENTRIES, entryDirectoryOf, entryNameOf } from './keys.js'
import { type EntryInfo, infoOf, namespaceTree, pathAt } from './reads.js'
import { readDirectory } from './records.js'
import { isInScope, leadsToScope, rangesInScope, type Scope, type ScopeOptions } from './scope.js'
import type { DirectoryId } from './types.js'
import { isAttached, isWithin, pathOf } from './walk.js'

export interface SearchOptions extends AbortOptions, ScopeOptions {
  /** Only entries below this directory. */
  below: DirectoryId
  /** Largest number of results. */
  limit: number
}

/** A search lets other work run after this time. A long pattern needs milliseconds for a long name. */
const TURN_MS = 5

/** Tests the row of an entry. */
type EntryTest = (name: string, value: Uint8Array, key: Uint8Array) => boolean

export type SearchedEntry = EntryInfo & { path: string }

/**
 * Yields the entries that match `text` (see {@link searchMatcher}), in no particular order. Reads all names of
 * the namespace, or of the scope, until there are enough results. The folders above an entry in the scope lead to the
 * scope, so the caller may see all names that take part in a match.
 *
 * @throws INVALID_ARGUMENT if the text is too long
 */
export async function* searchEntries(
  view: View,
  text: string,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  if (text.length > SEARCH_CHARACTERS_MAX) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a search has at most ${SEARCH_CHARACTERS_MAX} characters`,
    )
  }
  if (text.trim() === '') return
  const matches = searchMatcher(text)
  const pathTo = (directoryId: DirectoryId) =>
    pathOf(namespaceTree(view), { directoryId, names: [] })
  const top = pathTo(options.below)
  let last = { directoryId: options.below, path: '' }
  const folderOf = (key: Uint8Array) => {
    const directoryId = entryDirectoryOf(key)
    if (directoryId !== last.directoryId) {
      last = { directoryId, path: pathTo(directoryId).slice(top.length) }
    }
    return last.path
  }
  const isWanted: EntryTest = (name, _, key) => matches(name, () => folderOf(key))
  yield* entriesWhere(view, options, isWanted, yieldAfter(TURN_MS))
}

/** Yields the files with this content, in no particular order. Reads the whole namespace or scope if there are any. */
export async function* filesWith(
  view: View,
  fileId: FileId,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  // With a scope, the time of the answer must not tell whether others have the content.
  if (options.scope === undefined && contentOf(view, fileId) === undefined) return
  yield* entriesWhere(view, options, (_, value) => {
    const entry = ENTRIES.decode(value)
    return entry.kind === 'file' && isSameFile(entry.fileId, fileId)
  })
}

export interface EntryFilter {
  accepts(info: EntryInfo): boolean
}

/** Yields the entries that a filter accepts, in no particular order. Reads the namespace or scope until there are enough. */
export function filterEntries(
  view: View,
  filter: EntryFilter,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  const isWanted = (name: string, value: Uint8Array) => {
    const entry = ENTRIES.decode(value)
    if (entry.kind === 'directory' && !readDirectory(view, entry.directoryId)) return false
    return filter.accepts(infoOf(view, name, entry))
  }
  return entriesWhere(view, options, isWanted, yieldAfter(TURN_MS))
}

/** Finds a file by the id of its entry, not by its `fileId`. Reads the namespace or scope until it finds the file. */
export async function fileWithId(
  view: View,
  id: number,
  options: Omit<SearchOptions, 'limit'>,
): Promise<SearchedEntry | undefined> {
  const pages = entriesWhere(view, { ...options, limit: 1 }, (_, value) => {
    const entry = ENTRIES.decode(value)
    return entry.kind === 'file' && entry.id === id
  })
  for await (const [found] of pages) if (found !== undefined) return found
  return undefined
}

/** Yields all entries of the scope that are below a directory, in no particular order. */
export function entriesInScope(
  view: View,
  options: Omit<SearchOptions, 'limit'> & { scope: Scope },
): AsyncGenerator<SearchedEntry[]> {
  return entriesWhere(view, { ...options, limit: Number.POSITIVE_INFINITY }, () => true)
}

/** The rows of the entries that a search looks at, in pages. Without a scope, one scan is faster than a walk. */
async function* rowsFor(view: View, { below, scope, signal }: SearchOptions) {
  const options = signal === undefined ? {} : { signal }
  if (scope === undefined) return yield* view.range(ALL_ENTRIES, options)
  const todo = [below]
  for (let directoryId = todo.pop(); directoryId !== undefined; directoryId = todo.pop()) {
    const path = pathAt(view, { directoryId, names: [] })
    if (path === undefined || !leadsToScope(scope, path)) continue
    for (const range of rangesInScope(scope, directoryId, path)) {
      for await (const rows of view.range(range, options)) {
        for (const [, value] of rows) {
          const entry = ENTRIES.decode(value)
          if (entry.kind === 'directory') todo.push(entry.directoryId)
        }
        yield rows
      }
    }
  }
}

/** The path of the entry with this key. Undefined if it is not, or no longer, where the search looks. */
function searchedPath(
  view: View,
  key: Uint8Array,
  { below, scope }: SearchOptions,
): string | undefined {
  const tree = namespaceTree(view)
  const directoryId = entryDirectoryOf(key)
  if (!isAttached(tree, directoryId) || !isWithin(tree, directoryId, below)) return undefined
  const path = pathOf(tree, { directoryId, names: [entryNameOf(key)] })
  return isInScope(scope, path) ? path : undefined
}

async function* entriesWhere(
  view: View,
  options: SearchOptions,
  isWanted: EntryTest,
  turn?: ReturnType<typeof yieldAfter>,
): AsyncGenerator<SearchedEntry[]> {
  let left = options.limit
  for await (const rows of rowsFor(view, options)) {
    const found: SearchedEntry[] = []
    for (const [key, value] of rows) {
      const pause = turn?.()
      if (pause !== undefined) await pause
      const name = entryNameOf(key)
      if (!isWanted(name, value, key)) continue
      const path = searchedPath(view, key, options)
      if (path === undefined) continue
      const entry = ENTRIES.decode(value)
      // The folder may have been deleted during a pause.
      if (entry.kind === 'directory' && !readDirectory(view, entry.directoryId)) continue
      found.push({ ...infoOf(view, name, entry), path })
      if (--left === 0) break
    }
    if (found.length > 0) yield found
    if (left === 0) return
  }
}

/**
 * Returns the files that changed last, the newest first. Reads the whole namespace or scope, but keeps only a few
 * entries in memory.
 */
export async function newestFiles(view: View, options: SearchOptions): Promise<SearchedEntry[]> {
  const { limit } = options
  let newest: { key: Uint8Array; value: Uint8Array; version: number; path: string }[] = []
  /** Entries up to this version can't be among the newest. */
  let least = 0
  const keep = () => {
    newest.sort((a, b) => b.version - a.version)
    newest = newest.slice(0, limit)
    if (newest.length === limit) least = newest.at(-1)?.version ?? 0
  }
  for await (const rows of rowsFor(view, options)) {
    for (const [key, value] of rows) {
      const entry = ENTRIES.decode(value)
      if (entry.kind !== 'file' || entry.version <= least) continue
      const path = searchedPath(view, key, options)
      if (path === undefined) continue
      newest.push({ key, value, version: entry.version, path })
      if (newest.length >= 2 * limit) keep()
    }
  }
  keep()
  return newest.map(({ key, value, path }) => ({
    ...infoOf(view, entryNameOf(key), ENTRIES.decode(value)),
    path,
  }))
}
