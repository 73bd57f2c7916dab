/** The `user` commands, which manage user accounts and their folders, passwords and quotas. */

import { type Folders, ownFolderOf, writablePaths } from '../../base/index.js'
import type { Quota, Role, User } from '../../contract/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { quotaCells, quotaJson } from '../namespace/quotas.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { firstLine, isConfirmed } from '../questions.js'
import { checkNodeSupports, foldersText, withoutTrailingSlash } from './folders.js'

interface UserOptions {
  role?: Role
  path?: string[]
  /** The read-only folders, or `false` if `--no-read-path` was given. */
  readPath?: string[] | false
  quota?: number
  newPassword?: boolean
  passwordStdin?: boolean
  endTokens?: boolean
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
  for (const { name, missingPaths } of users) {
    for (const path of missingPaths) {
      const advice = `recreate it, or set its new location: dps-node user set ${name} --path FOLDER`
      context.noteAsIs(`warning: ${name}'s folder ${shown(path)} was moved or removed`)
      context.note(advice)
    }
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
  if (Object.keys(options).length === 0) {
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
  if (options.readPath) await checkNodeSupports('--read-path', client, { signal })
  const { users } = await client.access.listUsers({}, { signal })
  const before = users.find((each) => each.name === name)
  const folders = wantedFolders(name, options, isNew ? undefined : before)
  // Validate the quota first, so that nothing is changed if it can't be set. An unknown or
  // duplicate name is left for the node to report.
  if (quota !== undefined && isNew === (before === undefined))
    checkHasQuotaFolder(name, folders ?? before!)
  const answer = await client.access.setUser(
    {
      name,
      isNew,
      role,
      password,
      newPassword,
      endTokens,
      ...(folders && { paths: folders.paths, readOnly: { paths: folders.readOnlyPaths } }),
    },
    { signal },
  )
  const user = answer.user!
  noteCreated(context, answer)
  const own = ownFolderOf(name)
  const isByDefault = isNew && options.path === undefined && writablePaths(user).includes(own)
  if (isByDefault && !answer.createdFolders.includes(own))
    context.noteAsIs(
      `warning: the folder ${shown(own)} already exists, and ${name} can access the files in it`,
    )
  if (quota !== undefined) {
    const path = folderOf(user)!
    const { created } = await client.namespace.mkdir({ path, parents: true }, { signal })
    if (created) noteCreated(context, { createdFolders: [path] })
    await client.namespace.setQuota({ path, limitBytes: quota }, { signal })
  }
  const { quotas } = await client.namespace.listQuotas({}, { signal })
  if (context.json) {
    const chosen = answer.password === '' ? {} : { password: answer.password }
    context.value({
      ...jsonOf(user, quotas),
      ...chosen,
      ...(endTokens && { endedTokens: answer.endedTokens }),
    })
    return
  }
  context.table([rowOf(user, quotas)], 2)
  if (answer.password !== '') {
    context.line(`password: ${answer.password}`)
    context.note('the password will not be shown again')
  }
  if (endTokens) context.line(`revoked ${tokensText(answer.endedTokens)}`)
  else if (!isNew && (newPassword || passwordStdin))
    await offerToEndTokens(context, name, { mayAsk: !passwordStdin })
}

/**
 * Returns the user's folders after applying the options, or undefined if they are unchanged.
 * `--path` and `--read-path` each replace their own list and keep the other one. By default, a new
 * user gets a personal folder.
 *
 * @param before the user's current folders, or undefined for a new user
 */
function wantedFolders(
  name: string,
  { role, path, readPath, isNew }: UserOptions & { isNew: boolean },
  before: Folders | undefined,
): { paths: string[]; readOnlyPaths: string[] } | undefined {
  if (!isNew && path === undefined && readPath === undefined && role !== 'admin') return undefined
  const givenWritable = path?.map(withoutTrailingSlash)
  const givenReadOnly =
    readPath === undefined ? undefined : (readPath || []).map(withoutTrailingSlash)
  const twice = givenWritable?.find((each) => givenReadOnly?.includes(each))
  if (twice !== undefined)
    throw usageError(`${shown(twice)} was passed to both --path and --read-path`, 'choose one')

  const defaults = role === 'admin' ? { paths: ['/'] } : (before ?? defaultFolders())
  const writable =
    givenWritable ?? writablePaths(defaults).filter((each) => !givenReadOnly?.includes(each))
  const readOnlyPaths =
    givenReadOnly ?? (defaults.readOnlyPaths ?? []).filter((each) => !writable.includes(each))
  const paths = [...new Set([...writable, ...readOnlyPaths])]
  if (paths.length > 0) return { paths, readOnlyPaths }
  throw usageError(`${name} would have no folders left`, 'add one with: --path FOLDER')

  function defaultFolders(): Folders {
    // A personal folder is useless to a reader, who could never write to it.
    return { paths: role === 'reader' && givenReadOnly ? [] : [ownFolderOf(name)] }
  }
}

/**
 * Offers to revoke a user's tokens after a password change, because someone who knew the old
 * password may have created one.
 */
async function offerToEndTokens(
  context: CommandContext,
  name: string,
  { mayAsk }: { mayAsk: boolean },
) {
  const { client } = await context.running()
  const { signal } = context
  const { tokens } = await client.access.listTokens({}, { signal })
  const count = tokens.filter(({ user }) => user === name).length
  if (count === 0) return
  const fact = `${name} still has ${tokensText(count)}`
  if (mayAsk && (await isConfirmed(context, `${fact}; revoke them?`))) {
    const { endedTokens } = await client.access.setUser({ name, endTokens: true }, { signal })
    context.line(`revoked ${tokensText(endedTokens)}`)
  } else context.note(`${fact}; revoke them with: dps-node user set ${name} --end-tokens`)
}

function tokensText(count: number): string {
  return count === 1 ? '1 token or link' : `${count} tokens and links`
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
  const { name, role, paths, readOnlyPaths, hasPassword, createdAtMs } = user
  const found = quotaOf(user, quotas)
  const quota = found === undefined ? null : quotaJson(found)
  const created = new Date(createdAtMs).toISOString()
  return { name, role, paths, readOnlyPaths, hasPassword, created, quota }
}

function rowOf(user: User, quotas: readonly Quota[]): string[] {
  const { name, role } = user
  const quota = quotaOf(user, quotas)
  return [name, role, foldersText(user), ...(quota ? quotaCells(quota) : ['', ''])]
}

function quotaOf(user: User, quotas: readonly Quota[]): Quota | undefined {
  const folder = folderOf(user)
  return quotas.find(({ path }) => path === folder)
}
