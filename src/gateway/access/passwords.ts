/** Hashes passwords with scrypt (RFC 7914), in the thread pool. */
import { randomBytes, randomInt, scrypt, timingSafeEqual } from 'node:crypto'
import { wordlist } from '@scure/bip39/wordlists/english.js'
import { DpsError, SerialQueue } from '../../base/index.js'
import type { PasswordHash } from '../../metadata/index.js'

/** Takes about 80 ms and 32 MiB. */
const COST = { log2N: 15, r: 8, p: 1 }
const SALT_BYTES = 16
const HASH_BYTES = 32
const CHARACTERS_MIN = 8
/** A longer password takes no longer to hash. This limits what a request can contain. */
export const PASSWORD_CHARACTERS_MAX = 256

/** Together 55 bits, which nobody can guess through scrypt. */
const WORDS = 5

export function newPassword(): string {
  return Array.from({ length: WORDS }, () => wordlist[randomInt(wordlist.length)]).join('-')
}

/** One after the other, so that many logins at once can't occupy the memory and all threads. */
const queue = new SerialQueue()
/** Strangers with many addresses can make a long queue. Known clients don't wait in it. */
const queueOfStrangers = new SerialQueue()

/** @throws INVALID_ARGUMENT for a password that is too short or too long */
export function hashPassword(password: string): Promise<PasswordHash> {
  const { length } = [...password]
  if (length < CHARACTERS_MIN || length > PASSWORD_CHARACTERS_MAX) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a password has ${CHARACTERS_MIN} to ${PASSWORD_CHARACTERS_MAX} characters`,
      { hint: 'several words are easy to remember, and hard to guess' },
    )
  }
  return hashed(password, { ...COST, salt: randomBytes(SALT_BYTES) }, queue)
}

/** Stands for the password of an unknown user, so that an attempt takes as long as for a known one. */
const NO_PASSWORD: PasswordHash = {
  ...COST,
  salt: randomBytes(SALT_BYTES),
  hash: randomBytes(HASH_BYTES),
}

/** @param expected undefined if there is no such user, or the user has no password. The result is then false */
export async function isPassword(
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
  // The same text can have several forms in Unicode, which depend on the keyboard.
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
