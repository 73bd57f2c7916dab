/** The `token` commands, which create, list and revoke API tokens. */

import type { CreateTokenRequest, Init, Token } from '../../api-protocol/index.js'
import { DpsError, toDpsError } from '../../base/index.js'
import { requireCurrentNode } from '../../client/index.js'
import type { CliCommand } from '../api/context.js'
import { localTime, shown } from '../output/format.js'
import { localPasswords, removeLocalPassword } from './dav-passwords.js'
import { foldersText, withoutTrailingSlash } from './folders.js'
import { noteCreated } from './users.js'

type Listed = Pick<
  Token,
  | 'id'
  | 'label'
  | 'user'
  | 'role'
  | 'paths'
  | 'readOnlyPaths'
  | 'suspendedPaths'
  | 'createdAtMs'
  | 'expiresAtMs'
> & { forMetrics?: boolean }

/**
 * Runs `token ls`: lists the API tokens, excluding share links (which are also stored as tokens).
 */
export const tokenList: CliCommand = async (context) => {
  const { client } = await context.running()
  const answer = await client.access.listTokens({}, { signal: context.signal })
  const tokens: Listed[] = answer.tokens.filter(({ share }) => share === '')
  // A read-only device lists its own token, and keeps its WebDAV passwords itself.
  const [own] = tokens
  for (const { id, folder, createdAtMs } of await localPasswords(context)) {
    const paths = folder === '/' ? (own?.paths ?? []) : [folder]
    const rights = { role: 'reader' as const, paths, readOnlyPaths: [], suspendedPaths: [] }
    tokens.push({
      id,
      label: 'WebDAV',
      user: own?.user ?? '',
      ...rights,
      createdAtMs,
      expiresAtMs: 0,
    })
  }
  if (context.json) for (const token of tokens) context.value(jsonOf(token))
  else if (tokens.length > 0) context.table(tokens.map(rowOf), 4)
  else context.note('there are no tokens; create one with: dps-node token create --path FOLDER')
}

/**
 * Runs `token create`: creates an API token and prints its secret, which can't be retrieved later.
 */
export const tokenCreate: CliCommand = async (context, [label = ''], options) => {
  const { path: paths = [], readOnly = false, ttl: ttlMs = 0 } = options as CreateOptions
  const { showPast = false, admin, metrics: forMetrics = false } = options as CreateOptions
  const { client } = await context.running()
  const request = {
    label: String(label),
    paths: paths.map(withoutTrailingSlash),
    ttlMs,
    ...(forMetrics ? { forMetrics } : { readOnly, showPast, role: admin ? 'admin' : 'writer' }),
  } satisfies Init<CreateTokenRequest>
  await requireCurrentNode(client, { signal: context.signal })
  const answer = await client.access
    .createToken(request, { signal: context.signal })
    .catch((cause) => {
      const { code, message, reason } = toDpsError(cause)
      if (!forMetrics || reason !== 'OLDER_MEMBERS') throw cause
      const hint =
        'update the members that cluster status lists; until then, use a token that can also read all files: dps-node token create metrics --read-only --path /'
      throw new DpsError(code, message, { cause, reason, hint })
    })
  const { secret, token, url, ca } = answer
  noteCreated(context, answer)
  if (context.json) {
    context.value({ ...jsonOf(token!), token: secret, url: url || null, ca: ca || null })
    return
  }
  context.line(secret)
  if (url !== '') {
    const trusted = ca === '' ? '' : ` DPS_CA=${ca}`
    context.note(`use it on another machine with: export DPS_NODE=${url}${trusted} DPS_TOKEN=…`)
  }
  context.note(`the token will not be shown again; revoke it with: dps-node token rm ${token!.id}`)
}

interface CreateOptions {
  path?: string[]
  readOnly?: boolean
  showPast?: boolean
  admin?: boolean
  metrics?: boolean
  ttl?: number
}

/** Runs `token rm`: revokes an API token by its id. */
export const tokenRemove: CliCommand = async (context, [id]) => {
  if (!(await removeLocalPassword(context, String(id)))) {
    const { client } = await context.running()
    await client.access.removeToken({ id: String(id) }, { signal: context.signal })
  }
  if (context.json) context.value({ event: 'removed', id })
  else context.line(`removed the token ${shown(String(id))}`)
}

function jsonOf({
  id,
  label,
  user,
  role,
  paths,
  readOnlyPaths,
  suspendedPaths,
  createdAtMs,
  expiresAtMs,
  forMetrics,
}: Listed) {
  const created = new Date(createdAtMs).toISOString()
  const expires = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  return {
    id,
    label,
    user: user === '' ? null : user,
    role,
    paths,
    readOnlyPaths,
    ...(suspendedPaths.length > 0 && { suspendedPaths }),
    ...(forMetrics && { forMetrics }),
    created,
    expires,
  }
}

function rowOf({ id, label, user, role, expiresAtMs, forMetrics, ...folders }: Listed): string[] {
  return [
    id,
    user === '' ? 'owner' : user,
    role,
    forMetrics ? 'only metrics' : foldersText(folders),
    shown(label),
    expiresAtMs === 0 ? 'never expires' : `until ${localTime(expiresAtMs)}`,
  ]
}
