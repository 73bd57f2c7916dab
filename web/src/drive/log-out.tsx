/** The link to the account, and the button with which people log out. */
import { closeSession } from '../api/session'
import { report } from '../state/actions'
import { isBusy, reloadWithoutAsking } from '../state/leaving'
import { person } from '../state/person'
import { useStore } from '../state/store'
import { Icon } from '../ui/icons'

export async function logOut(): Promise<void> {
  if (isBusy() && !confirm('An upload is not finished. Log out anyway?')) return
  await closeSession().then(reloadWithoutAsking, report)
}

export function LogOut() {
  const { user } = useStore(person)
  return (
    <>
      <a className="btn icon tiny" href="#account" title="Account">
        <Icon name="key" />
        <span>Account</span>
      </a>
      {user !== '' && (
        <button
          type="button"
          className="btn icon tiny"
          title={`Log out ${user}`}
          onClick={() => void logOut()}
        >
          <Icon name="leave" />
          <span>Log out</span>
        </button>
      )}
    </>
  )
}
