/** The login page, and the page shown when the node is unreachable. */
import { type FormEvent, useEffect, useState } from 'react'
import { canUsePasskeys, openWithPasskey, PasskeyError } from '../api/passkeys'
import { ApiError } from '../api/rpc'
import { openWithPassword, readOpenIdProvider } from '../api/session'
import { loadCommandForm, useIsDevice } from '../state/commands'
import { isBusy as isUploading } from '../state/leaving'
import { useQuery } from '../state/use-query'
import { Command } from '../ui/command'
import { Mark } from '../ui/mark'

interface LoginProps {
  /**
   * The user whose session ended while the page was open. An empty string means the node's owner.
   */
  endedFor?: string
  onLogin(): Promise<void>
}

/** Renders the login page of a node or of a device. */
export function Login(props: LoginProps) {
  const [isKnown, setKnown] = useState(props.endedFor !== undefined)
  useEffect(() => void loadCommandForm().then(() => setKnown(true)), [])
  const isDevice = useIsDevice()
  if (!isKnown) return null
  return isDevice ? <DeviceLogin {...props} /> : <LoginForm {...props} />
}

/** Explains how to log in on a device, which accepts only its own login links. */
function DeviceLogin({ endedFor }: LoginProps) {
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>Log in to the drive</h1>
      <EndedNote endedFor={endedFor} />
      <p>To log in, run this on this computer:</p>
      <Command words="web" />
    </main>
  )
}

function EndedNote({ endedFor }: { endedFor: string | undefined }) {
  if (endedFor === undefined) return null
  return (
    <p role="status">
      Your session has ended.
      {isUploading() && ' Your uploads will resume when you log in again.'}
    </p>
  )
}

/** Renders the login form, with password, passkey and OpenID options. */
function LoginForm({ endedFor, onLogin }: LoginProps) {
  const [error, setError] = useState<string>()
  const [isBusy, setBusy] = useState(false)
  const other = useQuery(readOpenIdProvider, '')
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
    void logIn(open, 'Incorrect name or password.')
  }
  const withPasskey = () =>
    logIn(openWithPasskey, 'This passkey wasn’t recognized. Log in with your password instead.')
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>Log in to the drive</h1>
      <EndedNote endedFor={endedFor} />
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
            Log in with {other.value}
          </a>
        )}
      </form>
      <p className="muted small">Forgot your password? Ask an administrator to reset it.</p>
      {!endedFor && (
        <details className="for-owner small" open={endedFor === ''}>
          <summary>Is this your own drive?</summary>
          <p className="muted">To log in without a password, run this on the drive’s machine:</p>
          <Command words="web" />
          <p className="muted">
            Behind a reverse proxy, you must set api.public_url for logins to work.
          </p>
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
    return `This drive doesn’t accept logins at ${location.origin}. Contact its owner.`
  if (code === 'unavailable') return 'The drive can’t reach its other machines. Try again later.'
  return 'The drive is not responding.'
}

/** Renders the page shown when the node is not responding or, with `isCutOff`, has no quorum. */
export function Unreachable({ isCutOff = false }) {
  useEffect(() => void loadCommandForm(), [])
  const why = useIsDevice()
    ? 'This computer may be offline, or the drive may be stopped.'
    : 'It may be stopped or still starting.'
  return (
    <main className="center">
      <Mark state="away" />
      <h1>
        {isCutOff ? 'The drive can’t reach its other machines.' : 'The drive is not responding.'}
      </h1>
      <p>
        {isCutOff ? 'It can’t verify your access until they are back online.' : why} Nothing is
        lost.
      </p>
      <button type="button" className="btn line" onClick={() => location.reload()}>
        Try again
      </button>
    </main>
  )
}

/** Shown in place of the login at a web address that serves only share links. */
export function LinksOnly() {
  return (
    <main className="center">
      <Mark state="whole" />
      <h1>This address only opens share links.</h1>
      <p>If somebody has sent you a link, check that you copied all of it.</p>
    </main>
  )
}
