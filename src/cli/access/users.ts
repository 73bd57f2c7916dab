/** The `user` commands, which manage user accounts and their folders, passwords and quotas. */

import type { Quota, Role, Token, User } from '../../api-protocol/index.js'
import {
  type AccessChange,
  accessChanges,
  DpsError,
  editedFolders,
  type FolderEdit,
  type Folders,
  isWidening,
  isWithin,
  ownFolderOf,
  type PathAccess,
  plural,
  shellWord,
  toDpsError,
  writablePaths,
} from '../../base/index.js'
import { requireCurrentNode } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { quotaCells, quotaJson } from '../namespace/quotas.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { firstLine, isConfirmed, isInteractive } from '../questions.js'
import { foldersText, withoutTrailingSlash } from './folders.js'

interface UserOptions {
  role?: Role
  path?: string[]
  /** The read-only folders, or `false` if `--no-read-path` was given. */
  readPath?: string[] | false
  addPath?: string[]
  addReadPath?: string[]
  removePath?: string[]
  showPast?: boolean
  hidePast?: boolean
  displayName?: string
  allowLinks?: boolean
  force?: boolean
  quota?: number
  newPassword?: boolean
  passwordStdin?: boolean
  endTokens?: boolean
  keepTokens?: boolean
}

/**
 * Runs `user ls`: lists the users with their roles, folders and quotas, and warns about folders
 * that no longer exist.
 */
export const userList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { signal } = context
  const { users } = await client.access.listUsers({}, { signal })
  const { quotas } = await client.namespace.listQuotas({}, { signal })
  if (context.json) {
    for (const user of users) context.value(jsonOf(user, quotas))
    return
  }
  if (users.length === 0) {
    context.note('only you can use the drive; add a user with: dps-node user add NAME')
    return
  }
  context.table(
    users.map((user) => rowOf(user, quotas)),
    2,
  )
  for (const user of users) notePast(context, user)
  for (const user of users) warnOfLostFolders(context, user)
}

function notePast(context: CommandContext, { name, pastPaths }: User): void {
  if (pastPaths.length === 0) return
  const folders = pastPaths.map((path) => (path === '/' ? 'the whole drive' : shown(path)))
  context.noteAsIs(`${name} also sees the past from before having access: ${folders.join(', ')}`)
}

function warnOfLostFolders(context: CommandContext, user: User): void {
  const { name, missingPaths, readOnlyPaths, suspended } = user
  const addOption = (isReadOnly: boolean) => (isReadOnly ? '--add-read-path' : '--add-path')
  for (const path of missingPaths) {
    const options = `--remove-path ${shellWord(path)} ${addOption(readOnlyPaths.includes(path))}`
    context.noteAsIs(`warning: ${name}'s folder ${shown(path)} was moved or removed`)
    context.note(
      `restore it from the trash, or replace it: dps-node user set ${name} ${options} FOLDER`,
    )
  }
  for (const { path, access } of user.role === 'admin' ? [] : suspended) {
    context.noteAsIs(
      `warning: ${name}'s folder ${shown(path)} was removed, and the permission doesn't apply to what has taken its place`,
    )
    context.note(
      `to grant that too: dps-node user set ${name} ${addOption(access === 'read')} ${shellWord(path)}`,
    )
  }
}

/**
 * Runs `user add`: creates a user. The password is generated unless `--password-stdin` is given.
 */
export const userAdd: CliCommand = async (context, [name], options) => {
  const { passwordStdin = false } = options as UserOptions
  await change(context, String(name), { ...options, isNew: true, newPassword: !passwordStdin })
}

/** Runs `user set`: changes a user's role, folders, quota or password, or revokes their tokens. */
export const userSet: CliCommand = async (context, [name], options) => {
  const { newPassword, passwordStdin } = options as UserOptions
  if (Object.keys(options).every((key) => key === 'force' || key === 'keepTokens')) {
    throw usageError('nothing to change', 'see: dps-node user set --help')
  }
  if (newPassword && passwordStdin) {
    throw usageError('use either --new-password or --password-stdin, not both', '')
  }
  await change(context, String(name), { ...options, isNew: false })
}

