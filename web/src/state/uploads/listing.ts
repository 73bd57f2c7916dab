/**
 * Lists the files that the user has dropped or picked. Unreadable items are included, so that they
 * can be reported.
 */
import { folderItem, itemOf, type UploadItem, unreadableItem } from './upload'

export interface Drop {
  readonly entries: readonly (FileSystemEntry | File)[]
  readonly handles: Promise<FileSystemHandle[]>
}

type WithHandle = DataTransferItem & { getAsFileSystemHandle?(): Promise<FileSystemHandle | null> }

/**
 * Extracts the entries and handles from a drop. Must be called during the `drop` event, because the
 * browser clears the data afterwards.
 */
export function dropOf(data: DataTransfer | null): Drop {
  const items: WithHandle[] = [...(data?.items ?? [])].filter(({ kind }) => kind === 'file')
  const entries = items.flatMap((item) => {
    const entry = item.webkitGetAsEntry()
    return (entry?.isDirectory ? entry : (item.getAsFile() ?? entry)) ?? []
  })
  const handles = Promise.all(items.map((item) => item.getAsFileSystemHandle?.().catch(() => null)))
  return { entries, handles: handles.then((all) => all.flatMap((handle) => handle ?? [])) }
}

/** Lists all dropped files and folders recursively, with each folder before its contents. */
export async function listDropped({ entries }: Drop): Promise<UploadItem[]> {
  const items: UploadItem[] = []
  for (const entry of entries) {
    if (entry instanceof File) items.push(itemOf(entry.name, entry))
    else await collect(entry, entry.name, items)
  }
  return items
}

/**
 * Appends an entry and its descendants to `items`. React Aria's own traversal isn't used because it
 * stops at the first unreadable entry and loses the rest.
 */
async function collect(entry: FileSystemEntry, path: string, items: UploadItem[]): Promise<void> {
  try {
    if (entry.isFile) {
      items.push(itemOf(path, await fileOf(entry as FileSystemFileEntry)))
      return
    }
    const children = await childrenOf(entry as FileSystemDirectoryEntry)
    items.push(folderItem(path))
    for (const child of children) await collect(child, `${path}/${child.name}`, items)
  } catch {
    items.push(unreadableItem(path, entry.isFile ? 'file' : 'unlisted'))
  }
}

function fileOf(entry: FileSystemFileEntry): Promise<File> {
  return new Promise((resolve, reject) => entry.file(resolve, reject))
}

async function childrenOf(folder: FileSystemDirectoryEntry): Promise<FileSystemEntry[]> {
  const reader = folder.createReader()
  const children: FileSystemEntry[] = []
  while (true) {
    const batch = await new Promise<FileSystemEntry[]>((resolve, reject) =>
      reader.readEntries(resolve, reject),
    )
    if (batch.length === 0) return children
    for (const child of batch) children.push(child)
  }
}

/**
 * Lists the files from a file picker, along with their parent folders. Pickers don't report empty
 * folders.
 */
export function listChosen(files: Iterable<File>): UploadItem[] {
  const items: UploadItem[] = []
  const folders = new Set<string>()
  for (const file of files) {
    const path = file.webkitRelativePath || file.name
    for (const { index } of path.matchAll(/\//g)) {
      const folder = path.slice(0, index)
      if (!folders.has(folder)) items.push(folderItem(folder))
      folders.add(folder)
    }
    items.push(itemOf(path, file))
  }
  return items
}
