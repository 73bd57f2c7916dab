/** API methods for browser logins and for managing users and tokens. */

import type {
  AccessService,
  DriveAddress,
  Init,
  Role,
  SetUserRequest,
  Token,
} from '../../api-protocol/index.js'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  editedFolders,
  systemClock,
  WriteScope,
} from '../../base/index.js'
import {
  type AccessToken,
  limitedBy,
  linkQuota,
  rightsOfUser,
  type ShareKind,
  type User,
  type UserRole,
  withinParents,
} from '../../metadata/index.js'
import { type BrowserSessions, loginUrl } from '../access/browser-sessions.js'
import { hashPassword, newPassword } from '../access/passwords.js'
import { authorise, EVERYTHING, type Principal, roleOf, writeScopeOf } from '../access/principal.js'
import { checkMayGrant, newToken } from '../access/principals.js'
import type { AuditLog } from '../audit/audit-log.js'
import type { S3KeyControl, UserControl, WebControl } from '../services.js'
import { type AccountMethodsComponents, accountMethods } from './account-methods.js'
import type { ApiCall, ServiceOptions } from './api-call.js'
import { checkDefaultScope, withOwnStart } from './credential-scope.js'
import { checkFolders, createFolders, type FolderMaker, surveyFolders } from './granted-folders.js'
import { noPaths, type ServiceMethods } from './methods.js'
import {
  ownTokens,
  readOnlyPathsOf,
  revokeS3KeysOf,
  revokeTokensOf,
  suspendedPathsOf,
  withDescendants,
  withVisiblePaths,
} from './own-tokens.js'
import { LISTING_SIZE, SCRYPT_SIZE } from './sizes.js'

export interface AccessServiceComponents extends AccountMethodsComponents {
  clock?: Clock
  namespace: FolderMaker
  s3Keys: Pick<S3KeyControl, 'list' | 'remove'>
  sessions: Pick<BrowserSessions, 'login' | 'list' | 'end'>
  audit?: Pick<AuditLog, 'list'>
  webAddress: Pick<WebControl, 'status'>
  memberUrl?: ((options: AbortOptions) => Promise<string | undefined>) | undefined
}

/**
 * Provides the addresses that the node reports to clients. They are functions because the ports are
 * known only after startup.
 */
export interface NodeAddresses {
  web(): string
  s3(): string
  /**
   * Returns the host names of this machine that a new certificate authority should be allowed to
   * sign for.
   */
  authorityHosts(): string[]
  /**
   * Returns the address at which other machines can reach the drive, or undefined if they can't
   * connect.
   */
  remote(): DriveAddress | undefined
  setLan(isOn: boolean, options: AbortOptions): Promise<void>
}

/**
 * Implements the `AccessService`: browser logins, accounts, users, tokens, links and the audit log.
 */
