/** The commands that change users and tokens. Pure. */

import { DpsError } from '../../base/index.js'
import { type Caller, COMMAND_NUMBERS, type Draft, defineCommand } from '../machine/index.js'
import {
  ACCESS_CODECS,
  type AccessCommandOf,
  decodeTokenResult,
  encodeAuthority,
  encodeToken,
  encodeTokenResult,
  encodeTotals,
  encodeUser,
  type TokenTimes,
  type Totals,
} from './codec.js'
import {
  FORMER_AUTHORITIES_MAX,
  ISSUERS_MAX,
  PASSKEYS_MAX,
  TOKENS_MAX,
  USERS_MAX,
} from './limits.js'
import { checkLinkRoom, linkQuota } from './link-quota.js'
import { bindLink } from './links.js'
import { keepLogins } from './logins.js'
import {
  ACCESS_TOTALS_KEY,
  AUTHORITY_KEY,
  isRetired,
  nameOfAuthority,
  readAuthority,
  readToken,
  readTotals,
  readUser,
  tokenKey,
  userKey,
} from './records.js'
import { starsKey } from './stars.js'
import type { AccessToken, AuthorityRecord, Passkey, User } from './types.js'

const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

const setUser = defineCommand<AccessCommandOf<'setUser'>, Record<never, never>>({
  type: 'setUser',
  tag: COMMAND_NUMBERS.setUser,
  ...ACCESS_CODECS.setUser,
  apply: ({ view, index, timeMs, caller, proposer }, command) => {
    const { name, isNew, role, paths, password, passkey, keptLogin } = command
    const before = readUser(view, name)
    if (isNew && before !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `there is already a user '${name}'`, {
        hint: `change the user with: dps-node user set ${name}`,
      })
    }
    if (!isNew && before === undefined) throw noUser(name)
    if (before === undefined) count(view, 'users', 1, USERS_MAX)
    const issuers =
      isNew || password || passkey ? [...issuersBehind(view, caller), proposer?.peerId] : []
    const user: User = {
      name,
      id: before?.id ?? index,
      role: role ?? before?.role ?? 'writer',
      paths: paths ?? before?.paths ?? ['/'],
      password: password ?? before?.password,
      passwordIndex: password === undefined ? (before?.passwordIndex ?? 0) : index,
      passkeys: passkeysOf(before, command, timeMs),
      issuers: [...new Set([...(before?.issuers ?? []), ...issuers])]
        .filter((each) => each !== undefined)
        .slice(-ISSUERS_MAX),
      createdAtMs: before?.createdAtMs ?? timeMs,
    }
    if (user.role === 'admin' && !user.paths.includes('/')) {
      throw new DpsError('INVALID_ARGUMENT', 'an admin manages the whole cluster, not one folder', {
        hint: 'choose the role reader or writer, or the folder /',
      })
    }
    view.put(userKey(name), encodeUser(user))
    if (password !== undefined) keepLogins(view, name, ({ id }) => id === keptLogin)
    return {}
  },
  ...NOTHING,
})

const removeUser = defineCommand<AccessCommandOf<'removeUser'>, Record<never, never>>({
  type: 'removeUser',
  tag: COMMAND_NUMBERS.removeUser,
  ...ACCESS_CODECS.removeUser,
  apply: ({ view }, { name }) => {
    if (readUser(view, name) === undefined) throw noUser(name)
    count(view, 'users', -1, USERS_MAX)
    view.delete(userKey(name))
    view.delete(starsKey(name))
    keepLogins(view, name, () => false)
    return {}
  },
  ...NOTHING,
})

/** The user can't log in until an admin sets a new password. An unknown name is ignored. */
const resetUser = defineCommand<AccessCommandOf<'resetUser'>, Record<never, never>>({
  type: 'resetUser',
  tag: COMMAND_NUMBERS.resetUser,
  ...ACCESS_CODECS.resetUser,
  apply: ({ view, index }, { name }) => {
    const user = readUser(view, name)
    if (user === undefined) return {}
    const reset = { ...user, password: undefined, passwordIndex: index, passkeys: [] }
    view.put(userKey(name), encodeUser(reset))
    keepLogins(view, name, () => false)
    return {}
  },
  ...NOTHING,
})

