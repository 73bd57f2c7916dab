/** The People page, available only to admins. */
import { type FormEvent, type ReactNode, useState } from 'react'
import { type FolderEdit, ownFolderOf, writablePaths } from '../../../src/base/write-scope'
import { ROLES, type Role, removeUser, setUser, type User } from '../api/people'
import { listQuotas, type Quota } from '../api/quotas'
import { useAccessEdit } from '../people/access-edit'
import { Invitation, type NewLogin } from '../people/invitation'
import { NameFields, type Names, NO_NAMES } from '../people/name-fields'
import { PasswordReset } from '../people/password-reset'
import { NewPastChoice, PastChoice } from '../people/past-choice'
import { ROLE_NAMES } from '../people/terms'
import { type AccessEdit, changeOfHeld, invitePerson, keptFoldersOf } from '../state/access'
import { report } from '../state/actions'
import { refreshPerson } from '../state/login'
import { displayNameOf, person, readUsers } from '../state/person'
import { useStore } from '../state/store'
import { dismissToast, showToast } from '../state/toasts'
import { useQuery } from '../state/use-query'
import { formatBytes } from '../ui/format'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { SizeLimit } from '../ui/size-limit'
import { Failure, useAttempt } from './attempt'
import { editsBetween, type FolderLine, foldersOf, linesOf, PersonFolders } from './person-folders'

/** Folder permissions for an admin, who always has access to the whole drive. */
const WHOLE_DRIVE = foldersOf([{ path: '/', isReadOnly: false }])

/**
 * Lists the users with their roles, folders and quotas, and lets an admin invite, edit and remove
 * them.
 */
export function People() {
  const { value: users, error, read } = useQuery(readUsers, '')
  const quotas = useQuery((signal) => listQuotas({ signal }), '')
  const [login, setLogin] = useState<NewLogin>()
  const { save, question } = useAccessEdit()
  const showLogin = (shown: NewLogin) => {
    dismissToast()
    setLogin(shown)
    read()
  }
  const edit = async (name: string, wanted: AccessEdit) => {
    try {
      const created = (await save(name, () => wanted))?.createdFolders
      if (created?.length) showToast(`Saved, and created the folder ${created.join(', ')}`)
      else if (created) showToast('Saved')
      return created !== undefined
    } catch (thrown) {
      report(thrown)
      return false
    } finally {
      read()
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
                <Row
                  key={user.name}
                  user={user}
                  onEdit={(wanted) => edit(user.name, wanted)}
                  onLogin={showLogin}
                  onChanged={read}
                >
                  <Space user={user} quotas={quotas.value ?? []} onChanged={quotas.read} />
                </Row>
              ))}
            </tbody>
          </table>
        )}
        <Invite onLogin={showLogin} taken={users?.map(({ name }) => name) ?? []} />
      </div>
      <Invitation login={login} onClose={() => setLogin(undefined)} />
      {question}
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
  if (user.role === 'admin') return null
  const [folder = '/', ...others] = writablePaths(user)
  if (folder === '/' || others.length > 0)
    return <span className="muted">Limits require exactly one writable folder</span>
  const quota = quotas.find(({ path }) => path === folder)
  const moreBytes = quota ? quota.pastBytes + quota.historyBytes + quota.uploadBytes : 0
  return (
    <>
      <SizeLimit
        label={`Storage limit for ${displayNameOf(user)}`}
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
  /** Saves an edit, and returns whether it was saved. */
  onEdit(edit: AccessEdit): Promise<boolean>
  onLogin(login: NewLogin): void
  onChanged(): void
}

