/**
 * State of the guest link dialog. A link is created with one click, and its settings can be changed
 * afterwards.
 */
import { LINK_DAYS } from '../../../src/base/link-lifetime'
import { changeLink, createLink, type Link, type LinkChange, type NewLink } from '../api/people'
import { report } from './actions'
import { Store } from './store'
import { showToast } from './toasts'

const DAY_MS = 86_400_000

export const shownLink = new Store<Link | NewLink | undefined>(undefined)

/** Creates a guest link to `path` with the default expiry, and opens its dialog. */
export async function shareLink(path: string): Promise<void> {
  try {
    shownLink.set(await createLink(path, LINK_DAYS * DAY_MS))
  } catch (error) {
    report(error)
  }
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
