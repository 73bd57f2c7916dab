/** The link that is shown in a dialog. It is created with one click, and then its settings can be changed. */
import { LINK_DAYS } from '../../../src/base/link-lifetime'
import { changeLink, createLink, type Link, type LinkChange, type NewLink } from '../api/people'
import { report } from './actions'
import { Store } from './store'
import { showToast } from './toasts'

const DAY_MS = 86_400_000

export const shownLink = new Store<Link | NewLink | undefined>(undefined)

export async function shareLink(path: string): Promise<void> {
  try {
    shownLink.set(await createLink(path, LINK_DAYS * DAY_MS))
  } catch (error) {
    report(error)
  }
}

export async function changeShownLink(link: Link, change: LinkChange): Promise<void> {
  try {
    const changed = await changeLink(link.id, change)
    shownLink.set({ ...link, ...changed })
    showToast('The link is changed')
  } catch (error) {
    report(error)
  }
}
