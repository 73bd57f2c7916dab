/** Limits and field validation for user and token records. This module is pure. */

import { DpsError, type Folders } from '../../base/index.js'
import type { NewPasskey, PasswordHash } from '../../wire/state/types.js'
import { TARGET_BYTES_MAX } from '../namespace/index.js'

/** Maximum number of users. Every node keeps all of them in memory. */
export const USERS_MAX = 10_000
export const TOKENS_MAX = 10_000
/** Maximum number of tokens that one command can remove. */
export const TOKENS_REMOVED_MAX = 1024
/** Maximum number of folders per user or token. */
const PATHS_MAX = 64
/**
 * Maximum total length, in bytes, of a user's or token's folder paths. A user's record must fit
 * into one row of a sealed state.
 */
const PATHS_BYTES_MAX = 16 * 1024
const TOKEN_TTL_MS_MAX = 100 * 365 * 24 * 3600_000
const LABEL_BYTES_MAX = 128
/** Maximum number of passkeys per user. Adding another one removes the oldest. */
export const PASSKEYS_MAX = 16
/** Maximum number of issuing nodes recorded per user. Adding another one drops the oldest. */
export const ISSUERS_MAX = 32
export const FORMER_AUTHORITIES_MAX = 16
export const AUTHORITY_BYTES_MAX = 16 * 1024
const PASSKEY_ID_BYTES_MAX = 1023
/** Maximum size of a passkey's public key, in bytes. A 4096-bit RSA key takes 550 bytes. */
const PUBLIC_KEY_BYTES_MAX = 1024

const NAME = /^[a-z0-9][a-z0-9._@+-]{0,63}$/
/**
 * Names that users cannot have. Actors that are not users are identified by these words, or by
 * names that start with them, in the audit log and as owners of locks and open files.
 */
const RESERVED = [
  'owner',
  'browser',
  'nobody',
  'stranger',
  'guest',
  'anonymous',
  'token',
  'link',
  's3',
]
const TOKEN_ID = /^[a-z0-9]{8,32}$/

/**
 * Validates a user name.
 * @throws INVALID_ARGUMENT if the name is malformed or reserved
 */
export function checkName(name: string): void {
  if (!NAME.test(name)) {
    throw new DpsError('INVALID_ARGUMENT', `'${name.slice(0, 80)}' is not a valid user name`, {
      hint: 'use up to 64 lowercase letters, digits and . _ @ + -, for example: zoe; any other spelling can be the display name',
    })
  }
  if (!RESERVED.includes(name)) return
  throw new DpsError('INVALID_ARGUMENT', `the name '${name}' is reserved`, {
    hint: 'choose another name',
  })
}

/**
 * Validates the folders of a user or token.
 * @throws INVALID_ARGUMENT unless all paths are absolute and normalized, like `/a/b`, and within
 *   the limits on number and size
 */
export function checkPaths(paths: readonly string[], readOnlyPaths: readonly string[] = []): void {
  if (paths.length === 0 || paths.length > PATHS_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `specify between 1 and ${PATHS_MAX} folders`)
  }
  for (const path of paths) {
    const names = path.split('/').slice(1)
    const isPlain =
      path === '/' ||
      (path.startsWith('/') && names.every((name) => name !== '' && name !== '.' && name !== '..'))
    if (isPlain && Buffer.byteLength(path) <= TARGET_BYTES_MAX) continue
    throw new DpsError('INVALID_ARGUMENT', `'${path.slice(0, 200)}' is not a valid folder path`, {
      hint: "start it with '/', for example: /photos",
    })
  }
  if (fitsInRecord({ paths, readOnlyPaths })) return
  const message = `the combined length of the folder paths can't exceed ${PATHS_BYTES_MAX} bytes`
  throw new DpsError('INVALID_ARGUMENT', message, {
    hint: 'specify a common parent folder instead',
  })
}

/** Checks whether a user's folders are within the size limits of {@link checkPaths}. */
export function fitsInRecord({ paths, readOnlyPaths = [] }: Folders): boolean {
  return (
    paths.every((path) => Buffer.byteLength(path) <= TARGET_BYTES_MAX) &&
    Buffer.byteLength([...paths, ...readOnlyPaths].join('')) <= PATHS_BYTES_MAX
  )
}

/**
 * Validates a user's display name. An empty one is allowed.
 * @throws INVALID_ARGUMENT if it is too long, or could disguise the text around it
 */
export function checkDisplayName(name: string): void {
  checkLabel(name)
  // The ranges are explicit because Unicode categories differ between versions of Node.js.
  // biome-ignore lint/suspicious/noControlCharactersInRegex: it rejects them
  if (!/[\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/.test(name)) return
  throw new DpsError('INVALID_ARGUMENT', "a display name can't contain control characters")
}

/**
 * Validates the display name of a token, passkey or login.
 * @throws INVALID_ARGUMENT if it is too long
 */
export function checkLabel(label: string): void {
  if (Buffer.byteLength(label) <= LABEL_BYTES_MAX) return
  throw new DpsError('INVALID_ARGUMENT', `a name can be at most ${LABEL_BYTES_MAX} bytes long`)
}

/**
 * Validates a device name. The name becomes part of file names, so it must be valid on every
 * operating system.
 *
 * @throws INVALID_ARGUMENT unless it consists of 1 to 63 ASCII letters, digits, `.`, `_` or `-`,
 *   and starts with a letter or digit
 */
export function checkDeviceName(name: string): void {
  if (/^[A-Za-z0-9][\w.-]{0,62}$/.test(name)) return
  throw new DpsError('INVALID_ARGUMENT', `'${name.slice(0, 80)}' is not a valid device name`, {
    hint: 'use up to 63 letters, digits and . _ -, for example: miras-laptop',
  })
}

/**
 * Validates a token's lifetime.
 * @throws INVALID_ARGUMENT if it exceeds 100 years
 */
export function checkLifetime(ttlMs: number): void {
  if (ttlMs <= TOKEN_TTL_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', 'a token can be valid for at most 100 years')
}

/**
 * Validates a token id.
 * @throws INVALID_ARGUMENT unless it consists of 8 to 32 lowercase letters and digits
 */
export function checkTokenId(id: string): void {
  if (!TOKEN_ID.test(id)) throw new DpsError('INVALID_ARGUMENT', 'invalid token id')
}

/**
 * Validates a password hash and its scrypt parameters. The cost is capped because other members
 * have to verify passwords with the same parameters.
 */
export function checkPassword({ salt, hash, log2N, r, p }: PasswordHash): void {
  const isValid =
    salt.byteLength === 16 &&
    hash.byteLength === 32 &&
    log2N >= 14 &&
    log2N <= 17 &&
    r === 8 &&
    p >= 1 &&
    p <= 4
  if (!isValid) throw new DpsError('INVALID_ARGUMENT', 'invalid password hash')
}

/**
 * Validates the sizes of a passkey's id, public key and name.
 * @throws INVALID_ARGUMENT if the id or key is empty, or if any of them is too long
 */
export function checkPasskey({ id, publicKey, name }: NewPasskey): void {
  checkLabel(name)
  const isValid =
    id.byteLength > 0 &&
    id.byteLength <= PASSKEY_ID_BYTES_MAX &&
    publicKey.byteLength > 0 &&
    publicKey.byteLength <= PUBLIC_KEY_BYTES_MAX
  if (!isValid) throw new DpsError('INVALID_ARGUMENT', 'invalid passkey')
}
