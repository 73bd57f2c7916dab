/**
 * Commands that change users, tokens and the cluster's certificate authority. Share links and
 * devices are special kinds of tokens, so their commands are here too. This module is pure.
 *
 * Commands cannot use randomness or do expensive hashing, so the proposing node generates all
 * secrets beforehand. Only hashes of passwords and token secrets, and the encrypted key of the
 * certificate authority, enter the log.
 *
 * Revocation is checked when a credential is used (see `rights.ts`) instead of cascading here. A
 * token stores its user's id and its parent token, and stops working as soon as either is gone. A
 * user's id is the log index at which the user was created, so a new user with the same name does
 * not inherit old tokens. Changing a password closes the user's other logins and removes their
 * passkeys.
 *
 * Users and tokens also record the nodes that issued their credentials, so that everything a lost
 * node has issued can be revoked. Their number is limited, because every node keeps all of them in
 * memory.
 */

import { DpsError, editedFolders, type Folders, plural, WriteScope } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type {
  AccessToken,
  AccessTotals,
  AuthorityRecord,
  Grant,
  Passkey,
  SetAuthority,
  SetUser,
  User,
} from '../../wire/state/types.js'
import { isInScope } from '../namespace/index.js'
import {
  type ApplyContext,
  type Caller,
  defineCommand,
  encodeState,
  lifetimeText,
  limitText,
  type StateTransaction,
  withValues,
} from '../state-machine/index.js'
import { deviceKey, readDevice } from './devices.js'
import {
  bareGrant,
  bindHolders,
  GrantTable,
  hidePast,
  inheritedPaths,
  keepFolders,
  readGrants,
  readHolder,
  unbindHolders,
} from './grants.js'
import {
  AUTHORITY_BYTES_MAX,
  checkDeviceName,
  checkDisplayName,
  checkLabel,
  checkLifetime,
  checkName,
  checkPasskey,
  checkPassword,
  checkPaths,
  checkTokenId,
  FORMER_AUTHORITIES_MAX,
  ISSUERS_MAX,
  PASSKEYS_MAX,
  TOKENS_MAX,
  USERS_MAX,
} from './limits.js'
import { checkLinkQuota, linkQuota } from './link-quota.js'
import { bindLink } from './links.js'
import { keepLogins } from './logins.js'
import { type GrantEdit, latestStart, withStart } from './past-reach.js'
import {
  ACCESS_TOTALS,
  ACCESS_TOTALS_KEY,
  AUTHORITY,
  AUTHORITY_KEY,
  isRetired,
  nameOfAuthority,
  noUser,
  type Rights,
  readAuthority,
  readToken,
  readTotals,
  readUser,
  rightsOfUser,
  storedRights,
  TOKENS,
  tokenKey,
  USERS,
  userKey,
} from './records.js'
import { starsKey } from './stars.js'
import { bindGrants } from './unbound-grants.js'

/**
 * Audit log actions for creating a device token. An app that logs in with a QR code joins without
 * an invitation.
 */
const DEVICE_ACTIONS = { invited: 'inviteDevice', joined: 'joinDevice' } as const