export function accessService(
  {
    sessions,
    people,
    limits,
    namespace,
    s3Keys,
    audit,
    webAddress,
    memberUrl,
    clock = systemClock,
  }: AccessServiceComponents,
  { web, remote, setLan }: NodeAddresses,
): ServiceMethods<typeof AccessService> {
  /**
   * Links use the drive's web address if it has one. Every member serves every link, so otherwise one
   * with a public URL stands in for a node without one.
   */
  const linkAddress = async (options: AbortOptions): Promise<DriveAddress | undefined> => {
    const own = remote()
    const url =
      webAddress.status()?.url ?? (own?.isPublicUrl ? undefined : await memberUrl?.(options))
    if (url === undefined) return own
    return { url, ca: '', otherUrls: [], isPublicUrl: true, isLan: own?.isLan ?? false }
  }
  /** Revokes a user's tokens, devices, links and S3 keys, and returns them. */
  const revokeCredentials = async (user: string, call: ApiCall): Promise<Init<Token>[]> => [
    ...(await revokeTokensOf(user, people, call)).map((token) => tokenToWire(token, people)),
    ...(await revokeS3KeysOf(user, s3Keys, call)).map(({ id, path, readOnly, createdAtMs }) => {
      const role: Role = readOnly ? 'reader' : 'writer'
      return { id, user, role, paths: [path], createdAtMs, isS3Key: true }
    }),
  ]
  return {
    ...accountMethods({ sessions, people, limits }),
    webLogin: {
      verb: 'login',
      async *run(_, { options }) {
        for await (const { code, expires } of sessions.login(options)) {
          yield { url: loginUrl(web(), code), expires: expires.toISOString() }
        }
        yield { isUsed: true }
      },
    },
    showAddress: {
      verb: 'read',
      paths: noPaths,
      run: async ({ forLinks }, { options }) =>
        (forLinks ? await linkAddress(options) : remote()) ?? {},
    },
    setLan: {
      verb: 'owner',
      async run({ isOn }, call) {
        call.subject = isOn ? 'on' : 'off'
        await setLan(isOn, call.options)
        return remote() ?? {}
      },
    },
    whoAmI: {
      verb: 'read',
      paths: noPaths,
      run: (_, { principal }) => ({
        user: principal.user ?? '',
        displayName: people.user(principal.user ?? '')?.displayName ?? '',
        mayLinkReadOnly: people.user(principal.user ?? '')?.mayLinkReadOnly ?? false,
        role: roleOf(principal),
        paths: principal.paths,
        readOnlyPaths: principal.readOnlyPaths ?? [],
      }),
    },
    listUsers: {
      verb: 'manage',
      async run(_, { options }) {
        const users = []
        // Listing the users brings this node up to date, so the folder lookups can be stale reads.
        const known = { ...options, stale: true }
        for (const user of await people.users(options)) {
          const listed = userToWire(user, people)
          const { missing, blocked } = await surveyFolders(namespace, listed.paths, known).catch(
            // One invalid path must not make the whole listing fail.
            () => ({ missing: [], blocked: [] }),
          )
          users.push({ ...listed, missingPaths: [...missing, ...blocked] })
        }
        return { users, canHidePast: true }
      },
    },
    setUser: {
      verb: 'manage',
      async run(request, call) {
        const { options } = call
        const { name, isNew, displayName, showPast, hidePast, mayLinkReadOnly } = request
        call.subject = name
        if (showPast.some((path) => hidePast.includes(path))) {
          throw new DpsError('INVALID_ARGUMENT', "a folder's past can't be both shown and hidden")
        }
        if (request.changes.length > 0 || request.role === 'admin') await people.catchUp(options)
        const { granted, ...folders } = folderFields(request, isNew ? undefined : people.user(name))
        const createdFolders = await checkFolders(namespace, granted, options)
        const password = request.newPassword ? newPassword() : request.password
        const change = {
          ...({ type: 'setUser', name, isNew } as const),
          ...(request.role !== '' && { role: request.role }),
          ...(displayName !== undefined && { displayName: displayName.trim().normalize() }),
          ...folders,
          ...(mayLinkReadOnly !== undefined && { mayLinkReadOnly }),
          ...(showPast.length > 0 && { showPast }),
          ...(hidePast.length > 0 && { hidePast }),
          ...(password !== '' && {
            password: await hashPassword(password),
            keptLogin: call.principal.login,
          }),
        }
        // Admins can change their own rights, and must still receive the generated password.
        call.outlivesRights = true
        await people.change(change, options)
        const isSelf = name === call.principal.user
        // Somebody who knew the old password may have left a token, a device or a link.
        const isReset = password !== '' && !isNew && !isSelf && !request.keepTokens
        const revoked = request.endTokens || isReset ? await revokeCredentials(name, call) : []
        await createFolders(
          namespace,
          createdFolders,
          isSelf ? { ...options, caller: undefined } : options,
        )
        const user = (await people.users(options)).find((user) => user.name === name)
        return {
          ...(user && { user: userToWire(user, people) }),
          ...(request.newPassword && { password }),
          endedTokens: revoked.length,
          revoked,
          createdFolders,
          ...remote(),
        }
      },
    },
    removeUser: {
      verb: 'manage',
      async run({ name }, call) {
        call.outlivesRights = true
        await people.change({ type: 'removeUser', name }, call.options)
        // The user's credentials no longer work, but would still be listed and counted.
        await revokeCredentials(name, call)
        return {}
      },
    },
    listTokens: {
      // Every user may have tokens. These methods only expose the caller's own.
      verb: 'read',
      paths: noPaths,
      size: LISTING_SIZE,
      async run(_, call) {
        const listed = (token: AccessToken) => ({
          ...withVisiblePaths(tokenToWire(token, people), people, call.principal),
          isBroken: isBrokenLink(token, people),
        })
        return { tokens: (await ownTokens(people, call)).map(listed) }
      },
    },
    createToken: {
      verb: 'self',
      paths: noPaths,
      size: SCRYPT_SIZE,
      async run(request, call) {
        const { label, paths, ttlMs, limitBytes, limitFiles, forMetrics } = request
        const { principal, options } = call
        const share = request.share || undefined
        if (share !== undefined && paths.length !== 1) {
          throw new DpsError('INVALID_ARGUMENT', 'a link must have exactly one path')
        }
        if (forMetrics && (paths.length > 0 || request.role !== '')) {
          throw new DpsError('INVALID_ARGUMENT', "a token for metrics can't have folders or a role")
        }
        // The metrics cover all users, so their token depends on access to the whole drive.
        const rights = forMetrics
          ? { role: 'reader' as const, paths: EVERYTHING, forMetrics }
          : {
              role: roleFor(share, request, principal),
              paths: paths.length > 0 ? paths : principal.paths,
            }
        checkMayGrant(principal, rights)
        if (paths.length === 0 && rights.role !== 'admin' && !forMetrics)
          await checkDefaultScope('token', principal, people, options)
        if (share === 'drop') authorise(principal, { verb: 'write', paths })
        await checkTokenLimit(principal, people, options)
        if (share === 'view') checkMayPublish(principal, paths[0]!, people)
        // A token's path may also be a single file.
        const writable = writeScopeOf(principal)
        const creatable = share === undefined ? paths.filter((path) => writable.has(path)) : []
        const { missing } = await surveyFolders(namespace, creatable, options)
        const { id, secretHash, text } = newToken()
        const user = principal.user ?? ''
        const parent = principal.token ?? ''
        const password = share !== undefined && request.newPassword ? newPassword() : ''
        const hash = password === '' ? undefined : await hashPassword(password)
        const token = {
          ...(share && { limitBytes, limitFiles }),
          id,
          secretHash,
          user,
          label,
          share,
          parent,
          password: hash,
          ...rights,
        }
        const create = (past = {}) =>
          people.change(
            { type: 'createToken', ...token, ...past, ttlMs: lifetimeFor(principal, ttlMs, clock) },
            options,
          )
        // Guests have no way to read the past.
        const created = await (share === undefined ? withOwnStart(request, create) : create())
        await createFolders(namespace, missing, options)
        const answer = {
          secret: text,
          token: tokenToWire({ ...token, ...created }, people),
          password,
        }
        const address = share === undefined ? remote() : await linkAddress(options)
        return { ...answer, createdFolders: missing, ...address }
      },
    },
    setLink: {
      verb: 'self',
      paths: noPaths,
      size: SCRYPT_SIZE,
      async run({ id, ttlMs, share: kind, password, limitBytes, limitFiles }, call) {
        const { principal, options } = call
        const link = (await ownTokens(people, call)).find((token) => token.id === id)
        const share = kind || undefined
        if (link?.share === undefined) {
          throw new DpsError('NOT_FOUND', `link '${id}' not found`, {
            hint: 'list the links with: dps-node share ls',
          })
        }
        // A token must not extend or unlock a link to paths that the token itself can't access.
        checkMayGrant(principal, {
          role: roleFor(share ?? link.share, { readOnly: false, role: '' }, principal),
          paths: link.paths,
        })
        if (share === 'drop') authorise(principal, { verb: 'write', paths: link.paths })
        const isExtended =
          ttlMs !== undefined &&
          link.expiresAtMs !== 0 &&
          (ttlMs === 0 || clock.now() + ttlMs > link.expiresAtMs)
        const isUnlocked = password === '' && link.password !== undefined
        if (
          (share ?? link.share) === 'view' &&
          (link.share !== 'view' || isExtended || isUnlocked)
        ) {
          // A link whose folder was replaced has no path, but works again if that is restored.
          for (const path of [...link.paths, ...suspendedPathsOf(link, people)])
            checkMayPublish(principal, path, people)
        }
        await people.change(
          {
            type: 'setLink',
            limitBytes,
            limitFiles,
            id,
            share,
            ...(ttlMs !== undefined && {
              ttlMs: lifetimeFor(principal, ttlMs, clock),
            }),
            ...(password !== undefined && {
              password: password === '' ? 'none' : await hashPassword(password),
            }),
          },
          options,
        )
        const changed = (await people.tokens(options)).find((token) => token.id === id)
        return {
          ...(changed && {
            token: withVisiblePaths(tokenToWire(changed, people), people, call.principal),
          }),
        }
      },
    },
    removeToken: {
      verb: 'self',
      paths: noPaths,
      async run({ id }, call) {
        const tokens = await ownTokens(people, call)
        if (!tokens.some((token) => token.id === id)) {
          throw new DpsError('NOT_FOUND', `token '${id}' not found`, {
            hint: 'list the tokens with: dps-node token ls',
          })
        }
        call.outlivesRights = true
        await people.revoke(withDescendants([id], tokens), call.options)
        return {}
      },
    },
    listAudit: {
      verb: 'manage',
      size: LISTING_SIZE,
      async run({ beforeUs, sinceMs, who, path, refusedOnly, limit }, { options }) {
        if (audit === undefined) throw new DpsError('UNIMPLEMENTED', 'this node has no audit log')
        const filter = {
          ...(beforeUs > 0 && { beforeUs }),
          ...(sinceMs > 0 && { sinceMs }),
          ...(who !== '' && { who }),
          ...(path !== '' && { path }),
          isRefused: refusedOnly,
          limit,
        }
        const entries = await audit.list(
          filter,
          refusedOnly ? [] : await people.auditRecords(options),
        )
        return {
          entries: entries.map(({ node, ...entry }) => ({
            ...entry,
            nodeName: node?.name ?? '',
            peerId: node?.peerId ?? '',
          })),
        }
      },
    },
  }
}

