/** The account page. */
import { type ComponentProps, type FormEvent, type ReactNode, useState } from 'react'
import {
  type AccountFacts,
  changePassword,
  listTokensOf,
  removePasskey,
  removeToken,
  revokeSession,
  showAccount,
  type Token,
} from '../api/account'
import { addPasskey, canUsePasskeys, PasskeyError } from '../api/passkeys'
import { ApiError } from '../api/rpc'
import { logOut } from '../drive/log-out'
import { SuspendedPaths } from '../people/suspended-paths'
import { report } from '../state/actions'
import { useIsDevice } from '../state/commands'
import { person } from '../state/person'
import { useStore } from '../state/store'
import { showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { formatExactTime, formatTime } from '../ui/format'
import { Icon } from '../ui/icons'
import { CreateOwnerAccount } from './owner-account'

/** Renders the account page. */
export function Account() {
  const isDevice = useIsDevice()
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>Account</h1>
        </div>
      </header>
      <div className="scroll">
        <div className="account">{isDevice ? <DeviceAccount /> : <OwnAccount />}</div>
      </div>
    </>
  )
}

/** Describes the permissions of the device that serves the app. A device has no account to manage. */
function DeviceAccount() {
  const { user, displayName, role, paths } = useStore(person)
  return (
    <>
      <p className="muted">
        You are logged in as <b>this device</b>
        {user && `, which belongs to ${displayName || user}`}.
      </p>
      <section aria-label="Permissions">
        <h2>Permissions</h2>
        <p>
          {rightsOf({ share: '', role, paths: [...paths], isBroken: false, forMetrics: false })}
        </p>
        <p className="muted">
          To manage passwords, people or the drive itself, log in on one of the drive’s machines.
        </p>
      </section>
    </>
  )
}

/** Lets the logged-in user manage their password, passkeys, sessions and tokens. */
function OwnAccount() {
  const { user, displayName } = useStore(person)
  const { value, error, read } = useQuery(
    (signal) => Promise.all([showAccount({ signal }), listTokensOf(user, { signal })]),
    user,
  )
  const after = (change: Promise<unknown>, toast: string) =>
    void change.then(
      () => {
        showToast(toast)
        read()
      },
      (thrown) => (thrown instanceof PasskeyError ? showToast(thrown.message) : report(thrown)),
    )
  const [account, tokens = []] = value ?? []
  return (
    <>
      <p className="muted">
        You are logged in as <b>{displayName || user || 'the owner of this drive'}</b>
        {displayName && ` (${user})`}.
      </p>
      {error && <p className="warn">{error}</p>}
      {user === '' && (
        <section aria-label="Your account">
          <h2>Log in from other browsers</h2>
          <p className="muted">
            The owner has no password. Create an account to log in without running a command.
          </p>
          <CreateOwnerAccount />
        </section>
      )}
      {account?.hasPassword && <Password user={user} tokens={tokens.length} onChanged={read} />}
      {account && user !== '' && <Passkeys user={user} account={account} after={after} />}
      {account && <Logins account={account} after={after} />}
      {account && <Tokens tokens={tokens} after={after} />}
    </>
  )
}

/** Waits for a change to complete, then shows the toast and reloads the page's data. */
type After = (change: Promise<unknown>, toast: string) => void

function Password({
  user,
  tokens,
  onChanged,
}: {
  user: string
  tokens: number
  onChanged(): void
}) {
  const [problem, setProblem] = useState('')
  const [isBusy, setBusy] = useState(false)
  const submit = async (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const form = event.currentTarget
    const fields = new FormData(form)
    const newPassword = `${fields.get('new')}`
    if (newPassword !== fields.get('again')) return setProblem('The new passwords don’t match.')
    setProblem('')
    setBusy(true)
    try {
      await changePassword({
        oldPassword: `${fields.get('old')}`,
        newPassword,
        endTokens: fields.has('end'),
      })
      form.reset()
      showToast('Password changed')
      onChanged()
    } catch (thrown) {
      const known = thrown instanceof ApiError ? PROBLEMS[thrown.code] : undefined
      if (known === undefined) report(thrown)
      else setProblem(known)
    } finally {
      setBusy(false)
    }
  }
  return (
    <section aria-label="Password">
      <h2>Password</h2>
      <p className="muted">
        Changing your password logs out your other sessions and removes your passkeys.
      </p>
      <form onSubmit={submit}>
        {/* Password managers need a user name field. */}
        <input hidden readOnly autoComplete="username" value={user} />
        <label>
          <span className="caption">Old password</span>
          <input name="old" type="password" autoComplete="current-password" required />
        </label>
        <label>
          <span className="caption">New password, at least 8 characters</span>
          <input
            name="new"
            type="password"
            autoComplete="new-password"
            minLength={8}
            maxLength={256}
            required
          />
        </label>
        <label>
          <span className="caption">Confirm new password</span>
          <input name="again" type="password" autoComplete="new-password" required />
        </label>
        {tokens > 0 && (
          <label className="choice">
            <input name="end" type="checkbox" />
            Also revoke my tokens and links. Do this if someone else knew your old password.
          </label>
        )}
        {problem && (
          <p className="warn" role="alert">
            {problem}
          </p>
        )}
        <button type="submit" className="btn main" disabled={isBusy}>
          Change password
        </button>
      </form>
    </section>
  )
}

