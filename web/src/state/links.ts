/** State of the Share dialog and of the guest link dialog. */
import { LINK_DAYS } from '../../../src/base/link-lifetime'
import type { Entry } from '../api/drive'
import { changeLink, createLink, type Link, type LinkChange, type NewLink } from '../api/people'
import { report } from './actions'
import { Store } from './store'
import { showToast } from './toasts'

const DAY_MS = 86_400_000

/** A file or folder that can be shared. */
export type SharedItem = Entry | Pick<Entry, 'path' | 'kind'>

/** The item whose Share dialog is open. */
export const sharedItem = new Store<SharedItem | undefined>(undefined)

/** The link whose settings are shown, in the Share dialog if that is open, or else on their own. */
export const shownLink = new Store<Link | NewLink | undefined>(undefined)

/**
 * Creates a guest link to `path` with the default expiry, and shows its address and settings.
 *
 * @throws ApiError
 */
export async function shareLink(path: string): Promise<void> {
  shownLink.set(await createLink(path, LINK_DAYS * DAY_MS))
}

/** Saves a change to a guest link and updates its dialog. Errors are shown as a toast. */
export async function changeShownLink(link: Link, change: LinkChange): Promise<void> {
  try {
    const changed = await changeLink(link.id, change)
    shownLink.set({ ...link, ...changed })
    showToast('Link updated')
  } catch (error) {
    report(error)
  }
}
