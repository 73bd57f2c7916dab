/**
 * Lists the files under a folder as S3 keys, such as `a/b.txt`, in the byte order of the keys. This
 * order differs from that of a directory walk: the file `a.b` comes before everything in the folder
 * `a`, because `.` sorts before `/`.
 */
import type { AbortOptions } from '../../base/index.js'
import {
  type DirectoryId,
  type EntryInfo,
  entryIn,
  listEntries,
  type View,
} from '../../metadata/index.js'

/** A file or folder together with its key. The key of a folder ends with a slash. */
export interface KeyEntry {
  key: string
  info: EntryInfo
}

export interface KeysOptions extends AbortOptions {
  /** The key at which the listing starts (inclusive). */
  from: string
  /** Returns whether the listing should descend into the folder with this key. */
  descend(key: string): boolean
}

/**
 * Yields the files and folders under a directory in key order, starting at `options.from`. The
 * folders that contain the start key are yielded too. Symbolic links are skipped.
 */
export async function* folderKeys(
  view: View,
  directoryId: DirectoryId,
  options: KeysOptions,
): AsyncGenerator<KeyEntry> {
  yield* below(view, directoryId, options, '', options.from)
}

async function* below(
  view: View,
  folder: DirectoryId,
  options: KeysOptions,
  prefix: string,
  from: string,
): AsyncGenerator<KeyEntry> {
  for await (const { key: name, info } of children(view, folder, from, options)) {
    const key = prefix + name
    yield { key, info }
    const { directoryId } = info
    if (directoryId === undefined || !options.descend(key)) continue
    const rest = from.startsWith(name) ? from.slice(name.length) : ''
    yield* below(view, directoryId, options, key, rest)
  }
}

/**
 * Yields the entries of one folder in key order, starting with the entry that equals or contains
 * `from`.
 */
async function* children(
  view: View,
  folder: DirectoryId,
  from: string,
  { signal }: AbortOptions,
): AsyncGenerator<KeyEntry> {
  /**
   * Sorted list of folders that have been read but cannot be yielded yet, because their keys sort
   * later than their names.
   */
  const later: KeyEntry[] = []
  const postpone = (entry: KeyEntry) => {
    const at = later.findIndex(({ key }) => compareKeys(key, entry.key) > 0)
    later.splice(at === -1 ? later.length : at, 0, entry)
  }
  const [first = ''] = from.split('/', 1)
  // A folder with a shorter name may still sort after `from`: for example, `a/` sorts after `a.b`.
  for (let end = 1; end <= first.length; end++) {
    if (end < first.length && first[end]! >= '/') continue
    const info = entryIn(view, folder, first.slice(0, end))
    if (info === undefined || info.kind === 'symlink') continue
    const entry = entryOf(info)
    if (from.startsWith(entry.key) || compareKeys(entry.key, from) >= 0) postpone(entry)
  }
  const pages = listEntries(view, folder, { after: first, ...(signal && { signal }) })
  for await (const page of pages) {
    for (const info of page) {
      if (info.kind === 'symlink') continue
      const entry = entryOf(info)
      if (from !== '' && compareKeys(entry.key, from) < 0) continue
      while (later.length > 0 && compareKeys(later[0]!.key, entry.key) < 0) yield later.shift()!
      if (info.kind === 'directory') postpone(entry)
      else yield entry
    }
  }
  yield* later
}

function entryOf(info: EntryInfo): KeyEntry {
  return { key: info.kind === 'directory' ? `${info.name}/` : info.name, info }
}

const BEYOND_ASCII = /[^\0-\x7f]/

/** Compares two keys by their UTF-8 bytes, which is the order of S3 listings. */
export function compareKeys(a: string, b: string): number {
  if (BEYOND_ASCII.test(a) || BEYOND_ASCII.test(b)) {
    return Buffer.compare(Buffer.from(a), Buffer.from(b))
  }
  return a < b ? -1 : a > b ? 1 : 0
}
