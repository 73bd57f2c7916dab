/** Searches the namespace for entries by name, content, id or an arbitrary filter. */
import {
  type AbortOptions,
  DpsError,
  SEARCH_CHARACTERS_MAX,
  searchMatcher,
  yieldAfter,
} from '../../base/index.js'
import { contentOf, type FileId, isSameFile } from '../contents/index.js'
import type { View } from '../state-machine/index.js'
import { ENTRIES } from './codec.js'
import { ALL_ENTRIES, entryDirectoryOf, entryNameOf } from './keys.js'
import { type EntryInfo, infoOf, namespaceTree, pathAt } from './reads.js'
import { readDirectory } from './records.js'
import { isInScope, leadsToScope, rangesInScope, type Scope, type ScopeOptions } from './scope.js'
import type { DirectoryId } from './types.js'
import { isAttached, isWithin, pathOf } from './walk.js'

export interface SearchOptions extends AbortOptions, ScopeOptions {
  /** Restricts the search to entries below this directory. */
  below: DirectoryId
  /** Maximum number of results. */
  limit: number
}

/**
 * How long a search runs before yielding to the event loop. Matching a long pattern against a long
 * name can take milliseconds.
 */
const TURN_MS = 5

/** A predicate on an entry's raw state row. */
type EntryTest = (name: string, value: Uint8Array, key: Uint8Array) => boolean

export type SearchedEntry = EntryInfo & { path: string }

/**
 * Yields the entries that match `text` (see {@link searchMatcher}), in no particular order. Scans
 * the namespace, or the scope, until the result limit is reached. Matching on folder names leaks
 * nothing, because all ancestors of an entry in the scope are visible to the caller.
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
      `a search query can be at most ${SEARCH_CHARACTERS_MAX} characters long`,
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

/**
 * Yields the files with the given file id, in no particular order. This may scan the entire
 * namespace or scope.
 */
export async function* filesWith(
  view: View,
  fileId: FileId,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  // Skip the shortcut for scoped callers, so that the response time doesn't reveal whether someone
  // else has this content.
  if (options.scope === undefined && contentOf(view, fileId) === undefined) return
  yield* entriesWhere(view, options, (_, value) => {
    const entry = ENTRIES.decode(value)
    return entry.kind === 'file' && isSameFile(entry.fileId, fileId)
  })
}

export interface EntryFilter {
  accepts(info: EntryInfo): boolean
}

/**
 * Yields the entries that a filter accepts, in no particular order. Scans the namespace or scope
 * until the result limit is reached.
 */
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

/**
 * Finds a file by its entry id (not its `fileId`). Scans the namespace or scope until the file is
 * found.
 */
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

/** Yields all entries below a directory that are inside the scope, in no particular order. */
export function entriesInScope(
  view: View,
  options: Omit<SearchOptions, 'limit'> & { scope: Scope },
): AsyncGenerator<SearchedEntry[]> {
  return entriesWhere(view, { ...options, limit: Number.POSITIVE_INFINITY }, () => true)
}

/**
 * Yields the entry rows that a search has to examine, in pages. Without a scope, a single range
 * scan is faster than walking the tree.
 */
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

/**
 * Returns the path of the entry with this key, or undefined if it currently lies outside the
 * searched folder or scope.
 */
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
      // The folder may have been deleted while the search yielded to the event loop.
      if (entry.kind === 'directory' && !readDirectory(view, entry.directoryId)) continue
      found.push({ ...infoOf(view, name, entry), path })
      if (--left === 0) break
    }
    if (found.length > 0) yield found
    if (left === 0) return
  }
}

/**
 * Returns the most recently changed files, newest first. Scans the entire namespace or scope, but
 * keeps at most twice the limit in memory.
 */
export async function newestFiles(view: View, options: SearchOptions): Promise<SearchedEntry[]> {
  const { limit } = options
  let newest: { key: Uint8Array; value: Uint8Array; version: number; path: string }[] = []
  /** Entries at or below this version are too old to be among the results. */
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
