/**
 * Client-side routing. The current page and folder are stored in the URL fragment, so that the back
 * button and bookmarks work without the browser sending the path to the server.
 */
import { joinPath, namesOf, parentOf } from '../api/drive'
import { Store } from './store'

/**
 * A page of the drive view. `files` shows a folder, `history` an earlier state of a folder,
 * `account` the user's account, and `devices` the connected devices. The other pages list entries
 * from across the drive.
 */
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
  // The fragment may hold something other than a folder, such as a login code.
  if (!address.startsWith('#/')) return '/'
  try {
    return `/${namesOf(decodeURIComponent(address.slice(1))).join('/')}`
  } catch {
    return '/'
  }
}

/**
 * Returns the settings page in the URL, such as `nodes`, or undefined if the URL isn't in the
 * settings.
 */
function systemPageInAddress(): string | undefined {
  return /^#system\b\/?(.*)$/.exec(location.hash)?.[1]
}

export const systemPage = new Store(systemPageInAddress())
export const place = new Store(folderInAddress())
export const page = new Store(pageInAddress())

addEventListener('hashchange', () => {
  systemPage.set(systemPageInAddress())
  // Leave the drive's page and folder unchanged, so that the user returns to them from the
  // settings.
  if (systemPage.value !== undefined) return
  const next = pageInAddress()
  page.set(next)
  // Remember the current folder while showing a page that has no folder.
  if (next === 'files' || next === 'history') place.set(folderInAddress())
})

/** Returns the URL fragment of a folder's history page. */
export function historyOf(folder: string): string {
  return addressOf(folder).replace('#', '#history')
}

/** Returns the URL fragment that opens a folder, such as `#/Photos/2025`. */
export function addressOf(folder: string): string {
  return `#/${namesOf(folder).map(encodeURIComponent).join('/')}`
}

/** Navigates to a folder. */
export function openFolder(folder: string): void {
  location.hash = addressOf(folder)
}

/** Changes the current folder's path after a move, without adding to the browser's history. */
export function replacePlace(folder: string): void {
  if (folder === place.value) return
  const addressFor = { files: addressOf, history: historyOf }[page.value as string]
  if (addressFor && systemPage.value === undefined)
    history.replaceState(history.state, '', addressFor(folder))
  place.set(folder)
}

/** Returns a path's ancestors followed by the path itself, starting with `/`. */
export function pathWithAncestors(path: string): string[] {
  const folders = ['/']
  for (const name of namesOf(path)) folders.push(joinPath(folders.at(-1)!, name))
  return folders
}

/** Returns whether any of the `inner` paths is at or below one of the `outer` paths. */
export function includesAny(outer: readonly string[], inner: Iterable<string>): boolean {
  const all = new Set(outer)
  return [...inner].some((path) => pathWithAncestors(path).some((above) => all.has(above)))
}

/** Leaves out the paths that are inside another one of them, as search results can be. */
export function outermost(paths: readonly string[]): string[] {
  const all = new Set(paths)
  return paths.filter((path) => !pathWithAncestors(parentOf(path)).some((above) => all.has(above)))
}
