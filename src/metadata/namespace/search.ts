/** Finds entries by their names. */
import type { AbortOptions } from '../../base/index.js'
import { contentOf, type FileId, isSameFile } from '../contents/index.js'
import type { View } from '../machine/index.js'
import { ENTRIES } from './codec.js'
import { ALL_ENTRIES, entryDirectoryOf, entryNameOf } from './keys.js'
import { type EntryInfo, infoOf, namespaceTree } from './reads.js'
import type { DirectoryId } from './types.js'
import { isAttached, isWithin, pathOf } from './walk.js'

export interface SearchOptions extends AbortOptions {
  /** Only entries below this directory. */
  below: DirectoryId
  /** Largest number of results. */
  limit: number
}

export type SearchedEntry = EntryInfo & { path: string }

/**
 * Yields the entries whose name contains each word of `text`, in no particular order. Case and accents don't
 * matter. Reads all names of the namespace until there are enough results.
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

/** Yields the files with this content, in no particular order. Reads the whole namespace if there are any. */
export async function* filesWith(
  view: View,
  fileId: FileId,
  options: SearchOptions,
): AsyncGenerator<SearchedEntry[]> {
  if (contentOf(view, fileId) === undefined) return
  yield* entriesWhere(view, options, (_, value) => {
    const entry = ENTRIES.decode(value)
    return entry.kind === 'file' && isSameFile(entry.fileId, fileId)
  })
}

async function* entriesWhere(
  view: View,
  { below, limit, ...options }: SearchOptions,
  isWanted: (name: string, value: Uint8Array) => boolean,
): AsyncGenerator<SearchedEntry[]> {
  const tree = namespaceTree(view)
  let left = limit
  for await (const rows of view.range(ALL_ENTRIES, options)) {
    const found: SearchedEntry[] = []
    for (const [key, value] of rows) {
      const name = entryNameOf(key)
      if (!isWanted(name, value)) continue
      const directoryId = entryDirectoryOf(key)
      if (!isAttached(tree, directoryId) || !isWithin(tree, directoryId, below)) continue
      const path = pathOf(tree, { directoryId, names: [name] })
      found.push({ ...infoOf(view, name, ENTRIES.decode(value)), path })
      if (--left === 0) break
    }
    if (found.length > 0) yield found
    if (left === 0) return
  }
}

/**
 * Returns the files that changed last, the newest first. Reads the whole namespace, but keeps only a few
 * entries in memory.
 */
export async function newestFiles(
  view: View,
  { below, limit, ...options }: SearchOptions,
): Promise<SearchedEntry[]> {
  const tree = namespaceTree(view)
  let newest: { key: Uint8Array; value: Uint8Array; version: number }[] = []
  /** Entries up to this version can't be among the newest. */
  let least = 0
  const keep = () => {
    newest.sort((a, b) => b.version - a.version)
    newest = newest.slice(0, limit)
    if (newest.length === limit) least = newest.at(-1)?.version ?? 0
  }
  for await (const rows of view.range(ALL_ENTRIES, options)) {
    for (const [key, value] of rows) {
      const entry = ENTRIES.decode(value)
      if (entry.kind !== 'file' || entry.version <= least) continue
      const directoryId = entryDirectoryOf(key)
      if (!isAttached(tree, directoryId) || !isWithin(tree, directoryId, below)) continue
      newest.push({ key, value, version: entry.version })
      if (newest.length >= 2 * limit) keep()
    }
  }
  keep()
  return newest.map(({ key, value }) => {
    const name = entryNameOf(key)
    const path = pathOf(tree, { directoryId: entryDirectoryOf(key), names: [name] })
    return { ...infoOf(view, name, ENTRIES.decode(value)), path }
  })
}

const ASCII = /^[\0-\x7f]*$/

/** Lower case, and without accents. */
function plain(name: string): string {
  const lower = name.toLowerCase()
  return ASCII.test(lower) ? lower : lower.normalize('NFD').replace(/\p{Mark}/gu, '')
}
