/** The people who may use the drive, with their roles and folders. Only for admins. */
import { type FormEvent, type ReactNode, useState } from 'react'
import { endTokensOf, listTokensOf } from '../api/account'
import {
  type Address,
  listUsers,
  ROLES,
  type Role,
  removeUser,
  setUser,
  type User,
  type UserChange,
} from '../api/people'
import { listQuotas, type Quota } from '../api/quotas'
import { report } from '../state/actions'
import { showToast } from '../state/toasts'
import { useAnswer } from '../state/use-answer'
import { CopiedText } from '../ui/copied-text'
import { foldersIn } from '../ui/folder-list'
import { AddressNote, ForOthers } from '../ui/for-others'
import { formatBytes } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { SizeLimit } from '../ui/size-limit'

const ROLE_NAMES: Record<Role, string> = {
  reader: 'reads files',
  writer: 'reads and changes files',
  admin: 'also manages people and nodes',
}

/** A password that the node has chosen. It is shown once. */
interface Chosen {
  name: string
  password: string
  address: Address
}

export function People() {
  const { value: users, error, read } = useAnswer((signal) => listUsers({ signal }), '')
  const quotas = useAnswer((signal) => listQuotas({ signal }), '')
  const [chosen, setChosen] = useState<Chosen>()
  const change = async (wanted: UserChange) => {
    try {
      const { password, address } = await setUser(wanted)
      if (password !== '') setChosen({ name: wanted.name, password, address })
      else showToast('Saved')
      read()
      return true
    } catch (thrown) {
      report(thrown)
      return false
    }
  }
  return (
    <>
      <header className="top">
        <div className="crumbs">
          <h1>People</h1>
        </div>
      </header>
      <div className="page">
        <p className="muted">
          Everybody here logs in with a name and a password, and sees only the chosen folders.
        </p>
        {error && <p className="warn">{error}</p>}
        {users !== undefined && users.length > 0 && (
          <table className="plain people">
            <thead>
              <tr>
                <th>Name</th>
                <th>Role</th>
                <th>Folders</th>
                <th>Space</th>
                <th>
                  <span className="sr">Change</span>
                </th>
              </tr>
            </thead>
            <tbody>
              {users.map((user) => (
                <Row key={user.name} user={user} onChange={change} onRemoved={read}>
                  <Space user={user} quotas={quotas.value ?? []} onChanged={quotas.read} />
                </Row>
              ))}
            </tbody>
          </table>
        )}
        <Invite onChange={change} />
      </div>
      <MessageBox
        title="New password"
        isOpen={chosen !== undefined}
        onClose={() => setChosen(undefined)}
      >
        {chosen && <NewPassword {...chosen} />}
      </MessageBox>
    </>
  )
}

interface SpaceProps {
  user: User
  quotas: readonly Quota[]
  onChanged(): void
}

/** Limits belong to folders, so only a person with one folder can have one. */
function Space({ user: { name, paths }, quotas, onChanged }: SpaceProps) {
  const [folder = '/', ...others] = paths
  if (folder === '/' || others.length > 0) return <span className="muted">Needs one folder</span>
  const quota = quotas.find(({ path }) => path === folder)
  const moreBytes = quota ? quota.pastBytes + quota.historyBytes + quota.uploadBytes : 0
  return (
    <>
      <SizeLimit label={`Limit of ${name}`} path={folder} quota={quota} onChanged={onChanged} />
      {quota && (
        <span className="caption">
          {formatBytes(quota.usedBytes)} used
          {moreBytes > 0 && `, and ${formatBytes(moreBytes)} for versions, trash and uploads`}
        </span>
      )}
    </>
  )
}

interface RowProps {
  user: User
  children: ReactNode
  onChange(change: UserChange): Promise<boolean>
  onRemoved(): void
}