const createToken = defineCommand<AccessCommandOf<'createToken'>, TokenTimes>({
  type: 'createToken',
  tag: COMMAND_NUMBERS.createToken,
  ...ACCESS_CODECS.createToken,
  apply: (context, { type: _, ttlMs, ...token }) => {
    const { view, timeMs, proposer } = context
    const user = token.user === '' ? undefined : readUser(view, token.user)
    if (token.user !== '' && user === undefined) throw noUser(token.user)
    if (readToken(view, token.id) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `there is already a token ${token.id}`)
    }
    if (token.parent !== '' && readToken(view, token.parent) === undefined) {
      throw new DpsError('NOT_FOUND', `the token ${token.parent} was removed`)
    }
    count(view, 'tokens', 1, TOKENS_MAX)
    const expiresAtMs = ttlMs === 0 ? 0 : timeMs + ttlMs
    const record = {
      ...token,
      userId: user?.id ?? 0,
      issuer: proposer?.peerId ?? '',
      createdAtMs: timeMs,
      expiresAtMs,
    }
    const folderId = token.share && bindLink(context, token.paths[0] ?? '/')
    view.put(tokenKey(token.id), encodeToken({ ...record, folderId }))
    return { createdAtMs: timeMs, expiresAtMs }
  },
  encodeResult: encodeTokenResult,
  decodeResult: decodeTokenResult,
})

/** Only the first of several devices with the same code gets the token. */
const joinDevice = defineCommand<AccessCommandOf<'joinDevice'>, Record<never, never>>({
  type: 'joinDevice',
  tag: COMMAND_NUMBERS.joinDevice,
  ...ACCESS_CODECS.joinDevice,
  apply: ({ view, timeMs }, { id, codeHash, secretHash, name }) => {
    const invitation = readToken(view, id)
    const isOpen =
      invitation?.device === 'invited' &&
      invitation.expiresAtMs > timeMs &&
      Buffer.compare(invitation.secretHash, codeHash) === 0
    if (!isOpen) throw new DpsError('NOT_FOUND', 'the code was used, has expired or was removed')
    const expiresAtMs = readToken(view, invitation.parent)?.expiresAtMs ?? 0
    const token = { ...invitation, secretHash, label: name, expiresAtMs, device: 'joined' } as const
    view.put(tokenKey(id), encodeToken(token))
    return {}
  },
  ...NOTHING,
})

const setLink = defineCommand<AccessCommandOf<'setLink'>, Record<never, never>>({
  type: 'setLink',
  tag: COMMAND_NUMBERS.setLink,
  ...ACCESS_CODECS.setLink,
  apply: ({ view, timeMs }, { id, ttlMs, share, password, limitBytes, limitFiles }) => {
    const before = readToken(view, id)
    if (before?.share === undefined) {
      throw new DpsError('NOT_FOUND', `there is no link '${id}'`, {
        hint: 'list the links with: dps-node share ls',
      })
    }
    const link: AccessToken = {
      ...before,
      ...(limitBytes !== undefined && { limitBytes }),
      ...(limitFiles !== undefined && { limitFiles }),
      ...(ttlMs !== undefined && { expiresAtMs: ttlMs === 0 ? 0 : timeMs + ttlMs }),
      // Guests who add files need the rights of a writer.
      ...(share && { share, role: share === 'drop' ? 'writer' : 'reader' }),
      ...(password && { password: password === 'none' ? undefined : password }),
    }
    view.put(tokenKey(id), encodeToken(link))
    return {}
  },
  ...NOTHING,
})

/** Comes before the commit of the file, so that guests on several nodes can't exceed the limits together. */
const countGuestFile = defineCommand<AccessCommandOf<'countGuestFile'>, Record<never, never>>({
  type: 'countGuestFile',
  tag: COMMAND_NUMBERS.countGuestFile,
  ...ACCESS_CODECS.countGuestFile,
  apply: ({ view }, { id, sizeBytes, isTakenBack }) => {
    const link = readToken(view, id)
    if (link === undefined) throw new DpsError('NOT_FOUND', 'this link has ended')
    if (!isTakenBack) checkLinkRoom(link, sizeBytes)
    const { usedBytes, usedFiles } = linkQuota(link)
    const by = isTakenBack ? -1 : 1
    const used = {
      usedBytes: Math.max(0, usedBytes + by * sizeBytes),
      usedFiles: Math.max(0, usedFiles + by),
    }
    view.put(tokenKey(id), encodeToken({ ...link, ...used }))
    return {}
  },
  ...NOTHING,
})

