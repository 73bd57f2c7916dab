/** The `share` commands, which create, list, change and revoke share links. */

import type { CreateTokenRequest, Init, Token } from '../../api-protocol/index.js'
import { DAY_MS, DpsError, LINK_DAYS, toDpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { count, humanBytes, localTime, shown } from '../output/format.js'
import { withoutTrailingSlash } from './folders.js'

interface LimitOptions {
  maxSize?: number
  maxFiles?: number
}

interface ShareOptions extends LimitOptions {
  ttl?: number
  upload?: boolean
  newPassword?: boolean
}

/**
 * Runs `share`: creates and prints a link that lets guests read a file or folder, or upload to a
 * folder (`--upload`).
 */
export const share: CliCommand = async (context, [path], options) => {
  const {
    ttl: ttlMs = LINK_DAYS * DAY_MS,
    upload = false,
    newPassword = false,
  } = options as ShareOptions
  const limits = limitsOf(options)
  if (!upload && Object.keys(limits).length > 0) {
    throw usageError('limits apply only to upload links', 'add: --upload')
  }
  const { client } = await context.running()
  const ownUrl = await reachableUrl(context, { forLinks: true })
  const { signal } = context
  const { entry } = await client.namespace.statPath(
    { path: withoutTrailingSlash(String(path)) },
    { signal },
  )
  const request = {
    paths: [entry!.path],
    share: upload ? 'drop' : 'view',
    ttlMs,
    newPassword,
    ...limits,
  } satisfies Init<CreateTokenRequest>
  const { secret, token, url, ca, password } = await client.access.createToken(request, { signal })
  const link = `${url || ownUrl}/#share=${secret}`
  if (context.json) {
    context.value({ ...jsonOf(token!), link, ...(password !== '' && { password }) })
    return
  }
  context.line(link)
  if (password !== '') context.line(`password: ${password}`)
  if (upload) {
    context.note(
      `${useOf(token!)}; change the limits with: dps-node share set ${token!.id} --max-size 10GB`,
    )
  }
  if (token!.expiresAtMs === 0) {
    context.note(`the link never expires; revoke it with: dps-node share rm ${token!.id}`)
  } else if (options.ttl === undefined) {
    context.note(
      `the link expires in ${LINK_DAYS} days; for a link that never expires, add: --ttl never`,
    )
  }
  if (url === '') {
    context.note(`the link works only on this machine; ${HOW_TO_LET_OTHERS_IN}`)
  } else if (ca !== '') {
    context.note(
      `the link works on your local network; browsers show a security warning until they trust the certificate at ${url}/#trust`,
    )
  } else await warnIfNotServed(context, url)
}

/** Warns if this is the drive's web address, and the node knows that it doesn't work. */
async function warnIfNotServed(context: CommandContext, url: string): Promise<void> {
  const { client } = await context.running()
  // The link exists, so nothing may fail the command now.
  const { web } = (await client.node.status({}, { signal: context.signal }).catch(() => {})) ?? {}
  if (web?.url === url && web.otherMember === '' && !web.isServing)
    context.note("warning: the link doesn't work at the moment; see why with: dps-node relay ls")
}

export const HOW_TO_LET_OTHERS_IN = 'open the drive to your network with: dps-node web --lan'

/**
 * Returns the URL at which other programs on this computer can reach the drive.
 *
 * @param request.forLinks whether the public URL of another member will do
 * @throws FAILED_PRECONDITION if this computer is a device and its node listens only on loopback.
 *   Other programs can't use the device's own connection to the cluster.
 */
export async function reachableUrl(
  context: CommandContext,
  request: { forLinks?: boolean } = {},
): Promise<string> {
  const { client, url: connected } = await context.running()
  if (!context.isDevice) return connected
  const { url } = await client.access.showAddress(request, { signal: context.signal })
  if (url !== '') return url
  throw new DpsError(
    'FAILED_PRECONDITION',
    'the node has no web address that other machines can reach',
    {
      hint: `on each node, ${HOW_TO_LET_OTHERS_IN}`,
    },
  )
}

/**
 * Runs `share ls`: lists the share links with their paths, creators, expiry times and upload usage.
 */
export const shareList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { tokens } = await client.access.listTokens({}, { signal: context.signal })
  const links = tokens.filter(({ share }) => share !== '')
  if (context.json) for (const token of links) context.value(jsonOf(token))
  else if (links.length > 0)
    context.table(await Promise.all(links.map((link) => rowOf(context, link))), 1)
  else context.note('nothing is shared; create a link with: dps-node share /photos')
}

