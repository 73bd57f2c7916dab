/** The API calls about people, links for guests, and the audit log. */
import type { Folders } from '../../../src/base/write-scope'
import type { Answer, Question } from './messages'
import { call } from './rpc'

interface Options {
  signal?: AbortSignal
}

/** Each role may do everything that the roles before it may do. */
export const ROLES = ['reader', 'writer', 'admin'] as const
export type Role = (typeof ROLES)[number]

/** The person who has logged in. */
export interface Person extends Folders {
  /** Empty for the owner of the node. */
  user: string
  role: Role
}

export async function readPerson(): Promise<Person> {
  return (await call('AccessService/WhoAmI', {})) as Person
}

export type User = Answer<'AccessService/ListUsers'>['users'][number]

export async function listUsers(options: Options): Promise<User[]> {
  return (await call('AccessService/ListUsers', {}, options)).users
}

/** The address of the drive that other people get. */
export interface Address {
  origin: string
  /** False if only browsers on the machine of the node can open it. */
  isForOthers: boolean
  /** True if the cluster has signed the certificate itself, so that browsers warn of it. */
  isSelfSigned: boolean
}

/** Whether this browser runs on the machine of the node. */
export const isHere = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(location.hostname)

/** `url` is empty if the node accepts no other machines, and `ca` if its certificate was given. */
export function addressOf({
  url,
  ca,
  isPublicUrl,
}: Pick<Answer<'AccessService/SetUser'>, 'url' | 'ca' | 'isPublicUrl'>): Address {
  // An address that has brought this person here also works for others.
  const origin = ((isHere || isPublicUrl) && url) || location.origin
  const isSelfSigned =
    ca !== '' && origin.startsWith('https:') && new URL(origin).port === new URL(url).port
  return { origin, isForOthers: !isHere || url !== '', isSelfSigned }
}

export async function readAddress(options?: Options): Promise<Address & { isLan: boolean }> {
  const answer = await call('AccessService/ShowAddress', {}, options)
  return { ...addressOf(answer), isLan: answer.isLan }
}

/** Opens the drive to the local network, or closes it. Only for the owner. */
export async function setLan(isOn: boolean): Promise<Address> {
  return addressOf(await call('AccessService/SetLan', { isOn }))
}

export type UserChange = Question<'AccessService/SetUser'> & { name: string }

/** @returns the new password, which is empty unless the node was asked to choose one, and where to log in */
export async function setUser(
  change: UserChange,
): Promise<{ password: string; address: Address; createdFolders: string[] }> {
  const answer = await call('AccessService/SetUser', change)
  return { ...answer, address: addressOf(answer) }
}

export async function removeUser(name: string): Promise<void> {
  await call('AccessService/RemoveUser', { name })
}

export interface Link {
  id: string
  path: string
  /** The user who has created it. Empty: the owner of the drive. */
  user: string
  /** True if guests add files and see none. */
  canAdd: boolean
  /** 0: never. */
  expiresAtMs: number
  hasPassword: boolean
  /** How much guests may add (0: no limit), and have added. */
  limitBytes: number
  limitFiles: number
  usedBytes: number
  usedFiles: number
}

type Token = Answer<'AccessService/ListTokens'>['tokens'][number]

function linkOf({ paths, share, ...token }: Token): Link {
  return { ...token, path: paths[0] ?? '/', canAdd: share === 'drop' }
}

/** An admin gets the links of everybody, others their own. */
export async function listLinks(options: Options): Promise<Link[]> {
  const answer = await call('AccessService/ListTokens', {}, options)
  // The other tokens are for programs.
  const links = answer.tokens.filter(({ share }) => share !== '')
  return links.map(linkOf).sort((a, b) => a.path.localeCompare(b.path))
}

export interface NewLink extends Link {
  /** Part of the address for guests. It can't be shown again later. */
  secret: string
  address: Address
}

export async function createLink(path: string, ttlMs: number): Promise<NewLink> {
  const answer = await call('AccessService/CreateToken', { paths: [path], share: 'view', ttlMs })
  return { ...linkOf(answer.token!), secret: answer.secret, address: addressOf(answer) }
}

export interface LinkChange {
  /** From now on. 0: never. */
  ttlMs?: number
  canAdd?: boolean
  /** 0: no limit. */
  limitBytes?: number
  limitFiles?: number
  /** Empty: none. */
  password?: string
}

/** The address stays the same. */
export async function changeLink(id: string, change: LinkChange): Promise<Link> {
  const { canAdd, ...rest } = change
  const share = canAdd === undefined ? '' : canAdd ? 'drop' : 'view'
  return linkOf((await call('AccessService/SetLink', { id, ...rest, share })).token!)
}

export async function removeLink(id: string): Promise<void> {
  await call('AccessService/RemoveToken', { id })
}

export type AuditEntry = Answer<'AccessService/ListAudit'>['entries'][number]

export interface AuditFilter {
  who?: string
  refusedOnly?: boolean
  beforeUs?: number
}

const AUDIT_PAGE = 100

/** The newest entries first. */
export async function listAudit(filter: AuditFilter, options: Options): Promise<AuditEntry[]> {
  const answer = await call('AccessService/ListAudit', { ...filter, limit: AUDIT_PAGE }, options)
  return answer.entries
}