const setUser = defineCommand({
  type: 'setUser',
  tag: 140,
  request: wire.SetUser,
  version: 4,
  check: ({ name, paths, password, passkey, displayName }) => {
    checkName(name)
    if (displayName !== undefined) checkDisplayName(displayName)
    if (paths !== undefined) checkPaths(paths)
    if (password !== undefined) checkPassword(password)
    if (passkey !== undefined) checkPasskey(passkey)
  },
  audit: (command, before) => {
    const { name, isNew, role, password, passkey, removedPasskey, mayLinkReadOnly } = command
    const folders = [
      ...folderChanges(readUser(before, name), command),
      ...(command.showPast ?? []).map((path) => `past of ${path} shown`),
      ...(command.hidePast ?? []).map((path) => `past of ${path} hidden`),
    ]
    const changes = [
      role,
      ...folders,
      command.displayName !== undefined && `display name '${command.displayName}'`,
      mayLinkReadOnly !== undefined &&
        `${mayLinkReadOnly ? 'may' : 'may not'} create links to read-only folders`,
      password && 'new password',
      passkey && `new passkey '${passkey.name}'`,
      removedPasskey && 'passkey removed',
    ]
    if (!isNew && !changes.some(Boolean)) return undefined
    const user = readUser(before, name)
    const isOwnSecret = !isNew && role === undefined && folders.length === 0 && !mayLinkReadOnly
    return {
      action: isNew ? 'addUser' : 'setUser',
      subject: withValues(name, changes),
      isRoutine: isOwnSecret && (user && rightsOfUser(user).role) !== 'admin',
    }
  },
  apply: (context, command) => {
    const { view, index, timeMs, caller, proposer, commandVersion } = context
    const { name, isNew, password, passkey, keptLogin } = command
    if (commandVersion >= 3) bindHolders(context, [userKey(name)], false)
    const before = readUser(view, name)
    if (isNew && before !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `the user '${name}' already exists`, {
        hint: `change the user with: dps-node user set ${name}`,
      })
    }
    if (!isNew && before === undefined) throw noUser(name)
    if (before === undefined) count(view, 'users', 1, USERS_MAX)
    const issuers =
      isNew || password || passkey ? [...issuersBehind(view, caller), proposer?.peerId] : []
    const { role, named, ...folders } =
      commandVersion >= 3 ? editedRights(view, before, command) : replacedRights(before, command)
    const displayName = command.displayName ?? before?.displayName
    const user: User = {
      name,
      id: before?.id ?? index,
      ...storedRights(role, folders),
      ...(displayName && { displayName }),
      ...((command.mayLinkReadOnly ?? before?.mayLinkReadOnly) && { mayLinkReadOnly: true }),
      password: password ?? before?.password,
      passwordIndex: password === undefined ? (before?.passwordIndex ?? 0) : index,
      passkeys: passkeysOf(before, command, timeMs),
      issuers: [...new Set([...(before?.issuers ?? []), ...issuers])]
        .filter((each) => each !== undefined)
        .slice(-ISSUERS_MAX),
      createdAtMs: before?.createdAtMs ?? timeMs,
    }
    view.put(userKey(name), USERS.encode(user))
    const past = commandVersion >= 4 ? pastEdit(command, folders, index) : { index: undefined }
    if (commandVersion >= 3 || readGrants(view, userKey(name))) regrant(context, name, named, past)
    if (password !== undefined) keepLogins(view, name, ({ id }) => id === keptLogin)
    return {}
  },
})

const removeUser = defineCommand({
  type: 'removeUser',
  tag: 141,
  request: wire.RemoveUser,
  audit: ({ name }) => ({ subject: name }),
  apply: ({ view }, { name }) => {
    if (readUser(view, name) === undefined) throw noUser(name)
    count(view, 'users', -1, USERS_MAX)
    unbindHolders(view, [userKey(name)])
    view.delete(userKey(name))
    view.delete(starsKey(name))
    keepLogins(view, name, () => false)
    return {}
  },
})

/**
 * Removes a user's password, passkeys and logins, so that the user can't log in until an admin sets
 * a new password. Does nothing if the user does not exist.
 */
const resetUser = defineCommand({
  type: 'resetUser',
  tag: 201,
  request: wire.ResetUser,
  audit: ({ name }) => ({ subject: withValues(name, ['no password, no passkeys']) }),
  apply: ({ view, index }, { name }) => {
    const user = readUser(view, name)
    if (user === undefined) return {}
    const reset = { ...user, password: undefined, passwordIndex: index, passkeys: [] }
    view.put(userKey(name), USERS.encode(reset))
    keepLogins(view, name, () => false)
    return {}
  },
})

