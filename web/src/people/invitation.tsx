/** The dialog that shows a generated password, for the admin to pass on. */
import { useState } from 'react'
import type { Address } from '../api/people'
import { displayNameOf } from '../state/person'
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
        <AddressNote address={address} onChange={setAddress} />
      </div>
    </ForOthers>
  )
}
