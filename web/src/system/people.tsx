/** The People page, available only to admins. */
import { type FormEvent, type ReactNode, useState } from 'react'
import { ownFolderOf, writablePaths } from '../../../src/base/write-scope'
import { listTokensOf, revokeTokensOf } from '../api/account'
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
import { person } from '../state/person'
import { useStore } from '../state/store'
import { dismissToast, showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { CopyableText } from '../ui/copied-text'
import { AddressNote, ForOthers } from '../ui/for-others'
import { formatBytes } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { SizeLimit } from '../ui/size-limit'
import { type FolderLine, foldersOf, linesOf, PersonFolders } from './person-folders'

const ROLE_NAMES: Record<Role, string> = {
  reader: 'Can view files',
  writer: 'Can view and edit files',
  admin: 'Administrator',
}

/** Folder permissions for an admin, who always has access to the whole drive. */
const WHOLE_DRIVE = foldersOf([{ path: '/', isReadOnly: false }])

/** A password that the node generated, along with its login details. It is shown only once. */
interface Chosen {
  name: string
  password: string
  address: Address
}

/**
 * Lists the users with their roles, folders and quotas, and lets an admin invite, edit and remove
 * them.
 */
export function People() {
  const { value: users, error, read } = useQuery((signal) => listUsers({ signal }), '')
  const quotas = useQuery((signal) => listQuotas({ signal }), '')
  const [chosen, setChosen] = useState<Chosen>()
  const change = async (wanted: UserChange) => {
    try {
      const { password, address, createdFolders } = await setUser(wanted)
      dismissToast()
      if (password !== '') setChosen({ name: wanted.name, password, address })
      else if (createdFolders.length === 0) showToast('Saved')
      else showToast(`Saved, and created the folder ${createdFolders.join(', ')}`)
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
          Each person logs in with a name and password, and sees only the folders you choose.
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
        <Invite onChange={change} taken={users?.map(({ name }) => name) ?? []} />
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

/**
 * Shows and edits a user's quota. Quotas apply to folders, so this works only for users with
 * exactly one writable folder.
 */
function Space({ user, quotas, onChanged }: SpaceProps) {
  const { name } = user
  if (user.role === 'admin') return null
  const [folder = '/', ...others] = writablePaths(user)
  if (folder === '/' || others.length > 0)
    return <span className="muted">Limits require exactly one writable folder</span>
  const quota = quotas.find(({ path }) => path === folder)
  const moreBytes = quota ? quota.pastBytes + quota.historyBytes + quota.uploadBytes : 0
  return (
    <>
      <SizeLimit
        label={`Storage limit for ${name}`}
        path={folder}
        quota={quota}
        onChanged={onChanged}
      />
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
  const { name, role } = user
  const [isRemoving, setRemoving] = useState(false)
  // Admins can't demote or remove themselves, because that could leave the drive without an admin.
  const isSelf = useStore(person).user === name
  const remove = () =>
    removeUser(name).then(() => {
      setRemoving(false)
      showToast(`${name} can no longer log in`)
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
          disabled={isSelf}
          onChange={({ target }) => {
            const role = target.value as Role
            void onChange({ name, role, ...(role === 'admin' && WHOLE_DRIVE) })
          }}
        >
          {ROLES.map((each) => (
            <option key={each} value={each}>
              {ROLE_NAMES[each]}
            </option>
          ))}
        </select>
      </td>
      <td>
        <SavedFolders user={user} onChange={onChange} />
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
          disabled={isSelf}
          onClick={() => setRemoving(true)}
        >
          <Icon name="trash" small />
        </button>
        <MessageBox title={`Remove ${name}`} isOpen={isRemoving} onClose={() => setRemoving(false)}>
          <div className="ask-first">
            <h2>Remove {name}?</h2>
            <p className="muted">
              No files are deleted. {name} will be logged out immediately, and their links and
              tokens will be revoked.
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

/**
 * Edits a user's folders and saves each completed edit. Rejected edits stay in the editor so that
 * they can be corrected.
 */
function SavedFolders({ user, onChange }: Pick<RowProps, 'user' | 'onChange'>) {
  const { name, role } = user
  const saved = JSON.stringify(foldersOf(linesOf(user)))
  const [draft, setDraft] = useState<{ lines: FolderLine[]; basedOn: string }>()
  const isCurrent = draft && [draft.basedOn, JSON.stringify(foldersOf(draft.lines))].includes(saved)
  const change = (lines: FolderLine[], isFinished: boolean) => {
    setDraft({ lines, basedOn: saved })
    const folders = foldersOf(lines)
    if (isFinished && folders.paths.length > 0 && JSON.stringify(folders) !== saved)
      void onChange({ name, ...folders })
  }
  const lines = isCurrent ? draft.lines : linesOf(user)
  return (
    <PersonFolders
      label={`Folders of ${name}`}
      role={role as Role}
      lines={lines}
      onChange={change}
    />
  )
}

function Invite({ onChange, taken }: Pick<RowProps, 'onChange'> & { taken: readonly string[] }) {
  const [typedName, setName] = useState('')
  const [role, setRole] = useState<Role>('writer')
  const [edited, setEdited] = useState<FolderLine[]>()
  const name = typedName.trim().toLowerCase()
  const ownFolder = (name: string) => (name === '' ? '' : ownFolderOf(name))
  const lines = edited ?? [{ path: ownFolder(name), isReadOnly: false }]
  // Keep the user's home folder in sync with the name until the folder is edited by hand.
  const rename = (text: string) => {
    const path = ownFolder(text.trim().toLowerCase())
    const [first, ...others] = lines
    if (first!.path === ownFolder(name)) setEdited([{ ...first!, path }, ...others])
    setName(text)
  }
  const invite = async (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const folders = role === 'admin' ? WHOLE_DRIVE : foldersOf(lines)
    if (taken.includes(name)) return showToast(`There is already a person called ${name}`)
    // With an empty folder list, the node would grant access to the whole drive.
    if (folders.paths.length === 0) return showToast(`Choose a folder for ${name}`)
    if (!(await onChange({ name, role, ...folders, isNew: true, newPassword: true }))) return
    setName('')
    setRole('writer')
    setEdited(undefined)
  }
  return (
    <section>
      <h2>Invite a person</h2>
      <form className="fields" onSubmit={invite}>
        <label>
          <span className="caption">Name</span>
          <input
            value={typedName}
            onChange={({ target }) => rename(target.value)}
            placeholder="mira"
            autoCapitalize="none"
            maxLength={64}
            pattern=" *[A-Za-z0-9][\w.@+\-]* *"
            title="Use the letters a to z, digits and . _ @ + -, without spaces"
            required
          />
        </label>
        <label>
          <span className="caption">Role</span>
          <select value={role} onChange={({ target }) => setRole(target.value as Role)}>
            {ROLES.map((role) => (
              <option key={role} value={role}>
                {ROLE_NAMES[role]}
              </option>
            ))}
          </select>
        </label>
        <div className="whole-line">
          <span className="caption">Folders</span>
          <PersonFolders label="Folders" role={role} lines={lines} onChange={setEdited} isNew />
        </div>
        <button type="submit" className="btn main">
          Invite
        </button>
      </form>
    </section>
  )
}

/**
 * Offers to revoke a user's tokens after a password reset, because someone who knew the old
 * password may have created one.
 */
function OldTokens({ name }: { name: string }) {
  const { value: tokens = [], read } = useQuery((signal) => listTokensOf(name, { signal }), name)
  if (tokens.length === 0) return null
  const end = () =>
    revokeTokensOf(name).then(() => {
      showToast(`Revoked ${name}’s tokens and links`)
      read()
    }, report)
  return (
    <p className="small">
      {name}’s tokens and links are still valid ({tokens.length}).{' '}
      <button type="button" className="link" onClick={end}>
        Revoke them
      </button>
    </p>
  )
}

function NewPassword({ name, password, address: first }: Chosen) {
  const [address, setAddress] = useState(first)
  const { origin } = address
  return (
    <ForOthers address={address} code={{ text: origin, caption: 'Scan to open on a phone' }}>
      <div className="link-box">
        <h2>Send this to {name}</h2>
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
        <OldTokens name={name} />
        <AddressNote address={address} onChange={setAddress} />
      </div>
    </ForOthers>
  )
}