const createToken = defineCommand({
  type: 'createToken',
  tag: 142,
  request: wire.CreateToken,
  result: wire.TokenTimes,
  version: 3,
  leastVersion: ({ hidesPast, forMetrics }) => (hidesPast || forMetrics ? 3 : 2),
  check: ({ id, parent, password, label, paths, user, ttlMs }) => {
    checkTokenId(id)
    if (parent !== '') checkTokenId(parent)
    if (password !== undefined) checkPassword(password)
    checkLabel(label)
    checkPaths(paths)
    if (user !== '') checkName(user)
    checkLifetime(ttlMs)
  },
  audit: (token) => ({
    action: token.device
      ? DEVICE_ACTIONS[token.device]
      : token.share
        ? 'createLink'
        : 'createToken',
    subject: withValues(tokenName(token), [
      token.share ?? (token.forMetrics ? 'metrics' : token.role),
      lifetimeText(token.ttlMs),
      token.password && 'with a password',
      ...token.paths.slice(1),
    ]),
    path: token.paths[0],
    isRoutine: token.role !== 'admin',
  }),
  apply: (context, { ttlMs, hidesPast, forMetrics, ...token }) => {
    const { view, timeMs, proposer, commandVersion } = context
    const user = token.user === '' ? undefined : readUser(view, token.user)
    if (token.user !== '' && user === undefined) throw noUser(token.user)
    if (readToken(view, token.id) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `the token ${token.id} already exists`)
    }
    if (token.parent !== '' && readToken(view, token.parent) === undefined) {
      throw new DpsError('NOT_FOUND', `the token ${token.parent} was removed`)
    }
    count(view, 'tokens', 1, TOKENS_MAX)
    const expiresAtMs = ttlMs === 0 ? 0 : timeMs + ttlMs
    const record = {
      ...token,
      ...(commandVersion >= 3 && forMetrics && { forMetrics }),
      userId: user?.id ?? 0,
      issuer: proposer?.peerId ?? '',
      createdAtMs: timeMs,
      expiresAtMs,
    }
    const folderId = token.share && bindLink(context, token.paths[0] ?? '/')
    view.put(tokenKey(token.id), TOKENS.encode({ ...record, folderId }))
    if (commandVersion >= 2) bindHolders(context, [tokenKey(token.id)], true)
    if (commandVersion >= 3 && hidesPast) hidePast(context, tokenKey(token.id))
    return { createdAtMs: timeMs, expiresAtMs }
  },
})

/**
 * Redeems a device invitation code for a token. If several devices use the same code, only the
 * first one succeeds.
 */
const joinDevice = defineCommand({
  type: 'joinDevice',
  tag: 212,
  request: wire.JoinDevice,
  check: ({ id, name }) => {
    checkTokenId(id)
    checkDeviceName(name)
  },
  audit: ({ id, name }, before) => {
    const invitation = readToken(before, id)
    return { subject: withValues(invitation ? tokenName(invitation) : id, [name]), isRoutine: true }
  },
  apply: ({ view, timeMs }, { id, codeHash, secretHash, name }) => {
    const invitation = readToken(view, id)
    const isOpen =
      invitation?.device === 'invited' &&
      invitation.expiresAtMs > timeMs &&
      Buffer.compare(invitation.secretHash, codeHash) === 0
    if (!isOpen)
      throw new DpsError('NOT_FOUND', 'the code has already been used, has expired or was revoked')
    const expiresAtMs = readToken(view, invitation.parent)?.expiresAtMs ?? 0
    const token = { ...invitation, secretHash, label: name, expiresAtMs, device: 'joined' } as const
    view.put(tokenKey(id), TOKENS.encode(token))
    return {}
  },
})

const setLink = defineCommand({
  type: 'setLink',
  tag: 145,
  request: wire.SetLink,
  check: ({ id, ttlMs = 0, password }) => {
    checkTokenId(id)
    checkLifetime(ttlMs)
    if (typeof password === 'object') checkPassword(password)
  },
  audit: ({ id, share, ttlMs, password, limitBytes, limitFiles }, before) => {
    const link = readToken(before, id)
    const changes = [
      share,
      ttlMs !== undefined && lifetimeText(ttlMs),
      password && (password === 'none' ? 'no password' : 'new password'),
      limitBytes !== undefined && limitText(limitBytes),
      limitFiles !== undefined &&
        (limitFiles === 0 ? 'any number of files' : plural(limitFiles, 'file')),
    ]
    const subject = withValues(link ? tokenName(link) : id, changes)
    return { subject, path: link?.paths[0], isRoutine: true }
  },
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
      // Guests need the writer role to upload files.
      ...(share && { share, role: share === 'drop' ? 'writer' : 'reader' }),
      ...(password && { password: password === 'none' ? undefined : password }),
    }
    view.put(tokenKey(id), TOKENS.encode(link))
    return {}
  },
})

/**
 * Charges a guest upload to a link's limits, or refunds it. This happens before the file is
 * committed, so that guests uploading through different nodes can't jointly exceed the limits.
 */
const countGuestFile = defineCommand({
  type: 'countGuestFile',
  tag: 181,
  request: wire.CountGuestFile,
  check: ({ id }) => checkTokenId(id),
  audit: null,
  apply: ({ view }, { id, sizeBytes, isTakenBack }) => {
    const link = readToken(view, id)
    if (link === undefined) throw new DpsError('NOT_FOUND', 'this link is no longer valid')
    if (!isTakenBack) checkLinkQuota(link, sizeBytes)
    const { usedBytes, usedFiles } = linkQuota(link)
    const by = isTakenBack ? -1 : 1
    const used = {
      usedBytes: Math.max(0, usedBytes + by * sizeBytes),
      usedFiles: Math.max(0, usedFiles + by),
    }
    view.put(tokenKey(id), TOKENS.encode({ ...link, ...used }))
    return {}
  },
})