const PROBLEMS: Record<string, string> = {
  permission_denied: 'The old password is incorrect.',
  resource_exhausted: 'Too many attempts. Wait a minute, then try again.',
}

function Passkeys({ user, account, after }: { user: string; account: AccountFacts; after: After }) {
  return (
    <section aria-label="Passkeys">
      <h2>Passkeys</h2>
      <p className="muted">
        A passkey lets you log in with your fingerprint, face or PIN.
        {!canUsePasskeys &&
          ' To add one, open the drive over HTTPS using its host name, not its IP address.'}
      </p>
      <ul className="two-lines">
        {account.passkeys.map(({ id, name, createdAtMs }) => (
          <Line
            key={id.join()}
            icon="key"
            name={name}
            timeMs={createdAtMs}
            action="Remove"
            onAction={() => after(removePasskey(id), 'Passkey removed')}
          >
            Added: {formatTime(createdAtMs)}
          </Line>
        ))}
      </ul>
      {canUsePasskeys && (
        <button
          type="button"
          className="btn line"
          onClick={() => after(addPasskey(user), 'Passkey added. You can now use it to log in')}
        >
          Add a passkey
        </button>
      )}
    </section>
  )
}

function Logins({ account, after }: { account: AccountFacts; after: After }) {
  return (
    <section aria-label="Sessions">
      <h2>Sessions</h2>
      <ul className="two-lines">
        {account.logins.map(({ id, name, from, nodeName, createdAtMs, isCurrent }) => (
          <Line
            key={id}
            icon="laptop"
            name={isCurrent ? `${name} (this browser)` : name}
            timeMs={createdAtMs}
            action={isCurrent ? 'Log out' : 'Revoke'}
            onAction={() =>
              isCurrent ? void logOut() : after(revokeSession(id), 'Session revoked')
            }
          >
            {formatTime(createdAtMs)}, from {from}, via {nodeName}
          </Line>
        ))}
      </ul>
    </section>
  )
}

function Tokens({ tokens, after }: { tokens: readonly Token[]; after: After }) {
  const [nowMs] = useState(Date.now)
  return (
    <section aria-label="Tokens and links">
      <h2>Tokens and links</h2>
      {tokens.length === 0 && <p className="muted">You have no API tokens or guest links.</p>}
      <ul className="two-lines">
        {tokens.map((token) => {
          const { id, label, share, paths, createdAtMs } = token
          const kind = share === '' ? 'token' : 'link'
          return (
            <Line
              key={id}
              icon={share === '' ? 'code' : 'share'}
              name={label || (share === '' ? `Token ${id}` : `Link to ${paths[0]}`)}
              timeMs={createdAtMs}
              action="Revoke"
              onAction={() => after(removeToken(id), `The ${kind} was revoked`)}
            >
              {rightsOf(token)}. Created: {formatTime(createdAtMs)}. {endOf(token, nowMs)}
              {share === '' && <SuspendedPaths paths={token.suspendedPaths} />}
            </Line>
          )
        })}
      </ul>
    </section>
  )
}

function rightsOf({
  share,
  role,
  paths,
  isBroken,
  forMetrics,
}: Pick<Token, 'share' | 'role' | 'paths' | 'isBroken' | 'forMetrics'>): string {
  if (forMetrics) return 'Reads only the metrics'
  if (isBroken) return 'This link doesn’t work; see Links'
  if (share !== '') return share === 'drop' ? 'Guests can upload' : 'Guests can view'
  if (paths.length === 0) return 'No access'
  if (role === 'admin') return 'Full admin access'
  return `${role === 'reader' ? 'Viewer' : 'Editor'} of ${paths.includes('/') ? 'everything' : paths.join(', ')}`
}

function endOf({ expiresAtMs }: Token, nowMs: number): string {
  if (expiresAtMs === 0) return 'Never expires.'
  return expiresAtMs <= nowMs ? 'Expired.' : `Expires ${formatExactTime(expiresAtMs)}.`
}

interface LineProps {
  icon: ComponentProps<typeof Icon>['name']
  name: string
  timeMs: number
  /** Label of the action button. */
  action: string
  onAction(): void
  children: ReactNode
}

function Line({ icon, name, timeMs, action, onAction, children }: LineProps) {
  return (
    <li>
      <Icon name={icon} />
      <span className="grow">
        <span className="cut what">{name}</span>
        <span className="caption" title={formatExactTime(timeMs)}>
          {children}
        </span>
      </span>
      <button
        type="button"
        className="btn tiny line"
        aria-label={`${action} ${name}`}
        onClick={onAction}
      >
        {action}
      </button>
    </li>
  )
}
