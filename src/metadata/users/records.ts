/** Keys of the records about people and tokens, and functions that read them. */
import { createHash } from 'node:crypto'
import type { AbortOptions } from '../../base/index.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  textOfKey,
  type View,
} from '../machine/index.js'
import {
  decodeAuthority,
  decodeToken,
  decodeTotals,
  decodeUser,
  encodeUser,
  type Totals,
} from './codec.js'
import { decodeS3Key, type S3KeyRecord } from './s3-codec.js'
import type { AccessToken, AuthorityName, AuthorityRecord, User } from './types.js'

export const ACCESS_TOTALS_KEY = keyOf(PREFIX.meta, 'access')

export const AUTHORITY_KEY = keyOf(PREFIX.meta, 'ca')

export function readAuthority(state: Getter): AuthorityRecord | undefined {
  const value = state.get(AUTHORITY_KEY)
  return value && decodeAuthority(value.bytes)
}

export function isRetired({ sealedKey }: AuthorityRecord): boolean {
  return sealedKey.byteLength === 0
}

export function nameOfAuthority({
  name,
  certificate,
}: Pick<AuthorityRecord, 'name' | 'certificate'>): AuthorityName {
  return { name, fingerprint: createHash('sha256').update(certificate).digest('hex') }
}

export function userKey(name: string): KeyText {
  return keyOf(PREFIX.users, name)
}

export function tokenKey(id: string): KeyText {
  return keyOf(PREFIX.tokens, id)
}

export function readUser(state: Getter, name: string): User | undefined {
  const value = state.get(userKey(name))
  return value && decodeUser(name, value.bytes)
}

/** The record of a user without password and passkeys. For the history. */
export function withoutSecrets(record: Uint8Array): Uint8Array {
  const { password: _, ...user } = decodeUser('', record)
  return encodeUser({ ...user, passwordIndex: 0, passkeys: [], issuers: [] })
}

export function readToken(state: Getter, id: string): AccessToken | undefined {
  const value = state.get(tokenKey(id))
  return value && decodeToken(id, value.bytes)
}

export function readTotals(state: Getter): Totals {
  const value = state.get(ACCESS_TOTALS_KEY)
  return value === undefined ? { users: 0, tokens: 0, shares: 0 } : decodeTotals(value.bytes)
}

/** All users, in the order of their names. */
export function listUsers(view: View, options?: AbortOptions): Promise<User[]> {
  return list(view, PREFIX.users, decodeUser, options)
}

/** All tokens, in the order of their ids. */
export function listTokens(view: View, options?: AbortOptions): Promise<AccessToken[]> {
  return list(view, PREFIX.tokens, decodeToken, options)
}

/** All S3 keys, in the order of their ids. */
export function listS3Keys(
  view: View,
  options?: AbortOptions,
): Promise<(S3KeyRecord & { id: string })[]> {
  return list(view, PREFIX.s3Keys, (id, bytes) => ({ id, ...decodeS3Key(bytes) }), options)
}

async function list<T>(
  view: View,
  prefix: string,
  decode: (id: string, bytes: Uint8Array) => T,
  options?: AbortOptions,
): Promise<T[]> {
  const found: T[] = []
  for await (const rows of view.range(rangeOf(prefix), options)) {
    for (const [key, value] of rows) found.push(decode(textOfKey(key).slice(prefix.length), value))
  }
  return found
}
