/**
 * Reopens dropped files through File System Access API handles. Handles can't reach every file,
 * because Chromium rejects names like `Who pays?.txt`, so they are never used to list a folder.
 */
import { attachFiles, itemOf, type Upload, type UploadItem } from './upload'

/** Permission methods of the File System Access API that TypeScript's DOM types don't include. */
interface PermittedHandle extends FileSystemHandle {
  queryPermission(): Promise<PermissionState>
  requestPermission(): Promise<PermissionState>
}

/**
 * Checks whether the page has permission to read all of an upload's file system handles.
 *
 * @param options.asks shows the browser's permission prompt if necessary, which works only after a
 *   click
 */
export async function mayReopen({ handles }: Upload, { asks }: { asks: boolean }) {
  for (const handle of handles as readonly PermittedHandle[]) {
    const state = asks ? handle.requestPermission() : handle.queryPermission()
    if ((await state.catch(() => 'denied')) !== 'granted') return false
  }
  return true
}

/** Reattaches files to the `lost` items, wherever the upload's handles can still reach them. */
export async function reopen({ handles, items }: Upload, lost: readonly UploadItem[]) {
  const found: UploadItem[] = []
  for (const path of new Set(lost.map((item) => item.path))) {
    const [top, ...names] = path.split('/')
    for (const handle of handles.filter(({ name }) => name === top)) {
      const file = await fileAt(handle, names).catch(() => undefined)
      if (file !== undefined) found.push(itemOf(path, file))
    }
  }
  attachFiles(items, found, { isSameSource: true })
}

async function fileAt(handle: FileSystemHandle, [name, ...rest]: string[]): Promise<File> {
  if (name === undefined) return (handle as FileSystemFileHandle).getFile()
  const folder = handle as FileSystemDirectoryHandle
  const next = rest.length === 0 ? folder.getFileHandle(name) : folder.getDirectoryHandle(name)
  return fileAt(await next, rest)
}