function Row({ user, children, onEdit, onLogin, onChanged }: RowProps) {
  const { name, role } = user
  const who = displayNameOf(user)
  const [isRemoving, setRemoving] = useState(false)
  // Admins can't demote or remove themselves, because that could leave the drive without an admin.
  const isSelf = useStore(person).user === name
  const remove = () =>
    removeUser(name).then(() => {
      setRemoving(false)
      showToast(`${who} can no longer log in`)
      onChanged()
    }, report)
  return (
    <tr>
      <th scope="row">
        <PersonName user={user} onChanged={onChanged} />
      </th>
      <td>
        <select
          aria-label={`Role of ${who}`}
          value={role}
          disabled={isSelf}
          onChange={({ target }) => void onEdit({ role: target.value as Role })}
        >
          {ROLES.map((each) => (
            <option key={each} value={each}>
              {ROLE_NAMES[each]}
            </option>
          ))}
        </select>
      </td>
      <td>
        {role === 'admin' ? (
          <AdminFolders user={user} />
        ) : (
          <>
            <SavedFolders user={user} onEdit={onEdit} />
            {user.paths.map((path) => (
              <PastChoice key={path} user={user} path={path} showsPath onEdit={onEdit} />
            ))}
            <LostFolders user={user} onEdit={onEdit} />
            <LinkPermission user={user} onChanged={onChanged} />
          </>
        )}
      </td>
      <td>{children}</td>
      <td className="num">
        <PasswordReset user={user} onLogin={onLogin} />
        <button
          type="button"
          className="btn icon tiny"
          aria-label={`Remove ${who}`}
          disabled={isSelf}
          onClick={() => setRemoving(true)}
        >
          <Icon name="trash" small />
        </button>
        <MessageBox title={`Remove ${who}`} isOpen={isRemoving} onClose={() => setRemoving(false)}>
          <div className="ask-first">
            <h2>Remove {who}?</h2>
            <p className="muted">
              No files are deleted. {who} will be logged out immediately, and their links and tokens
              will be revoked.
            </p>
            <button type="button" className="btn line danger" onClick={remove}>
              Remove {who}
            </button>
          </div>
        </MessageBox>
      </td>
    </tr>
  )
}

/** Shows a person's display name and login, with a button to change the display name. */
function PersonName({ user, onChanged }: Pick<RowProps, 'user' | 'onChanged'>) {
  const { name, displayName } = user
  const title = `Edit ${displayNameOf(user)}`
  const [isOpen, setOpen] = useState(false)
  const { error, submit } = useAttempt()
  const save = submit(async (text) => {
    await setUser({ name, displayName: text('displayName') })
    if (name === person.value.user) await refreshPerson()
    setOpen(false)
    onChanged()
  })
  return (
    <div className="person-name">
      <b>{displayNameOf(user)}</b>
      <button
        type="button"
        className="btn icon tiny"
        aria-label={title}
        onClick={() => setOpen(true)}
      >
        <Icon name="rename" small />
      </button>
      {displayName !== '' && <span className="caption">{name}</span>}
      <MessageBox title={title} isOpen={isOpen} onClose={() => setOpen(false)}>
        <form className="ask-first" onSubmit={save}>
          <h2>{title}</h2>
          <div className="fields">
            <label>
              <span className="caption">Display name</span>
              <input
                name="displayName"
                defaultValue={displayName}
                maxLength={64}
                autoComplete="off"
              />
            </label>
            <button type="submit" className="btn main">
              Save
            </button>
          </div>
          <p className="muted small">Other people see this name. The login remains {name}.</p>
          <Failure error={error} />
        </form>
      </MessageBox>
    </div>
  )
}

/** Lets an admin decide whether a person may create links to the folders that they only view. */
function LinkPermission({ user, onChanged }: Pick<RowProps, 'user' | 'onChanged'>) {
  const { name, role, readOnlyPaths, mayLinkReadOnly } = user
  if (role !== 'reader' && readOnlyPaths.length === 0 && !mayLinkReadOnly) return null
  return (
    <label className="flex small link-permission">
      <input
        type="checkbox"
        checked={mayLinkReadOnly}
        onChange={({ target }) =>
          setUser({ name, mayLinkReadOnly: target.checked }).then(onChanged, report)
        }
      />
      {displayNameOf(user)} may create links as a viewer
    </label>
  )
}

/** Shows that an admin has the whole drive, and which folders apply with another role. */
function AdminFolders({ user }: { user: User }) {
  const kept = linesOf(keptFoldersOf(user)).map(
    ({ path, isReadOnly }) =>
      `${path === '/' ? 'the whole drive' : path}${isReadOnly ? ' (viewer)' : ''}`,
  )
  return (
    <>
      <p className="muted">The whole drive</p>
      <p className="caption">With another role: {kept.join(', ') || 'no folders'}</p>
    </>
  )
}