/**
 * Maximum number of tokens and links per user. Every user can create them, and they are stored in
 * the cluster state.
 */
const TOKENS_OF_USER_MAX = 1000

/**
 * Checks that the caller may create another token or link. The node's owner has no limit.
 *
 * @throws RESOURCE_EXHAUSTED if the user has too many tokens
 */
export async function checkTokenLimit(
  { user = '', token }: Principal,
  people: Pick<UserControl, 'tokens'>,
  options: ServiceOptions,
): Promise<void> {
  if (user === '' && token === undefined) return
  const own = (await people.tokens(options)).filter((each) => each.user === user)
  if (own.length < TOKENS_OF_USER_MAX) return
  throw new DpsError(
    'RESOURCE_EXHAUSTED',
    `you have reached the limit of tokens and links (${own.length})`,
    {
      hint: 'remove the ones you no longer need; to list them, run: dps-node token ls',
    },
  )
}

/**
 * Checks that the caller may show a path to guests. That requires permission to change everything
 * below it, unless an admin has allowed the user to link to what they can only read.
 *
 * @throws PERMISSION_DENIED
 */
function checkMayPublish(principal: Principal, path: string, people: Pick<UserControl, 'user'>) {
  const { user = '' } = principal
  if (writeScopeOf(principal).hasTree(path) || people.user(user)?.mayLinkReadOnly) return
  throw new DpsError(
    'PERMISSION_DENIED',
    'only people who may edit everything in a file or folder can create or extend a link to it',
    { hint: `an admin can allow it: dps-node user set ${user || 'NAME'} --allow-links` },
  )
}