/** Revokes tokens. Unknown ids are ignored, which makes the command idempotent. */
const removeTokens = defineCommand({
  type: 'removeTokens',
  tag: 143,
  request: wire.RemoveTokens,
  audit: ({ ids }, before) => {
    const tokens = ids.flatMap((id) => readToken(before, id) ?? [])
    const areAll = (field: 'share' | 'device') => tokens.every((token) => token[field])
    const kind = areAll('share') ? 'Link' : areAll('device') ? 'Device' : 'Token'
    const names = tokens.map(tokenName).join(', ')
    if (tokens.length === 1) {
      return { action: `remove${kind}`, subject: names, path: tokens[0]!.paths[0], isRoutine: true }
    }
    return { action: `remove${kind}s`, subject: `${tokens.length}: ${names}`, isRoutine: true }
  },
  apply: ({ view }, { ids }) => {
    unbindHolders(view, ids.map(tokenKey))
    for (const id of new Set(ids)) {
      if (readToken(view, id) === undefined) continue
      count(view, 'tokens', -1, TOKENS_MAX)
      view.delete(tokenKey(id))
      if (readDevice(view, id) !== undefined) view.delete(deviceKey(id))
    }
    return {}
  },
})

/**
 * Sets the cluster's certificate authority. It fails if there already is an active one, because
 * users may have installed its certificate.
 */
const setAuthority = defineCommand({
  type: 'setAuthority',
  tag: 144,
  request: wire.SetAuthority,
  check: checkAuthority,
  audit: ({ name }) => ({ action: 'createCertificateAuthority', subject: name }),
  apply: ({ view }, authority) => {
    const before = readAuthority(view)
    if (before !== undefined && !isRetired(before)) {
      throw new DpsError('ALREADY_EXISTS', 'the cluster already has a certificate authority')
    }
    putAuthority(view, authority)
    return {}
  },
})

