/** The commands of `token`. */

import type { Token } from '../../contract/index.js'
import type { CliCommand } from '../api/session.js'
import { localTime, shown } from '../output/format.js'
import { plain } from './users.js'

export const tokenList: CliCommand = async (session) => {
  const { client } = await session.running()
  const answer = await client.access.listTokens({}, { signal: session.signal })
  const tokens = answer.tokens.filter(({ share }) => share === '')
  if (session.json) for (const token of tokens) session.value(jsonOf(token))
  else if (tokens.length > 0) session.table(tokens.map(rowOf), 4)
  else session.note('there are no tokens; create one with: dps-node token create')
}

export const tokenCreate: CliCommand = async (session, [label = ''], options) => {
  const { path: paths = [], readOnly = false, ttl: ttlMs = 0 } = options as CreateOptions
  const { client } = await session.running()
  const request = { label: String(label), paths: paths.map(plain), readOnly, ttlMs }
  const { secret, token, url, ca } = await client.access.createToken(request, {
    signal: session.signal,
  })
  if (session.json) {
    session.value({ ...jsonOf(token!), token: secret, url: url || null, ca: ca || null })
    return
  }
  session.line(secret)
  if (url !== '') {
    const trusted = ca === '' ? '' : ` DPS_CA=${ca}`
    session.note(`use it on another machine with: export DPS_NODE=${url}${trusted} DPS_TOKEN=…`)
  }
  session.note(`the token is shown only now; remove it with: dps-node token rm ${token!.id}`)
}

interface CreateOptions {
  path?: string[]
  readOnly?: boolean
  ttl?: number
}

export const tokenRemove: CliCommand = async (session, [id]) => {
  const { client } = await session.running()
  await client.access.removeToken({ id: String(id) }, { signal: session.signal })
  if (session.json) session.value({ event: 'removed', id })
  else session.line(`removed the token ${shown(String(id))}`)
}

function jsonOf({ id, label, user, role, paths, createdAtMs, expiresAtMs }: Token) {
  const created = new Date(createdAtMs).toISOString()
  const expires = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  return { id, label, user: user === '' ? null : user, role, paths, created, expires }
}

function rowOf({ id, label, user, role, paths, expiresAtMs }: Token): string[] {
  return [
    id,
    user === '' ? 'owner' : user,
    role,
    paths.includes('/') ? 'everything' : paths.map(shown).join(', '),
    shown(label),
    expiresAtMs === 0 ? 'never expires' : `until ${localTime(expiresAtMs)}`,
  ]
}
