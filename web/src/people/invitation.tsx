/** The dialog that shows a generated password, for the admin to pass on. */
import { useState } from 'react'
import { listTokensOf, revokeTokensOf } from '../api/account'
import type { Address } from '../api/people'
import { report } from '../state/actions'
import { displayNameOf } from '../state/person'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { CopyableText } from '../ui/copied-text'
import { AddressNote, ForOthers } from '../ui/for-others'
import { MessageBox } from '../ui/message-box'

/** A password that the node generated, along with its login details. It is shown only once. */
export interface NewLogin {
  name: string
  displayName: string
  password: string
  address: Address
}

/** Shows a person's login details in a dialog, if there are any. */
export function Invitation({ login, onClose }: { login: NewLogin | undefined; onClose(): void }) {
  return (
    <MessageBox title="New password" isOpen={login !== undefined} onClose={onClose}>
      {login && <NewPassword login={login} />}
    </MessageBox>
  )
}

/**
 * Offers to revoke a user's tokens after a password reset, because someone who knew the old
 * password may have created one.
 */
function OldTokens({ name, who }: { name: string; who: string }) {
  const { value: tokens = [], read } = useQuery((signal) => listTokensOf(name, { signal }), name)
  if (tokens.length === 0) return null
  const end = () =>
    revokeTokensOf(name).then(() => {
      showToast(`Revoked ${who}’s tokens and links`)
      read()
    }, report)
  return (
    <p className="small">
      {who}’s tokens and links are still valid ({tokens.length}).{' '}
      <button type="button" className="link" onClick={end}>
        Revoke them
      </button>
    </p>
  )
}

function NewPassword({ login }: { login: NewLogin }) {
  const { name, password, address: first } = login
  const who = displayNameOf(login)
  const [address, setAddress] = useState(first)
  const { origin } = address
  return (
    <ForOthers address={address} code={{ text: origin, caption: 'Scan to open on a phone' }}>
      <div className="link-box">
        <h2>Send this to {who}</h2>
        <CopyableText
          name="invitation"
          text={`Open ${origin} and log in as ${name} with the password ${password}`}
        />
        <dl className="kv">
          <dt>Address</dt>
          <dd>{origin}</dd>
          <dt>Name</dt>
          <dd>{name}</dd>
          <dt>Password</dt>
          <dd>
            <b>{password}</b>
          </dd>
        </dl>
        <p className="muted small">This password won’t be shown again.</p>
        <OldTokens name={name} who={who} />
        <AddressNote address={address} onChange={setAddress} />
      </div>
    </ForOthers>
  )
}
