/** The login page, and the page shown when the node is unreachable. */
import { type FormEvent, useEffect, useState } from 'react'
import { canUsePasskeys, openWithPasskey, PasskeyError } from '../api/passkeys'
import { ApiError } from '../api/rpc'
import { openWithPassword, otherLogin } from '../api/session'
import { learnCommandForm } from '../state/commands'
import { isBusy as isUploading } from '../state/leaving'
import { useAnswer } from '../state/use-answer'
import { Command } from '../ui/command'
import { Mark } from '../ui/mark'

interface LoginProps {
  /**
   * The user whose session ended while the page was open. An empty string means the node's owner.
   */
  endedFor?: string
  onLogin(): Promise<void>
}

/** Renders the login form, with password, passkey and OpenID options. */
export function Login({ endedFor, onLogin }: LoginProps) {
  const [error, setError] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const other = useAnswer(otherLogin, '')
  useEffect(() => void learnCommandForm(), [])
  const logIn = async (open: () => Promise<void>, whenWrong: string) => {
    setBusy(true)
    try {
      await open()
      await onLogin()
    } catch (thrown) {
      setError(loginError(thrown, whenWrong))
      setBusy(false)
    }
  }
  const withPassword = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const fields = new FormData(event.currentTarget)
    const open = () => openWithPassword(`${fields.get('user')}`, `${fields.get('password')}`)
    void logIn(open, 'The name or the password is wrong.')
  }
  const withPasskey = () =>
    logIn(openWithPasskey, 'This passkey does not work here. Log in with the password.')
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>Log in to the drive</h1>
      {endedFor !== undefined && (
        <p role="status">
          Your login has ended.{isUploading() && ' Your uploads continue when you log in again.'}
        </p>
      )}
      <form className="form" onSubmit={withPassword}>
        <label>
          Name
          <input
            name="user"
            defaultValue={endedFor}
            autoComplete="username"
            autoCapitalize="none"
            required
          />
        </label>
        <label>
          Password
          <input name="password" type="password" autoComplete="current-password" required />
        </label>
        {error !== undefined && (
          <p className="bad" role="alert">
            {error}
          </p>
        )}
        <button type="submit" className="btn main" disabled={isBusy}>
          Log in
        </button>
        {canUsePasskeys && (
          <button type="button" className="btn line" disabled={isBusy} onClick={withPasskey}>
            Use a passkey
          </button>
        )}
        {other.value && (
          <a className="btn line" href="/v1/openid/login">
            Log in at {other.value}
          </a>
        )}
      </form>
      <p className="muted small">Forgot your password? An administrator can give you a new one.</p>
      {!endedFor && (
        <details className="for-owner small" open={endedFor === ''}>
          <summary>Is this your own drive?</summary>
          <p className="muted">On its machine, this command opens it without a password:</p>
          <Command words="web" />
          <p className="muted">Behind a reverse proxy, logins need the setting api.public_url.</p>
        </details>
      )}
      {location.protocol === 'https:' && (
        <a className="link small" href="#trust">
          Seeing a security warning?
        </a>
      )}
    </main>
  )
}

/**
 * Returns the message to show for a failed login. `whenWrong` is the message for incorrect
 * credentials.
 */
export function loginError(thrown: unknown, whenWrong: string): string {
  const code = thrown instanceof ApiError ? thrown.code : ''
  if (code === 'unauthenticated') return whenWrong
  if (thrown instanceof PasskeyError) return thrown.message
  if (code === 'resource_exhausted') return 'Too many attempts. Wait a minute, then try again.'
  // The node doesn't recognize this page's origin.
  if (code === 'permission_denied')
    return `This drive refuses logins at ${location.origin}. Tell its owner.`
  if (code === 'unavailable')
    return 'This node is cut off from the other machines. Try again later.'
  return 'The node does not answer.'
}

/** Renders the page shown when the node is not responding or, with `isCutOff`, has no quorum. */
export function Away({ isCutOff = false }) {
  return (
    <main className="center">
      <Mark state="away" />
      <h1>
        {isCutOff ? 'This node is cut off from the other machines.' : 'This node does not answer.'}
      </h1>
      <p>
        {isCutOff
          ? 'It can’t check your access until they are back.'
          : 'It was stopped, or is starting.'}{' '}
        Nothing is lost.
      </p>
      <button type="button" className="btn line" onClick={() => location.reload()}>
        Try again
      </button>
    </main>
  )
}
