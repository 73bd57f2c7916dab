/** State keys, codecs and read functions for user and token records. */

import { createHash } from 'node:crypto'
import { type AbortOptions, DpsError, type Folders } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type {
  AccessToken,
  AccessTotals,
  AuthorityName,
  AuthorityRecord,
  S3KeyRecord,
  User,
  UserRole,
} from '../../wire/state/types.js'
import {
  type Credential,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  recordCodec,
  textOfKey,
  type View,
} from '../state-machine/index.js'

export const USERS = recordCodec('a user', wire.User)
export const TOKENS = recordCodec('a token', wire.AccessToken)
export const S3_KEYS = recordCodec('an access key', wire.S3KeyRecord)
export const AUTHORITY = recordCodec('the certificate authority', wire.AuthorityRecord)
export const ACCESS_TOTALS = recordCodec('users and tokens', wire.AccessTotals)

export const ACCESS_TOTALS_KEY = keyOf(PREFIX.meta, 'access')

export const AUTHORITY_KEY = keyOf(PREFIX.meta, 'ca')

/**
 * Returns the record of the cluster's certificate authority, which may be retired. Returns
 * undefined if none was ever created.
 */
export function readAuthority(state: Getter): AuthorityRecord | undefined {
  return state.get(AUTHORITY_KEY)?.record(AUTHORITY)
}

/**
 * Checks whether a certificate authority has been retired, which means that its private key was
 * deleted.
 */
export function isRetired({ sealedKey }: AuthorityRecord): boolean {
  return sealedKey.byteLength === 0
}

/**
 * Returns a certificate authority's name and the SHA-256 fingerprint of its certificate, in
 * hexadecimal.
 */
export function nameOfAuthority({
  name,
  certificate,
}: Pick<AuthorityRecord, 'name' | 'certificate'>): AuthorityName {
  return { name, fingerprint: createHash('sha256').update(certificate).digest('hex') }
}

/** Returns the state key of a user's record. */
export function userKey(name: string): KeyText {
  return keyOf(PREFIX.users, name)
}

/** Returns the state key of a token's record. */
export function tokenKey(id: string): KeyText {
  return keyOf(PREFIX.tokens, id)
}

/** Returns the state key of an S3 access key's record. */
export function s3KeyKey(id: string): KeyText {
  return keyOf(PREFIX.s3Keys, id)
}

/** Returns the state key of the user, token or S3 key that a credential refers to. */
export function credentialKey({ kind, id }: Pick<Credential, 'kind' | 'id'>): KeyText {
  return { user: userKey, token: tokenKey, s3Key: s3KeyKey }[kind](id)
}

/** The permissions of a user, token or S3 key: a role, and the folders that it applies to. */
export interface Rights extends Folders {
  readonly role: UserRole
}

/**
 * Returns the permissions stored in a user's record. Always use this instead of the record's `role`
 * and `paths` to find out what a user may do.
 */
export function rightsOfUser({ role, isWriter, isAdmin, paths, readOnlyPaths = [] }: User): Rights {
  if (isAdmin) return { role: 'admin', paths: ['/'], readOnlyPaths: [] }
  return { role: isWriter ? 'writer' : role, paths, readOnlyPaths }
}

/**
 * Converts a role and folders to the fields of a user's record. This is the inverse of
 * {@link rightsOfUser}, except that an admin's folders are stored although they have no effect.
 */
export function storedRights(
  role: UserRole,
  { paths, readOnlyPaths = [] }: Folders,
): Pick<User, 'role' | 'isWriter' | 'isAdmin' | 'paths' | 'readOnlyPaths'> {
  const folders = { paths, ...(readOnlyPaths.length > 0 && { readOnlyPaths }) }
  if (readOnlyPaths.length === 0 && (role !== 'admin' || paths.includes('/')))
    return { role, ...folders }
  const flag = { reader: {}, writer: { isWriter: true }, admin: { isAdmin: true } }[role]
  return { role: 'reader', ...folders, ...flag }
}

/** Returns the user with this name, or undefined if there is none. */
export function readUser(state: Getter, name: string): User | undefined {
  return state.get(userKey(name))?.record(USERS)
}

/** Returns the NOT_FOUND error for an unknown user. */
export function noUser(name: string): DpsError {
  return new DpsError('NOT_FOUND', `there is no user '${name}'`, {
    hint: 'list the users with: dps-node user ls',
  })
}

/**
 * Strips the password, passkeys and issuers from an encoded user record, so that it can be stored
 * in the history.
 */
export function withoutSecrets(record: Uint8Array): Uint8Array {
  const { password: _, ...user } = USERS.decode(record)
  return USERS.encode({ ...user, passwordIndex: 0, passkeys: [], issuers: [] })
}

/**
 * Returns the token with this id, or undefined if there is none. Does not check whether the token
 * is still valid.
 */
export function readToken(state: Getter, id: string): AccessToken | undefined {
  return state.get(tokenKey(id))?.record(TOKENS)
}

/** Returns the stored counts of users and tokens. */
export function readTotals(state: Getter): AccessTotals {
  const value = state.get(ACCESS_TOTALS_KEY)
  return value === undefined ? { users: 0, tokens: 0, shares: 0 } : value.record(ACCESS_TOTALS)
}

/** Returns all users, sorted by name. */
export function listUsers(view: View, options?: AbortOptions): Promise<User[]> {
  return listRecords(view, PREFIX.users, (_, bytes) => USERS.decode(bytes), options)
}

/** Returns all tokens, sorted by id. */
export function listTokens(view: View, options?: AbortOptions): Promise<AccessToken[]> {
  return listRecords(view, PREFIX.tokens, (_, bytes) => TOKENS.decode(bytes), options)
}

/** Returns all S3 keys, sorted by id. */
export function listS3Keys(
  view: View,
  options?: AbortOptions,
): Promise<(S3KeyRecord & { id: string })[]> {
  return listRecords(
    view,
    PREFIX.s3Keys,
    (id, bytes) => ({ id, ...S3_KEYS.decode(bytes) }),
    options,
  )
}

/**
 * Returns all records with a key prefix, sorted by key. `decode` receives each key without the
 * prefix.
 */
export async function listRecords<T>(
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
