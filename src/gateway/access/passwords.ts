/** Hashes passwords with scrypt (RFC 7914), in the thread pool. */
import { randomBytes, randomInt, scrypt, timingSafeEqual } from 'node:crypto'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { DpsError, SerialQueue } from '../../base/index.js'
import type { PasswordHash } from '../../metadata/index.js'

/** The scrypt cost parameters. One hash takes about 80 ms and 32 MiB. */
const COST = { log2N: 15, r: 8, p: 1 }
const SALT_BYTES = 16
const HASH_BYTES = 32
const CHARACTERS_MIN = 8
/**
 * Maximum password length, in characters. It exists only to limit the size of requests, since
 * longer passwords don't take longer to hash.
 */
export const PASSWORD_CHARACTERS_MAX = 256

/**
 * Number of words in a generated password. Five words give 55 bits of entropy, too many to
 * brute-force through scrypt.
 */
const WORDS = 5

/** Generates a password of five random words joined by hyphens. */
export function newPassword(): string {
  return Array.from({ length: WORDS }, () => wordlist[randomInt(wordlist.length)]).join('-')
}

/** Serializes hashing, so that a burst of logins can't exhaust memory or the thread pool. */
const queue = new SerialQueue()
/**
 * Separate hashing queue for unknown clients, so that an attacker with many addresses can't delay
 * known clients.
 */
const queueOfStrangers = new SerialQueue()

/**
 * Hashes a new password with a random salt.
 *
 * @throws INVALID_ARGUMENT if the password is too short or too long
 */
export function hashPassword(password: string): Promise<PasswordHash> {
  const { length } = [...password]
  if (length < CHARACTERS_MIN || length > PASSWORD_CHARACTERS_MAX) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `the password must be ${CHARACTERS_MIN} to ${PASSWORD_CHARACTERS_MAX} characters long`,
      { hint: 'a phrase of several words is easy to remember and hard to guess' },
    )
  }
  return hashed(password, { ...COST, salt: randomBytes(SALT_BYTES) }, queue)
}

/**
 * Dummy hash for unknown users, so that a login attempt takes as long as it does for an existing
 * user.
 */
const NO_PASSWORD: PasswordHash = {
  ...COST,
  salt: randomBytes(SALT_BYTES),
  hash: randomBytes(HASH_BYTES),
}

/**
 * Returns whether a password matches a stored hash.
 *
 * @param expected undefined if the user doesn't exist or has no password, in which case the result
 *   is false
 */
export async function verifyPassword(
  password: string,
  expected: PasswordHash | undefined,
  { isKnown }: { isKnown: boolean } = { isKnown: true },
): Promise<boolean> {
  const { hash, ...parameters } = expected ?? NO_PASSWORD
  const found = await hashed(password, parameters, isKnown ? queue : queueOfStrangers)
  return timingSafeEqual(found.hash, hash) && expected !== undefined
}

function hashed(
  password: string,
  parameters: Omit<PasswordHash, 'hash'>,
  turns: SerialQueue,
): Promise<PasswordHash> {
  const { salt, log2N, r, p } = parameters
  const N = 2 ** log2N
  // Normalize the password, because different keyboards can produce different Unicode forms of the
  // same text.
  const text = password.normalize('NFC')
  return turns.run(
    () =>
      new Promise((resolve, reject) => {
        scrypt(text, salt, HASH_BYTES, { N, r, p, maxmem: 256 * N * r }, (error, hash) =>
          error === null ? resolve({ ...parameters, hash }) : reject(error),
        )
      }),
  )
}
