/** The part of the Share dialog that shows an admin who has access and why. */
import { type FormEvent, type ReactNode, useState } from 'react'
import {
  effectiveAccess,
  type FolderEdit,
  type Folders,
  folderContaining,
  type PathAccess,
  pathPrefix,
  writablePaths,
} from '../../../src/base/write-scope'
import { parentOf, statPath } from '../api/drive'
import { listPrograms, type User } from '../api/people'
import { apiErrorOf } from '../api/rpc'
import { useAccessEdit } from '../people/access-edit'
import { Invitation, type NewLogin } from '../people/invitation'
import { NameFields, type Names, NO_NAMES } from '../people/name-fields'
import { NewPastChoice, PastChoice } from '../people/past-choice'
import { ACCESS_NAMES, ROLE_NAMES } from '../people/terms'
import { type AccessEdit, invitePerson } from '../state/access'
import { nameOf, sentenceOf } from '../state/actions'
import { type SharedItem, sharedItem, shownLink } from '../state/links'
import { displayNameOf, readUsers } from '../state/person'
import { useQuery } from '../state/use-query'
import { Icon } from '../ui/icons'

type Holder = Folders & { role: string }
type Level = Exclude<PathAccess, 'none'>

const ICONS = { Token: 'code', Device: 'laptop', 'S3 key': 'key' }
/** The choice of a person who has no account yet. It is not a valid login. */
const NEW_PERSON = '*'

/** Explains a holder's access to a path. Returns an empty string if it has none, even inside. */
function reasonOf(holder: Holder, path: string): string {
  const prefix = pathPrefix(path)
  const source = folderContaining(holder, path)
  const exceptions = holder.paths
    .filter(
      (own) =>
        pathPrefix(own).startsWith(prefix) &&
        effectiveAccess(holder, own) !== effectiveAccess(holder, path),
    )
    .map((own) => `${ACCESS_NAMES[effectiveAccess(holder, own)].toLowerCase()} of ${own}`)
    .join(', ')
  if (source === undefined) return exceptions && `Only ${exceptions}`
  const through = source === '/' ? 'Has the whole drive' : `Through ${source}`
  const origin = pathPrefix(source) === prefix ? 'Shared directly' : through
  return exceptions === '' ? origin : `${origin}, but ${exceptions}`
}

/** Returns the edit that gives a person access to one folder, and leaves the others as they are. */
function grant(user: User, path: string, access: Level): AccessEdit {
  const wanted = { path, access }
  if (user.role !== 'reader' || access === 'read') return { changes: [wanted] }
  // Only the role has kept the other folders read-only. Those that are gone are removed instead,
  // because naming them would create or grant a new folder.
  const suspended = user.suspended
    .filter((each) => each.access === 'write')
    .map((each) => each.path)
  const lost = [...user.missingPaths, ...suspended]
  const others = [...writablePaths(user), ...suspended]
    .filter((own) => own !== path)
    .map((own): FolderEdit => ({ path: own, access: lost.includes(own) ? 'inherit' : 'read' }))
  return { role: 'writer', changes: [...others, wanted] }
}