/** Runs `share set`: changes the size limit or file limit of an upload link. */
export const shareSet: CliCommand = async (context, [id], options) => {
  const limits = limitsOf(options)
  if (Object.keys(limits).length === 0)
    throw usageError('nothing to change', 'add: --max-size 10GB')
  const { client } = await context.running()
  const { token } = await client.access.setLink(
    { id: String(id), ...limits },
    { signal: context.signal },
  )
  if (context.json) context.value(jsonOf(token!))
  else context.table([await rowOf(context, token!)], 1)
}

function limitsOf({ maxSize, maxFiles }: LimitOptions) {
  return {
    ...(maxSize !== undefined && { limitBytes: maxSize }),
    ...(maxFiles !== undefined && { limitFiles: maxFiles }),
  }
}

/**
 * Formats the usage of an upload link, for example `added 2.0 MiB of 953.7 MiB, 3 of 1000 files`.
 */
function useOf({ usedBytes, limitBytes, usedFiles, limitFiles }: Token): string {
  const bytes = humanBytes(usedBytes) + (limitBytes === 0 ? '' : ` of ${humanBytes(limitBytes)}`)
  return `added ${bytes}, ${limitFiles === 0 ? count(usedFiles, 'file') : `${usedFiles} of ${count(limitFiles, 'file')}`}`
}

/** Runs `share rm`: revokes a share link by its id. */
export const shareRemove: CliCommand = async (context, [id]) => {
  const { client } = await context.running()
  await client.access.removeToken({ id: String(id) }, { signal: context.signal })
  if (context.json) context.value({ event: 'removed', id })
  else context.line(`removed the link ${shown(String(id))}`)
}

function jsonOf(token: Token) {
  const { id, user, paths, share, createdAtMs, expiresAtMs, hasPassword, isBroken } = token
  const { limitBytes, limitFiles, usedBytes, usedFiles } = token
  const quota = share === 'drop' ? { limitBytes, limitFiles, usedBytes, usedFiles } : null
  const created = new Date(createdAtMs).toISOString()
  const expires = expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
  const kind = { upload: share === 'drop', hasPassword, ...(isBroken && { broken: true }) }
  return { id, path: paths[0], ...kind, user: user || null, created, expires, quota }
}

async function rowOf(context: CommandContext, token: Token): Promise<string[]> {
  const { id, user, paths, share, expiresAtMs, hasPassword, isBroken } = token
  const end = expiresAtMs === 0 ? 'never expires' : `until ${localTime(expiresAtMs)}`
  return [
    id,
    shown(paths[0] ?? ''),
    `guests ${share === 'drop' ? 'add' : 'read'} files${hasPassword ? ', with a password' : ''}`,
    user === '' ? 'owner' : user,
    isBroken ? `broken: ${await breakageOf(context, token)}` : end,
    share === 'drop' ? useOf(token) : '',
  ]
}

/** Explains why a link is broken. */
async function breakageOf(context: CommandContext, link: Token): Promise<string> {
  if (link.expiresAtMs > 0 && link.expiresAtMs <= Date.now()) return 'it has expired'
  const [suspended] = link.suspendedPaths
  const { client } = await context.running()
  const isMissing = await client.namespace
    .statPath({ path: suspended ?? link.paths[0] ?? '/' }, { signal: context.signal })
    .then(
      () => false,
      (error) => toDpsError(error).code === 'NOT_FOUND',
    )
  if (isMissing) return 'what it shared was deleted or renamed'
  return suspended !== undefined
    ? 'it does not apply to what has this name now'
    : 'its creator has lost access, or what it shared was replaced'
}
