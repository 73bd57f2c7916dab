/** Finds entries by their names. */
import type { AbortOptions } from '../../base/index.js'
import { contentOf, type FileId, isSameFile } from '../contents/index.js'
import type { View } from '../machine/index.js'
import { ENTRIES } from './codec.js'
import { ALL_ENTRIES, entryDirectoryOf, entryNameOf } from './keys.js'
import { type EntryInfo, infoOf, namespaceTree, pathAt } from './reads.js'
import { isInScope, leadsToScope, rangesInScope, type Scope, type ScopeOptions } from './scope.js'
import type { DirectoryId } from './types.js'
import { isAttached, isWithin, pathOf } from './walk.js'

export interface SearchOptions extends AbortOptions, ScopeOptions {
  /** Only entries below this directory. */
  below: DirectoryId
  /** Largest number of results. */
  limit: number
}

export type SearchedEntry = EntryInfo & { path: string }

/**
 * Yields the entries whose name contains each word of `text`, in no particular order. Case and accents don't
 * matter. Reads all names of the namespace, or of the scope, until there are enough results.
 */
export async function* searchEntries(
  view: View,
  text: string,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  const words = plain(text).split(/\s+/).filter(Boolean)
  if (words.length === 0) return
  yield* entriesWhere(view, options, (name) => {
    const searched = plain(name)
    return words.every((word) => searched.includes(word))
  })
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

/** Reads the whole namespace or scope, until it finds the file. */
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
  isWanted: (name: string, value: Uint8Array) => boolean,
): AsyncGenerator<SearchedEntry[]> {
  let left = options.limit
  for await (const rows of rowsFor(view, options)) {
    const found: SearchedEntry[] = []
    for (const [key, value] of rows) {
      const name = entryNameOf(key)
      if (!isWanted(name, value)) continue
      const path = searchedPath(view, key, options)
      if (path === undefined) continue
      found.push({ ...infoOf(view, name, ENTRIES.decode(value)), path })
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

const ASCII = /^[\0-\x7f]*$/

/** Lower case, and without accents. */
function plain(name: string): string {
  const lower = name.toLowerCase()
  return ASCII.test(lower) ? lower : lower.normalize('NFD').replace(/\p{Mark}/gu, '')
}
