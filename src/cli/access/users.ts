/** The commands of `user`. */

import type { ApiClient } from '../../client/index.js'
import type { Quota, Role, User } from '../../contract/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { quotaCells, quotaJson } from '../namespace/quotas.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { firstLine, isConfirmed } from '../questions.js'

interface UserOptions {
  role?: Role
  path?: string[]
  quota?: number
  newPassword?: boolean
  passwordStdin?: boolean
  endTokens?: boolean
}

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
    context.note('only you can use the drive; add somebody with: dps-node user add NAME')
    return
  }
  context.table(
    users.map((user) => rowOf(user, quotas)),
    2,
  )
  for (const { name, missingPaths } of users) {
    for (const path of missingPaths) {
      const mend = `create it, or name its new place: dps-node user set ${name} --path FOLDER`
      context.noteAsIs(`warning: the folder ${shown(path)} of ${name} was moved or removed`)
      context.note(mend)
    }
  }
}

export const userAdd: CliCommand = async (context, [name], options) => {
  const { passwordStdin = false } = options as UserOptions
  await change(context, String(name), { ...options, isNew: true, newPassword: !passwordStdin })
}

export const userSet: CliCommand = async (context, [name], options) => {
  const { newPassword, passwordStdin } = options as UserOptions
  if (Object.keys(options).length === 0) {
    throw usageError('nothing to change', 'see: dps-node user set --help')
  }
  if (newPassword && passwordStdin) {
    throw usageError('give either --new-password or --password-stdin', '')
  }
  await change(context, String(name), { ...options, isNew: false })
}

async function change(
  context: CommandContext,
  name: string,
  options: UserOptions & { isNew: boolean },
) {
  const {
    role = '',
    path = [],
    passwordStdin,
    newPassword = false,
    isNew,
    quota,
    endTokens = false,
  } = options
  const paths = path.map(plain)
  const password = passwordStdin ? await passwordFrom(context) : ''
  const { client } = await context.running()
  const { signal } = context
  // Checked first, so that nothing is changed when the quota isn't possible.
  if (quota !== undefined) await checkFolder(client, { name, isNew, paths }, { signal })
  const request = { name, isNew, role, paths, password, newPassword, endTokens }
  const answer = await client.access.setUser(request, { signal })
  const user = answer.user!
  noteCreated(context, answer)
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
    context.note('the password is shown only now')
  }
  if (endTokens) context.line(`ended ${tokensText(answer.endedTokens)}`)
  else if (!isNew && (newPassword || passwordStdin))
    await offerToEndTokens(context, name, { mayAsk: !passwordStdin })
}

/** Somebody who knew the old password may have created a token. */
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
  if (mayAsk && (await isConfirmed(context, `${fact}; end them?`))) {
    const { endedTokens } = await client.access.setUser({ name, endTokens: true }, { signal })
    context.line(`ended ${tokensText(endedTokens)}`)
  } else context.note(`${fact}; end them with: dps-node user set ${name} --end-tokens`)
}

function tokensText(count: number): string {
  return count === 1 ? '1 token or link' : `${count} tokens and links`
}

/** The quota of a user is that of the only folder that the user may use. Undefined if there is no such folder. */
function folderOf({ paths }: Pick<User, 'paths'>): string | undefined {
  return paths.length === 1 && paths[0] !== '/' ? paths[0] : undefined
}

async function checkFolder(
  client: Pick<ApiClient, 'access'>,
  { name, isNew, paths }: { name: string; isNew: boolean; paths: string[] },
  options: { signal: AbortSignal },
): Promise<void> {
  const { users } = await client.access.listUsers({}, options)
  const user = users.find((each) => each.name === name)
  // The node says what is wrong.
  if (isNew !== (user === undefined)) return
  const folder = folderOf({ paths: paths.length > 0 ? paths : (user?.paths ?? []) })
  if (folder === undefined) {
    throw usageError(
      'a quota needs a user with one folder',
      `for example: dps-node user set ${name} --path /${name} --quota 50GB`,
    )
  }
}

export function noteCreated(context: CommandContext, answer: { createdFolders: string[] }): void {
  for (const path of answer.createdFolders) context.note(`created the folder ${shown(path)}`)
}

async function passwordFrom(context: CommandContext): Promise<string> {
  const password = await firstLine(context)
  if (password !== '') return password
  throw usageError(
    'there is no password on stdin',
    'for example: dps-node user set mira --password-stdin < password.txt',
  )
}

export const userRemove: CliCommand = async (context, [name]) => {
  const { client } = await context.running()
  await client.access.removeUser({ name: String(name) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', name })
  else context.line(`removed the user ${shown(String(name))}`)
}

/** `/photos/` means `/photos`. */
export function plain(path: string): string {
  return path.length > 1 ? path.replace(/\/+$/, '') || '/' : path
}

function jsonOf(user: User, quotas: readonly Quota[]) {
  const { name, role, paths, hasPassword, createdAtMs } = user
  const found = quotaOf(user, quotas)
  const quota = found === undefined ? null : quotaJson(found)
  return { name, role, paths, hasPassword, created: new Date(createdAtMs).toISOString(), quota }
}

function rowOf(user: User, quotas: readonly Quota[]): string[] {
  const { name, role, paths } = user
  const quota = quotaOf(user, quotas)
  return [
    name,
    role,
    paths.includes('/') ? 'everything' : paths.map(shown).join(', '),
    ...(quota ? quotaCells(quota) : ['', '']),
  ]
}

function quotaOf(user: User, quotas: readonly Quota[]): Quota | undefined {
  const folder = folderOf(user)
  return quotas.find(({ path }) => path === folder)
}
