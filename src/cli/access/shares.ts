/** The commands of `share`. */

import type { Token } from '../../contract/index.js'
import type { CliCommand } from '../api/context.js'
import { localTime, shown } from '../output/format.js'
import { plain } from './users.js'

interface ShareOptions {
  ttl?: number
  upload?: boolean
  newPassword?: boolean
}

export const share: CliCommand = async (context, [path], options) => {
  const { ttl: ttlMs = 0, upload = false, newPassword = false } = options as ShareOptions
  const connection = await context.running()
  const { client } = connection
  const { signal } = context
  const { entry } = await client.namespace.statPath({ path: plain(String(path)) }, { signal })
  const request = { paths: [entry!.path], share: upload ? 'drop' : 'view', ttlMs, newPassword }
  const { secret, token, url, ca, password } = await client.access.createToken(request, { signal })
  const link = `${url || connection.url}/#share=${secret}`
  if (context.json) {
    context.value({ ...jsonOf(token!), link, ...(password !== '' && { password }) })
    return
  }
  context.line(link)
  if (password !== '') context.line(`password: ${password}`)
  if (token!.expiresAtMs === 0) {
    context.note(`the link never expires; end it with: dps-node share rm ${token!.id}`)
  }
  if (url === '') {
    context.note(`only browsers on this machine can open it; ${howToLetOthersIn(connection.url)}`)
  } else if (ca !== '') {
    context.note(`it works in your network; browsers warn of it until they trust ${url}/#trust`)
  }
}

/** @param url the address of the node's API */
export function howToLetOthersIn(url: string): string {
  const { port } = new URL(url)
  return `to let others connect, run this and restart the node: dps-node config set api.listen 0.0.0.0:${port || 80}`
}

export const shareList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { tokens } = await client.access.listTokens({}, { signal: context.signal })
  const links = tokens.filter(({ share }) => share !== '')
  if (context.json) for (const token of links) context.value(jsonOf(token))
  else if (links.length > 0) context.table(links.map(rowOf), 1)
  else context.note('nothing is shared; create a link with: dps-node share /photos')
}

export const shareRemove: CliCommand = async (context, [id]) => {
  const { client } = await context.running()
  await client.access.removeToken({ id: String(id) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', id })
  else context.line(`removed the link ${shown(String(id))}`)
}

function jsonOf({ id, user, paths, share, createdAtMs, expiresAtMs, hasPassword }: Token) {
  const created = new Date(createdAtMs).toISOString()
  const expires = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  const kind = { upload: share === 'drop', hasPassword }
  return { id, path: paths[0], ...kind, user: user || null, created, expires }
}

function rowOf({ id, user, paths, share, expiresAtMs, hasPassword }: Token): string[] {
  return [
    id,
    shown(paths[0] ?? ''),
    `guests ${share === 'drop' ? 'add' : 'read'} files${hasPassword ? ', with a password' : ''}`,
    user === '' ? 'owner' : user,
    expiresAtMs === 0 ? 'never expires' : `until ${localTime(expiresAtMs)}`,
  ]
}