/**
 * Returns the lifetime of a new token in milliseconds, capped so that it doesn't outlive the
 * caller's own token. 0 means no expiry.
 */
export function lifetimeFor({ expiresAtMs }: Principal, wantedMs: number, clock: Clock): number {
  if (expiresAtMs === undefined) return wantedMs
  const leftMs = Math.max(1, expiresAtMs - clock.now())
  return wantedMs === 0 ? leftMs : Math.min(wantedMs, leftMs)
}

/**
 * Returns the role of a new token or link. An upload link needs the writer role, because its guests
 * add files. A token is an admin's only on request.
 */
function roleFor(
  share: ShareKind | undefined,
  { readOnly, role }: { readOnly: boolean; role: Role },
  principal: Principal,
): UserRole {
  if (share === 'drop') return 'writer'
  if (readOnly || share === 'view') return 'reader'
  return role || (principal.verbs.has('write') ? 'writer' : 'reader')
}

/**
 * Converts the folders of a request to the fields of a `setUser` command. The command always has
 * the complete lists too, because the audit log records them.
 *
 * @returns those fields, and as `granted`, the paths that the request gives access to
 * @throws INVALID_ARGUMENT if the changes are incomplete or remove the user's last folder
 */
function folderFields({ role, paths, readOnly, changes: given }: SetUserRequest, user?: User) {
  const isWhole = paths.length === 0 || paths.includes('/')
  const isPromoted = role === 'admin' && user !== undefined && isWhole && !readOnly
  const whole = isPromoted && { paths: ['/'], readOnlyPaths: [] }
  if (given.length === 0 || user === undefined) {
    const lists = { ...(paths.length > 0 && { paths }), readOnlyPaths: readOnly?.paths }
    return { ...lists, ...whole, granted: paths }
  }
  const changes = given.map(({ path, access }) => {
    if (access !== '') return { path, access }
    throw new DpsError('INVALID_ARGUMENT', `specify the access to ${path.slice(0, 200)}`)
  })
  const lists = editedFolders(user, changes)
  if (lists.paths.length === 0 && user.paths.length > 0) {
    throw new DpsError('INVALID_ARGUMENT', `${user.name} would have no folders left`, {
      hint: 'add another folder first, or remove the user',
    })
  }
  const granted = lists.paths.filter((path) => changes.some((each) => each.path === path))
  return { ...(lists.paths.length > 0 && lists), ...whole, changes, granted }
}