/** Edits a user's folders. Saving sends only the rows that differ from when the editing began. */
function SavedFolders({ user, onEdit }: Pick<RowProps, 'user' | 'onEdit'>) {
  const [draft, setDraft] = useState<{ lines: FolderLine[]; before: FolderLine[] }>()
  const { lines, before } = draft ?? { lines: linesOf(user), before: linesOf(user) }
  const save = async (event: FormEvent) => {
    event.preventDefault()
    const changes = editsBetween(before, lines)
    if (changes.length === 0 || (await onEdit({ changes }))) setDraft(undefined)
  }
  return (
    <form onSubmit={save}>
      <PersonFolders
        label={`Folders of ${displayNameOf(user)}`}
        role={user.role as Role}
        lines={lines}
        onChange={(changed) => setDraft({ lines: changed, before })}
      />
      {draft && (
        <div className="flex folder-buttons">
          <button type="submit" className="btn tiny main">
            Save
          </button>
          <button type="button" className="btn tiny" onClick={() => setDraft(undefined)}>
            Cancel
          </button>
        </div>
      )}
    </form>
  )
}

/** Explains each permission whose folder is gone, and offers to grant it again or to remove it. */
function LostFolders({ user, onEdit }: Pick<RowProps, 'user' | 'onEdit'>) {
  const who = displayNameOf(user)
  const missing = user.missingPaths.map((path) => ({
    path,
    isReadOnly: user.readOnlyPaths.includes(path),
    text: `${path} was moved or deleted. If it is restored from the trash, ${who} has access again.`,
    action: 'Create it again',
  }))
  // A read-only folder inside a writable one stays in effect for whatever takes its name.
  const suspended = user.suspended
    .filter(({ path }) => !user.paths.includes(path))
    .map(({ path, access }) => ({
      path,
      isReadOnly: access === 'read',
      text: `${path} was deleted, and something else has taken its name. ${who}’s permission applies only if the old folder is restored.`,
      action: 'Grant the new folder',
    }))
  const lost = new Map([...missing, ...suspended].map((each) => [each.path, each]))
  return [...lost.values()].map(({ path, isReadOnly, text, action }) => {
    const button = (label: string, changes: FolderEdit[]) => (
      <button
        type="button"
        className="btn tiny line"
        aria-label={`${label}: ${path} for ${who}`}
        onClick={() => void onEdit({ changes })}
      >
        {label}
      </button>
    )
    return (
      <div key={path} className="note warn lost-folder">
        <p>{text}</p>
        {button(action, changeOfHeld(path, isReadOnly ? 'read' : 'write'))}
        {button('Remove', [{ path, access: 'inherit' }])}
      </div>
    )
  })
}

function Invite({ onLogin, taken }: Pick<RowProps, 'onLogin'> & { taken: readonly string[] }) {
  const [names, setNames] = useState(NO_NAMES)
  const [role, setRole] = useState<Role>('writer')
  const [edited, setEdited] = useState<FolderLine[]>()
  const [showsPast, setShowsPast] = useState(false)
  const { name } = names
  const ownFolder = (name: string) => (name === '' ? '' : ownFolderOf(name))
  const lines = edited ?? [{ path: ownFolder(name), isReadOnly: false }]
  // Keep the user's home folder in sync with the login until the folder is edited by hand.
  const rename = (changed: Names) => {
    const [first, ...others] = lines
    if (first!.path === ownFolder(name))
      setEdited([{ ...first!, path: ownFolder(changed.name) }, ...others])
    setNames(changed)
  }
  const invite = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault()
    const folders = role === 'admin' ? WHOLE_DRIVE : foldersOf(lines)
    if (taken.includes(name)) return showToast(`There is already a person with the login ${name}`)
    // With an empty folder list, the node would grant access to the whole drive.
    if (folders.paths.length === 0) return showToast(`Choose a folder for ${displayNameOf(names)}`)
    const showPast = showsPast && role !== 'admin' ? folders.paths : []
    invitePerson({ ...names, role, ...folders, showPast }).then((answer) => {
      onLogin({ ...answer, ...names })
      setNames(NO_NAMES)
      setRole('writer')
      setEdited(undefined)
      setShowsPast(false)
    }, report)
  }
  return (
    <section>
      <h2>Invite a person</h2>
      <form className="fields" onSubmit={invite}>
        <NameFields names={names} onChange={rename} />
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
          {role !== 'admin' && <NewPastChoice isShown={showsPast} onChange={setShowsPast} />}
        </div>
        <button type="submit" className="btn main">
          Invite
        </button>
      </form>
    </section>
  )
}
