/** Uploads files that were dropped, pasted or chosen. */
import { plural } from '../ui/format'
import { guardLeaving } from './leaving'
import { startUpload } from './transfers'
import { dropOf, listChosen, listDropped } from './uploads/listing'
import { groupBy, type UploadItem } from './uploads/upload'

/**
 * Maximum number of individual files that get their own rows in the transfer panel. Above this,
 * they share one row.
 */
const SINGLE_MAX = 5

// React Aria's drop events expose neither file system entries nor handles, so capture them first.
let lastDrop = dropOf(null)
addEventListener('drop', ({ dataTransfer }) => (lastDrop = dropOf(dataTransfer)), { capture: true })

/** Uploads the files from the most recent drop into `folder`. */
export async function uploadDropped(folder: string): Promise<void> {
  const drop = lastDrop
  lastDrop = dropOf(null)
  const unguard = guardLeaving(() => true)
  try {
    uploadItems(await listDropped(drop), folder, await drop.handles)
  } finally {
    unguard()
  }
}

/**
 * Uploads files from a file picker or the clipboard. Files from a picked folder keep their relative
 * paths.
 */
export function uploadFiles(chosen: Iterable<File>, folder: string): void {
  uploadItems(listChosen(chosen), folder, [])
}

/** Starts one upload for each top-level folder, and separate uploads for the individual files. */
function uploadItems(all: UploadItem[], folder: string, allHandles: FileSystemHandle[]): void {
  const start = (name: string, items: UploadItem[], { isFolder = false } = {}) => {
    const tops = new Set(items.map(({ path }) => path.split('/')[0]))
    const handles = allHandles.filter((handle) => tops.has(handle.name))
    startUpload({ name, isFolder, folder, items, handles })
  }
  const isLoose = ({ kind, path }: UploadItem) => kind === 'file' && !path.includes('/')
  const inFolders = all.filter((item) => !isLoose(item))
  for (const [name, items] of groupBy(inFolders, ({ path }) => path.split('/')[0]!)) {
    start(name, items, { isFolder: true })
  }
  const loose = all.filter(isLoose)
  if (loose.length > SINGLE_MAX) start(plural(loose.length, 'file'), loose)
  else for (const item of loose) start(item.path, [item])
}