const replaceAuthority = defineCommand({
  type: 'replaceAuthority',
  tag: 203,
  request: wire.ReplaceAuthority,
  check: checkAuthority,
  audit: ({ name }) => ({ action: 'replaceCertificateAuthority', subject: name }),
  apply: ({ view }, authority) => {
    putAuthority(view, authority)
    return {}
  },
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
  bindGrants,
] as const

function putAuthority(view: StateTransaction, authority: AuthorityRecord): void {
  const before = readAuthority(view)
  const all = before === undefined ? [] : [...(before.former ?? []), nameOfAuthority(before)]
  view.put(
    AUTHORITY_KEY,
    AUTHORITY.encode({ ...authority, former: all.slice(-FORMER_AUTHORITIES_MAX) }),
  )
}

/**
 * Retires the certificate authority by deleting its private key, so that no member signs with it
 * again. The next member that needs a CA creates a new one.
 */
export function retireAuthority(view: StateTransaction): void {
  const authority = readAuthority(view)
  if (authority === undefined) return
  view.put(AUTHORITY_KEY, AUTHORITY.encode({ ...authority, sealedKey: new Uint8Array(0) }))
}

/**
 * Returns the peer ids of the nodes that issued the caller's login or token. Someone who steals one
 * of those nodes can use such a credential through any other node.
 */
function issuersBehind(view: StateTransaction, caller: Caller | undefined): readonly string[] {
  if (caller?.kind === 'user') return readUser(view, caller.id)?.issuers ?? []
  const own = caller?.kind === 'token' ? readToken(view, caller.id) : undefined
  const issuers = [...((own && readUser(view, own.user)?.issuers) ?? [])]
  for (let token = own; token !== undefined; token = readToken(view, token.parent)) {
    if (token.issuer) issuers.push(token.issuer)
  }
  return issuers
}

/** A user's role and stored folders after a `setUser` command. */
interface NewRights extends Rights {
  /** The paths that the command grants or revokes. If undefined, it replaces all of them. */
  named: readonly string[] | undefined
}

/** Applies the lists of a `setUser` command, which replace the user's folders. */
function replacedRights(before: User | undefined, command: SetUser): NewRights {
  const rights = changedRights(before, command)
  checkRights(rights)
  const isUnchanged = command.paths === undefined && !before?.isAdmin
  return { ...rights, named: isUnchanged ? [] : undefined }
}

/**
 * Applies version 3 of `setUser`. An admin keeps the folders that they had before, so that they
 * don't have access to the whole drive after a demotion.
 *
 * @throws ABORTED if the command revokes a folder that the user doesn't have
 */
function editedRights(
  view: StateTransaction,
  before: User | undefined,
  command: SetUser,
): NewRights {
  const { changes } = command
  if (before === undefined) return replacedRights(before, command)
  const role = command.role ?? rightsOfUser(before).role
  const stored: Folders = { paths: before.paths, readOnlyPaths: before.readOnlyPaths }
  if (changes === undefined) {
    const hasLists = command.paths !== undefined || command.readOnlyPaths !== undefined
    const replaced = hasLists ? replacedRights(before, command) : undefined
    return replaced && role !== 'admin' ? replaced : { role, ...stored, named: [] }
  }
  const held = readGrants(view, userKey(before.name))?.map(({ path }) => path) ?? stored.paths
  const gone = changes.find(({ path, access }) => access === 'inherit' && !held.includes(path))
  if (gone !== undefined) throw notHeld(before.name, gone.path)
  const folders = editedFolders(stored, changes)
  if (folders.paths.length > 0) checkPaths(folders.paths, folders.readOnlyPaths)
  return { role, ...folders, named: changes.map(({ path }) => path) }
}

type PastEdit = Omit<GrantEdit, 'before' | 'paths'>

/**
 * Returns what version 4 of `setUser` says about the past of the user's folders.
 * @throws ABORTED if it refers to a folder that the user doesn't have
 */
function pastEdit(command: SetUser, { paths }: Folders, index: number): PastEdit {
  const { name, showPast = [], hidePast = [] } = command
  const gone = [...showPast, ...hidePast].find((path) => !paths.includes(path))
  if (gone !== undefined) throw notHeld(name, gone)
  return { index, showPast, hidePast }
}

function notHeld(name: string, path: string): DpsError {
  return new DpsError('ABORTED', `${path.slice(0, 200)} is not one of ${name}'s folders`, {
    hint: 'it may have been moved; list the folders with: dps-node user ls',
  })
}

/**
 * Updates a user's grants to match the folders in their record. A named path is granted for
 * whatever is there now, and so is the same path of the user's devices, tokens and S3 keys.
 */
function regrant(
  context: ApplyContext,
  name: string,
  named: NewRights['named'],
  past: PastEdit,
): void {
  const { view } = context
  const table = new GrantTable(view)
  const user = readHolder(view, userKey(name))!
  const { paths, readOnlyPaths = [] } = user.folders
  const before = readGrants(view, user.key) ?? []
  const isNamed = ({ path }: Pick<Grant, 'path'>) => named?.includes(path) ?? true
  const active = paths.map((path): Grant => {
    const old = before.find((grant) => grant.path === path && !grant.isSuspended)
    const isReadOnly = readOnlyPaths.includes(path)
    const kept = old && !isNamed(old) ? old : undefined
    const grant = {
      path,
      formerPaths: inheritedPaths(before, path),
      ...(isReadOnly && { isReadOnly }),
      ...(isReadOnly && kept?.onlyRestricts && { onlyRestricts: true }),
      ...(kept?.vacancy && { vacancy: kept.vacancy }),
    }
    return withStart(grant, { ...past, before, paths })
  })
  const isLost = ({ vacancy, isSuspended }: Grant) => Boolean(vacancy || isSuspended)
  // If a name stays read-only, so does the deleted folder that had it.
  const suspended = before.filter((grant) =>
    isNamed(grant)
      ? grant.isReadOnly && grant.vacancy?.folderId && readOnlyPaths.includes(grant.path)
      : grant.isSuspended,
  )
  table.set(user, [...active, ...suspended.map((grant) => ({ ...grant, isSuspended: true }))])
  const sinceIndex = latestStart(readGrants(view, user.key)!)
  if (sinceIndex > 0) view.put(user.key, USERS.encode({ ...readUser(view, name)!, sinceIndex }))
  keepFolders(context, paths)
  for (const { path } of before.filter((grant) => isLost(grant) && isNamed(grant))) {
    for (const key of paths.includes(path) ? table.holdersIn(path) : []) {
      const holder = readHolder(view, key)!
      if (holder.user !== user.key || holder.isLink) continue
      const renew = (grant: Grant) =>
        grant.path === path && isLost(grant) ? bareGrant(grant) : grant
      table.set(holder, readGrants(view, key)!.map(renew))
    }
  }
  table.save()
}

/** Returns a user's permissions according to the role and the lists of a `setUser` command. */
function changedRights(before: User | undefined, command: SetUser): Rights {
  const kept: Rights = before ? rightsOfUser(before) : { role: 'writer', paths: ['/'] }
  const { role = kept.role, paths = kept.paths } = command
  if (command.readOnlyPaths !== undefined)
    return { role, paths, readOnlyPaths: [...new Set(command.readOnlyPaths)] }
  // A client that is unaware of read-only folders must not make anything in them writable.
  const stillInside = kept.readOnlyPaths?.filter((path) => isInScope(paths, path)) ?? []
  const all = [...paths, ...stillInside.filter((path) => !paths.includes(path))]
  const scope = new WriteScope(kept)
  return { role, paths: all, readOnlyPaths: all.filter((path) => scope.isReadOnly(path)) }
}

/**
 * Validates a combination of role and folders.
 * @throws INVALID_ARGUMENT if an admin would be restricted, or if the read-only folders are invalid
 */
function checkRights({ role, paths, readOnlyPaths = [] }: Rights): void {
  if (role === 'admin' && !paths.includes('/')) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      "an admin manages the whole drive and can't be restricted to a folder",
      {
        hint: 'choose the role reader or writer, or the folder /',
      },
    )
  }
  if (role === 'admin' && readOnlyPaths.length > 0) {
    throw new DpsError('INVALID_ARGUMENT', "an admin can't have read-only folders", {
      hint: 'choose the role writer, or remove the read-only folders',
    })
  }
  // The record stores each read-only folder twice, so both count towards the size limit.
  if (readOnlyPaths.length > 0) checkPaths(paths, readOnlyPaths)
  const unknown = readOnlyPaths.find((path) => !paths.includes(path))
  if (unknown === undefined) return
  const message = `the read-only folder '${unknown.slice(0, 200)}' is not one of the user's folders`
  throw new DpsError('INVALID_ARGUMENT', message)
}

