/**
 * Wraps and unwraps a vault's encryption keys. The vault's 24 words encode an age X25519 identity,
 * and each key is stored as an age file that is encrypted to this identity.
 */
import { hash } from 'node:crypto'
import { DpsError, FORMAT, type FormatStamp, OWN_STAMP, parseStamp } from '../../base/index.js'
import { secretOfWords } from '../../metadata/index.js'
import { HISTORY_KEY_BYTES, HistoryKey } from '../../signed-history/index.js'
import type { NewObject } from '../stores/store.js'
import { objectName } from './envelope.js'
import { identityOf } from './words.js'

/**
 * Maximum size of a key object, in bytes. An age file that contains one key is smaller than 300
 * bytes.
 */
export const KEY_OBJECT_BYTES_MAX = 1024

/**
 * Derives the X25519 public key from a vault's 24 words, and returns it as an age recipient:
 * `age1…` (https://age-encryption.org/v1).
 *
 * @throws INVALID_ARGUMENT if the words are not valid
 */
export async function recipientOf(words: string): Promise<string> {
  const { identityToRecipient } = await import('./age.js')
  return identityToRecipient(identityOf(secretOfWords(words)))
}

/**
 * Encrypts a key to the recipient as an age file. The format stamp is encrypted together with the
 * key, so that the store can't tamper with the vault's format version.
 *
 * @throws INVALID_ARGUMENT if the recipient is not valid
 */
export async function wrapKey({ secret }: HistoryKey, recipient: string): Promise<Uint8Array> {
  const encrypter = new (await import('./age.js')).Encrypter()
  try {
    encrypter.addRecipient(recipient)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', 'the recipient is not a valid age public key', { cause })
  }
  return encrypter.encrypt(Buffer.concat([secret, Buffer.from(JSON.stringify(OWN_STAMP))]))
}

/**
 * Decrypts a wrapped key with the vault's 24 words. If the key has a different format version, only
 * its format stamp is returned. Returns undefined if the file is corrupt or was encrypted for
 * different words.
 */
export async function unwrapKey(
  wrapped: Uint8Array,
  words: string,
): Promise<HistoryKey | FormatStamp | undefined> {
  const decrypter = new (await import('./age.js')).Decrypter()
  decrypter.addIdentity(identityOf(secretOfWords(words)))
  const plain = await decrypter.decrypt(new Uint8Array(wrapped)).catch(() => undefined)
  if (plain === undefined) return undefined
  // Keys in format 1 had no stamp.
  if (plain.length === HISTORY_KEY_BYTES) return { format: 1 }
  const stamp = parseStamp(Buffer.from(plain).toString('utf8', HISTORY_KEY_BYTES))
  return stamp?.format === FORMAT ? new HistoryKey(plain.slice(0, HISTORY_KEY_BYTES)) : stamp
}

/** Returns the store object for a wrapped key. It is named after its SHA-256 hash. */
export function keyObject({ wrapped }: { wrapped: Uint8Array }): NewObject {
  const sha256 = hash('sha256', wrapped, 'hex')
  return { name: objectName('keys', sha256), pieces: [wrapped], sizeBytes: wrapped.length, sha256 }
}
