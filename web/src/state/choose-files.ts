/** Uploads files that were dropped, pasted or chosen. */
import { plural } from '../ui/format'
import { guardLeaving } from './leaving'
import { startUpload } from './transfers'
import { dropOf, listChosen, listDropped } from './uploads/listing'
import { groupBy, type UploadItem } from './uploads/upload'

/** More loose files than this are one line in the list of transfers. */
const SINGLE_MAX = 5

// React Aria's events have neither the entries nor the handles of a drop, so this listener runs before it.
let lastDrop = dropOf(null)
addEventListener('drop', ({ dataTransfer }) => (lastDrop = dropOf(dataTransfer)), { capture: true })

/** Uploads the files of the drop that has just happened. */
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

/** Uploads chosen files. Files of a chosen folder keep their paths in this folder. */
export function uploadFiles(chosen: Iterable<File>, folder: string): void {
  uploadItems(listChosen(chosen), folder, [])
}

/** Starts one upload for each folder at the top, and others for the loose files. */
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