async function change(
  context: CommandContext,
  name: string,
  options: UserOptions & { isNew: boolean },
) {
  const { role = '', passwordStdin, newPassword = false, isNew, quota, endTokens = false } = options
  const password = passwordStdin ? await passwordFrom(context) : ''
  const { client } = await context.running()
  const { signal } = context
  const { displayName } = options
  const { users } = await client.access.listUsers({}, { signal })
  const before = users.find((each) => each.name === name)
  const { changes, ...folders } = wantedFolders(name, options, isNew ? undefined : before)
  // Validate the quota first, so that nothing is changed if it can't be set. An unknown or
  // duplicate name is left for the node to report.
  if (quota !== undefined && isNew === (before === undefined)) checkHasQuotaFolder(name, folders)
  if (isNew && before === undefined && options.path === undefined)
    await checkOwnFolderIsNew(context, name, folders)
  if (before !== undefined && !isNew)
    await confirmWidening(context, before, { ...folders, role: role || before.role }, options)
  const named = [options.path, options.readPath, options.addPath, options.addReadPath]
    .flatMap((list) => list || [])
    .map(withoutTrailingSlash)
  const pastPaths = named.length > 0 ? named : folders.paths
  if ((options.showPast || options.hidePast) && (role || before?.role) === 'admin')
    throw usageError('an admin always sees the whole past', 'add: --role writer')
  const hasLists = isNew || role === 'admin'
  const isReset = !isNew && (newPassword || passwordStdin) && !options.keepTokens
  if (isReset || endTokens) await requireCurrentNode(client, { signal })
  const answer = await client.access.setUser(
    {
      name,
      isNew,
      role,
      password,
      newPassword,
      endTokens,
      keepTokens: options.keepTokens ?? false,
      displayName,
      mayLinkReadOnly: options.allowLinks,
      ...(options.showPast && { showPast: pastPaths }),
      ...(options.hidePast && { hidePast: pastPaths }),
      ...(!isNew && { changes }),
      ...(hasLists && { paths: folders.paths, readOnly: { paths: folders.readOnlyPaths } }),
    },
    { signal },
  )
  const user = answer.user!
  noteCreated(context, answer)
  notePast(context, user)
  if (options.showPast) {
    context.note(
      'that is everything that was at these paths, even in a deleted folder of the same name, but not the time before a folder was moved or renamed',
    )
  }
  if (before?.role === 'admin' && user.role !== 'admin' && foldersText(user) === 'everything') {
    context.note(
      `warning: ${name} still has access to the whole drive; to limit it: dps-node user set ${name} --path FOLDER`,
    )
  }
  if (quota !== undefined) {
    const path = folderOf(user)!
    const { created } = await client.namespace.mkdir({ path, parents: true }, { signal })
    if (created) noteCreated(context, { createdFolders: [path] })
    await client.namespace.setQuota({ path, limitBytes: quota }, { signal })
  }
  const { quotas } = await client.namespace.listQuotas({}, { signal })
  const { revoked, endedTokens } = answer
  const hasRevoked = endTokens || revoked.length > 0
  if (context.json) {
    const chosen = answer.password === '' ? {} : { password: answer.password }
    context.value({
      ...jsonOf(user, quotas),
      ...chosen,
      ...(hasRevoked && {
        endedTokens,
        revoked: revoked.map((each) => ({ kind: kindOf(each), id: each.id, label: each.label })),
      }),
    })
    return
  }
  context.table([rowOf(user, quotas)], 2)
  if (answer.password !== '') {
    context.line(`password: ${answer.password}`)
    context.note('the password will not be shown again')
  }
  if (hasRevoked) listRevoked(context, revoked)
  if (before?.role === 'admin' && (newPassword || passwordStdin))
    context.note(`to review what was done as this admin, run: dps-node audit --user ${name}`)
}

/**
 * Returns the changes that the options make to a user's folders, and the resulting folders.
 * `--path` and `--read-path` each replace their own list and keep the other one. By default, a new
 * user gets a personal folder.
 *
 * @param before the user's current state, or undefined for a new user
 */