function Row({ user, children, onChange, onRemoved }: RowProps) {
  const { name, role, paths } = user
  const [isRemoving, setRemoving] = useState(false)
  const saveFolders = (text: string) => {
    const next = foldersIn(text)
    if (next.join() !== paths.join()) void onChange({ name, paths: next })
  }
  const remove = () =>
    removeUser(name).then(() => {
      setRemoving(false)
      showToast(`${name} can’t log in any more`)
      onRemoved()
    }, report)
  return (
    <tr>
      <th scope="row">
        <b>{name}</b>
      </th>
      <td>
        <select
          aria-label={`Role of ${name}`}
          value={role}
          onChange={({ target }) => void onChange({ name, role: target.value as Role })}
        >
          {ROLES.map((each) => (
            <option key={each} value={each}>
              {ROLE_NAMES[each]}
            </option>
          ))}
        </select>
      </td>
      <td>
        <input
          key={paths.join()}
          aria-label={`Folders of ${name}`}
          defaultValue={paths.join(', ')}
          disabled={role === 'admin'}
          onBlur={({ target }) => saveFolders(target.value)}
          onKeyDown={({ key, currentTarget }) => key === 'Enter' && currentTarget.blur()}
        />
        {user.missingPaths.map((path) => (
          <p key={path} className="caption warn">
            {path} was moved or deleted
          </p>
        ))}
      </td>
      <td>{children}</td>
      <td className="num">
        <button
          type="button"
          className="btn tiny line"
          onClick={() => void onChange({ name, newPassword: true })}
        >
          New password
        </button>
        <button
          type="button"
          className="btn icon tiny"
          aria-label={`Remove ${name}`}
          onClick={() => setRemoving(true)}
        >
          <Icon name="trash" small />
        </button>
        <MessageBox title={`Remove ${name}`} isOpen={isRemoving} onClose={() => setRemoving(false)}>
          <div className="ask-first">
            <h2>Remove {name}?</h2>
            <p className="muted">
              The files stay. {name} is logged out at once, and the links and tokens of {name} end.
            </p>
            <button type="button" className="btn line danger" onClick={remove}>
              Remove {name}
            </button>
          </div>
        </MessageBox>
      </td>
    </tr>
  )
}

function Invite({ onChange }: Pick<RowProps, 'onChange'>) {
  const invite = async (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const form = event.currentTarget
    const fields = new FormData(form)
    const change = {
      name: `${fields.get('name')}`.trim().toLowerCase(),
      role: fields.get('role') as Role,
      paths: foldersIn(`${fields.get('folders')}`),
      isNew: true,
      newPassword: true,
    }
    if (await onChange(change)) form.reset()
  }
  return (
    <section>
      <h2>Invite a person</h2>
      <form className="fields" onSubmit={invite}>
        <label>
          <span className="caption">Name</span>
          <input name="name" placeholder="mira" autoCapitalize="none" maxLength={64} required />
        </label>
        <label>
          <span className="caption">Role</span>
          <select name="role" defaultValue="writer">
            {ROLES.map((role) => (
              <option key={role} value={role}>
                {ROLE_NAMES[role]}
              </option>
            ))}
          </select>
        </label>
        <label>
          <span className="caption">Folders: / is everything</span>
          <input name="folders" defaultValue="/" required />
        </label>
        <button type="submit" className="btn main">
          Invite
        </button>
      </form>
    </section>
  )
}

/** Somebody who knew the old password may have created a token. */
function OldTokens({ name }: { name: string }) {
  const { value: tokens = [], read } = useAnswer((signal) => listTokensOf(name, { signal }), name)
  if (tokens.length === 0) return null
  const end = () =>
    endTokensOf(name).then(() => {
      showToast(`The tokens and links of ${name} have ended`)
      read()
    }, report)
  return (
    <p className="small">
      The tokens and links of {name} still work ({tokens.length}).{' '}
      <button type="button" className="link" onClick={end}>
        End them
      </button>
    </p>
  )
}

function NewPassword({ name, password, address: first }: Chosen) {
  const [address, setAddress] = useState(first)
  const { origin } = address
  return (
    <ForOthers address={address} code={{ text: origin, caption: 'The address, for a phone' }}>
      <div className="link-box">
        <h2>Send this to {name}</h2>
        <CopiedText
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
        <p className="muted small">The password is shown only now.</p>
        <OldTokens name={name} />
        <AddressNote address={address} onChange={setAddress} />
      </div>
    </ForOthers>
  )
}