/** Lists everyone with access to an item. For a folder, it can add, change and remove people. */
export function SharePeople({ item: { path, kind } }: { item: SharedItem }) {
  const users = useQuery(readUsers, path)
  const programs = useQuery((signal) => listPrograms({ signal }), path)
  const { save, question } = useAccessEdit()
  const [login, setLogin] = useState<NewLogin>()
  const [problem, setProblem] = useState<string>()
  const isFolder = kind === 'directory'
  const attempt = async (work: () => Promise<unknown>) => {
    setProblem(undefined)
    try {
      // Granting a folder that has just been moved or deleted would create a new one.
      await statPath(path)
      return (await work()) !== undefined
    } catch (error) {
      setProblem(sentenceOf(apiErrorOf(error)))
      return false
    } finally {
      users.read()
    }
  }
  const add = (name: string, access: Level, showsPast: boolean) =>
    attempt(() =>
      save(
        name,
        (user) => ({ ...grant(user, path, access), showPast: showsPast ? [path] : [] }),
        (effect) => effect.path === path && effect.before === 'none',
      ),
    )
  const change = (name: string, access: Level) =>
    attempt(() => save(name, (user) => grant(user, path, access)))
  const remove = (name: string) =>
    attempt(() => save(name, () => ({ changes: [{ path, access: 'inherit' }] })))
  const invite = (names: Names, access: Level, showsPast: boolean) =>
    attempt(async () => {
      const readOnly = { paths: access === 'read' ? [path] : [] }
      const role = access === 'read' ? 'reader' : 'writer'
      const showPast = showsPast ? [path] : []
      const answer = await invitePerson({ ...names, role, paths: [path], readOnly, showPast })
      setLogin({ ...answer, ...names })
      return answer
    })
  const openParent = () => {
    shownLink.set(undefined)
    sharedItem.set({ path: parentOf(path), kind: 'directory' })
  }
  const error = problem ?? users.error ?? programs.error
  const all = users.value ?? []
  return (
    <section aria-label="Who has access">
      {isFolder && users.value && (
        <AddPerson
          candidates={all.filter((user) => effectiveAccess(user, path) === 'none')}
          onShare={add}
          onInvite={invite}
        />
      )}
      {error && (
        <p className="note warn" role="alert">
          {error}
        </p>
      )}
      <h3>Who has access</h3>
      <ul className="two-lines">
        <Line icon="people" name="The drive’s owner" reason="Has the whole drive">
          Owner
        </Line>
        {all
          .filter((user) => reasonOf(user, path) !== '')
          .map((user) => {
            const who = displayNameOf(user)
            const level = effectiveAccess(user, path)
            const isAdmin = user.role === 'admin'
            const reason = isAdmin ? 'Has the whole drive' : reasonOf(user, path)
            const isFixed = isAdmin || !isFolder || level === 'none'
            const past = !isAdmin && level !== 'none' && (
              <PastChoice
                user={user}
                path={path}
                onEdit={(edit) => attempt(() => save(user.name, () => edit))}
              />
            )
            return (
              <Line
                key={user.name}
                icon="people"
                name={who}
                login={user.name}
                reason={reason}
                below={past}
              >
                {isFixed ? (
                  isAdmin ? (
                    ROLE_NAMES.admin
                  ) : (
                    level !== 'none' && ACCESS_NAMES[level]
                  )
                ) : (
                  <>
                    <LevelSelect
                      label={`Access of ${who}`}
                      level={level}
                      onChange={(access) => void change(user.name, access)}
                    />
                    {user.paths.includes(path) && (
                      <button
                        type="button"
                        className="btn icon tiny"
                        aria-label={`Remove ${who}`}
                        onClick={() => void remove(user.name)}
                      >
                        <Icon name="close" small />
                      </button>
                    )}
                  </>
                )}
              </Line>
            )
          })}
        {programs.value
          ?.filter((program) => reasonOf(program, path) !== '')
          .map((program) => (
            <Line
              key={program.id}
              icon={ICONS[program.kind]}
              name={program.name}
              reason={`${program.kind} · ${reasonOf(program, path)}`}
            >
              {effectiveAccess(program, path) !== 'none' &&
                ACCESS_NAMES[effectiveAccess(program, path)]}
            </Line>
          ))}
      </ul>
      {!isFolder && parentOf(path) !== '/' && (
        <p className="muted small">
          People get access to whole folders. To add someone,{' '}
          <button type="button" className="link" onClick={openParent}>
            share “{nameOf(parentOf(path))}”
          </button>
          .
        </p>
      )}
      {!isFolder && parentOf(path) === '/' && (
        <p className="muted small">
          People get access to whole folders. To add someone, move this file into a folder.
        </p>
      )}
      {question}
      <Invitation login={login} onClose={() => setLogin(undefined)} />
    </section>
  )
}

interface LineProps {
  icon: string
  name: string
  /** Shown beside the name if it differs, because display names need not be unique. */
  login?: string
  reason: string
  below?: ReactNode
  children: ReactNode
}

function Line({ icon, name, login = name, reason, below, children }: LineProps) {
  return (
    <li>
      <Icon name={icon} />
      <span className="grow">
        <span className="cut what">
          {name} {login !== name && <span className="faint">{login}</span>}
        </span>
        <span className="caption own-line">{reason}</span>
        {below}
      </span>
      <span className="level">{children}</span>
    </li>
  )
}

function LevelSelect({
  label,
  level,
  onChange,
}: {
  label: string
  level: Level
  onChange(level: Level): void
}) {
  return (
    <select
      aria-label={label}
      value={level}
      onChange={({ target }) => onChange(target.value as Level)}
    >
      <option value="read">{ACCESS_NAMES.read}</option>
      <option value="write">{ACCESS_NAMES.write}</option>
    </select>
  )
}

interface AddPersonProps {
  candidates: readonly User[]
  /** Like `onInvite`, returns whether the change was saved. */
  onShare(name: string, level: Level, showsPast: boolean): Promise<boolean>
  onInvite(names: Names, level: Level, showsPast: boolean): Promise<boolean>
}

function AddPerson({ candidates, onShare, onInvite }: AddPersonProps) {
  const [chosen, setChosen] = useState('')
  const [names, setNames] = useState(NO_NAMES)
  const [level, setLevel] = useState<Level>('read')
  const [showsPast, setShowsPast] = useState(false)
  const add = async (event: FormEvent) => {
    event.preventDefault()
    const saving =
      chosen === NEW_PERSON ? onInvite(names, level, showsPast) : onShare(chosen, level, showsPast)
    if (!(await saving)) return
    setShowsPast(false)
    setChosen('')
    setNames(NO_NAMES)
  }
  return (
    <form className="fields add-person" onSubmit={add}>
      <select
        aria-label="Add a person"
        value={chosen}
        onChange={({ target }) => setChosen(target.value)}
        required
      >
        <option value="" disabled>
          Add a person…
        </option>
        {candidates.map(({ name, displayName }) => (
          <option key={name} value={name}>
            {displayName === '' ? name : `${displayName} (${name})`}
          </option>
        ))}
        <option value={NEW_PERSON}>New person…</option>
      </select>
      {chosen === NEW_PERSON && <NameFields names={names} onChange={setNames} />}
      <LevelSelect label="Add as" level={level} onChange={setLevel} />
      <button type="submit" className="btn main">
        Add
      </button>
      {chosen !== '' && <NewPastChoice isShown={showsPast} onChange={setShowsPast} />}
    </form>
  )
}
