/** The commands that change users and tokens. Pure. */
import { DpsError } from '../../base/index.js'
import { COMMAND_NUMBERS, type Draft, defineCommand } from '../machine/index.js'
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
import { PASSKEYS_MAX, TOKENS_MAX, USERS_MAX } from './limits.js'
import {
  ACCESS_TOTALS_KEY,
  AUTHORITY_KEY,
  readToken,
  readTotals,
  readUser,
  tokenKey,
  userKey,
} from './records.js'
import type { AccessToken, Passkey, User } from './types.js'

const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

const setUser = defineCommand<AccessCommandOf<'setUser'>, Record<never, never>>({
  type: 'setUser',
  tag: COMMAND_NUMBERS.setUser,
  ...ACCESS_CODECS.setUser,
  apply: ({ view, index, timeMs }, { name, isNew, role, paths, password, passkey }) => {
    const before = readUser(view, name)
    if (isNew && before !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `there is already a user '${name}'`, {
        hint: `change the user with: dps-node user set ${name}`,
      })
    }
    if (!isNew && before === undefined) throw noUser(name)
    if (before === undefined) count(view, 'users', 1, USERS_MAX)
    const user: User = {
      name,
      id: before?.id ?? index,
      role: role ?? before?.role ?? 'writer',
      paths: paths ?? before?.paths ?? ['/'],
      password: password ?? before?.password,
      passwordIndex: password === undefined ? (before?.passwordIndex ?? 0) : index,
      passkeys: passkeysOf(before, { password, passkey }),
      createdAtMs: before?.createdAtMs ?? timeMs,
    }
    if (user.role === 'admin' && !user.paths.includes('/')) {
      throw new DpsError('INVALID_ARGUMENT', 'an admin manages the whole cluster, not one folder', {
        hint: 'choose the role reader or writer, or the folder /',
      })
    }
    view.put(userKey(name), encodeUser(user))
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
    return {}
  },
  ...NOTHING,
})

const createToken = defineCommand<AccessCommandOf<'createToken'>, TokenTimes>({
  type: 'createToken',
  tag: COMMAND_NUMBERS.createToken,
  ...ACCESS_CODECS.createToken,
  apply: ({ view, timeMs }, { type: _, ttlMs, ...token }) => {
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
    const record = { ...token, userId: user?.id ?? 0, createdAtMs: timeMs, expiresAtMs }
    view.put(tokenKey(token.id), encodeToken(record))
    return { createdAtMs: timeMs, expiresAtMs }
  },
  encodeResult: encodeTokenResult,
  decodeResult: decodeTokenResult,
})

const setLink = defineCommand<AccessCommandOf<'setLink'>, Record<never, never>>({
  type: 'setLink',
  tag: COMMAND_NUMBERS.setLink,
  ...ACCESS_CODECS.setLink,
  apply: ({ view, timeMs }, { id, ttlMs, share, password }) => {
    const before = readToken(view, id)
    if (before?.share === undefined) {
      throw new DpsError('NOT_FOUND', `there is no link '${id}'`, {
        hint: 'list the links with: dps-node share ls',
      })
    }
    const link: AccessToken = {
      ...before,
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
    if (view.get(AUTHORITY_KEY) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', 'the cluster has a certificate authority already')
    }
    view.put(AUTHORITY_KEY, encodeAuthority(authority))
    return {}
  },
  ...NOTHING,
})

export const ACCESS_COMMANDS = [
  setUser,
  removeUser,
  createToken,
  setLink,
  removeTokens,
  setAuthority,
] as const

function passkeysOf(
  before: User | undefined,
  { password, passkey }: Pick<AccessCommandOf<'setUser'>, 'password' | 'passkey'>,
): Passkey[] {
  const kept = password === undefined ? (before?.passkeys ?? []) : []
  return [...kept, ...(passkey ? [passkey] : [])].slice(-PASSKEYS_MAX)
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