function wantedFolders(
  name: string,
  options: UserOptions,
  before: User | undefined,
): { changes: FolderEdit[]; paths: string[]; readOnlyPaths: string[] } {
  const { role = before?.role, path, readPath } = options
  const plain = (...lists: (string[] | false | undefined)[]) =>
    lists.flatMap((list) => list || []).map(withoutTrailingSlash)
  const writable = plain(path, options.addPath)
  const readOnly = plain(readPath, options.addReadPath)
  const twice = writable.find((each) => readOnly.includes(each))
  if (twice !== undefined)
    throw usageError(`${shown(twice)} was passed to both --path and --read-path`, 'choose one')

  const current = currentFolders()
  const suspended = (access: string) =>
    (before?.suspended ?? []).filter((each) => each.access === access).map((each) => each.path)
  const removed = [
    ...plain(options.removePath),
    ...(path === undefined ? [] : [...writablePaths(current), ...suspended('write')]),
    ...(readPath === undefined ? [] : [...(current.readOnlyPaths ?? []), ...suspended('read')]),
  ].filter((each) => !writable.includes(each) && !readOnly.includes(each))
  const held = [...current.paths, ...suspended('write'), ...suspended('read')]
  const unknown = before && removed.find((each) => !held.includes(each))
  if (unknown !== undefined) {
    throw new DpsError('NOT_FOUND', `${shown(unknown)} is not one of ${name}'s folders`, {
      hint: 'list the folders with: dps-node user ls',
    })
  }
  const edits = (paths: string[], access: FolderEdit['access']) =>
    paths.map((path) => ({ path, access }))
  const changes = [
    ...edits(removed, 'inherit'),
    ...edits(writable, 'write'),
    ...edits(readOnly, 'read'),
  ]
  const folders = editedFolders(current, changes)
  if (folders.paths.length === 0 && (before === undefined || current.paths.length > 0))
    throw usageError(`${name} would have no folders left`, 'add one with: --add-path FOLDER')
  if (role !== 'admin' || before === undefined) return { changes, ...folders }
  if (changes.length === 0 || foldersText(folders) === 'everything')
    return { changes: [], ...folders }
  throw usageError(
    "an admin has access to the whole drive, so they can't have read-only or limited folders",
    'add: --role writer',
  )

  function currentFolders(): Folders {
    if (role === 'admin') return { paths: ['/'] }
    // An admin whose folders are all suspended keeps none.
    if (before?.role === 'admin' && before.keptFolders.length + before.suspended.length > 0)
      return editedFolders({ paths: [] }, before.keptFolders as FolderEdit[])
    // A personal folder is useless to a reader, who could never write to it.
    return before ?? { paths: role === 'reader' && readPath ? [] : [ownFolderOf(name)] }
  }
}

/**
 * Keeps a new user from getting an existing folder by default, such as that of a removed namesake,
 * or one for which an S3 key was made. Unlike a token's folder, a key's need not exist yet.
 *
 * @throws ALREADY_EXISTS
 */
async function checkOwnFolderIsNew(
  context: CommandContext,
  name: string,
  folders: Folders,
): Promise<void> {
  const path = ownFolderOf(name)
  if (!writablePaths(folders).includes(path)) return
  const { client } = await context.running()
  try {
    await client.namespace.statPath({ path }, { signal: context.signal })
  } catch (error) {
    const { code, reason } = toDpsError(error)
    if (code !== 'NOT_FOUND') throw error
    if (reason !== 'IS_BUCKET') return checkHasNoKey(context, name, path)
  }
  throw new DpsError('ALREADY_EXISTS', `${shown(path)} already exists, so ${name} was not added`, {
    hint: `choose another folder, or give ${name} the files in this one with: --path ${shellWord(path)}`,
  })
}

async function checkHasNoKey(context: CommandContext, name: string, path: string): Promise<void> {
  const { client } = await context.running()
  const { keys } = await client.s3.listKeys({}, { signal: context.signal })
  const key = keys.find((each) => !each.isSuspended && isWithin(each.path, path))
  if (key === undefined) return
  throw new DpsError(
    'ALREADY_EXISTS',
    `the S3 key ${key.id} has access to ${shown(key.path)}, so ${name} was not added`,
    {
      hint: `choose another folder, or let the key reach ${name}'s files with: --path ${shellWord(path)}`,
    },
  )
}

const ACCESS_TEXTS: Readonly<Record<PathAccess, string>> = {
  none: 'no access',
  read: 'read only',
  write: 'read and write',
}

/**
 * Shows how a change affects a user's access if it widens it anywhere, and asks on a terminal.
 * @throws CANCELLED if the answer is no
 */
