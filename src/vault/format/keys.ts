/** The 24 words of a vault are an X25519 identity of age. The keys of its objects are stored as age files for it. */
import { hash, randomBytes } from 'node:crypto'
import { bech32 } from '@scure/base'
import { DpsError } from '../../base/index.js'
import { HISTORY_KEY_BYTES, HistoryKey } from '../../chain/index.js'
import { secretOfWords, wordsOfKey } from '../../metadata/index.js'
import type { NewObject } from '../stores/store.js'
import { objectName } from './envelope.js'

/** An age file with one key has 232 bytes. */
export const KEY_OBJECT_BYTES_MAX = 1024

export function newWords(): string {
  return wordsOfKey({ secret: randomBytes(HISTORY_KEY_BYTES) })
}

/** The public key, as `age1…`. @throws INVALID_ARGUMENT for wrong words */
export async function recipientOf(words: string): Promise<string> {
  const { identityToRecipient } = await import('./age.js')
  return identityToRecipient(identityOf(words))
}

/** @throws INVALID_ARGUMENT for a wrong recipient */
export async function wrapKey({ secret }: HistoryKey, recipient: string): Promise<Uint8Array> {
  const encrypter = new (await import('./age.js')).Encrypter()
  try {
    encrypter.addRecipient(recipient)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', 'the recipient is not a public key of age', { cause })
  }
  return encrypter.encrypt(secret)
}

/** Undefined if the file is damaged, or was made for other words. */
export async function unwrapKey(
  wrapped: Uint8Array,
  words: string,
): Promise<HistoryKey | undefined> {
  const decrypter = new (await import('./age.js')).Decrypter()
  decrypter.addIdentity(identityOf(words))
  const secret = await decrypter.decrypt(new Uint8Array(wrapped)).catch(() => undefined)
  return secret?.length === HISTORY_KEY_BYTES ? new HistoryKey(secret) : undefined
}

export function keyObject({ wrapped }: { wrapped: Uint8Array }): NewObject {
  const sha256 = hash('sha256', wrapped, 'hex')
  return { name: objectName('keys', sha256), pieces: [wrapped], sizeBytes: wrapped.length, sha256 }
}

function identityOf(words: string): string {
  return bech32.encodeFromBytes('AGE-SECRET-KEY-', secretOfWords(words)).toUpperCase()
}
