/**
 * Opens dropped files again, through the handles of the File System Access API. Handles don't reach every file:
 * Chromium refuses names like `Who pays?.txt`. So they are never used to list a folder.
 */
import { attachFiles, itemOf, type Upload, type UploadItem } from './upload'

/** The parts of the API that TypeScript doesn't know. */
interface PermittedHandle extends FileSystemHandle {
  queryPermission(): Promise<PermissionState>
  requestPermission(): Promise<PermissionState>
}

/** @param options.asks shows the browser's question if needed. That works only after a click */
export async function mayReopen({ handles }: Upload, { asks }: { asks: boolean }) {
  for (const handle of handles as readonly PermittedHandle[]) {
    const state = asks ? handle.requestPermission() : handle.queryPermission()
    if ((await state.catch(() => 'denied')) !== 'granted') return false
  }
  return true
}

/** Gives these items their files, as far as the handles reach them. */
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
