/** The 24 words of a vault are an X25519 identity of age. The keys of its objects are stored as age files for it. */
import { hash } from 'node:crypto'
import { DpsError, FORMAT, type FormatStamp, OWN_STAMP, parseStamp } from '../../base/index.js'
import { HISTORY_KEY_BYTES, HistoryKey } from '../../chain/index.js'
import { secretOfWords } from '../../metadata/index.js'
import type { NewObject } from '../stores/store.js'
import { objectName } from './envelope.js'
import { identityOf } from './words.js'

/** An age file with one key has less than 300 bytes. */
export const KEY_OBJECT_BYTES_MAX = 1024

/**
 * The X25519 public key of the words, as an age recipient: `age1…` (https://age-encryption.org/v1).
 *
 * @throws INVALID_ARGUMENT for wrong words
 */
export async function recipientOf(words: string): Promise<string> {
  const { identityToRecipient } = await import('./age.js')
  return identityToRecipient(identityOf(secretOfWords(words)))
}

/**
 * The stamp is encrypted with the key, so that the store can't change the format of a vault.
 *
 * @throws INVALID_ARGUMENT for a wrong recipient
 */
export async function wrapKey({ secret }: HistoryKey, recipient: string): Promise<Uint8Array> {
  const encrypter = new (await import('./age.js')).Encrypter()
  try {
    encrypter.addRecipient(recipient)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', 'the recipient is not a public key of age', { cause })
  }
  return encrypter.encrypt(Buffer.concat([secret, Buffer.from(JSON.stringify(OWN_STAMP))]))
}

/** Of a key of another format, returns only the stamp. Undefined if the file is damaged, or was made for other words. */
export async function unwrapKey(
  wrapped: Uint8Array,
  words: string,
): Promise<HistoryKey | FormatStamp | undefined> {
  const decrypter = new (await import('./age.js')).Decrypter()
  decrypter.addIdentity(identityOf(secretOfWords(words)))
  const plain = await decrypter.decrypt(new Uint8Array(wrapped)).catch(() => undefined)
  if (plain === undefined) return undefined
  // Keys of format 1 had no stamp.
  if (plain.length === HISTORY_KEY_BYTES) return { format: 1 }
  const stamp = parseStamp(Buffer.from(plain).toString('utf8', HISTORY_KEY_BYTES))
  return stamp?.format === FORMAT ? new HistoryKey(plain.slice(0, HISTORY_KEY_BYTES)) : stamp
}

export function keyObject({ wrapped }: { wrapped: Uint8Array }): NewObject {
  const sha256 = hash('sha256', wrapped, 'hex')
  return { name: objectName('keys', sha256), pieces: [wrapped], sizeBytes: wrapped.length, sha256 }
}
