/** The account link and the logout button in the sidebar. */
import { closeSession } from '../api/session'
import { nameOf, report } from '../state/actions'
import { drafts, removeDrafts } from '../state/drafts'
import { isBusy, reloadWithoutAsking } from '../state/leaving'
import { person, useIsOwner } from '../state/person'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'

/**
 * Logs out, deletes unsaved text and reloads the page. Asks for confirmation first if that loses
 * text or interrupts an upload.
 */
export async function logOut(): Promise<void> {
  if (isBusy() && !confirm('An upload, move or copy is still in progress. Log out anyway?')) return
  const names = drafts.value.map(({ path }) => `“${nameOf(path)}”`).join(', ')
  if (names && !confirm(`Your unsaved changes to ${names} will be lost. Log out anyway?`)) return
  await closeSession().then(() => {
    removeDrafts()
    reloadWithoutAsking()
  }, report)
}

/** Renders a link to the account page and, for everyone except the owner, a logout button. */
export function LogOut() {
  const { user, displayName } = useStore(person)
  const isOwner = useIsOwner()
  return (
    <>
      <a className="btn icon tiny" href="#account" title="Account">
        <Icon name="key" />
        <span>Account</span>
      </a>
      {!isOwner && (
        <button
          type="button"
          className="btn icon tiny"
          title={`Log out ${displayName || user}`.trim()}
          onClick={() => void logOut()}
        >
          <Icon name="leave" />
          <span>Log out</span>
        </button>
      )}
    </>
  )
}