/** Unknown ids are ignored, so that it can be repeated. */
const removeTokens = defineCommand<AccessCommandOf<'removeTokens'>, Record<never, never>>({
  type: 'removeTokens',
  tag: COMMAND_NUMBERS.removeTokens,
  ...ACCESS_CODECS.removeTokens,
  apply: ({ view }, { ids }) => {
    for (const id of new Set(ids)) {
      if (readToken(view, id) === undefined) continue
      count(view, 'tokens', -1, TOKENS_MAX)
      view.delete(tokenKey(id))
    }
    return {}
  },
  ...NOTHING,
})

/** Only the first one counts, because people have installed its certificate. */
const setAuthority = defineCommand<AccessCommandOf<'setAuthority'>, Record<never, never>>({
  type: 'setAuthority',
  tag: COMMAND_NUMBERS.setAuthority,
  ...ACCESS_CODECS.setAuthority,
  apply: ({ view }, authority) => {
    const before = readAuthority(view)
    if (before !== undefined && !isRetired(before)) {
      throw new DpsError('ALREADY_EXISTS', 'the cluster has a certificate authority already')
    }
    putAuthority(view, authority)
    return {}
  },
  ...NOTHING,
})

const replaceAuthority = defineCommand<AccessCommandOf<'replaceAuthority'>, Record<never, never>>({
  type: 'replaceAuthority',
  tag: COMMAND_NUMBERS.replaceAuthority,
  ...ACCESS_CODECS.replaceAuthority,
  apply: ({ view }, authority) => {
    putAuthority(view, authority)
    return {}
  },
  ...NOTHING,
})

export const ACCESS_COMMANDS = [
  setUser,
  removeUser,
  createToken,
  joinDevice,
  setLink,
  countGuestFile,
  removeTokens,
  setAuthority,
  replaceAuthority,
  resetUser,
] as const

function putAuthority(view: Draft, authority: AuthorityRecord): void {
  const before = readAuthority(view)
  const all = before === undefined ? [] : [...(before.former ?? []), nameOfAuthority(before)]
  view.put(
    AUTHORITY_KEY,
    encodeAuthority({ ...authority, former: all.slice(-FORMER_AUTHORITIES_MAX) }),
  )
}

/** Removes the key of the authority, so that no member signs with it. The next member that needs one creates it. */
export function retireAuthority(view: Draft): void {
  const authority = readAuthority(view)
  if (authority === undefined) return
  view.put(AUTHORITY_KEY, encodeAuthority({ ...authority, sealedKey: new Uint8Array(0) }))
}

/** The nodes that have issued the login or the token of the caller. A thief can use these through any node. */
function issuersBehind(view: Draft, caller: Caller | undefined): readonly string[] {
  if (caller?.kind === 'user') return readUser(view, caller.id)?.issuers ?? []
  const own = caller?.kind === 'token' ? readToken(view, caller.id) : undefined
  const issuers = [...((own && readUser(view, own.user)?.issuers) ?? [])]
  for (let token = own; token !== undefined; token = readToken(view, token.parent)) {
    if (token.issuer) issuers.push(token.issuer)
  }
  return issuers
}

function passkeysOf(
  before: User | undefined,
  { password, passkey, removedPasskey }: AccessCommandOf<'setUser'>,
  createdAtMs: number,
): Passkey[] {
  const kept = password === undefined ? (before?.passkeys ?? []) : []
  const gone = removedPasskey ?? passkey?.id
  const others = kept.filter(({ id }) => gone === undefined || Buffer.compare(id, gone) !== 0)
  return [...others, ...(passkey ? [{ ...passkey, createdAtMs }] : [])].slice(-PASSKEYS_MAX)
}

function noUser(name: string): DpsError {
  return new DpsError('NOT_FOUND', `there is no user '${name}'`, {
    hint: 'list the users with: dps-node user ls',
  })
}

/** @throws RESOURCE_EXHAUSTED if there would be more than `max` */
function count(view: Draft, what: keyof Totals, change: number, max: number): void {
  const totals = readTotals(view)
  const next = totals[what] + change
  if (next > max) {
    throw new DpsError('RESOURCE_EXHAUSTED', `more than ${max} ${what} are not possible`, {
      hint: 'remove those that are no longer needed',
    })
  }
  view.put(ACCESS_TOTALS_KEY, encodeTotals({ ...totals, [what]: next }))
}