function userToWire(user: User, people: Pick<UserControl, 'suspendedGrants' | 'pastPaths'>) {
  const { name, displayName = '', password, createdAtMs } = user
  const grantOf = ({ path, isReadOnly }: { path: string; isReadOnly?: boolean | undefined }) =>
    ({ path, access: isReadOnly ? 'read' : 'write' }) as const
  const rights = rightsOfUser(user)
  const kept = rights.role === 'admin' ? user.paths : []
  return {
    name,
    displayName,
    ...rights,
    suspended: people.suspendedGrants({ kind: 'user', id: name }).map(grantOf),
    keptFolders: kept.map((path) =>
      grantOf({ path, isReadOnly: user.readOnlyPaths?.includes(path) }),
    ),
    mayLinkReadOnly: user.mayLinkReadOnly ?? false,
    pastPaths: rights.role === 'admin' ? [] : people.pastPaths(user),
    hasPassword: password !== undefined,
    createdAtMs,
  }
}

/**
 * Returns whether a link doesn't work, because its file or folder is gone, or its creator no longer
 * has the access that it gives.
 */
function isBrokenLink(token: AccessToken, people: UserControl): boolean {
  const { id, share, paths, user } = token
  if (share === undefined) return false
  if (people.isRevoked({ kind: 'token', id, version: 0 })) return true
  const own = withinParents(token, (id) => people.token(id))
  const rights = limitedBy(own, people.user(user))
  if (rights.paths.length === 0 || people.isMissing(paths[0]!)) return true
  return share === 'drop' && (rights.role === 'reader' || !new WriteScope(rights).has(paths[0]!))
}

function tokenToWire(
  token: Omit<AccessToken, 'secretHash' | 'userId'>,
  people: Pick<UserControl, 'user' | 'suspendedGrants'>,
): Init<Token> {
  const { share = '', password, ...rest } = token
  const suspendedPaths = suspendedPathsOf(token, people)
  return {
    ...rest,
    suspendedPaths,
    ...(share !== '' && token.paths.length === 0 && { paths: suspendedPaths }),
    ...(share !== '' && linkQuota(token)),
    ...(token.forMetrics && { paths: [] }),
    isDevice: token.device !== undefined,
    share,
    readOnlyPaths: readOnlyPathsOf(token, people),
    hasPassword: password !== undefined,
  }
}
