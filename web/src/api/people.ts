/** API calls for users, guest links and the audit log. */

import type { Folders } from '../../../src/base/write-scope'
import { listTokensOf } from './account'
import type { RequestOf, ResponseOf } from './messages'
import { call } from './rpc'

interface Options {
  signal?: AbortSignal
}

/**
 * User roles, from least to most privileged. Each role includes the permissions of those before it.
 */
export const ROLES = ['reader', 'writer', 'admin'] as const
export type Role = (typeof ROLES)[number]

/** The logged-in user. */
export interface Person extends Folders {
  /** The user's name, or an empty string for the node's owner. */
  user: string
  /** The name that other people see, or an empty string if there is none. */
  displayName: string
  role: Role
  /** Whether an admin lets the user create links to what they can only read. */
  mayLinkReadOnly?: boolean
}

/** Fetches the logged-in user's name, role and folders. */
export async function readPerson(): Promise<Person> {
  return (await call('AccessService/WhoAmI', {})) as Person
}

export type User = ResponseOf<'AccessService/ListUsers'>['users'][number]

/** Lists all user accounts. */
export async function listUsers(options: Options): Promise<User[]> {
  return (await call('AccessService/ListUsers', {}, options)).users
}

/** The address of the drive to share with other people. */
export interface Address {
  origin: string
  /** False if the address works only in browsers on the node's own machine. */
  isForOthers: boolean
  /** True if the cluster signed the certificate itself, so browsers show a security warning. */
  isSelfSigned: boolean
}

/** Whether this browser runs on the same machine as the node. */
export const isHere = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(location.hostname)

/**
 * Works out which address of the drive to share with other people. `url` is empty if the node
 * accepts only local connections, and `ca` is empty if the node uses a certificate that the user
 * supplied.
 */
export function addressOf({
  url,
  ca,
  isPublicUrl,
}: Pick<ResponseOf<'AccessService/SetUser'>, 'url' | 'ca' | 'isPublicUrl'>): Address {
  // If this browser is on another machine, the address that it used will also work for others.
  const origin = ((isHere || isPublicUrl) && url) || location.origin
  const isSelfSigned =
    ca !== '' && origin.startsWith('https:') && new URL(origin).port === new URL(url).port
  return { origin, isForOthers: !isHere || url !== '', isSelfSigned }
}

/** Fetches the drive's shareable address, and whether local network access is turned on. */
export async function readAddress(options?: Options): Promise<Address & { isLan: boolean }> {
  const answer = await call('AccessService/ShowAddress', {}, options)
  return { ...addressOf(answer), isLan: answer.isLan }
}

/** Turns access from the local network on or off. Only the node's owner can do this. */
export async function setLan(isOn: boolean): Promise<Address> {
  return addressOf(await call('AccessService/SetLan', { isOn }))
}

type UserChange = RequestOf<'AccessService/SetUser'> & { name: string }

/**
 * Creates or updates a user account.
 *
 * @returns the generated password (empty unless one was requested), the address to log in at, and
 *   any folders that were created
 */
export async function setUser(
  change: UserChange,
): Promise<{ password: string; address: Address; createdFolders: string[] }> {
  const answer = await call('AccessService/SetUser', change)
  return { ...answer, address: addressOf(answer) }
}

/** Deletes a user account, and revokes its sessions and tokens. */
export async function removeUser(name: string): Promise<void> {
  await call('AccessService/RemoveUser', { name })
}

export interface Link {
  id: string
  path: string
  /** The user who created the link, or an empty string for the drive's owner. */
  user: string
  /** True for an upload-only link, whose guests can add files but can't see any. */
  canAdd: boolean
  /** Expiry time in milliseconds since the epoch, or 0 if the link never expires. */
  expiresAtMs: number
  hasPassword: boolean
  /** True if the link doesn't work. Set only in listings. */
  isBroken: boolean
  /** Contains `path` if another file or folder has taken it. */
  suspendedPaths: readonly string[]
  /**
   * Upload limits for guests, where 0 means unlimited. `usedBytes` and `usedFiles` are the amounts
   * uploaded so far.
   */
  limitBytes: number
  limitFiles: number
  usedBytes: number
  usedFiles: number
}

type Token = ResponseOf<'AccessService/ListTokens'>['tokens'][number]

function linkOf({ paths, share, ...token }: Token): Link {
  return { ...token, path: paths[0] ?? '/', canAdd: share === 'drop' }
}