/**
 * Describes a user's new folders for the audit log. Returns an empty list if the command doesn't
 * change them.
 */
function folderChanges(before: User | undefined, command: SetUser): string[] {
  const isAnyReadOnly = Boolean(command.readOnlyPaths?.length || before?.readOnlyPaths)
  if (command.paths === undefined && !(command.readOnlyPaths && isAnyReadOnly)) return []
  const { paths, readOnlyPaths = [] } = changedRights(before, command)
  return paths.map((path) => (readOnlyPaths.includes(path) ? `${path} (read-only)` : path))
}

function passkeysOf(
  before: User | undefined,
  { password, passkey, removedPasskey }: SetUser,
  createdAtMs: number,
): Passkey[] {
  const kept = password === undefined ? (before?.passkeys ?? []) : []
  const gone = removedPasskey ?? passkey?.id
  const others = kept.filter(({ id }) => gone === undefined || Buffer.compare(id, gone) !== 0)
  return [...others, ...(passkey ? [{ ...passkey, createdAtMs }] : [])].slice(-PASSKEYS_MAX)
}

/**
 * Adjusts the stored number of users or tokens by `change`.
 * @throws RESOURCE_EXHAUSTED if the number would exceed `max`
 */
function count(
  view: StateTransaction,
  what: keyof AccessTotals,
  change: number,
  max: number,
): void {
  const totals = readTotals(view)
  const next = totals[what] + change
  if (next > max) {
    throw new DpsError('RESOURCE_EXHAUSTED', `a drive can have at most ${max} ${what}`, {
      hint: 'remove any that you no longer need',
    })
  }
  view.put(ACCESS_TOTALS_KEY, ACCESS_TOTALS.encode({ ...totals, [what]: next }))
}

function tokenName({ id, user }: Pick<AccessToken, 'id' | 'user'>): string {
  return user === '' ? id : `${id} of ${user}`
}

function checkAuthority(authority: SetAuthority): void {
  if (encodeState(wire.SetAuthority, authority).length <= AUTHORITY_BYTES_MAX) return
  throw new DpsError('INVALID_ARGUMENT', 'the certificate authority record is too large')
}
