/** An upload is the list of everything that a person has dropped or chosen. It is complete when each item is done. */

export interface UploadItem {
  /** Relative to the folder of the upload, with slashes. */
  readonly path: string
  /** `unlisted` is a folder whose entries the browser could not read. */
  readonly kind: 'file' | 'folder' | 'unlisted'
  sizeBytes: number
  /** When the file was last modified, in milliseconds since the epoch. */
  modifiedMs: number
  /** True once the node has confirmed the item. */
  isDone?: boolean
  /** Replaces `path` in the drive, if the person wants to keep two files with the same name. */
  newPath?: string
  /** The version of the other file that had this name at the last attempt. */
  conflictVersion?: number
  /** The version that the person has agreed to replace. A newer one is another conflict. */
  replacedVersion?: number
  /** Undefined if the page can't read the file, for example after a reload. */
  file?: File
  /** Why the last attempt failed, as a sentence for the person. */
  problem?: string
}

export interface Upload {
  readonly name: string
  /** Whether it is one folder, and not loose files. */
  readonly isFolder: boolean
  /** The folder of the drive that it goes to. */
  readonly folder: string
  /** Each folder comes before its entries. */
  items: UploadItem[]
  /** Give access to the dropped files after a reload. Only Chromium has them, and only for drops. */
  handles: readonly FileSystemHandle[]
}

export const UNREADABLE = 'Changed, removed or unreadable on this device.'

export function itemOf(path: string, file: File): UploadItem {
  return { path, kind: 'file', sizeBytes: file.size, modifiedMs: file.lastModified, file }
}

export function folderItem(path: string): UploadItem {
  return { path, kind: 'folder', sizeBytes: 0, modifiedMs: 0 }
}

export function unreadableItem(path: string, kind: 'file' | 'unlisted'): UploadItem {
  return { path, kind, sizeBytes: 0, modifiedMs: 0, problem: UNREADABLE }
}

/** Whether the page has what it needs to send the item. */
export function isAtHand({ kind, file }: UploadItem): boolean {
  return kind === 'folder' || file !== undefined
}

/** Equal for two listings of the same, unchanged file. */
export function identityOf({ path, sizeBytes, modifiedMs }: UploadItem): string {
  return `${sizeBytes} ${modifiedMs} ${path}`
}

/**
 * Gives the missing items their files from a second listing. A file that has changed since the first listing is taken
 * as it is now, but only from the same source: another memory card has other photos with the same names.
 *
 * @param options.isSameSource @default whether any file is in both listings
 * @returns the items of the second listing that match none of the first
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
  // Loose files may have the same name, and phones give a photo a new time whenever it is chosen.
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

/** Appends items. A folder that was unlisted is replaced if it is among them. */
export function addItems(upload: Upload, added: readonly UploadItem[]): void {
  const folders = new Set(added.flatMap(({ kind, path }) => (kind === 'folder' ? path : [])))
  const kept = upload.items.filter(({ kind, path }) => kind !== 'unlisted' || !folders.has(path))
  upload.items = [...kept, ...added]
}

/** Like `Map.groupBy`, which older browsers don't have. */
export function groupBy<T>(values: Iterable<T>, keyOf: (value: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const value of values) {
    const key = keyOf(value)
    if (!groups.has(key)) groups.set(key, [])
    groups.get(key)!.push(value)
  }
  return groups
}
