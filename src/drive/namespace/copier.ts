/**
 * Copies files and folders within the namespace. A copy shares its chunks with the original, so no
 * data is duplicated.
 */
import { type AbortOptions, DpsError } from '../../base/index.js'
import {
  type CallerOptions,
  COPY_ITEMS_MAX,
  type CopyItem,
  type DirectoryId,
  type EntryInfo,
  listEntries,
  pathAt,
  placeOf,
  plainPath,
  refusal,
  type StateClient,
  statEntry,
  type View,
} from '../../metadata/index.js'
import { destinationOf } from './paths.js'

export interface CopyOptions extends AbortOptions, CallerOptions {
  /**
   * If true, `to` is the exact path of the copy. Otherwise, if `to` is an existing directory, the
   * copy is created inside it.
   */
  exactly?: boolean
  /**
   * Expected version of the file at the destination. 0 means that the destination must not exist.
   */
  versionTo?: number
  /** Expected version of the source at the time the copy starts. */
  versionFrom?: number
}

export interface CopiedPath {
  path: string
  version: number
  replaced: boolean
  files: number
  directories: number
}

/**
 * Copies a file, link or folder, recursively. Copying a folder is not atomic: if it fails partway,
 * the entries that were already copied remain.
 */
export async function copyPath(
  metadata: StateClient,
  from: string,
  to: string,
  {
    exactly = false,
    versionTo: expected,
    versionFrom: expectedFrom,
    by,
    ...options
  }: CopyOptions & { by: string },
): Promise<CopiedPath> {
  const view = await metadata.read(options)
  const source = statEntry(view, placeOf(from))
  const at = exactly
    ? { place: placeOf(to), path: plainPath(to) }
    : destinationOf(view, to, source.name)
  if (!exactly && at.path === plainPath(from)) {
    throw new DpsError('INVALID_ARGUMENT', `${at.path} can't be copied onto itself`)
  }
  const copy = async (items: CopyItem[]) =>
    (await metadata.execute({ type: 'copy', items, by }, options)).items
  const item = { from: placeOf(from), to: at.place, expected, expectedFrom }
  const [top] = await copy([item])
  if (top === undefined || 'code' in top) throw refusal(top!)
  const counts = { files: 0, directories: 0 }
  const count = ({ kind }: EntryInfo) => counts[kind === 'directory' ? 'directories' : 'files']++
  count(source)

  /**
   * Copies the direct children of a folder, and returns its subfolders paired with their copies,
   * which are still empty.
   */
  const copyEntries = async ([from, to]: [DirectoryId, DirectoryId]) => {
    const folders: [from: DirectoryId, to: DirectoryId][] = []
    for await (const page of pagesOf(view, from, options)) {
      const place = (directoryId: DirectoryId, name: string) => ({ directoryId, names: [name] })
      const items = page.map(({ name }) => ({ from: place(from, name), to: place(to, name) }))
      for (const [i, copied] of (await copy(items)).entries()) {
        const entry = page[i]!
        // The entry was removed after it was listed.
        if ('code' in copied && copied.code === 'NOT_FOUND') continue
        if ('code' in copied) throw refusal(copied)
        count(entry)
        const { directoryId: copy } = copied
        if (entry.directoryId !== undefined && copy !== undefined) {
          folders.push([entry.directoryId, copy])
        }
      }
    }
    return folders
  }

  if (source.directoryId !== undefined && top.directoryId !== undefined) {
    // `walkEntries` can't be used here, because a folder's copy must exist before anything is
    // copied into it.
    const todo: [DirectoryId, DirectoryId][] = [[source.directoryId, top.directoryId]]
    for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
      todo.push(...(await copyEntries(next)))
    }
  }
  const path = pathAt(await metadata.read({ ...options, stale: true }), at.place) ?? at.path
  return { path, version: top.version, replaced: top.replaced, ...counts }
}

async function* pagesOf(view: View, folder: DirectoryId, options: AbortOptions) {
  for await (const page of listEntries(view, folder, options)) {
    for (let at = 0; at < page.length; at += COPY_ITEMS_MAX) {
      yield page.slice(at, at + COPY_ITEMS_MAX)
    }
  }
}
