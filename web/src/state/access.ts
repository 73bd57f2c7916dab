/**
 * Edits of a person's role and folders. An edit names only what it changes, so that a stale page
 * can't undo a rename or another admin's edit.
 */
import {
  type AccessChange,
  accessChanges,
  editedFolders,
  type FolderEdit,
  type Folders,
} from '../../../src/base/write-scope'
import { type Role, setUser, type User } from '../api/people'
import { ApiError } from '../api/rpc'
import { displayNameOf, readUsers } from './person'

export interface AccessEdit {
  role?: Role
  changes?: FolderEdit[]
  /** The folders whose past from before the person had access becomes visible, or hidden. */
  showPast?: string[]
  hidePast?: string[]
}

/** An edit that has been checked against the person's current permissions, but not saved. */
export interface AccessPlan {
  user: User
  edit: AccessEdit
  /** The person's folders after the edit. */
  after: Folders
  effects: AccessChange[]
  /** The deleted or missing folders whose permissions the edit removes. */
  dropped: string[]
}

/**
 * Returns the edits that change the access to a folder that a person already has. The first one
 * makes the request fail if the folder has moved, instead of creating a new folder of that name.
 */
export function changeOfHeld(path: string, access: 'read' | 'write'): FolderEdit[] {
  return [
    { path, access: 'inherit' },
    { path, access },
  ]
}

/** Returns the folders that an admin would have with another role. */
export function keptFoldersOf({ keptFolders }: User): Folders {
  return editedFolders({ paths: [] }, keptFolders as FolderEdit[])
}

/**
 * Fetches a person's current permissions, and works out the effects of an edit.
 *
 * @param editFor returns the edit, given those permissions
 * @throws ApiError if the edit is outdated, or would remove the person's last folder
 */
export async function planEdit(
  name: string,
  editFor: (user: User) => AccessEdit,
): Promise<AccessPlan> {
  const user = (await readUsers()).find((each) => each.name === name)
  if (user === undefined) throw new ApiError('not_found', 'this person has been removed')
  const edit = editFor(user)
  const { role = user.role, changes = [] } = edit
  const who = displayNameOf(user)
  const held = [...user.paths, ...user.suspended.map(({ path }) => path)]
  const gone = changes.find(({ path, access }) => access === 'inherit' && !held.includes(path))
  if (gone !== undefined) {
    const reason = `${gone.path} is no longer one of ${who}’s folders. It may have been moved`
    throw new ApiError('aborted', `nothing was changed, because ${reason}`)
  }
  const current = user.role === 'admin' ? keptFoldersOf(user) : user
  const folders = editedFolders(current, changes)
  if (folders.paths.length === 0 && current.paths.length > 0) {
    const advice = `Share another folder first, or remove ${who} under People in Settings`
    throw new ApiError('invalid_argument', `this is ${who}’s only folder. ${advice}`)
  }
  const after = role === 'admin' ? { role, paths: ['/'] } : { role, ...folders }
  const lost = new Set([...user.missingPaths, ...user.suspended.map(({ path }) => path)])
  const dropped = [...lost].filter(
    (path) => changes.findLast((each) => each.path === path)?.access === 'inherit',
  )
  return { user, edit, after, effects: accessChanges(user, after), dropped }
}

export interface NewPerson {
  name: string
  displayName: string
  role: Role
  paths: string[]
  readOnly: { paths: string[] }
  showPast: string[]
}

/** Creates a person with a generated password. */
export function invitePerson({ displayName, ...person }: NewPerson) {
  const request = { ...person, isNew: true, newPassword: true }
  return setUser(displayName === person.name ? request : { ...request, displayName })
}