async function listTokens(options: Options): Promise<Token[]> {
  return (await call('AccessService/ListTokens', {}, options)).tokens
}

/** A token, device or S3 key that belongs to no person. */
export interface Program extends Folders {
  id: string
  kind: 'Token' | 'Device' | 'S3 key'
  name: string
  role: string
}

/** Lists the valid tokens, devices and S3 keys that belong to no person. Requires the admin role. */
export async function listPrograms(options: Options): Promise<Program[]> {
  const [tokens, { devices }, { keys }] = await Promise.all([
    listTokens(options),
    call('DeviceService/ListDevices', {}, options),
    call('S3Service/ListKeys', {}, options),
  ])
  const isValid = ({ expiresAtMs }: Token) => expiresAtMs === 0 || expiresAtMs > Date.now()
  return [
    ...tokens
      .filter((token) => token.user === '' && token.share === '' && isValid(token))
      .map((token): Program => {
        const device = devices.find(({ id }) => id === token.id)
        const name = device?.name || token.label || token.id
        return { ...token, kind: device ? 'Device' : 'Token', name }
      }),
    ...keys
      .filter(({ user, isSuspended }) => user === '' && !isSuspended)
      .map(({ id, path, readOnly }): Program => {
        return { id, kind: 'S3 key', name: id, role: readOnly ? 'reader' : 'writer', paths: [path] }
      }),
  ]
}

export type UserCredential = Record<'id' | 'kind' | 'name', string>

/** Lists a user's tokens, devices, links and S3 keys. Requires the admin role. */
export async function listCredentialsOf(user: string): Promise<UserCredential[]> {
  const [tokens, { keys }] = await Promise.all([
    listTokensOf(user, {}),
    call('S3Service/ListKeys', {}),
  ])
  return [
    ...tokens.map(({ id, share, isDevice, label, paths }) => ({
      id,
      kind: share ? 'Link' : isDevice ? 'Device' : 'Token',
      name: label || paths.join(', '),
    })),
    ...keys.filter((key) => key.user === user).map(({ id }) => ({ id, kind: 'S3 key', name: id })),
  ]
}

/** Lists guest links, sorted by path. Admins see all links; other users see only their own. */
export async function listLinks(options: Options): Promise<Link[]> {
  // Tokens that aren't shares are API tokens for programs.
  const links = (await listTokens(options)).filter(({ share }) => share !== '')
  return links.map(linkOf).sort((a, b) => a.path.localeCompare(b.path))
}

export interface NewLink extends Link {
  /** The secret part of the link's URL. It is available only when the link is created. */
  secret: string
  address: Address
}

/** Creates a read-only guest link to `path` that expires after `ttlMs`. */
export async function createLink(path: string, ttlMs: number): Promise<NewLink> {
  const answer = await call('AccessService/CreateToken', { paths: [path], share: 'view', ttlMs })
  return { ...linkOf(answer.token!), secret: answer.secret, address: addressOf(answer) }
}

export interface LinkChange {
  /** New lifetime of the link, counted from now, or 0 if it should never expire. */
  ttlMs?: number
  canAdd?: boolean
  /** Maximum total size of guest uploads, or 0 for no limit. */
  limitBytes?: number
  limitFiles?: number
  /** New password for the link. An empty string removes the password. */
  password?: string
}

/** Updates a guest link's settings without changing its URL. */
export async function changeLink(id: string, change: LinkChange): Promise<Link> {
  const { canAdd, ...rest } = change
  const share = canAdd === undefined ? '' : canAdd ? 'drop' : 'view'
  return linkOf((await call('AccessService/SetLink', { id, ...rest, share })).token!)
}

/** Revokes a guest link. */
export async function removeLink(id: string): Promise<void> {
  await call('AccessService/RemoveToken', { id })
}

export type AuditEntry = ResponseOf<'AccessService/ListAudit'>['entries'][number]

export interface AuditFilter {
  who?: string
  refusedOnly?: boolean
  beforeUs?: number
}

const AUDIT_PAGE = 100

/** Fetches one page of audit log entries that match the filter, newest first. */
export async function listAudit(filter: AuditFilter, options: Options): Promise<AuditEntry[]> {
  const answer = await call('AccessService/ListAudit', { ...filter, limit: AUDIT_PAGE }, options)
  return answer.entries
}