async function confirmWidening(
  context: CommandContext,
  before: User,
  after: Folders & { role: Role },
  { force }: UserOptions,
): Promise<void> {
  const changes = accessChanges(before, after)
  const isPromoted = after.role === 'admin' && before.role !== 'admin'
  if (context.json || !(isPromoted || changes.some(isWidening))) return
  const lineOf = ({ path, before, after }: AccessChange) =>
    `  ${path === '/' ? 'the whole drive' : shown(path)}: ${ACCESS_TEXTS[before]} -> ${ACCESS_TEXTS[after]}`
  context.noteAsIs(`this gives ${before.name} more access:`)
  for (const change of changes) context.noteAsIs(lineOf(change))
  if (isPromoted) context.noteAsIs('  users, machines and settings: no access -> manage')
  if (force || !isInteractive(context) || (await isConfirmed(context, 'continue?'))) return
  throw new DpsError('CANCELLED', 'nothing was changed')
}

function kindOf({ share, isDevice, isS3Key }: Token): string {
  if (isS3Key) return 's3-key'
  return share ? 'link' : isDevice ? 'device' : 'token'
}

/** Lists the tokens, devices, links and S3 keys that a command has revoked. */
function listRevoked(context: CommandContext, revoked: readonly Token[]): void {
  context.line(`revoked ${plural(revoked.length, 'credential')}`)
  const rowOf = (token: Token) => [
    `  ${kindOf(token)}`,
    token.id,
    shown(token.label),
    foldersText(token),
  ]
  if (revoked.length > 0) context.table(revoked.map(rowOf), 4)
}

/**
 * Returns the folder that a user's quota applies to, which is their only writable folder. Returns
 * undefined if they have none, several, or the whole drive.
 */
function folderOf(folders: Folders): string | undefined {
  const [first, ...others] = writablePaths(folders)
  return others.length === 0 && first !== '/' ? first : undefined
}

function checkHasQuotaFolder(name: string, folders: Folders): void {
  if (folderOf(folders) !== undefined) return
  throw usageError(
    'a quota requires a user with exactly one writable folder',
    `for example: dps-node user set ${name} --path ${ownFolderOf(name)} --quota 50GB`,
  )
}

/** Prints a note for each folder that a request created as a side effect. */
export function noteCreated(context: CommandContext, answer: { createdFolders: string[] }): void {
  for (const path of answer.createdFolders) context.note(`created the folder ${shown(path)}`)
}

async function passwordFrom(context: CommandContext): Promise<string> {
  const password = await firstLine(context)
  if (password !== '') return password
  throw usageError(
    'no password was provided on stdin',
    'for example: dps-node user set mira --password-stdin < password.txt',
  )
}

/** Runs `user rm`: deletes a user account. */
export const userRemove: CliCommand = async (context, [name]) => {
  const { client } = await context.running()
  await client.access.removeUser({ name: String(name) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', name })
  else context.line(`removed the user ${shown(String(name))}`)
}

function jsonOf(user: User, quotas: readonly Quota[]) {
  const { name, displayName, role, paths, readOnlyPaths, hasPassword, createdAtMs } = user
  const optional = {
    ...(displayName !== '' && { displayName }),
    ...(user.suspended.length > 0 && { suspendedPaths: user.suspended.map(({ path }) => path) }),
    ...(user.mayLinkReadOnly && { mayLinkReadOnly: true }),
    ...(user.pastPaths.length > 0 && { pastPaths: user.pastPaths }),
  }
  const found = quotaOf(user, quotas)
  const quota = found === undefined ? null : quotaJson(found)
  const created = new Date(createdAtMs).toISOString()
  return { name, role, paths, readOnlyPaths, hasPassword, created, quota, ...optional }
}

function rowOf(user: User, quotas: readonly Quota[]): string[] {
  const { role, displayName } = user
  const name = displayName === '' ? user.name : `${user.name} (${shown(displayName)})`
  const quota = quotaOf(user, quotas)
  const rights = user.mayLinkReadOnly ? `${role}, links allowed` : role
  return [name, rights, foldersText(user), ...(quota ? quotaCells(quota) : ['', ''])]
}

function quotaOf(user: User, quotas: readonly Quota[]): Quota | undefined {
  const folder = folderOf(user)
  return quotas.find(({ path }) => path === folder)
}
