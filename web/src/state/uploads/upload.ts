/**
 * The data model of an upload: the list of everything that the user dropped or picked. An upload is
 * complete when all of its items are done.
 */

export interface UploadItem {
  /** Slash-separated path, relative to the upload's destination folder. */
  readonly path: string
  /** Type of the item. `unlisted` is a folder whose entries the browser could not read. */
  readonly kind: 'file' | 'folder' | 'unlisted'
  sizeBytes: number
  /** When the file was last modified, in milliseconds since the epoch. */
  modifiedMs: number
  /** True once the node has confirmed that the item is stored. */
  isDone?: boolean
  /**
   * Path to use in the drive instead of `path`, if the user chose to keep both files after a name
   * conflict.
   */
  newPath?: string
  /** Version of the existing file that had the same name during the last attempt. */
  conflictVersion?: number
  /**
   * Version of the existing file that the user agreed to replace. A newer version causes another
   * conflict.
   */
  replacedVersion?: number
  /** The file to upload. Undefined if the page can't read it, for example after a reload. */
  file?: File
  /** User-facing message that explains why the last attempt failed. */
  problem?: string
}

export interface Upload {
  readonly name: string
  /** True if the upload is a single folder rather than individual files. */
  readonly isFolder: boolean
  /** Destination folder in the drive. */
  readonly folder: string
  /** The files and folders to upload. Each folder comes before its contents. */
  items: UploadItem[]
  /**
   * Handles for reopening the files after a reload. Only Chromium provides them, and only for drag
   * and drop.
   */
  handles: readonly FileSystemHandle[]
}

export const UNREADABLE = 'Changed, deleted or unreadable on this device.'

/** Creates the upload item for a file. */
export function itemOf(path: string, file: File): UploadItem {
  return { path, kind: 'file', sizeBytes: file.size, modifiedMs: file.lastModified, file }
}

/** Creates the upload item for a folder. */
export function folderItem(path: string): UploadItem {
  return { path, kind: 'folder', sizeBytes: 0, modifiedMs: 0 }
}

/**
 * Creates the upload item for a file or folder that the browser could not read, already marked as
 * failed.
 */
export function unreadableItem(path: string, kind: 'file' | 'unlisted'): UploadItem {
  return { path, kind, sizeBytes: 0, modifiedMs: 0, problem: UNREADABLE }
}

/**
 * Returns whether an item can be sent now, because it is a folder or the page has access to its
 * file.
 */
export function canSend({ kind, file }: UploadItem): boolean {
  return kind === 'folder' || file !== undefined
}

/**
 * Returns a key that identifies an unchanged file across listings, made of its size, modification
 * time and path.
 */
export function identityOf({ path, sizeBytes, modifiedMs }: UploadItem): string {
  return `${sizeBytes} ${modifiedMs} ${path}`
}

/**
 * Attaches files from a second listing to the matching upload items. A file that has changed since
 * the first listing is accepted only if both listings come from the same source, because a
 * different memory card has different photos with the same names.
 *
 * @param options.isSameSource whether both listings are known to come from the same source.
 *   Defaults to true if any file is in both listings.
 * @returns the items of the second listing that match no item of the first
 */
export function attachFiles(
  items: readonly UploadItem[],
  listed: readonly UploadItem[],
  { isSameSource = false } = {},
): UploadItem[] {
  const unmatched = new Set(items)
  const rest = new Set(listed)
  const match = (keyOf: (item: UploadItem) => string, mayMatch: (item: UploadItem) => boolean) => {
    const keyWithKind = (item: UploadItem) => `${item.kind} ${keyOf(item)}`
    const candidates = groupBy([...unmatched].filter(mayMatch), keyWithKind)
    for (const found of rest) {
      const item = candidates.get(keyWithKind(found))?.shift()
      if (item === undefined) continue
      unmatched.delete(item)
      rest.delete(found)
      if (found.file === undefined) continue
      const { file, sizeBytes, modifiedMs } = found
      Object.assign(item, { file, sizeBytes, modifiedMs, problem: undefined })
    }
  }
  // Individual files can share a name, and phones give a photo a new timestamp every time it is
  // picked.
  const byPath = groupBy(items, ({ path }) => path)
  match(identityOf, () => true)
  match(
    ({ path, sizeBytes }) => `${sizeBytes} ${path}`,
    ({ isDone }) => !isDone,
  )
  if (isSameSource || items.some((item) => item.kind === 'file' && !unmatched.has(item))) {
    match(
      ({ path }) => path,
      ({ isDone, path }) => !isDone && byPath.get(path)!.length === 1,
    )
  }
  return [...rest]
}

/**
 * Appends items to an upload. An unlisted folder is replaced if the new items include that folder.
 */
export function addItems(upload: Upload, added: readonly UploadItem[]): void {
  const folders = new Set(added.flatMap(({ kind, path }) => (kind === 'folder' ? path : [])))
  const kept = upload.items.filter(({ kind, path }) => kind !== 'unlisted' || !folders.has(path))
  upload.items = [...kept, ...added]
}

/** Groups values by key. Stands in for `Map.groupBy`, which older browsers don't support. */
export function groupBy<T>(values: Iterable<T>, keyOf: (value: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const value of values) {
    const key = keyOf(value)
    if (!groups.has(key)) groups.set(key, [])
    groups.get(key)!.push(value)
  }
  return groups
}
