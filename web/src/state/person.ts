/**
 * The logged-in user and their permissions. The app hides the buttons for actions that the user
 * can't perform.
 */
import { accessAt, WriteScope, writablePaths } from '../../../src/base/write-scope'
import { namesOf } from '../api/drive'
import { listUsers, type Person, readPerson, type User } from '../api/people'
import { isDevice, loadCommandForm } from './commands'
import { Store, useStore } from './store'

export const person = new Store<Person>({ user: '', displayName: '', role: 'reader', paths: [] })

/** Loads the logged-in user into {@link person}. It must complete before the drive is shown. */
export async function loadPerson(): Promise<void> {
  const [answer] = await Promise.all([readPerson(), loadCommandForm()])
  person.set(answer)
  // Only admins can look up other people. Without the list, their login names are shown.
  if (answer.role === 'admin') readUsers().catch(() => {})
}

/** The users as of the last {@link readUsers}. */
const knownUsers = new Store<readonly User[]>([])

/** Lists all users, and remembers their display names for {@link useDisplayName}. */
export async function readUsers(signal?: AbortSignal): Promise<User[]> {
  const users = await listUsers(signal ? { signal } : {})
  knownUsers.set(users)
  return users
}

/** Returns a user's display name, or their login name if they have none. */
export function displayNameOf({ name, displayName }: Pick<User, 'name' | 'displayName'>): string {
  return displayName || name
}

/** Returns the display name for a login name, or the login name itself if none is known. */
export function useDisplayName(name: string): string {
  const own = useStore(person)
  const user = useStore(knownUsers).find((each) => each.name === name)
  return (name === own.user ? own : user)?.displayName || name
}

/** Returns whether the logged-in user is an admin, who can manage users, nodes and policies. */
export function useIsAdmin(): boolean {
  return useStore(person).role === 'admin'
}

/** Returns whether the node's owner is logged in. A device may have no user either. */
export function useIsOwner(): boolean {
  return useStore(person).user === '' && !isDevice()
}

/**
 * Returns whether the user can change their own stars, links and devices. A read-only device can't,
 * although a person who can only read can.
 */
export function mayChangeOwn({ role }: Person): boolean {
  return role !== 'reader' || !isDevice()
}

/** Returns whether the user can create or extend a link through which guests view a path. */
export function mayLink(who: Person, path: string): boolean {
  if (!mayChangeOwn(who) || !mayUse(who, path)) return false
  return who.mayLinkReadOnly === true || mayChangeAll(who, path)
}

/** Explains why the user can't create a link to a path. Returns undefined if they can. */
export function refusalToLink(who: Person, path: string): string | undefined {
  if (mayLink(who, path)) return undefined
  return refusalToUse(who, path) ?? `Only people who may edit all of ${quoted(path)} can share it.`
}

/** Returns whether the user has access to the whole drive, which also lets them see its nodes. */
export function seesEverything({ paths }: Person): boolean {
  return paths.includes('/')
}

/** Returns whether the user can add and modify files in a folder. */
export function mayChange(who: Person, folder: string): boolean {
  return who.role !== 'reader' && new WriteScope(who).has(folder)
}

/** Returns the user's own folders in which they can add and modify files. */
export function changeableFolders(who: Person): string[] {
  return writablePaths(who).filter((folder) => mayChange(who, folder))
}

/** Returns whether the user can modify files anywhere. A viewer can't. */
export function mayChangeAnything(who: Person): boolean {
  return changeableFolders(who).length > 0
}

/**
 * Returns whether the user can modify a path and everything below it, which is required to move or
 * delete it.
 */
export function mayChangeAll(who: Person, path: string): boolean {
  return refusalToChangeAll(who, path) === undefined
}

/** Explains why the user can't add or modify files at a path. Returns undefined if they can. */
export function refusalToChange(who: Person, path: string): string | undefined {
  if (mayChange(who, path)) return undefined
  return refusalToUse(who, path) ?? `${quoted(path)} is read-only for you.`
}

/** Explains why the user can't move or delete a path. Returns undefined if they can. */
export function refusalToChangeAll(who: Person, path: string): string | undefined {
  const inside = new WriteScope(who).readOnlyFolderIn(path)
  const refusal = inside && `${quoted(path)} contains ${inside}, which is read-only for you.`
  return refusalToChange(who, path) ?? refusal
}

/**
 * Explains why the user can't use a folder that is listed only because it leads to their own.
 * Returns undefined for paths inside their folders.
 */
export function refusalToUse(who: Person, path: string): string | undefined {
  return mayUse(who, path) ? undefined : `You have access only to some folders in ${quoted(path)}.`
}

function quoted(path: string): string {
  return `“${namesOf(path).at(-1) ?? 'Drive'}”`
}

/** Returns whether a path is inside one of the folders that the user has access to. */
export function mayUse(who: Person, path: string): boolean {
  return accessAt(who, path) !== 'none'
}
