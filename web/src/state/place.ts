/**
 * The folder that is shown. Its path is in the fragment of the address. So the back button and bookmarks
 * work, and the browser doesn't send the path.
 */
import { joinPath, namesOf } from '../api/drive'
import { Store } from './store'

/** `files` shows a folder, `history` a folder as it was, `account` the person, `devices` the computers, and the others entries of the whole drive. */
export type Page =
  | 'files'
  | 'recent'
  | 'starred'
  | 'history'
  | 'links'
  | 'trash'
  | 'account'
  | 'devices'
  | 'conflicts'

function pageInAddress(): Page {
  const [, name] =
    /^#(recent|starred|history|links|trash|account|devices|conflicts)\b/.exec(location.hash) ?? []
  return (name as Page | undefined) ?? 'files'
}

function folderInAddress(): string {
  const address = location.hash.replace(/^#history/, '#')
  // The address may have a login in place of a folder.
  if (!address.startsWith('#/')) return '/'
  try {
    return `/${namesOf(decodeURIComponent(address.slice(1))).join('/')}`
  } catch {
    return '/'
  }
}

/** The page of the system that the address names, for example `nodes`. Undefined in the drive. */
function systemPageInAddress(): string | undefined {
  return /^#system\b\/?(.*)$/.exec(location.hash)?.[1]
}

export const systemPage = new Store(systemPageInAddress())
export const place = new Store(folderInAddress())
export const page = new Store(pageInAddress())

addEventListener('hashchange', () => {
  systemPage.set(systemPageInAddress())
  // The drive stays as it was, for the way back.
  if (systemPage.value !== undefined) return
  const next = pageInAddress()
  page.set(next)
  // The folder stays the same while a page without one is shown.
  if (next === 'files' || next === 'history') place.set(folderInAddress())
})

/** The address of the folder's history. */
export function historyOf(folder: string): string {
  return addressOf(folder).replace('#', '#history')
}

export function addressOf(folder: string): string {
  return `#/${namesOf(folder).map(encodeURIComponent).join('/')}`
}

export function openFolder(folder: string): void {
  location.hash = addressOf(folder)
}

/** The folders above a path with itself, from the top. */
export function foldersAbove(path: string): string[] {
  const folders = ['/']
  for (const name of namesOf(path)) folders.push(joinPath(folders.at(-1)!, name))
  return folders
}
