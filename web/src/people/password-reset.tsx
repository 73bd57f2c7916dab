/** The button with which an admin resets a person's password. */
import { useState } from 'react'
import { listCredentialsOf, setUser, type User, type UserCredential } from '../api/people'
import { report } from '../state/actions'
import { displayNameOf, person } from '../state/person'
import { MessageBox } from '../ui/message-box'
import type { NewLogin } from './invitation'

/**
 * Generates a new password. That revokes another person's tokens, devices, links and S3 keys, so it
 * first lists them and lets the admin keep them.
 */
export function PasswordReset({ user, onLogin }: { user: User; onLogin(login: NewLogin): void }) {
  const { name, displayName } = user
  const title = `Reset ${displayNameOf(user)}’s password`
  const [tokens, setTokens] = useState<UserCredential[]>([])
  const reset = async (keepTokens: boolean) => {
    const answer = await setUser({ name, newPassword: true, keepTokens })
    setTokens([])
    onLogin({ ...answer, name, displayName })
  }
  const start = async () => {
    const found = name === person.value.user ? [] : await listCredentialsOf(name)
    if (found.length === 0) await reset(false)
    else setTokens(found)
  }
  return (
    <>
      <button type="button" className="btn tiny line" onClick={() => start().catch(report)}>
        New password
      </button>
      <MessageBox title={title} isOpen={tokens.length > 0} onClose={() => setTokens([])}>
        <div className="ask-first">
          <h2>{title}?</h2>
          <p className="muted">
            These will be revoked, because someone who knew the old password may have obtained them:
          </p>
          <ul>
            {tokens.map(({ id, kind, name }) => (
              <li key={id}>
                {kind} {name}
              </li>
            ))}
          </ul>
          <div className="choices">
            <button type="button" className="btn main" onClick={() => reset(false).catch(report)}>
              Reset and revoke them
            </button>
            <button type="button" className="btn line" onClick={() => reset(true).catch(report)}>
              Reset and keep them
            </button>
          </div>
        </div>
      </MessageBox>
    </>
  )
}
